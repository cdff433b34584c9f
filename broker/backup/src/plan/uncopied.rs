//! Decides which streams that no run has copied can be restored, and what the commands say about them.

use std::collections::BTreeMap;

use super::{
    choice::{BackupSelector, Choice},
    history::{Backups, History},
};
use crate::format::origin;

impl History {
    /// A stream that no run has copied can be restored only as long as it continues the backups of its origin, under the same name.
    /// Any other would come back empty.
    pub(super) fn can_restore(&self, backups: &Backups) -> bool {
        backups.is_copied()
            || self
                .continued_by(backups.incarnation())
                .is_some_and(|origin| origin.name() == backups.name() && self.can_restore(origin))
    }

    /// A note for each stream that no run has copied.
    pub fn notes_on_uncopied(&self) -> Vec<String> {
        let all = self.all();
        let mut streams = self.uncopied(BackupSelector::default());
        streams.retain(|stream| !self.has_successor(stream, &all));
        streams.into_iter().map(|stream| self.note_on(stream)).collect()
    }

    /// The same for those that a restore should have and does not take, unless the cluster has them.
    pub(super) fn notes_on_uncopied_beside(
        &self,
        choice: &Choice<'_>,
        selector: BackupSelector<'_>,
        present: &BTreeMap<String, String>,
    ) -> Vec<String> {
        let taken = [&choice.restores[..], &choice.present].concat();
        let mut streams = self.uncopied(selector);
        streams.retain(|stream| {
            let is_taken = taken
                .iter()
                .any(|other| other.incarnation() == stream.incarnation());
            let is_present = present
                .get(stream.name())
                .is_some_and(|own| own == stream.incarnation());
            !is_taken && (selector.stream.is_some() || !is_present) && !self.has_successor(stream, &taken)
        });
        streams.into_iter().map(|stream| self.note_on(stream)).collect()
    }

    /// A clause for an error, if the `selector` means streams without a backup. It names one, and counts the others.
    pub fn uncopied_summary(&self, selector: BackupSelector<'_>) -> Option<String> {
        let streams = self.uncopied(selector);
        let name = streams.first()?.name();
        Some(match streams.len() - 1 {
            0 => format!("stream {name} has failed in every run"),
            more => format!("stream {name} and {more} more have failed in every run"),
        })
    }

    /// The uncopied streams that were restored from these `backups`, and have no successor.
    pub(super) fn uncopied_dependents(&self, backups: &Backups) -> Vec<&Backups> {
        let all = self.all();
        let mut streams = self.uncopied(BackupSelector::default());
        streams.retain(|stream| {
            origin::is_from(stream.incarnation(), &backups.newest) && !self.has_successor(stream, &all)
        });
        streams
    }

    fn note_on(&self, stream: &Backups) -> String {
        let (event, result) = if !stream.is_copied() && self.can_restore(stream) {
            ("restored", "only the records that it was restored with")
        } else {
            ("created", "no backup of it")
        };
        format!(
            "stream {} ({:.8}) has failed in every run since it was {event} at {}, so the store has {result}",
            stream.name(),
            stream.incarnation(),
            stream.newest.created_at
        )
    }

    /// Whether one of the `others` has the stream's name, and was created after its last run. An empty one does not count, because a
    /// new cluster creates its streams by itself.
    fn has_successor(&self, stream: &Backups, others: &[&Backups]) -> bool {
        let mut namesakes = others.iter().filter(|other| other.name() == stream.name());
        namesakes.any(|other| other.newest.created_at > stream.last_run && self.has_had_records(other))
    }

    /// Those that existed at the time of the restore, sorted by name.
    fn uncopied(&self, selector: BackupSelector<'_>) -> Vec<&Backups> {
        let mut streams = Vec::from_iter(self.by_incarnation.values().filter(|stream| {
            // An empty shard has nothing to upload, so it succeeds while all that have records fail.
            let has_only_empty_copies = !stream.has_all_shards() && !self.has_had_records(stream);
            (!stream.is_copied() || has_only_empty_copies)
                && !stream.is_deleted
                && self.until.is_none_or(|until| stream.newest.created_at <= until)
                && selector.stream.is_none_or(|name| name == stream.name())
                && stream.writer.starts_with(selector.writer.unwrap_or_default())
                && stream
                    .incarnation()
                    .starts_with(selector.incarnation.unwrap_or_default())
        }));
        streams.sort_by_key(|stream| stream.name());
        streams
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
        let uncopied = failed.iter().map(entry).map(|entry| Entry {
            shards: vec![Shard {
                as_of: Some(entry.created_at),
                ..Shard::default()
            }],
            ..entry
        });
        let entries = copied.iter().map(entry).chain(uncopied);
        let mut manifest = Manifest::new("c".into(), at(second), entries.collect());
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

    /// A run of writer 2 with a stream that was restored from the backup that `origin` had at this second.
    fn run_after_restore(origin: &Manifest, second: i64) -> Manifest {
        let mut failed = run("2", 20, &[], &[ORDERS]);
        let tag = origin::tag(&origin.streams[0], at(second));
        failed.streams[0].incarnation = format!("{}{tag:016x}", "c".repeat(16));
        failed
    }

    #[test]
    fn a_restored_stream_can_be_restored_only_while_it_continues_its_origin() {
        let first = run("1", 10, &[OLD_ORDERS], &[]);
        let runs = [
            first.clone(),
            run_after_restore(&first, 10),
            run("1", 30, &[OLD_ORDERS], &[]),
        ];
        let selector = BackupSelector {
            writer: Some("2"),
            ..BackupSelector::default()
        };
        let continued = history(None, &runs[..2]);
        let choice = continued.choose(selector, &BTreeMap::new()).unwrap();
        assert!(choice.restores[0].incarnation().starts_with('c'));
        assert!(continued.notes_on_uncopied()[0].ends_with("only the records that it was restored with"));

        let forked = history(None, &runs);
        assert!(forked.choose(selector, &BTreeMap::new()).is_err());
        assert_eq!(forked.notes_on_uncopied(), [NOTE]);
    }

    #[test]
    fn a_fork_needs_its_origin_until_it_has_a_successor() {
        let first = run("1", 10, &[OLD_ORDERS], &[]);
        let runs = [
            first.clone(),
            run_after_restore(&first, 5),
            run("3", 30, &[NEW_ORDERS], &[]),
        ];
        for (count, dependents) in [(2, 1), (3, 0)] {
            let history = history(None, &runs[..count]);
            assert_eq!(history.dependents(history.all()[0]).len(), dependents);
        }
    }

    #[test]
    fn the_runs_before_the_first_copy_are_no_backups() {
        let runs = [run("1", 20, &[], &[ORDERS]), run("1", 30, &[ORDERS], &[])];
        let history = history(Some(25), &runs);
        let backups = history.all()[0];
        assert_eq!((backups.count, backups.times()), (1, [at(30); 2]));
        assert!(backups.before.is_none());
    }

    #[test]
    fn only_a_run_that_has_copied_fewer_records_is_outdated() {
        let mut later = run("1", 20, &[AUDIT, ORDERS], &[]);
        later.streams[0].shards[0].end = 2;
        // An entry with an earlier time than its run is one that a failed run has repeated.
        for (entry_time, is_deleted) in [(30, false), (10, true)] {
            let mut last = run("1", 30, &[AUDIT], &[]);
            last.streams[0].time = at(entry_time);
            let history = history(None, &[later.clone(), last]);
            assert_eq!(history.find("orders", "c")[0].is_deleted, is_deleted);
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
