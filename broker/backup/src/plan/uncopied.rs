//! Decides what the commands say about streams that no run has copied. They have no backup among which a restore could choose.

use std::{collections::BTreeMap, vec};

use jiff::Timestamp;

use super::{
    choice::{BackupSelector, Choice},
    history::{Backups, History},
};
use crate::format::{manifest::UncopiedStream, origin};

/// A stream that has failed in every run.
#[derive(Debug)]
pub struct StreamWithoutBackup {
    pub(crate) stream: UncopiedStream,
    /// The time of the last such run.
    pub(super) failed_at: Timestamp,
}

impl StreamWithoutBackup {
    /// The name of the stream.
    pub fn name(&self) -> &str {
        &self.stream.name
    }

    /// Tells it from other streams of its name.
    pub fn incarnation(&self) -> &str {
        &self.stream.incarnation
    }

    fn note(&self) -> String {
        let UncopiedStream {
            name,
            incarnation,
            created_at,
            ..
        } = &self.stream;
        format!(
            "stream {name} ({incarnation:.8}) has failed in every run since it was created at {created_at}, so the store has no backup of it"
        )
    }
}

impl History {
    /// A note for each stream that no run has copied.
    pub fn notes_on_uncopied(&self) -> Vec<String> {
        let all = self.all();
        let streams = self.uncopied(BackupSelector::default());
        streams
            .filter(|stream| !self.has_successor(stream, &all))
            .map(StreamWithoutBackup::note)
            .collect()
    }

    /// The same for those that a restore should have, unless the cluster has them.
    pub(super) fn notes_on_uncopied_beside(
        &self,
        choice: &Choice<'_>,
        selector: BackupSelector<'_>,
        present: &BTreeMap<String, String>,
    ) -> Vec<String> {
        let taken = [&choice.restores[..], &choice.present].concat();
        let is_absent = |StreamWithoutBackup { stream, .. }: &&StreamWithoutBackup| {
            selector.stream.is_some() || present.get(&stream.name) != Some(&stream.incarnation)
        };
        let streams = self.uncopied(selector).filter(is_absent);
        streams
            .filter(|stream| !self.has_successor(stream, &taken))
            .map(StreamWithoutBackup::note)
            .collect()
    }

    /// A clause for an error, if the `selector` means streams that no run has copied. It names one, and counts the others.
    pub fn uncopied_summary(&self, selector: BackupSelector<'_>) -> Option<String> {
        let mut streams = self.uncopied(selector);
        let name = &streams.next()?.stream.name;
        Some(match streams.count() {
            0 => format!("stream {name} has failed in every run"),
            more => format!("stream {name} and {more} more have failed in every run"),
        })
    }

    /// Those of this name whose incarnation begins like this.
    pub fn find_uncopied(&self, name: &str, beginning: &str) -> Vec<&StreamWithoutBackup> {
        Vec::from_iter(self.uncopied(BackupSelector {
            stream: Some(name),
            incarnation: Some(beginning),
            ..BackupSelector::default()
        }))
    }

    /// Such a stream that was restored from these `backups`, and has no successor. Only they have its records.
    pub fn uncopied_dependent(&self, backups: &Backups) -> Option<&StreamWithoutBackup> {
        let all = self.all();
        let mut streams = self.uncopied(BackupSelector::default());
        streams.find(|found| {
            origin::is_from(found.incarnation(), &backups.newest) && !self.has_successor(found, &all)
        })
    }

    /// Whether one of the `others` has the stream's name, and was created after its last run. An empty one does not count, because a
    /// new cluster creates its streams by itself.
    fn has_successor(&self, stream: &StreamWithoutBackup, others: &[&Backups]) -> bool {
        let mut namesakes = others.iter().filter(|other| other.name() == stream.name());
        namesakes.any(|other| other.newest.created_at > stream.failed_at && self.has_had_records(other))
    }

    /// Sorted by name.
    fn uncopied(&self, selector: BackupSelector<'_>) -> vec::IntoIter<&StreamWithoutBackup> {
        let mut streams = Vec::new();
        for (writer, own) in &self.uncopied {
            if writer.starts_with(selector.writer.unwrap_or_default()) {
                streams.extend(own.values());
            }
        }
        let beginning = selector.incarnation.unwrap_or_default();
        streams.retain(|StreamWithoutBackup { stream, .. }| {
            selector.stream.is_none_or(|name| name == stream.name)
                && stream.incarnation.starts_with(beginning)
                && self.find(&stream.name, &stream.incarnation).is_empty()
        });
        streams.sort_by_key(|found| &found.stream.name);
        streams.into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Refusal,
        format::manifest::{Entry, Manifest, Shard, Writer},
    };

    /// A stream's name, the digit that its incarnation repeats, and the second of its creation.
    type Stream = (&'static str, char, i64);

    const AUDIT: Stream = ("audit", 'a', 1);
    const OLD_ORDERS: Stream = ("orders", 'b', 2);
    const ORDERS: Stream = ("orders", 'c', 15);
    const NEW_ORDERS: Stream = ("orders", 'd', 25);
    const NOTE: &str = "stream orders (cccccccc) has failed in every run since it was created at 1970-01-01T00:00:15Z, so the store has no backup of it";

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn run(writer: &str, second: i64, copied: &[Stream], failed: &[Stream]) -> Manifest {
        let entry = |&(name, digit, created): &Stream| Entry {
            name: name.to_owned(),
            incarnation: digit.to_string().repeat(32),
            created_at: at(created),
            time: at(second),
            shards: vec![Shard {
                end: 1,
                bytes: 1,
                ..Shard::default()
            }],
            ..Entry::default()
        };
        let mut manifest = Manifest::new("c".into(), at(second), copied.iter().map(entry).collect());
        manifest.uncopied = Vec::from_iter(failed.iter().map(entry).map(|entry| UncopiedStream {
            name: entry.name,
            incarnation: entry.incarnation,
            created_at: entry.created_at,
            shards: 1,
        }));
        manifest.writer = Some(Writer {
            id: writer.to_owned(),
            clock: at(second),
            ..Writer::default()
        });
        manifest
    }

    fn history(until: Option<i64>, runs: &[Manifest]) -> History {
        let mut history = History::new(until.map(at));
        runs.iter().for_each(|run| history.add(run.clone()));
        history
    }

    fn has_note(history: &History, selector: BackupSelector<'_>) -> bool {
        let choice = history.choose(selector, &BTreeMap::new()).unwrap();
        choice.notes.iter().any(|note| note == NOTE)
    }

    #[test]
    fn a_stream_is_named_from_its_creation_until_it_is_deleted() {
        let runs = [run("1", 20, &[AUDIT], &[ORDERS]), run("1", 30, &[AUDIT], &[])];
        let named =
            [14, 15, 29, 30].map(|until| has_note(&history(Some(until), &runs), BackupSelector::default()));
        assert_eq!(named, [false, true, true, false]);
        assert!(has_note(&history(None, &runs[..1]), BackupSelector::default()));
    }

    #[test]
    fn a_stream_that_a_later_run_has_copied_is_not_named() {
        let runs = [
            run("1", 20, &[AUDIT], &[ORDERS]),
            run("1", 30, &[AUDIT, ORDERS], &[]),
        ];
        for until in [None, Some(25)] {
            assert!(!has_note(&history(until, &runs), BackupSelector::default()));
        }
    }

    #[test]
    fn only_a_later_stream_of_its_name_takes_its_place() {
        let failed = run("1", 20, &[AUDIT], &[ORDERS]);
        let named = BackupSelector {
            stream: Some("orders"),
            ..BackupSelector::default()
        };
        for selector in [named, BackupSelector::default()] {
            let earlier = history(None, &[run("2", 10, &[OLD_ORDERS], &[]), failed.clone()]);
            assert!(has_note(&earlier, selector));
            assert_eq!(
                earlier
                    .choose(selector, &BTreeMap::new())
                    .unwrap()
                    .restores
                    .last()
                    .unwrap()
                    .writer,
                "2"
            );
            let later = history(None, &[failed.clone(), run("2", 30, &[NEW_ORDERS], &[])]);
            assert!(!has_note(&later, selector));
            assert!(later.notes_on_uncopied().is_empty());
            let mut empty = run("2", 30, &[NEW_ORDERS], &[]);
            empty.streams[0].shards[0] = Shard::default();
            assert!(has_note(&history(None, &[failed.clone(), empty]), selector));
            let beside = history(
                None,
                &[
                    run("2", 30, &[NEW_ORDERS], &[]),
                    run("1", 40, &[AUDIT], &[ORDERS]),
                ],
            );
            assert!(has_note(&beside, selector));
            assert_eq!(beside.notes_on_uncopied(), [NOTE]);
        }
    }

    #[test]
    fn a_stream_is_not_named_if_the_user_means_others_or_the_cluster_has_it() {
        let history = history(
            None,
            &[
                run("2", 10, &[OLD_ORDERS], &[]),
                run("1", 20, &[AUDIT], &[ORDERS]),
            ],
        );
        let all = BackupSelector::default();
        for (stream, writer, incarnation) in [
            (Some("audit"), None, None),
            (None, Some("2"), None),
            (Some("orders"), None, Some("b")),
        ] {
            assert!(!has_note(
                &history,
                BackupSelector {
                    stream,
                    writer,
                    incarnation,
                    ..all
                }
            ));
        }
        let present = [("orders".to_owned(), "c".repeat(32))].into();
        assert!(history.choose(all, &present).unwrap().notes.is_empty());
    }

    #[test]
    fn a_restored_stream_needs_its_origin_until_it_has_a_successor() {
        let first = run("1", 10, &[OLD_ORDERS], &[]);
        let mut failed = run("2", 20, &[], &[ORDERS]);
        let tag = origin::tag(&first.streams[0], at(5));
        failed.uncopied[0].incarnation = format!("{}{tag:016x}", "c".repeat(16));
        let runs = [first, failed, run("3", 30, &[NEW_ORDERS], &[])];
        for (count, is_needed) in [(2, true), (3, false)] {
            let history = history(None, &runs[..count]);
            assert_eq!(history.uncopied_dependent(history.all()[0]).is_some(), is_needed);
        }
    }

    #[test]
    fn a_refusal_names_the_cause() {
        let history = history(None, &[run("1", 20, &[], &[ORDERS, AUDIT])]);
        for (stream, cause) in [
            (
                None,
                "stream audit and 1 more have failed in every run, and there is no backup",
            ),
            (
                Some("orders"),
                "stream orders has failed in every run, and there is no backup",
            ),
        ] {
            let selector = BackupSelector {
                stream,
                ..BackupSelector::default()
            };
            let refusal = history.choose(selector, &BTreeMap::new()).unwrap_err();
            assert!(
                matches!(&refusal, Refusal::Missing(text) if text.starts_with(cause)),
                "{refusal:?}"
            );
        }
    }
}
