//! Decides what a restore makes of the streams that the cluster has already: where they come from, and whether they may differ from
//! their backups.

use felix_admin::{Group, GroupKind, Stream};
use jiff::Timestamp;

use super::{
    history::{Backups, History, spec_of},
    offsets,
    point::Point,
};
use crate::format::{
    manifest::{Entry, Shard},
    origin,
};

/// What the catalogue says about whether a stream comes from a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreEvidence {
    /// The catalogue has recorded the restore.
    Recorded,
    /// The stream has had a loss. Release 0.4.0 records a restore as a loss, and so did later ones while they held its formats.
    Loss,
    /// The stream was not restored.
    None,
}

impl RestoreEvidence {
    /// The evidence for a stream of the cluster.
    pub const fn of(stream: &Stream) -> Self {
        if stream.restored_at.is_some() {
            Self::Recorded
        } else if stream.losses.is_some() {
            Self::Loss
        } else {
            Self::None
        }
    }
}

/// Where a stream comes from that an earlier restore has created, and that this restore would not create.
#[derive(Clone, Copy, Debug)]
pub enum EarlierRestore<'a> {
    /// It comes from these backups, and may have records or positions from after the time of this restore.
    Ahead(&'a Backups),
    /// It comes from a backup that is not in this store.
    FromAnotherStore,
    /// It comes from a backup of another writer than the chosen one.
    FromAnotherWriter,
    /// It comes from a backup of the chosen writer.
    FromThisWriter,
}

/// How an existing stream differs from what a restore would give. Each variant has the reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Difference {
    /// It has changed after the time of the restore.
    Changed(&'static str),
    /// It may lack records, or cannot be compared. The user may accept that.
    Incomplete(String),
}

impl History {
    /// Judges a stream of the cluster for which this restore has chosen no backup. `None` if no restore has created it, or if it has
    /// backups of its own. `writer` begins the id of the chosen writer. If `is_exclusive` is set, a loss counts as a restore.
    pub fn earlier_restore(
        &self,
        stream: &Stream,
        writer: Option<&str>,
        is_exclusive: bool,
    ) -> Option<EarlierRestore<'_>> {
        let origin = self.origin_of(&stream.incarnation);
        if let Some(origin) = origin
            && origin.name() == stream.name
            && self.may_be_ahead(&stream.incarnation, origin)
        {
            return Some(EarlierRestore::Ahead(origin));
        }
        let own = self.by_incarnation.get(&stream.incarnation);
        if own.is_some_and(|own| self.can_restore(own)) {
            return None;
        }
        match (origin, RestoreEvidence::of(stream)) {
            (Some(origin), _) if origin.writer.starts_with(writer.unwrap_or_default()) => {
                Some(EarlierRestore::FromThisWriter)
            }
            (Some(_), _) => Some(EarlierRestore::FromAnotherWriter),
            (None, RestoreEvidence::Recorded) => Some(EarlierRestore::FromAnotherStore),
            (None, RestoreEvidence::Loss) if is_exclusive => Some(EarlierRestore::FromAnotherStore),
            (None, RestoreEvidence::Loss | RestoreEvidence::None) => None,
        }
    }

    /// Whether a stream may come from a restore by 0.4.0, which does not name its backup. A broker that records a restore also stores
    /// its origin.
    pub(crate) fn may_hide_its_origin(&self, stream: &Stream) -> bool {
        RestoreEvidence::of(stream) != RestoreEvidence::Recorded
            && self.origin_of(&stream.incarnation).is_none()
    }

    /// Compares `existing`, which has these `shards` and `groups`, with what a restore of `backups` would give.
    pub(crate) fn difference(
        &self,
        backups: &Backups,
        existing: &Stream,
        shards: &[felix_admin::Shard],
        groups: &[Group],
    ) -> Option<Difference> {
        let mut reasons = Vec::from_iter(self.lacking(backups, existing, shards));
        if self.must_be_unchanged(backups, existing) {
            if let Some(reason) = self.later_changes(backups, shards, groups) {
                return Some(Difference::Changed(reason));
            }
            if let Some(down) = shards.iter().find(|shard| shard.is_down()) {
                reasons.push(format!(
                    "shard {} is not served, so the stream may have records or positions from after --until",
                    down.shard
                ));
            }
        }
        (!reasons.is_empty()).then(|| Difference::Incomplete(reasons.join("; ")))
    }

    /// Whether this is a restore to a time, and `existing` is the stream that `backups` were made of.
    pub(crate) fn must_be_unchanged(&self, backups: &Backups, existing: &Stream) -> bool {
        self.until.is_some() && existing.incarnation == backups.incarnation()
    }

    /// Says why `existing` may lack records that a restore of `backups` would give. `existing` has these `shards`, and is either
    /// the stream that was backed up or one that was restored from it.
    pub(crate) fn lacking(
        &self,
        backups: &Backups,
        existing: &Stream,
        shards: &[felix_admin::Shard],
    ) -> Option<String> {
        let Ok(Point { entry, .. }) = self.point(backups) else {
            return Some("it may lack records of the time of --until, for which it has no backup".to_owned());
        };
        let mut with_records = entry
            .shards
            .iter()
            .zip(shards)
            .filter(|(backed_up, _)| backed_up.bytes > 0);
        let is_own = existing.incarnation == backups.incarnation();
        // An earlier backup may not record the loss yet, and a later one may have dropped the lost records. So both are checked.
        let newest = self.joined(backups);
        let keeps_lost_records = entry
            .shards
            .iter()
            .chain(&newest.shards)
            .any(Shard::has_lost_records);
        let has_lost = |(backed_up, shard): (&Shard, &felix_admin::Shard)| {
            let mut damaged = shard.damaged.iter();
            // A shard that no run has copied has the offsets of its origin, from before the jump of the restore.
            let has_lost_volume = if is_own && entry.has_copied(backed_up) {
                keeps_lost_records || offsets::has_lost_volume(&entry, backed_up.end, shard.next_offset)
            } else {
                // Release 0.4.0 records a restore as a loss, so a loss proves a lost volume only beside a recorded restore.
                existing.restored_at.is_some() && existing.losses.is_some()
            };
            has_lost_volume || damaged.any(|range| range.from < backed_up.end && range.to > backed_up.first)
        };
        let is_older = if origin::is_from(&existing.incarnation, &entry) {
            !self.was_restored_in_full(&existing.incarnation, backups)
        } else {
            // A restore by 0.4.0 does not name its backup, but cannot have taken later records.
            let created_at = existing.created_at.parse().unwrap_or(Timestamp::MAX);
            let is_missed =
                |shard: &Shard| self.until.unwrap_or(Timestamp::MAX).min(shard.last_time()) > created_at;
            // The stream may also come from earlier backups of the same line in another store. It then ends before this backup does.
            let ends_earlier = |(backed_up, shard): (&Shard, &felix_admin::Shard)| {
                let is_whole = self.until.is_none_or(|until| backed_up.last_time() <= until);
                is_whole && backed_up.bytes > 0 && shard.state == "open" && shard.next_offset < backed_up.end
            };
            !is_own
                && (entry.shards.iter().any(is_missed) || entry.shards.iter().zip(shards).any(ends_earlier))
        };
        // The retention of the backup would remove the same records from a restored stream, unless that ends at an earlier time.
        let has_same_retention = spec_of(&entry).is_ok_and(|spec| spec.retention == existing.spec.retention);
        let counts_retention =
            is_own && !entry.is_compacted() && (self.until.is_some() || !has_same_retention);
        let has_removed = |(backed_up, shard): (&Shard, &felix_admin::Shard)| {
            shard.deleted_below > Some(backed_up.first)
                || (counts_retention && shard.first_offset > backed_up.first)
        };
        let reason = if with_records.clone().any(has_lost) {
            "has lost a volume or is damaged"
        } else if with_records.clone().any(has_removed) {
            "has had records removed by a deletion or by retention"
        } else if is_own && with_records.any(|(_, shard)| shard.is_down()) {
            "has a shard that is not served"
        } else if is_older && entry.bytes() > 0 {
            "was restored as of an earlier time"
        } else if entry
            .shards
            .iter()
            .skip(shards.len())
            .any(|shard| shard.bytes > 0)
        {
            "has too few shards"
        } else {
            return None;
        };
        Some(format!(
            "it {reason}, and may lack records of its backup of {}",
            entry.time
        ))
    }

    /// Says why the stream that `backups` were made of is not as it was at the time of this restore. It has these `shards` and
    /// `groups` now.
    fn later_changes(
        &self,
        backups: &Backups,
        shards: &[felix_admin::Shard],
        groups: &[Group],
    ) -> Option<&'static str> {
        let until = self.until?;
        let newest = &backups.newest.shards;
        if newest.iter().any(|shard| shard.last_time() > until) {
            return Some("it has records from after --until");
        }
        if self.rewinds_consumers(backups)
            || groups
                .iter()
                .any(|group| has_kafka_commits_after(group, &backups.newest))
        {
            return Some("its consumers may have positions from after --until");
        }
        // Control batches take offsets too, and only a backup tells them from records.
        let has_advanced =
            |(backed_up, shard): (&Shard, &felix_admin::Shard)| shard.next_offset > backed_up.end;
        let has_changed = shards.len() > newest.len() || newest.iter().zip(shards).any(has_advanced);
        has_changed.then_some(
            "it has changed since its last backup, and may have records from after --until \
             (if only a leader has changed, back up again and repeat the restore)",
        )
    }

    /// Whether the stream with this incarnation was restored from `backups`, and may have got records or positions from after the
    /// time of this restore.
    pub fn may_be_ahead(&self, incarnation: &str, backups: &Backups) -> bool {
        let Some(until) = self.until else {
            return false;
        };
        let newest = &backups.newest;
        let cut = origin::tag(newest, until);
        let mut tags = backups.past_tags.iter().chain([&cut]);
        let has_later_records = newest.shards.iter().any(|shard| shard.last_time() > until);
        origin::is_from(incarnation, newest)
            && (has_later_records || self.rewinds_consumers(backups))
            && !tags.any(|tag| origin::has_tag(incarnation, *tag))
    }

    /// Whether the stream with this incarnation was restored with all records that a restore of `backups` gives now.
    fn was_restored_in_full(&self, incarnation: &str, backups: &Backups) -> bool {
        let until = self.until.map(|until| origin::tag(&backups.newest, until));
        let mut tags = backups.complete_tags.iter().chain(&until);
        tags.any(|tag| origin::has_tag(incarnation, *tag))
    }
}

/// Kafka's commits are stored in another stream, so unlike Felix's they do not move the ends of this one.
fn has_kafka_commits_after(group: &Group, entry: &Entry) -> bool {
    let backed_up = |shard: usize| entry.groups.get(&group.name)?.positions.get(shard).copied();
    let mut parts = group.shards.iter();
    group.kind == GroupKind::Kafka && parts.any(|part| part.position > backed_up(part.shard).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use felix_admin::OffsetRange;

    use super::*;
    use crate::format::manifest::{BatchId, Entry, Manifest};

    const EPOCH: u64 = 1_000_000_000_000_000;

    fn at(second: u64) -> Timestamp {
        Timestamp::from_second(second as i64).unwrap()
    }

    /// The backup at this second, whose last record is of the second `last`.
    fn entry(second: u64, last: u64) -> Entry {
        Entry {
            incarnation: "a".repeat(32),
            time: at(second),
            spec: serde_json::json!({}),
            shards: vec![Shard {
                end: last + 1,
                bytes: last,
                last_batch: Some(BatchId {
                    offset: last,
                    append_time: last * 1_000_000_000,
                }),
                ..Shard::default()
            }],
            ..Entry::default()
        }
    }

    /// The backups are of the seconds 10, 20 and 30, and the last record is of the second 15.
    fn history(until: Option<u64>) -> History {
        let mut history = History::new(until.map(at));
        for entry in [entry(10, 5), entry(20, 15), entry(30, 15)] {
            history.add(Manifest::new("c".into(), entry.time, vec![entry]));
        }
        history
    }

    fn lacks(until: Option<u64>, existing: &Stream, shard: felix_admin::Shard) -> bool {
        let history = history(until);
        history.lacking(history.all()[0], existing, &[shard]).is_some()
    }

    fn restored_as_of(second: u64) -> Stream {
        Stream {
            incarnation: format!("{:032x}", origin::tag(&entry(0, 0), at(second))),
            restored_at: Some(String::new()),
            ..Stream::default()
        }
    }

    #[test]
    fn only_later_records_make_a_restored_stream_stale() {
        for (second, until, expected) in [
            (10, None, true),
            (12, None, true),
            (20, None, false),
            (30, None, false),
            (10, Some(10), false),
            (12, Some(12), false),
            (20, Some(12), false),
            (10, Some(17), true),
        ] {
            let found = lacks(until, &restored_as_of(second), felix_admin::Shard::default());
            assert_eq!(found, expected, "{second}, {until:?}");
        }
        for (second, expected) in [(12, true), (22, false)] {
            let by_0_4_0 = Stream {
                created_at: at(second).to_string(),
                ..Stream::default()
            };
            assert_eq!(lacks(None, &by_0_4_0, felix_admin::Shard::default()), expected);
        }
    }

    #[test]
    fn a_stream_of_unknown_origin_must_reach_the_end_of_the_backup() {
        let existing = Stream {
            created_at: at(99).to_string(),
            ..Stream::default()
        };
        for (until, next_offset, expected) in [(None, 15, true), (None, 16, false), (Some(12), 6, false)] {
            let shard = felix_admin::Shard {
                state: "open".to_owned(),
                next_offset,
                ..felix_admin::Shard::default()
            };
            assert_eq!(
                lacks(until, &existing, shard),
                expected,
                "{until:?}, {next_offset}"
            );
        }
    }

    #[test]
    fn a_stream_that_was_restored_to_another_time_may_be_ahead() {
        for (second, until, expected) in [
            (10, 12, false),
            (12, 12, false),
            (14, 12, true),
            (20, 12, true),
            (30, 17, false),
        ] {
            let history = history(Some(until));
            let existing = restored_as_of(second);
            let found = history.may_be_ahead(&existing.incarnation, history.all()[0]);
            assert_eq!(found, expected, "{second}, {until}");
        }
    }

    #[test]
    fn a_stream_with_later_positions_is_ahead_although_it_has_the_same_records() {
        let mut history = History::new(Some(at(12)));
        for (second, position) in [(10, 1), (20, 1), (30, 4)] {
            let mut entry = entry(second, 5);
            entry.subscriptions.insert("worker".into(), vec![position]);
            history.add(Manifest::new("c".into(), entry.time, vec![entry]));
        }
        let backups = history.all()[0];
        for (second, expected) in [(10, false), (12, false), (20, false), (30, true)] {
            let found = history.may_be_ahead(&restored_as_of(second).incarnation, backups);
            assert_eq!(found, expected, "{second}");
        }
        assert!(history.later_changes(backups, &[], &[]).is_some());
    }

    #[test]
    fn a_loss_counts_before_any_backup_has_noticed_it() {
        let own = Stream {
            incarnation: "a".repeat(32),
            ..Stream::default()
        };
        for (next_offset, damaged_from, expected) in [(99, 50, false), (99, 7, true), (EPOCH, 50, true)] {
            let shard = felix_admin::Shard {
                next_offset,
                damaged: vec![OffsetRange {
                    from: damaged_from,
                    to: 60,
                }],
                ..felix_admin::Shard::default()
            };
            assert_eq!(lacks(None, &own, shard), expected);
        }
        let lost = Stream {
            losses: Some(1),
            ..restored_as_of(30)
        };
        assert!(lacks(None, &lost, felix_admin::Shard::default()));
    }

    #[test]
    fn only_the_usual_retention_may_have_removed_records_of_a_stream_that_stays() {
        let mut own = Stream {
            incarnation: "a".repeat(32),
            ..Stream::default()
        };
        let expired = felix_admin::Shard {
            first_offset: 3,
            ..felix_admin::Shard::default()
        };
        let deleted = felix_admin::Shard {
            deleted_below: Some(3),
            ..expired.clone()
        };
        for until in [None, Some(20)] {
            assert!(lacks(until, &own, deleted.clone()));
            assert!(lacks(until, &restored_as_of(20), deleted.clone()));
            assert_eq!(lacks(until, &own, expired.clone()), until.is_some());
            assert!(!lacks(until, &restored_as_of(20), expired.clone()));
        }
        own.spec.retention.bytes = Some(1);
        assert!(lacks(None, &own, expired));
    }

    #[test]
    fn a_shard_that_is_down_may_have_later_records_although_its_backup_is_empty() {
        let own = Stream {
            incarnation: "a".repeat(32),
            ..Stream::default()
        };
        for (until, state, expected) in [
            (Some(12), "waiting", true),
            (Some(12), "open", false),
            (None, "waiting", false),
        ] {
            let mut history = History::new(until.map(at));
            history.add(Manifest::new("c".into(), at(10), vec![entry(10, 0)]));
            let shard = felix_admin::Shard {
                state: state.to_owned(),
                ..felix_admin::Shard::default()
            };
            let found = history.difference(history.all()[0], &own, &[shard], &[]);
            let is_incomplete = matches!(found, Some(Difference::Incomplete(_)));
            assert_eq!(is_incomplete, expected, "{until:?}, {state}");
        }
    }

    #[test]
    fn the_original_stream_must_not_have_gone_on_after_the_time() {
        for (until, next_offset, expected) in [
            (None, 99, false),
            (Some(12), 16, true),
            (Some(17), 16, false),
            (Some(35), 17, true),
        ] {
            let history = history(until);
            let shard = felix_admin::Shard {
                next_offset,
                ..felix_admin::Shard::default()
            };
            let found = history.later_changes(history.all()[0], &[shard], &[]);
            assert_eq!(found.is_some(), expected, "{until:?}, {next_offset}");
        }
    }
}
