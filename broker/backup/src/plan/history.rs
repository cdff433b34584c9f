//! What all manifests of a store say together, and which backup a restore takes.

use std::{collections::BTreeMap, ops::Range};

use felix_admin::StreamSpec;
use jiff::Timestamp;
use serde::Deserialize;

use crate::{
    Error,
    format::manifest::{Entry, Manifest},
};

/// The backups in a store, as far as they matter for a restore up to one time. Its size does not grow with their number.
#[derive(Debug)]
pub struct History {
    until: Option<Timestamp>,
    by_incarnation: BTreeMap<String, Backups>,
}

/// The backups of one incarnation of a stream.
#[derive(Debug)]
pub struct Backups {
    cluster_id: String,
    /// Whether a later manifest of its cluster lacks it.
    pub is_deleted: bool,
    /// How many there are.
    pub count: usize,
    oldest: Entry,
    newest: Entry,
    /// The last one up to the time of the restore.
    before: Option<Entry>,
    /// The first one after that time.
    after: Option<Entry>,
}

impl History {
    pub(crate) const fn new(until: Option<Timestamp>) -> Self {
        Self {
            until,
            by_incarnation: BTreeMap::new(),
        }
    }

    /// Adds the next manifest, in the order of their times.
    pub(crate) fn add(&mut self, manifest: Manifest) {
        for backups in self.by_incarnation.values_mut() {
            backups.is_deleted |= backups.cluster_id == manifest.cluster_id;
        }
        for entry in manifest.streams {
            let known = self.by_incarnation.entry(entry.incarnation.clone());
            let backups = known.or_insert_with(|| Backups {
                cluster_id: manifest.cluster_id.clone(),
                is_deleted: false,
                count: 1,
                oldest: entry.clone(),
                newest: entry.clone(),
                before: None,
                after: None,
            });
            backups.is_deleted = false;
            // A run in which the stream has failed repeats an older entry.
            if entry.time < backups.newest.time {
                continue;
            }
            backups.count += usize::from(entry.time > backups.newest.time);
            if self.until.is_none_or(|until| entry.time <= until) {
                backups.before = Some(entry.clone());
            } else {
                backups.after.get_or_insert_with(|| entry.clone());
            }
            backups.newest = entry;
        }
    }

    /// Sorted by name, and then from the oldest on.
    pub fn all(&self) -> Vec<&Backups> {
        let mut all = Vec::from_iter(self.by_incarnation.values());
        all.sort_by_key(|backups| (backups.name(), backups.newest.time));
        all
    }

    /// For each name, the incarnation that a restore takes: the newest that existed at its time. One without records comes last,
    /// because a new cluster creates its streams empty, and may have backed them up already.
    pub fn chosen(&self) -> BTreeMap<&str, &Backups> {
        let mut all = self.all();
        all.retain(|backups| self.until.is_none_or(|until| backups.newest.created_at <= until));
        all.sort_by_key(|backups| backups.bytes() > 0);
        all.into_iter().map(|backups| (backups.name(), backups)).collect()
    }

    /// The backups of a stream: those of this incarnation, or else the [`Self::chosen`] ones.
    pub fn find(&self, name: &str, incarnation: Option<&str>) -> Option<&Backups> {
        match incarnation {
            Some(incarnation) => self
                .by_incarnation
                .get(incarnation)
                .filter(|backups| backups.name() == name),
            None => self.chosen().remove(name),
        }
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

    /// What a restore takes: the records of the backup after its time, and the positions of the one before. A consumer that only
    /// the later one knows begins at the first record.
    pub(crate) fn to_restore(&self) -> Entry {
        let (Some(after), before) = (&self.after, &self.before) else {
            return self.newest.clone();
        };
        let mut entry = after.clone();
        for (shard, before) in entry
            .shards
            .iter_mut()
            .zip(before.iter().flat_map(|before| &before.shards))
        {
            shard.first = shard.first.min(before.first);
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
        entry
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
    use crate::format::manifest::Shard;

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
                last_batch: None,
            }],
            subscriptions: [
                (format!("since-{time}"), vec![end]),
                ("audit".into(), vec![end - 1]),
            ]
            .into(),
            ..Entry::default()
        }
    }

    fn history(until: Option<i64>, runs: &[(&str, Option<Entry>)]) -> History {
        let mut history = History::new(until.map(at));
        for (cluster, entry) in runs.iter().cloned() {
            history.add(Manifest::new(cluster.into(), at(0), Vec::from_iter(entry)));
        }
        history
    }

    #[test]
    fn the_empty_stream_of_a_new_cluster_hides_no_backup() {
        let mut runs = vec![
            ("old", Some(entry("a", 10, 5))),
            ("new", None),
            ("new", Some(entry("b", 20, 0))),
        ];
        let chosen = |runs: &[_]| {
            let history = history(None, runs);
            let backups = history.find("orders", None).unwrap();
            (backups.incarnation().to_owned(), backups.is_deleted)
        };
        assert_eq!(chosen(&runs), ("a".into(), false));
        runs.push(("new", Some(entry("b", 30, 5))));
        assert_eq!(chosen(&runs), ("b".into(), false));
        runs.push(("new", None));
        assert_eq!(chosen(&runs), ("b".into(), true));
        assert_eq!(history(None, &runs).find("orders", Some("a")).unwrap().bytes(), 5);
    }

    #[test]
    fn a_restore_up_to_a_time_takes_no_position_from_after_it() {
        let runs = [10, 20, 20, 30].map(|time| ("c", Some(entry("a", time, 5))));
        for (until, offsets, audit) in [
            (5, 5..10, 5),
            (25, 10..30, 19),
            (30, 15..30, 29),
            (99, 15..30, 29),
        ] {
            let history = history(Some(until), &runs);
            let backups = history.find("orders", None).unwrap();
            let entry = backups.to_restore();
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
