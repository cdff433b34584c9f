//! Finds where a backup may lose or repeat the work of consumers.
//!
//! A worker may delete the jobs that it has finished. A deletion has *overtaken* a backup if that lacks those jobs, and may have read
//! the end of another stream before their results were there. Retention can do the same.

use felix_admin::MAX_RESTORED_RANGES;

use super::gaps;
use crate::format::{
    manifest::{Entry, Shard},
    object::Object,
};

/// The end of the last records that were removed before they were copied; 0 if none were. `missed_below` is that end as this run has
/// seen it. A concurrent run may have stored further gaps among the `objects`.
pub(crate) fn end_of_gaps(missed_below: u64, objects: &[Object]) -> u64 {
    gaps::among(objects)
        .map(|gap| gap.end)
        .fold(missed_below, u64::max)
}

/// [`Shard::overtaken_below`] after a copy. `first` is where the shard began before the run read the end of any stream.
pub(crate) fn overtaken_below(end_of_gaps: u64, first: u64, previous: Option<&Shard>) -> Option<u64> {
    let known_below = first.max(previous.map_or(0, |previous| previous.end));
    (end_of_gaps > known_below).then_some(end_of_gaps)
}

/// Marks the shards that have lost records which a consumer had not finished in the `previous` backup. This is for a run in which a
/// stream has failed, because that stream may have their results.
pub(super) fn mark_overtaken_since(entry: &mut Entry, previous: Option<&Entry>) {
    let subscriptions = entry
        .subscriptions
        .keys()
        .map(|name| previous?.subscriptions.get(name));
    let groups = entry
        .groups
        .keys()
        .map(|name| Some(&previous?.groups.get(name)?.positions));
    let consumers = Vec::from_iter(subscriptions.chain(groups));
    for (number, shard) in entry.shards.iter_mut().enumerate() {
        let earlier = previous
            .and_then(|previous| previous.copied(number))
            .copied()
            .unwrap_or_default();
        let is_behind = |positions: &Option<&Vec<u64>>| {
            let position = positions.and_then(|positions| positions.get(number));
            position.is_none_or(|position| *position < shard.first)
        };
        let is_overtaken = earlier.first < shard.first && consumers.iter().any(is_behind);
        let known = shard.overtaken_below.max(earlier.overtaken_below);
        shard.overtaken_below = known.max(is_overtaken.then_some(shard.first));
    }
}

/// What both the run and a restore have to say about the work in this backup.
pub(crate) fn warnings(entry: &Entry) -> Vec<String> {
    let mut warnings = Vec::new();
    for (number, shard) in entry.shards.iter().enumerate() {
        if let Some(offset) = shard.overtaken_below {
            warnings.push(format!(
                "records of shard {number} below offset {offset} were removed before their results were backed up, so this backup may have neither; prefer one without this warning"
            ));
        }
    }
    for (name, group) in &entry.groups {
        if group.unfinished.values().any(|jobs| jobs.is_partial) {
            warnings.push(format!(
                "group {name} may repeat finished jobs after a restore, because the backup does not list all unfinished ones; a backup lists fewer than {MAX_RESTORED_RANGES} postponed jobs"
            ));
        }
    }
    warnings
}
