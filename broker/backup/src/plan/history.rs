//! What all manifests of a store say together, and which backup a restore takes.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use felix_admin::StreamSpec;
use jiff::Timestamp;
use serde::Deserialize;

use crate::{
    Error,
    format::manifest::{Entry, Manifest, Shard},
};

/// The backups in a store, as far as they matter for a restore up to one time. Its size grows only with the number of full copies.
#[derive(Debug)]
pub struct History {
    until: Option<Timestamp>,
    by_incarnation: BTreeMap<String, Backups>,
    manifests: usize,
    /// What is wrong with the manifests that were left out.
    pub damaged: Vec<String>,
}

/// The backups of one incarnation of a stream.
#[derive(Debug)]
pub struct Backups {
    /// The number of the last manifest that has it.
    last_manifest: usize,
    /// Whether it is known to have been deleted before the time of the restore.
    pub is_deleted: bool,
    /// How many there are.
    pub count: usize,
    oldest: Entry,
    newest: Entry,
    /// The last one up to the time of the restore.
    before: Option<Entry>,
    /// The first one after that time.
    after: Option<Entry>,
    /// By shard and id, the last backup with each full copy of a compacted stream.
    full_copies: BTreeMap<(usize, u64), Shard>,
}

impl History {
    pub(crate) const fn new(until: Option<Timestamp>) -> Self {
        Self {
            until,
            by_incarnation: BTreeMap::new(),
            manifests: 0,
            damaged: Vec::new(),
        }
    }

    /// Adds the next manifest, in the order of their times. A stream that it lacks counts as deleted only if another stream has gone
    /// on. Otherwise the cluster may have lost all, and a new one may have the old one's id.
    pub(crate) fn add(&mut self, manifest: Manifest) {
        let is_past = |time| self.until.is_none_or(|until| time <= until);
        let known = manifest
            .streams
            .iter()
            .filter_map(|entry| self.by_incarnation.get(&entry.incarnation));
        let continued = BTreeSet::from_iter(known.map(|backups| backups.last_manifest));
        for backups in self.by_incarnation.values_mut() {
            backups.is_deleted |= continued.contains(&backups.last_manifest) && is_past(manifest.time);
        }
        self.manifests += 1;
        for entry in manifest.streams {
            let known = self.by_incarnation.entry(entry.incarnation.clone());
            let backups = known.or_insert_with(|| Backups {
                last_manifest: 0,
                is_deleted: false,
                count: 1,
                oldest: entry.clone(),
                newest: entry.clone(),
                before: None,
                after: None,
                full_copies: BTreeMap::new(),
            });
            for (number, shard) in entry.shards.iter().enumerate() {
                backups
                    .full_copies
                    .extend(shard.full_copy.map(|copy| ((number, copy.id), *shard)));
            }
            (backups.last_manifest, backups.is_deleted) =
                (self.manifests, entry.deleted && is_past(entry.time));
            // A run in which the stream has failed repeats an older entry.
            if entry.time < backups.newest.time {
                continue;
            }
            backups.count += usize::from(entry.time > backups.newest.time);
            if is_past(entry.time) {
                backups.before = Some(entry.clone());
            } else {
                backups.after.get_or_insert_with(|| entry.clone());
            }
            backups.newest = entry;
        }
    }

    /// Whether any manifest needs this full copy.
    pub(crate) fn has_full_copy(&self, incarnation: &str, shard: usize, id: u64) -> bool {
        let backups = self.by_incarnation.get(incarnation);
        backups.is_some_and(|backups| backups.full_copies.contains_key(&(shard, id)))
    }

    /// Sorted by name, and then from the oldest on.
    pub fn all(&self) -> Vec<&Backups> {
        let mut all = Vec::from_iter(self.by_incarnation.values());
        all.sort_by_key(|backups| (backups.name(), backups.newest.time));
        all
    }

    /// What a restore of all streams takes for each name, unless that is deleted.
    pub fn chosen(&self) -> BTreeMap<&str, &Backups> {
        self.choose(|earlier| earlier.bytes() > 0 && !earlier.is_deleted)
    }

    /// The backups of a stream: those whose incarnation begins like this, or else the newest with records.
    pub fn find(&self, name: &str, incarnation: Option<&str>) -> Option<&Backups> {
        let Some(beginning) = incarnation else {
            return self.choose(|earlier| earlier.bytes() > 0).remove(name);
        };
        let is_meant =
            |backups: &&Backups| backups.name() == name && backups.incarnation().starts_with(beginning);
        let mut meant = self.by_incarnation.values().filter(is_meant);
        meant.next().filter(|_| meant.next().is_none())
    }

    /// For each name, the newest incarnation that existed at the time of the restore. An empty one does not hide one that
    /// `is_preferred`: a new cluster creates its streams empty, and may have backed them up already.
    fn choose(&self, is_preferred: impl Fn(&Backups) -> bool) -> BTreeMap<&str, &Backups> {
        let mut chosen = BTreeMap::new();
        let existed = |backups: &&Backups| self.until.is_none_or(|until| backups.newest.created_at <= until);
        for backups in self.all().into_iter().filter(existed) {
            let earlier = chosen.entry(backups.name()).or_insert(backups);
            if backups.bytes() > 0 || !is_preferred(earlier) {
                *earlier = backups;
            }
        }
        chosen
    }
}

impl Backups {
    /// The name of the stream.
    pub fn name(&self) -> &str {
        &self.newest.name
    }

    /// Tells it from other streams of that name.
    pub fn incarnation(&self) -> &str {
        &self.newest.incarnation
    }

    /// When the oldest and the newest were made.
    pub const fn times(&self) -> [Timestamp; 2] {
        [self.oldest.time, self.newest.time]
    }

    /// The size of the newest.
    pub fn bytes(&self) -> u64 {
        self.newest.bytes()
    }

    /// The configuration of the stream in the newest.
    ///
    /// # Errors
    /// It is no spec.
    pub fn spec(&self) -> Result<StreamSpec, Error> {
        spec_of(&self.newest)
    }

    /// The newest entry, with the offsets that any backup needs in each shard.
    pub(crate) fn extent(&self) -> (&Entry, Vec<Range<u64>>) {
        let shards = self.oldest.shards.iter().zip(&self.newest.shards);
        (
            &self.newest,
            shards.map(|(oldest, newest)| oldest.first..newest.end).collect(),
        )
    }

    /// The shard, the folder and the offsets of all that any backup needs.
    pub(crate) fn folders(&self) -> Vec<(usize, String, Range<u64>)> {
        let (entry, ranges) = self.extent();
        if entry.is_compacted() {
            let copies = self.full_copies.iter();
            return Vec::from_iter(
                copies
                    .map(|(&(number, id), shard)| (number, entry.folder_of(number, Some(id)), 0..shard.end)),
            );
        }
        let shards = ranges.into_iter().enumerate();
        Vec::from_iter(shards.map(|(number, offsets)| (number, entry.folder(number), offsets)))
    }

    /// What a restore takes: the records of the backup after its time, and the positions of the one before. A consumer that only
    /// the later one knows begins at the first record. If compaction has merged the records from before and after that time, it
    /// takes the backup before.
    pub(crate) fn to_restore(&self) -> Result<Entry, Error> {
        let (Some(after), before) = (&self.after, &self.before) else {
            return Ok(self.newest.clone());
        };
        let mut entry = after.clone();
        for (number, shard) in entry.shards.iter_mut().enumerate() {
            let earlier = before.as_ref().and_then(|before| before.shards.get(number));
            if shard.horizon() > earlier.map_or(0, |earlier| earlier.end) {
                return before.clone().ok_or_else(|| {
                    Error::Permanent(format!(
                        "the stream is compacted, and its oldest backup is of {}; give that time or a later one to --until",
                        after.time
                    ))
                });
            }
            shard.first = shard.first.min(earlier.map_or(u64::MAX, |earlier| earlier.first));
        }
        let firsts = Vec::from_iter(entry.shards.iter().map(|shard| shard.first));
        let groups = entry.groups.values_mut().map(|group| &mut group.positions);
        for positions in entry.subscriptions.values_mut().chain(groups) {
            positions.clone_from(&firsts);
        }
        if let Some(before) = before.clone() {
            entry.subscriptions.extend(before.subscriptions);
            entry.groups.extend(before.groups);
        }
        Ok(entry)
    }
}

pub(crate) fn spec_of(entry: &Entry) -> Result<StreamSpec, Error> {
    StreamSpec::deserialize(&entry.spec).map_err(|error| {
        Error::Permanent(format!(
            "the spec in the backup cannot be read: {error}; use the felix that wrote it"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::manifest::FullCopy;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    /// A stream `orders` whose offsets are the time, and whose subscription is one behind.
    fn entry(incarnation: &str, time: i64, bytes: u64) -> Entry {
        let end = time as u64;
        Entry {
            name: "orders".into(),
            incarnation: incarnation.into(),
            time: at(time),
            shards: vec![Shard {
                first: end / 2,
                end,
                bytes,
                ..Shard::default()
            }],
            subscriptions: [
                (format!("since-{time}"), vec![end]),
                ("audit".into(), vec![end - 1]),
            ]
            .into(),
            ..Entry::default()
        }
    }

    /// One run every ten seconds.
    fn history(until: Option<i64>, runs: &[Vec<Entry>]) -> History {
        let mut history = History::new(until.map(at));
        for (run, entries) in (1..).zip(runs) {
            history.add(Manifest::new("c".into(), at(10 * run), entries.clone()));
        }
        history
    }

    fn summary(backups: &Backups) -> (&str, bool) {
        (backups.incarnation(), backups.is_deleted)
    }

    #[test]
    fn the_empty_stream_of_a_new_cluster_hides_no_backup() {
        let mut runs = vec![vec![entry("aa", 10, 5)], vec![], vec![entry("ab", 30, 0)]];
        assert_eq!(summary(history(None, &runs).chosen()["orders"]), ("aa", false));
        runs.push(vec![entry("ab", 40, 5)]);
        let history = history(None, &runs);
        assert_eq!(summary(history.chosen()["orders"]), ("ab", false));
        let found = ["aa", "a"].map(|id| history.find("orders", Some(id)).map(summary));
        assert_eq!(found, [Some(("aa", false)), None]);
    }

    #[test]
    fn a_stream_is_deleted_once_another_has_gone_on_without_it() {
        let other = |time| Entry {
            name: "other".into(),
            ..entry("o", time, 5)
        };
        let mut runs = vec![vec![entry("a", 10, 5), other(10)], vec![other(20)]];
        assert_eq!(summary(history(None, &runs).chosen()["orders"]), ("a", true));
        assert_eq!(summary(history(Some(15), &runs).chosen()["orders"]), ("a", false));
        runs.push(vec![entry("b", 30, 0), other(30)]);
        let history = history(None, &runs);
        assert_eq!(summary(history.chosen()["orders"]), ("b", false));
        assert_eq!(history.find("orders", None).map(summary), Some(("a", true)));
    }

    #[test]
    fn a_restore_up_to_a_time_never_cuts_below_a_horizon() {
        let runs = [(10, 8), (20, 8), (30, 27)].map(|(time, horizon)| {
            let mut entry = entry("a", time, 5);
            entry.shards[0].full_copy = Some(FullCopy {
                id: horizon,
                horizon,
                bytes: 0,
            });
            vec![entry]
        });
        let taken = [5, 15, 25, 35].map(|until| {
            let entry = history(Some(until), &runs)
                .find("orders", None)
                .unwrap()
                .to_restore();
            entry.ok().map(|entry| entry.time.as_second())
        });
        assert_eq!(taken, [None, Some(20), Some(20), Some(30)]);
    }

    #[test]
    fn a_restore_up_to_a_time_takes_no_position_from_after_it() {
        let runs = [10, 20, 20, 30].map(|time| vec![entry("a", time, 5)]);
        for (until, offsets, audit) in [
            (5, 5..10, 5),
            (25, 10..30, 19),
            (30, 15..30, 29),
            (99, 15..30, 29),
        ] {
            let history = history(Some(until), &runs);
            let backups = history.find("orders", None).unwrap();
            let entry = backups.to_restore().unwrap();
            assert_eq!(
                (entry.shards[0].first..entry.shards[0].end, backups.count),
                (offsets, 3)
            );
            assert_eq!(entry.subscriptions["audit"], [audit]);
            if until == 25 {
                assert_eq!(entry.subscriptions["since-30"], [10]);
            }
        }
    }
}
