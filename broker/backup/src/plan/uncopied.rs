//! Decides what a restore says about streams that no run has copied. They have no backup among which it could choose.

use std::collections::BTreeMap;

use super::{
    choice::{BackupSelector, Choice},
    history::History,
};
use crate::format::manifest::UncopiedStream;

impl History {
    /// A note for each such stream, unless the cluster has it, or the restore has a later stream of its name.
    pub(super) fn notes_on_uncopied(
        &self,
        selector: BackupSelector<'_>,
        choice: &Choice<'_>,
        present: &BTreeMap<String, String>,
    ) -> Vec<String> {
        let is_left_out = |stream: &&UncopiedStream| {
            let mut taken = choice.restores.iter().chain(&choice.present);
            let has_successor =
                taken.any(|other| other.name() == stream.name && other.newest.created_at > stream.created_at);
            let is_there =
                selector.stream.is_none() && present.get(&stream.name) == Some(&stream.incarnation);
            !has_successor && !is_there
        };
        let note = |stream: &UncopiedStream| {
            format!(
                "stream {} ({:.8}) is left out, because it has failed in every backup since it was created at {}",
                stream.name, stream.incarnation, stream.created_at
            )
        };
        self.uncopied(selector).filter(is_left_out).map(note).collect()
    }

    /// A clause for an error, if the `selector` means streams that no run has copied. It names one, and counts the others.
    pub fn uncopied_summary(&self, selector: BackupSelector<'_>) -> Option<String> {
        let mut streams = self.uncopied(selector);
        let name = &streams.next()?.name;
        Some(match streams.count() {
            0 => format!("stream {name} has failed in every run"),
            more => format!("stream {name} and {more} more have failed in every run"),
        })
    }

    /// Sorted by name.
    fn uncopied(&self, selector: BackupSelector<'_>) -> impl Iterator<Item = &UncopiedStream> {
        let mut streams = Vec::new();
        for (writer, own) in &self.uncopied {
            if writer.starts_with(selector.writer.unwrap_or_default()) {
                streams.extend(own.values());
            }
        }
        streams.retain(|stream| {
            selector.stream.is_none_or(|name| name == stream.name)
                && stream
                    .incarnation
                    .starts_with(selector.incarnation.unwrap_or_default())
                && self.find(&stream.name, &stream.incarnation).is_none()
        });
        streams.sort_by_key(|stream| &stream.name);
        streams.into_iter()
    }
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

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
    const NOTE: &str = "stream orders (cccccccc) is left out, because it has failed in every backup since it was created at 1970-01-01T00:00:15Z";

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
