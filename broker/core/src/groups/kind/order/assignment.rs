//! Shard 0 assigns the shards of an ordered group to its members: evenly, and with as few moves as possible.
//!
//! The assignment only balances the work. Each shard keeps the order itself, because it lets only one member at a time hold its
//! records.

use alloc::vec::Vec;
use core::cmp::Reverse;

use felix_wire::{MemberId, ShardId, ShardSet};

use crate::groups::group::{Context, Group};
use crate::groups::members::member::Member;

impl Group {
    /// Gives a member that is new to this leader the shards that it says it had.
    pub(crate) fn resume_assignment(&mut self, id: MemberId, former: &ShardSet, context: &mut Context<'_>) {
        let count = self.shards_to_assign;
        let former: ShardSet = former.iter().filter(|shard| shard.0 < count).collect();
        if former.is_empty() {
            return;
        }
        self.assignment_generation += 1;
        for (other, member) in &mut self.members {
            let shards = if *other == id {
                former.clone()
            } else {
                member
                    .shards
                    .iter()
                    .filter(|shard| !former.contains(*shard))
                    .collect()
            };
            assign(member, shards, context);
        }
    }

    /// Evens out the assignment. A new leader first waits until the former members have said what they had.
    pub(crate) fn rebalance(&mut self, context: &mut Context<'_>) {
        if self.shards_to_assign == 0 || self.awaits_claims() {
            return;
        }
        let stays = |member: &Member| !member.is_leaving && !member.is_closing;
        for member in self.members.values_mut().filter(|member| !stays(member)) {
            member.shards = ShardSet::default();
        }
        let mut members = Vec::from_iter(self.members.values_mut().filter(|member| stays(member)));
        // The members with the most shards keep the larger shares.
        members.sort_by_cached_key(|member| Reverse(member.shards.len()));
        let balanced = balance(members.iter().map(|member| &member.shards), self.shards_to_assign);
        let mut has_changed = false;
        for (member, shards) in members.into_iter().zip(balanced) {
            has_changed |= member.shards != shards;
            assign(member, shards, context);
        }
        self.assignment_generation += u64::from(has_changed);
    }
}

fn assign(member: &mut Member, shards: ShardSet, context: &mut Context<'_>) {
    let has_changed = member.shards != shards;
    member.shards = shards;
    if let Some(connection) = &mut member.connection {
        connection.is_assignment_due |= has_changed;
        if connection.is_assignment_due {
            member.wake(context);
        }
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
