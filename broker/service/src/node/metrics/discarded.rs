//! The metrics of the jobs that groups have discarded.

use prometheus_client::registry::Registry;

use super::{counters, groups::GroupSeries, register};
use crate::{
    base::metrics::table::{GROUP_DEAD_LETTER_FAILURES, GROUP_DEAD_LETTERS, GROUP_GIVEN_UP},
    shards::discarded_jobs::{Discards, DiscardsByGroup},
};

/// Each of the `groups` has its series from the start, because Prometheus cannot see the first increase of one that appears at 1.
pub(super) fn register_discarded(registry: &mut Registry, counted: &DiscardsByGroup, groups: &[GroupSeries]) {
    let mut all = counted.clone();
    for group in groups {
        let [(_, stream), (_, group)] = group.labels();
        all.entry((stream, group)).or_default();
    }
    let of = |value: fn(&Discards) -> u64| {
        counters(all.iter().map(|((stream, group), counts)| {
            (
                [("stream", stream.clone()), ("group", group.clone())],
                value(counts),
            )
        }))
    };
    register(registry, &GROUP_DEAD_LETTERS, of(|counts| counts.dead_letters));
    register(
        registry,
        &GROUP_DEAD_LETTER_FAILURES,
        of(|counts| counts.failures),
    );
    register(registry, &GROUP_GIVEN_UP, of(|counts| counts.given_up));
}
