//! The metrics of consumer groups: one series for each group that this broker's shards know, up to a limit.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap},
};

use felix_admin::{Group, StopReason};
use parking_lot::Mutex;
use prometheus_client::registry::Registry;

use super::{counters, gauges, register};
use crate::{
    base::metrics::table::{
        GROUP_ATTEMPT, GROUP_HELD_UP, GROUP_LAG, GROUP_MEMBERS, GROUP_POSTPONED, GROUP_REDELIVERIES,
        GROUP_STOPPED, GROUP_STUCK, GROUP_UNACKNOWLEDGED, GROUP_WAITING,
    },
    shards::streams::{MAX_SERIES, OTHERS},
};

/// The values of one group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GroupSeries {
    stream: String,
    group: String,
    lag: u64,
    unacknowledged: u64,
    postponed: u64,
    members: u64,
    highest_attempt: u64,
    redeliveries: u64,
    stuck_key_records: u64,
    held_up_shards: u64,
    waiting_shards: u64,
    stopped_shards: BTreeMap<StopReason, u64>,
}

/// Turns the groups of each scrape into series. A shard counts redeliveries only while this broker leads it, so their plain sum would
/// fall when one shard leaves. Prometheus would take that for a restart, and count the others again.
#[derive(Default)]
pub(crate) struct GroupMetrics {
    /// By stream and group, for the series of the last scrape.
    redeliveries: Mutex<HashMap<(String, String), Redeliveries>>,
}

#[derive(Default)]
struct Redeliveries {
    total: u64,
    /// The number and the count of each shard at the last scrape.
    shards: Vec<(usize, u64)>,
}

impl Redeliveries {
    fn update(&mut self, group: &Group) {
        let shards = Vec::from_iter(group.shards.iter().map(|shard| (shard.shard, shard.redeliveries)));
        for (number, count) in &shards {
            let former = self.shards.iter().find(|(former, _)| former == number);
            // A count that has fallen began again at 0.
            self.total += former
                .and_then(|(_, former)| count.checked_sub(*former))
                .unwrap_or(*count);
        }
        self.shards = shards;
    }
}

impl GroupMetrics {
    /// The series of the groups that lag most, and one for all others. Each item is the name of a stream with its groups.
    pub(super) fn series(&self, streams: impl Iterator<Item = (String, Vec<Group>)>) -> Vec<GroupSeries> {
        let mut largest = Vec::new();
        let mut others = None;
        for (stream, groups) in streams {
            largest.extend(groups.into_iter().map(|group| (stream.clone(), group)));
            if largest.len() > MAX_SERIES {
                largest.sort_by_key(|(_, group)| Reverse(group.lag));
                let others = others.get_or_insert_with(|| GroupSeries::new(OTHERS, OTHERS));
                largest
                    .drain(MAX_SERIES..)
                    .for_each(|(_, group)| others.add(&group));
            }
        }
        let mut counted = self.redeliveries.lock();
        let mut former = std::mem::take(&mut *counted);
        let own = largest.into_iter().map(|(stream, group)| {
            let mut series = GroupSeries::new(&stream, &group.name);
            series.add(&group);
            let key = (stream, group.name.clone());
            let mut redeliveries = former.remove(&key).unwrap_or_default();
            redeliveries.update(&group);
            series.redeliveries = redeliveries.total;
            counted.insert(key, redeliveries);
            series
        });
        own.chain(others).collect()
    }
}

impl GroupSeries {
    pub(super) fn new(stream: &str, group: &str) -> Self {
        Self {
            stream: stream.to_owned(),
            group: group.to_owned(),
            ..Self::default()
        }
    }

    #[cfg(test)]
    pub(super) fn stopped(mut self, reason: StopReason) -> Self {
        self.stopped_shards.insert(reason, 1);
        self
    }

    fn add(&mut self, group: &Group) {
        self.lag += group.lag;
        self.unacknowledged += group.unacknowledged;
        self.postponed += group.postponed;
        self.members += group.members.len() as u64;
        self.highest_attempt = self.highest_attempt.max(group.highest_attempt.into());
        for stuck in &group.stuck_keys {
            self.stuck_key_records = self.stuck_key_records.max(stuck.records.into());
            self.held_up_shards += u64::from(stuck.holds_up_shard);
        }
        for reason in group.shards.iter().filter_map(|part| part.stopped) {
            *self.stopped_shards.entry(reason).or_default() += 1;
            self.held_up_shards += u64::from(reason == StopReason::FailedJobs);
        }
        let waiting = group.shards.iter().filter(|part| part.waits_for_shard.is_some());
        self.waiting_shards += waiting.count() as u64;
    }

    pub(super) fn labels(&self) -> [(&'static str, String); 2] {
        [("stream", self.stream.clone()), ("group", self.group.clone())]
    }

    /// One series for each reason that applies now.
    fn stops(&self) -> impl Iterator<Item = ([(&'static str, String); 3], u64)> {
        self.stopped_shards.iter().map(|(reason, shards)| {
            let [stream, group] = self.labels();
            let name = serde_json::json!(reason).as_str().unwrap_or_default().to_owned();
            ([stream, group, ("reason", name)], *shards)
        })
    }
}

pub(super) fn register_groups(registry: &mut Registry, groups: &[GroupSeries]) {
    let of =
        |value: fn(&GroupSeries) -> u64| gauges(groups.iter().map(|group| (group.labels(), value(group))));
    register(registry, &GROUP_LAG, of(|group| group.lag));
    register(registry, &GROUP_UNACKNOWLEDGED, of(|group| group.unacknowledged));
    register(registry, &GROUP_POSTPONED, of(|group| group.postponed));
    register(registry, &GROUP_MEMBERS, of(|group| group.members));
    register(registry, &GROUP_ATTEMPT, of(|group| group.highest_attempt));
    register(registry, &GROUP_STUCK, of(|group| group.stuck_key_records));
    register(registry, &GROUP_HELD_UP, of(|group| group.held_up_shards));
    register(registry, &GROUP_WAITING, of(|group| group.waiting_shards));
    register(
        registry,
        &GROUP_STOPPED,
        gauges(groups.iter().flat_map(GroupSeries::stops)),
    );
    let named = groups.iter().filter(|group| group.stream != OTHERS);
    let redeliveries = named.map(|group| (group.labels(), group.redeliveries));
    register(registry, &GROUP_REDELIVERIES, counters(redeliveries));
}

#[cfg(test)]
mod tests {
    use felix_admin::GroupShard;

    use super::*;

    #[test]
    fn redeliveries_never_fall_when_shards_come_and_go() {
        let metrics = GroupMetrics::default();
        let scrape = |counts: &[(usize, u64)]| {
            let shard = |&(shard, redeliveries)| GroupShard {
                shard,
                redeliveries,
                ..GroupShard::default()
            };
            let group = Group {
                shards: counts.iter().map(shard).collect(),
                ..Group::default()
            };
            metrics.series([("orders".to_owned(), vec![group])].into_iter())[0].redeliveries
        };
        assert_eq!(scrape(&[(0, 5), (1, 7)]), 12);
        assert_eq!(scrape(&[(0, 6)]), 13);
        assert_eq!(scrape(&[(0, 2), (1, 8)]), 23);
    }

    #[test]
    fn the_groups_that_lag_least_share_one_series() {
        let stream = |lag: u64| {
            let group = Group {
                lag,
                highest_attempt: 9,
                ..Group::default()
            };
            (lag.to_string(), vec![group])
        };
        let series = GroupMetrics::default().series((1..=MAX_SERIES as u64 + 3).map(stream));
        let others = GroupSeries {
            lag: 1 + 2 + 3,
            highest_attempt: 9,
            ..GroupSeries::new(OTHERS, OTHERS)
        };
        assert_eq!(series[MAX_SERIES..], [others]);
    }
}
