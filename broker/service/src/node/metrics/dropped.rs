//! The series of dropped records: one for each memory stream and each policy that drops, up to a limit.
//!
//! They exist before a stream has a subscriber or a shard on this broker, because `increase()` misses what a series has in its first sample.

use std::{cmp::Reverse, collections::HashMap};

use felix_core::Dropped;
use felix_wire::{SlowPolicy, StreamName};
use parking_lot::Mutex;
use prometheus_client::registry::Registry;

use super::{counters, register};
use crate::{
    base::metrics::table::DROPPED,
    shards::streams::{MAX_SERIES, OTHERS},
};

/// Turns the totals of each scrape into series. What a stream drops between two scrapes is added either to its own series or to
/// [`OTHERS`], and never moves.
#[derive(Default)]
pub(crate) struct DropMetrics(Mutex<State>);

#[derive(Default)]
struct State {
    /// The streams of the last scrape.
    streams: HashMap<StreamName, Counted>,
    others: Dropped,
}

#[derive(Clone, Copy, Default)]
struct Counted {
    /// The stream's total at the last scrape.
    total: Dropped,
    /// The part of it since the stream got its own series.
    own: Dropped,
    has_series: bool,
    /// The number of scrapes since the total has last risen; `None` if it never has.
    quiet_scrapes: Option<u64>,
}

impl DropMetrics {
    /// The values of the series, given the totals of all memory streams. These are read under the lock, so that two scrapes cannot pass
    /// each other.
    pub(super) fn series(
        &self,
        totals: impl Iterator<Item = (StreamName, Dropped)>,
    ) -> Vec<(String, Dropped)> {
        let state = &mut *self.0.lock();
        let mut ranked = Vec::new();
        for (name, total) in totals {
            // A total that has fallen is that of a new stream with the same name.
            let is_same = |counted: &Counted| difference(total, counted.total).is_some();
            let counted = state.streams.remove(&name).filter(is_same).unwrap_or_default();
            ranked.push((name, total, counted));
        }
        // The streams without a total have been deleted.
        state.streams.clear();
        // The rank depends on earlier scrapes only. So a stream that takes over a series has it before the records that it counts.
        ranked.sort_by_cached_key(|(name, _, counted)| {
            (
                counted.quiet_scrapes.unwrap_or(u64::MAX),
                Reverse(counted.has_series),
                name.clone(),
            )
        });
        let has_others = ranked.len() >= MAX_SERIES;
        let mut series = Vec::new();
        for (rank, (name, total, mut counted)) in ranked.into_iter().enumerate() {
            let more = difference(total, counted.total).unwrap_or_default();
            let is_promoted = !counted.has_series && counted.quiet_scrapes.is_some();
            counted.has_series = rank < MAX_SERIES;
            counted.total = total;
            counted.quiet_scrapes = if more == Dropped::default() {
                counted.quiet_scrapes.map(|scrapes| scrapes + 1)
            } else {
                Some(0)
            };
            let is_own = counted.has_series && !(is_promoted && has_others);
            let sum = if is_own {
                &mut counted.own
            } else {
                &mut state.others
            };
            sum.drop_new += more.drop_new;
            sum.drop_old += more.drop_old;
            if counted.has_series {
                series.push((name.to_string(), counted.own));
            } else {
                counted.own = Dropped::default();
            }
            state.streams.insert(name, counted);
        }
        series.extend(has_others.then(|| (OTHERS.to_owned(), state.others)));
        series
    }
}

fn difference(later: Dropped, earlier: Dropped) -> Option<Dropped> {
    Some(Dropped {
        drop_new: later.drop_new.checked_sub(earlier.drop_new)?,
        drop_old: later.drop_old.checked_sub(earlier.drop_old)?,
    })
}

pub(super) fn register_dropped(registry: &mut Registry, streams: &[(String, Dropped)]) {
    let series = streams.iter().flat_map(|(stream, dropped)| {
        let labels =
            |policy: SlowPolicy| [("stream", stream.clone()), ("policy", policy.as_str().to_owned())];
        [
            (labels(SlowPolicy::DropNew), dropped.drop_new),
            (labels(SlowPolicy::DropOld), dropped.drop_old),
        ]
    });
    register(registry, &DROPPED, counters(series));
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// Of streams that are named by their numbers, only the last one drops records.
    fn scrape(metrics: &DropMetrics, streams: usize, drop_old: u64) -> BTreeMap<String, u64> {
        let totals = (1..=streams).map(|number| {
            let drop_old = if number == streams { drop_old } else { 0 };
            let name = StreamName::new(&format!("s{number:04}")).unwrap();
            (
                name,
                Dropped {
                    drop_new: 0,
                    drop_old,
                },
            )
        });
        let series = metrics.series(totals).into_iter();
        series
            .map(|(stream, dropped)| (stream, dropped.drop_old))
            .collect()
    }

    #[test]
    fn a_deleted_stream_loses_its_series_and_a_new_one_of_its_name_begins_again() {
        let metrics = DropMetrics::default();
        assert_eq!(scrape(&metrics, 2, 0)["s0002"], 0);
        assert_eq!(scrape(&metrics, 2, 7)["s0002"], 7);
        assert_eq!(scrape(&metrics, 2, 3)["s0002"], 3);
        assert_eq!(scrape(&metrics, 1, 0), [("s0001".to_owned(), 0)].into());
        assert_eq!(metrics.0.lock().streams.len(), 1);
    }

    #[test]
    fn beyond_the_limit_a_stream_that_drops_takes_over_a_series_and_no_increase_is_missed() {
        let metrics = DropMetrics::default();
        let values = [0, 5, 7, 10].map(|total| {
            let series = scrape(&metrics, 2 * MAX_SERIES, total);
            assert_eq!(series.len(), MAX_SERIES + 1);
            (series[OTHERS], series.get("s2000").copied())
        });
        assert_eq!(values, [(0, None), (5, None), (7, Some(0)), (7, Some(3))]);
    }
}
