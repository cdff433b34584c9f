//! Decides whether a restore may have only a part of a committed transaction.
//!
//! A run reads positions and ends at different times, so a transaction may lie on both sides of them. That is impossible if none was
//! open during the run. The shards' markers show that without a clock.

use std::collections::BTreeMap;

use super::history::{Backups, History};
use crate::format::{
    manifest::{Entry, Transactions},
    origin,
};

/// A note names this many streams.
const MAX_NAMED: usize = 5;

pub(crate) const NOTE_ON_TIME: &str = "it may have parts of committed transactions, because transactions were running around that time; \
    it has no aborted record, but programs may repeat work";
const NOTE_ON_GAPS: &str = "it may have parts of committed transactions, because it has gaps";

/// The state of a stream's transactions at one time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Markers {
    /// By shard, the offset at which a transaction has last begun or ended.
    pub(crate) last_offsets: BTreeMap<usize, u64>,
    /// Whether all shards have answered, and none has an open transaction.
    pub(crate) is_idle: bool,
}

/// What a manifest records of a stream that had these markers `before` and `after` the run. `is_complete` says that no stream has
/// failed. Otherwise the positions, and the failed shards, are those of the `previous` backup.
pub(crate) fn record(
    previous: Option<&Transactions>,
    before: Option<&Markers>,
    after: Option<&Markers>,
    is_complete: bool,
) -> Option<Transactions> {
    let mut recorded = previous.cloned().unwrap_or_default();
    for markers in before.into_iter().chain(after) {
        recorded.last_offsets.extend(&markers.last_offsets);
    }
    if recorded.last_offsets.is_empty() {
        return None;
    }
    let was_idle = before == after && after.is_some_and(|after| after.is_idle);
    recorded.may_be_partial = !was_idle || (!is_complete && ran_since(previous, &recorded));
    Some(recorded)
}

/// Whether a restore to a time between these two backups may have a part of a transaction.
pub(super) fn ran_between(before: Option<&Entry>, after: &Entry) -> bool {
    let earlier = before.and_then(|before| before.transactions.as_ref());
    match &after.transactions {
        Some(later) => later.may_be_partial || ran_since(earlier, later),
        // An older release has made the later backup, or there are no transactions.
        None => earlier.is_some(),
    }
}

fn ran_since(earlier: Option<&Transactions>, later: &Transactions) -> bool {
    earlier.is_none_or(|earlier| earlier.may_be_partial || earlier.last_offsets != later.last_offsets)
}

/// The note for a stream that is restored with this many gaps.
pub(crate) fn note_on_gaps(entry: &Entry, gaps: u64) -> Option<String> {
    (gaps > 0 && entry.transactions.is_some()).then(|| NOTE_ON_GAPS.to_owned())
}

impl History {
    /// A note if the `chosen` streams may share transactions with streams that are not restored. `existing` has the incarnations of the
    /// cluster's streams by name.
    pub fn note_on_other_streams(
        &self,
        chosen: &[&Backups],
        existing: &BTreeMap<String, String>,
    ) -> Option<String> {
        let has_transactions = |backups: &Backups| backups.newest.transactions.is_some();
        let writer = &chosen.iter().find(|backups| has_transactions(backups))?.writer;
        let is_restored = |other: &Backups| {
            let stream = existing.get(other.name());
            chosen.iter().any(|backups| backups.name() == other.name())
                || stream.is_some_and(|incarnation| origin::is_from(incarnation, &other.newest))
        };
        let mut others = self.all();
        others.retain(|other| {
            other.writer == *writer && !other.is_deleted && has_transactions(other) && !is_restored(other)
        });
        let mut names = Vec::from_iter(others.iter().take(MAX_NAMED).map(|other| other.name()));
        if others.len() > MAX_NAMED {
            names.push("and more");
        }
        (!names.is_empty()).then(|| {
            format!(
                "this restore may have parts of committed transactions, because it leaves out other streams with transactions: {}",
                names.join(", ")
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn markers(offset: u64, is_idle: bool) -> Markers {
        Markers {
            last_offsets: [(0, offset)].into(),
            is_idle,
        }
    }

    fn recorded(offset: u64, may_be_partial: bool) -> Transactions {
        Transactions {
            last_offsets: [(0, offset)].into(),
            may_be_partial,
        }
    }

    #[test]
    fn a_backup_has_whole_transactions_only_if_none_ran_during_it() {
        let unanswered = Markers::default();
        for (before, after, may_be_partial) in [
            (markers(9, true), markers(9, true), false),
            (markers(5, true), markers(9, true), true),
            (markers(9, false), markers(9, false), true),
            (markers(9, true), unanswered.clone(), true),
            (unanswered.clone(), markers(9, true), true),
        ] {
            let found = record(Some(&recorded(2, true)), Some(&before), Some(&after), true);
            assert_eq!(found, Some(recorded(9, may_be_partial)), "{before:?}, {after:?}");
        }
        assert_eq!(record(None, None, Some(&unanswered), false), None);
    }

    #[test]
    fn a_failed_stream_and_a_time_between_backups_split_the_transactions_since_the_earlier_one() {
        let idle = markers(9, true);
        let entry = |transactions| Entry {
            transactions,
            ..Entry::default()
        };
        for (earlier, may_be_partial) in [
            (Some(recorded(9, false)), false),
            (Some(recorded(9, true)), true),
            (Some(recorded(5, false)), true),
            (None, true),
        ] {
            let found = record(earlier.as_ref(), Some(&idle), Some(&idle), false);
            assert_eq!(found, Some(recorded(9, may_be_partial)));
            let later = entry(Some(recorded(9, false)));
            assert_eq!(ran_between(Some(&entry(earlier)), &later), may_be_partial);
        }
        assert!(!ran_between(None, &entry(None)));
    }
}
