//! Finds what consumer groups lose, and named subscriptions that nobody reads. They have no session of their own.

use std::{cmp::Reverse, collections::HashMap, ops::Range};

use felix_core::Missed;
use felix_wire::{Offset, StreamName, SubscriptionName};

use super::table::{GroupEvent, Identified};
use crate::shards::{shard::ShardHandle, streams::LiveStreams};

/// Maximum number of overtaken groups that are reported. The others are reported when a member gets their gap.
const MAX_OVERTAKEN: usize = 100;

/// A group or a named subscription of a stream.
pub(in crate::auth) type GroupKey = (StreamName, SubscriptionName);
/// Some of the clients that use each of them now.
pub(in crate::auth) type Members = HashMap<GroupKey, Vec<Identified>>;

/// What the groups have missed since the last call, and how far they are overtaken now.
pub(super) fn collect<'a>(streams: &LiveStreams, members: &'a Members) -> Vec<GroupEvent<'a>> {
    let event = |key: GroupKey, reason, records, overtaken| GroupEvent {
        members: members.get(&key).map_or(&[], Vec::as_slice),
        stream: key.0.to_string(),
        group: key.1.to_string(),
        reason,
        records,
        overtaken,
    };
    let mut events = Vec::new();
    let mut overtaken = HashMap::<GroupKey, u64>::new();
    for stream in streams.all() {
        let key = |name| (stream.name().clone(), name);
        for (_, shard) in stream.shards() {
            for Missed {
                group,
                reason,
                records,
            } in take_missed(&shard)
            {
                events.push(event(key(group), reason, records, 0));
            }
            for (name, offsets) in overtaken_in(&shard, |name| members.contains_key(&key(name.clone()))) {
                *overtaken.entry(key(name)).or_default() += shard.jumps().records_in(offsets);
            }
        }
    }
    let mut overtaken = Vec::from_iter(overtaken.into_iter().filter(|(_, records)| *records > 0));
    overtaken.sort_by_key(|(_, records)| Reverse(*records));
    overtaken.truncate(MAX_OVERTAKEN);
    events.extend(
        overtaken
            .into_iter()
            .map(|(key, records)| event(key, "not_kept", 0, records)),
    );
    events
}

fn take_missed(shard: &ShardHandle) -> Vec<Missed> {
    if !shard.read_core(|core| core.groups().may_have_missed()) {
        return Vec::new();
    }
    shard
        .update_core(|core| core.take_missed_by_groups())
        .unwrap_or_default()
}

/// A named subscription that `is_read` is left out, because its subscriber counts its own gaps.
fn overtaken_in(
    shard: &ShardHandle,
    is_read: impl Fn(&SubscriptionName) -> bool,
) -> Vec<(SubscriptionName, Range<Offset>)> {
    let first = shard.start_of_control_before(shard.status().offsets.start);
    let mut all: Vec<_> = shard.read_core(|core| {
        let groups = core.groups().overtaken(first);
        groups.map(|(name, offsets)| (name.clone(), offsets)).collect()
    });
    let named: Vec<_> = shard.with_named_subscriptions(|names, tail| {
        let behind = names
            .list(tail)
            .filter(|(name, offset, lag)| *offset < first && *lag > 0 && !is_read(name));
        behind
            .map(|(name, offset, _)| (name.clone(), offset..first))
            .collect()
    });
    all.extend(named);
    all
}
