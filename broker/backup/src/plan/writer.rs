//! Decides what a run records about its cluster: its id and its time, whether it shares its prefix, and what maintenance is due.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    time::Duration,
};

use jiff::{SignedDuration, Timestamp};

use crate::format::manifest::{self, Manifest, Writer};

/// Clocks that differ by less count as equal. A broker tells its time in whole seconds.
const CLOCK_TOLERANCE: SignedDuration = SignedDuration::from_secs(3);
/// The time between two runs that prune or heal. It is long, because both list the whole store.
const MAINTENANCE_INTERVAL: Duration = Duration::from_hours(24);
/// Pruning is more frequent if a backup would otherwise outlive `keep` by more than this part of it.
const PRUNINGS_PER_KEEP: u32 = 7;
/// For this long after another writer's manifest, each run warns of it.
const SHARED_WARNING: Duration = Duration::from_hours(1);
/// Pruning trusts the clock only this far beyond the time of the run before, so one run with a wrong clock removes little.
const MAX_CLOCK_STEP: Duration = Duration::from_hours(1);

/// What tells a cluster from all others. The ids of brokers and the incarnations of streams are random, and a cluster never loses all
/// of them at once.
#[derive(Debug)]
pub(crate) struct Identity {
    pub(crate) cluster_id: String,
    pub(crate) brokers: BTreeSet<String>,
    pub(crate) incarnations: BTreeSet<String>,
}

impl Identity {
    pub(crate) fn is_same_cluster(&self, other: &Self) -> bool {
        !self.brokers.is_disjoint(&other.brokers) || !self.incarnations.is_disjoint(&other.incarnations)
    }

    pub(crate) fn has_written(&self, manifest: &Manifest) -> bool {
        let mut entries = manifest.streams.iter();
        let writer = manifest.writer.as_ref();
        writer.is_some_and(|writer| !writer.brokers.is_disjoint(&self.brokers))
            || entries.any(|entry| self.incarnations.contains(&entry.incarnation))
    }
}

/// What to add to the local clock to get that of the brokers, which stamps the records. A broker has told `time` while the local
/// clock showed `local`. The result errs towards the past, so a backup has all records before its time.
pub(crate) fn clock_offset(local: Range<Timestamp>, time: Timestamp) -> SignedDuration {
    let ahead = time.duration_since(local.end);
    let behind = local.start.duration_since(time);
    if ahead <= CLOCK_TOLERANCE && behind <= CLOCK_TOLERANCE {
        return SignedDuration::ZERO;
    }
    SignedDuration::from_secs(ahead.as_secs() - 1)
}

/// What is due in a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DueMaintenance {
    pub(crate) pruning: bool,
    pub(crate) healing: bool,
}

impl DueMaintenance {
    pub(crate) fn at(now: Timestamp, previous: Option<&Manifest>, keep: Duration) -> Self {
        let writer = previous.and_then(|previous| previous.writer.as_ref());
        let pruning_interval = MAINTENANCE_INTERVAL.min(keep / PRUNINGS_PER_KEEP);
        Self {
            pruning: writer.is_none_or(|writer| distance(writer.pruned, now) >= pruning_interval),
            healing: writer.is_none_or(|writer| distance(writer.healed, now) >= MAINTENANCE_INTERVAL),
        }
    }
}

/// The writer for the manifest of a run. `others` has the time of each other writer's last manifest.
pub(crate) fn next(
    identity: &Identity,
    previous: Option<&Manifest>,
    others: BTreeMap<String, Timestamp>,
    now: Timestamp,
    due: DueMaintenance,
) -> Writer {
    let mut writer = match previous.and_then(|previous| previous.writer.clone()) {
        Some(mut writer) => {
            if others
                .iter()
                .any(|(id, time)| writer.others.get(id) != Some(time))
            {
                writer.shared = Some(now);
            }
            writer
        }
        // Two first runs at the same time get the same id.
        None => Writer {
            id: manifest::writer_id(identity.brokers.first().unwrap_or(&identity.cluster_id)),
            ..Writer::default()
        },
    };
    writer.brokers.clone_from(&identity.brokers);
    writer.clock = now;
    writer.others = others;
    writer
        .shared
        .take_if(|shared| distance(*shared, now) > SHARED_WARNING);
    if due.pruning {
        writer.pruned = now;
    }
    if due.healing {
        writer.healed = now;
    }
    writer
}

/// The time in the name of a manifest. It sorts after the writer's last one, whatever the clock has done.
pub(crate) fn manifest_time(now: Timestamp, previous: Option<&Manifest>) -> Timestamp {
    let next = previous.and_then(|previous| previous.time.checked_add(Duration::from_millis(1)).ok());
    next.map_or(now, |next| next.max(now))
}

/// The time from which pruning counts back. `now` is the earlier of the local time and that of the brokers.
pub(crate) fn pruning_time(now: Timestamp, previous: Option<&Manifest>) -> Timestamp {
    let limit = previous.and_then(|previous| previous.clock().checked_add(MAX_CLOCK_STEP).ok());
    limit.map_or(now, |limit| limit.min(now))
}

/// The age of each manifest by the clock of the store. Brokers and `felix` may share a wrong clock, so pruning also asks this one.
pub(crate) struct ManifestAges {
    now: Timestamp,
    written: BTreeMap<String, Timestamp>,
}

impl ManifestAges {
    /// The ages at the time when the manifest `newest` was written.
    pub(crate) fn at(newest: &str, written: BTreeMap<String, Timestamp>) -> Self {
        Self {
            now: written.get(newest).copied().unwrap_or_default(),
            written,
        }
    }

    /// The names of all manifests, from the oldest on.
    pub(crate) fn names(&self) -> Vec<String> {
        self.written.keys().cloned().collect()
    }

    /// Whether the manifest of this name is at least this old. Some stores tell their time in whole seconds.
    pub(crate) fn is_older(&self, name: &str, age: Duration) -> bool {
        let own_age = self
            .written
            .get(name)
            .map(|written| self.now.duration_since(*written) + CLOCK_TOLERANCE);
        own_age.is_some_and(|own_age| own_age.is_positive() && own_age.unsigned_abs() >= age)
    }
}

/// The distance in either direction. A time in the future comes from a wrong clock, and must not delay maintenance.
fn distance(one: Timestamp, other: Timestamp) -> Duration {
    one.duration_since(other).unsigned_abs()
}
