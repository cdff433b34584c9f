//! Kafka's two assignors. Each computes the targets from the subscriptions and from what the members have now, and leaves its own result
//! as it is. So a new coordinator moves no partition.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use crate::{TopicId, messages::consumer_group_heartbeat::Partition};

/// Bounds the time of `uniform`. Equal subscriptions need one pass, and only long chains of overlapping ones need many.
const MAX_PASSES: usize = 32;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Assignor {
    /// Even numbers of partitions, with as few moves as possible.
    Uniform,
    /// Topics with the same subscribers and number of partitions are split alike, so that members can join them by key.
    Range,
}

pub(super) struct Subscriber {
    pub(super) topics: BTreeSet<TopicId>,
    pub(super) assigned: Vec<Partition>,
}

impl Assignor {
    pub(super) fn named(name: &str) -> Option<Self> {
        [Self::Uniform, Self::Range]
            .into_iter()
            .find(|assignor| assignor.name() == name)
    }

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// The one that most members ask for, or else `uniform`.
    pub(super) fn preferred(votes: impl Iterator<Item = Self>) -> Self {
        let lead: i32 = votes.map(|vote| if vote == Self::Range { 1 } else { -1 }).sum();
        if lead > 0 { Self::Range } else { Self::Uniform }
    }

    /// The target of each member. `counts` has the number of partitions of each subscribed topic.
    pub(super) fn assign(
        self,
        members: &[Subscriber],
        counts: &BTreeMap<TopicId, i32>,
    ) -> Vec<BTreeSet<Partition>> {
        let mut subscribers = BTreeMap::<_, Vec<_>>::new();
        for (number, member) in members.iter().enumerate() {
            for topic in &member.topics {
                subscribers.entry(*topic).or_default().push(number);
            }
        }
        let topics = subscribers.into_iter().map(|(topic, subscribers)| {
            let partitions = (0..counts[&topic]).map(|index| (topic, index));
            (subscribers, partitions.collect())
        });
        match self {
            Self::Uniform => uniform(members, topics),
            Self::Range => range(members.len(), topics),
        }
    }
}

/// The numbers of a topic's subscribers, and its partitions.
type SubscribedTopic = (Vec<usize>, Vec<Partition>);

fn range(members: usize, topics: impl Iterator<Item = SubscribedTopic>) -> Vec<BTreeSet<Partition>> {
    let mut targets = vec![BTreeSet::new(); members];
    for (subscribers, partitions) in topics {
        let mut rest = partitions.into_iter();
        for (served, member) in subscribers.iter().enumerate() {
            let share = rest.len().div_ceil(subscribers.len() - served);
            targets[*member].extend(rest.by_ref().take(share));
        }
    }
    targets
}

fn uniform(
    members: &[Subscriber],
    topics: impl Iterator<Item = SubscribedTopic>,
) -> Vec<BTreeSet<Partition>> {
    let mut holders = BTreeMap::new();
    for (number, member) in members.iter().enumerate() {
        holders.extend(member.assigned.iter().map(|partition| (*partition, number)));
    }
    let mut by_subscribers = BTreeMap::<_, Vec<_>>::new();
    for (subscribers, partitions) in topics {
        by_subscribers.entry(subscribers).or_default().extend(partitions);
    }
    let mut loads = vec![0; members.len()];
    let mut pools = Vec::new();
    for (subscribers, partitions) in by_subscribers {
        pools.push(Pool::new(&subscribers, partitions, &holders, &mut loads));
    }
    // The partitions that few members can take go first, so that the others can even out the loads.
    pools.sort_by_key(|pool| pool.shares.len());
    for pool in &mut pools {
        pool.hand_out(&mut loads);
    }
    for _ in 0..MAX_PASSES {
        let moves: usize = pools.iter_mut().map(|pool| pool.balance(&mut loads)).sum();
        if moves == 0 {
            break;
        }
    }
    let mut targets = vec![BTreeSet::new(); members.len()];
    for (member, share) in pools.into_iter().flat_map(|pool| pool.shares) {
        targets[member].extend(share);
    }
    targets
}

/// The partitions of all topics that have the same subscribers. A member's *load* is its number of partitions in all pools.
struct Pool {
    /// The partitions of each subscriber. It gives the last one away first.
    shares: BTreeMap<usize, Vec<Partition>>,
    free: Vec<Partition>,
}

impl Pool {
    fn new(
        subscribers: &[usize],
        partitions: Vec<Partition>,
        holders: &BTreeMap<Partition, usize>,
        loads: &mut [usize],
    ) -> Self {
        let mut shares = BTreeMap::from_iter(subscribers.iter().map(|member| (*member, Vec::new())));
        let mut free = Vec::new();
        for partition in partitions {
            let share = holders.get(&partition).and_then(|holder| shares.get_mut(holder));
            share.unwrap_or(&mut free).push(partition);
        }
        for (member, share) in &mut shares {
            // A member gives away some partitions of each topic, and not a whole topic, which may be the busy one.
            share.sort_by_key(|(_, index)| *index);
            loads[*member] += share.len();
        }
        Self { shares, free }
    }

    /// Gives each free partition to the subscriber with the lowest load.
    fn hand_out(&mut self, loads: &mut [usize]) {
        let mut takers = BTreeSet::from_iter(self.shares.keys().map(|member| (loads[*member], *member)));
        while let Some(partition) = self.free.pop()
            && let Some((_, taker)) = takers.pop_first()
        {
            self.shares.entry(taker).or_default().push(partition);
            loads[taker] += 1;
            takers.insert((loads[taker], taker));
        }
    }

    /// Moves partitions from the highest loads to the lowest, until those differ by one at most. Returns the number of moves.
    fn balance(&mut self, loads: &mut [usize]) -> usize {
        let mut takers = BTreeSet::from_iter(self.shares.keys().map(|member| (loads[*member], *member)));
        let mut givers = BTreeSet::from_iter(takers.iter().map(|(load, member)| (Reverse(*load), *member)));
        let mut moves = 0;
        while let Some((_, giver)) = givers.pop_first()
            && let Some(&(lowest, taker)) = takers.first()
            && loads[giver] > lowest + 1
        {
            let Some(partition) = self.shares.get_mut(&giver).and_then(Vec::pop) else {
                continue;
            };
            self.shares.entry(taker).or_default().push(partition);
            for (member, load) in [(giver, loads[giver] - 1), (taker, lowest + 1)] {
                takers.remove(&(loads[member], member));
                givers.remove(&(Reverse(loads[member]), member));
                loads[member] = load;
                takers.insert((load, member));
                givers.insert((Reverse(load), member));
            }
            moves += 1;
        }
        moves
    }
}

#[cfg(test)]
mod tests {
    use proptest::{
        collection::{btree_set, vec},
        prelude::*,
    };

    use super::*;

    fn subscriber(topics: impl IntoIterator<Item = i128>) -> Subscriber {
        Subscriber {
            topics: topics.into_iter().map(TopicId).collect(),
            assigned: Vec::new(),
        }
    }

    /// Gives the members their targets, and returns how many partitions they have lost.
    fn rebalance(assignor: Assignor, members: &mut [Subscriber], counts: &[i32]) -> usize {
        let counts = (0..).map(TopicId).zip(counts.iter().copied()).collect();
        let mut lost = 0;
        for (target, member) in assignor.assign(members, &counts).into_iter().zip(members) {
            lost += member
                .assigned
                .iter()
                .filter(|partition| !target.contains(partition))
                .count();
            member.assigned = Vec::from_iter(target);
        }
        lost
    }

    #[test]
    fn range_splits_topics_alike() {
        let mut members = [subscriber(0..2), subscriber(0..2), subscriber(0..2)];
        rebalance(Assignor::Range, &mut members, &[5, 5]);
        let indexes = members.map(|member| Vec::from_iter(member.assigned.iter().map(|(_, index)| *index)));
        assert_eq!(indexes, [vec![0, 1, 0, 1], vec![2, 3, 2, 3], vec![4, 4]]);
    }

    proptest! {
        #[test]
        fn uniform_moves_only_the_share_of_a_member_that_comes_or_goes(counts in vec(1..20, 3), size in 1..9_usize) {
            let total = counts.iter().sum::<i32>().unsigned_abs() as usize;
            let mut members = Vec::from_iter((0..size).map(|_| subscriber(0..3)));
            rebalance(Assignor::Uniform, &mut members, &counts);
            members.push(subscriber(0..3));
            assert_eq!(rebalance(Assignor::Uniform, &mut members, &counts), total / members.len());
            members.remove(0);
            assert_eq!(rebalance(Assignor::Uniform, &mut members, &counts), 0);
        }

        #[test]
        fn uniform_balances_any_subscriptions(counts in vec(1..20, 5), subscriptions in vec(btree_set(0..5_i128, 0..4), 1..8)) {
            let mut members = Vec::new();
            for topics in subscriptions {
                members.push(subscriber(topics));
                rebalance(Assignor::Uniform, &mut members, &counts);
            }
            for member in &members {
                for (topic, _) in &member.assigned {
                    let mut others = members.iter().filter(|other| other.topics.contains(topic));
                    assert!(member.topics.contains(topic));
                    assert!(others.all(|other| other.assigned.len() + 1 >= member.assigned.len()));
                }
            }
            assert_eq!(rebalance(Assignor::Uniform, &mut members, &counts), 0);
        }
    }
}
