//! Shard 0 assigns the shards of an ordered group to its members: evenly, and with as few moves as possible.
//!
//! The assignment only balances the work. Each shard keeps the order itself, because it lets only one member at a time hold its
//! records.

use alloc::vec::Vec;
use core::cmp::Reverse;

use felix_wire::{Assignment, Generation, MemberId, ShardId, ShardSet};

use crate::groups::{context::Context, members::Members};
use crate::shard::ShardConfig;

#[derive(Clone, Debug, Default)]
pub(crate) struct Assignments {
    /// On shard 0, the number of shards of the stream. Otherwise 0.
    shards: u32,
    generation: u64,
}

impl Assignments {
    /// A member has joined. If this is shard 0, it will be told its part of the stream's `shards`.
    pub(crate) fn begin(&mut self, members: &mut Members, id: MemberId, shard: &ShardConfig, shards: u32) {
        if shard.shard != ShardId(0) {
            return;
        }
        self.shards = shards;
        // The term is the upper half of the generation, so generations also rise when the leader changes.
        self.generation = self.generation.max(shard.term.0 << 32 | 1);
        if let Some(member) = members.get_mut(id) {
            member.repeat_assignment();
        }
    }

    /// Gives a member that is new to this leader the shards that it says it had.
    pub(crate) fn resume(
        &mut self,
        members: &mut Members,
        id: MemberId,
        former: &ShardSet,
        context: &mut Context<'_>,
    ) {
        let former: ShardSet = former.iter().filter(|shard| shard.0 < self.shards).collect();
        if former.is_empty() {
            return;
        }
        self.generation += 1;
        for (other, member) in members.iter_mut() {
            let shards = if other == id {
                former.clone()
            } else {
                let own = member.shards().iter();
                own.filter(|shard| !former.contains(*shard)).collect()
            };
            member.assign(shards, context);
        }
    }

    /// Evens out the assignment. A new leader first waits until the former members have said what they had.
    pub(crate) fn rebalance(&mut self, members: &mut Members, context: &mut Context<'_>) {
        if self.shards == 0 || members.await_claims() {
            return;
        }
        let mut staying = Vec::new();
        for (_, member) in members.iter_mut() {
            if member.wants_shards() {
                staying.push(member);
            } else {
                member.drop_shards();
            }
        }
        // The members with the most shards keep the larger shares.
        staying.sort_by_cached_key(|member| Reverse(member.shards().len()));
        let balanced = balance(staying.iter().map(|member| member.shards()), self.shards);
        let mut has_changed = false;
        for (member, shards) in staying.into_iter().zip(balanced) {
            has_changed |= *member.shards() != shards;
            member.assign(shards, context);
        }
        self.generation += u64::from(has_changed);
    }

    /// The member's assignment, if it has to be told.
    pub(crate) fn take(&self, members: &mut Members, id: MemberId) -> Option<Assignment> {
        if self.shards > 0 && members.await_claims() {
            return None;
        }
        Some(Assignment {
            generation: Generation(self.generation),
            shards: members.get_mut(id)?.take_assignment()?,
        })
    }
}

/// Even shares of `count` shards, in which each member keeps as many of its own as it can. The first members get the larger shares.
fn balance<'a>(former: impl ExactSizeIterator<Item = &'a ShardSet>, count: u32) -> Vec<ShardSet> {
    let members = former.len().max(1);
    let quota = |index: usize| count as usize / members + usize::from(index < count as usize % members);
    let kept = former
        .enumerate()
        .map(|(index, shards)| shards.iter().take(quota(index)).collect());
    let mut shares: Vec<ShardSet> = kept.collect();
    let taken: ShardSet = shares.iter().flat_map(ShardSet::iter).collect();
    let mut free = (0..count).map(ShardId).filter(|shard| !taken.contains(*shard));
    for (index, share) in shares.iter_mut().enumerate() {
        let missing = quota(index) - share.len();
        free.by_ref().take(missing).for_each(|shard| share.insert(shard));
    }
    shares
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(shards: &[u32]) -> ShardSet {
        shards.iter().copied().map(ShardId).collect()
    }

    #[test]
    fn only_surplus_and_free_shards_move() {
        let joined = balance([set(&[0, 2, 4, 6]), set(&[1, 3, 5]), set(&[])].iter(), 7);
        assert_eq!(joined, [set(&[0, 2, 4]), set(&[1, 3]), set(&[5, 6])]);
        let left = balance(joined[1..].iter(), 7);
        assert_eq!(left, [set(&[0, 1, 2, 3]), set(&[4, 5, 6])]);
        assert_eq!(balance([set(&[0]), set(&[])].iter(), 1), [set(&[0]), set(&[])]);
    }
}
