//! Decides which members are voters: one in a group of one or two, three in a group of three or four, and five in a larger one.
//! The others are learners. The voters are spread over zones and nodes. The membership changes by one member at a time.

use std::{cmp::Reverse, collections::BTreeMap};

use felix_catalogue::{Domain, FailureDomains};
use raft::eraftpb::{ConfChange, ConfChangeType, ConfState};

use crate::{
    Availability,
    codec::{Reader, Writer},
};

/// A change of one member's role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MembershipChange {
    Promote(u64),
    MakeLearner(u64),
    Remove(u64),
}

impl MembershipChange {
    /// The leader's next change towards the `wanted` members. `is_caught_up` returns whether a member responds and has all
    /// entries.
    pub(crate) fn next(
        leader: u64,
        now: &ConfState,
        wanted: &BTreeMap<u64, Availability>,
        domains: &FailureDomains,
        is_caught_up: impl Fn(u64) -> bool,
    ) -> Option<Self> {
        let others = || now.voters.iter().copied().filter(|id| *id != leader);
        let learners = || now.learners.iter().copied();
        if let Some(gone) = others()
            .chain(learners())
            .filter(|id| !wanted.contains_key(id))
            .min()
        {
            return Some(Self::Remove(gone));
        }
        if let Some(new) = wanted
            .keys()
            .find(|id| !now.voters.contains(id) && !now.learners.contains(id))
        {
            return Some(Self::MakeLearner(*new));
        }
        let voters = now.voters.len();
        let size = number_of_voters(wanted, domains);
        let is_unfit = |id: &u64| wanted.get(id) != Some(&Availability::Available);
        let mut spare: Vec<_> = learners()
            .filter(|id| !is_unfit(id) && is_caught_up(*id))
            .collect();
        spare.sort_unstable();
        let fit: Vec<_> = now.voters.iter().copied().filter(|id| !is_unfit(id)).collect();
        let best = domains.choose(&fit, spare.iter().copied());
        let leaves_a_majority = |id: &u64| {
            1 + others()
                .filter(|other| other != id && is_caught_up(*other))
                .count()
                > (voters - 1) / 2
        };
        let weakest = others().filter(leaves_a_majority).min_by_key(|id| {
            (
                !is_unfit(id),
                Reverse(domains.crowding(*id, &fit)),
                is_caught_up(*id),
                *id,
            )
        });
        if voters > size {
            return weakest.map(Self::MakeLearner);
        }
        // An even number of voters tolerates no more failures than one voter fewer, so it is only a transitional state.
        if voters.is_multiple_of(2) {
            return best
                .map(Self::Promote)
                .or_else(|| weakest.filter(is_unfit).map(Self::MakeLearner));
        }
        let grows = voters < size && spare.len() >= 2;
        if grows || others().any(|id| is_unfit(&id)) {
            return best.map(Self::Promote);
        }
        // The next change demotes the most crowded voter. That must be certain to leave a majority, or another voter would be
        // demoted, and promoted again for ever.
        if voters < size || !others().all(&is_caught_up) {
            return None;
        }
        spare.retain(|new| others().any(|id| domains.is_better(&fit, id, *new)));
        domains.choose(&fit, spare).map(Self::Promote)
    }

    pub(crate) fn change(self) -> ConfChange {
        let (change_type, node_id) = match self {
            Self::Promote(id) => (ConfChangeType::AddNode, id),
            Self::MakeLearner(id) => (ConfChangeType::AddLearnerNode, id),
            Self::Remove(id) => (ConfChangeType::RemoveNode, id),
        };
        ConfChange {
            change_type,
            node_id,
            ..ConfChange::default()
        }
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        let mut out = Writer::default();
        out.numbers(match self {
            Self::Promote(id) => [0, id],
            Self::MakeLearner(id) => [1, id],
            Self::Remove(id) => [2, id],
        });
        out.0
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut fields = Reader(bytes);
        match (fields.number()?, fields.number()?) {
            (0, id) => Some(Self::Promote(id)),
            (1, id) => Some(Self::MakeLearner(id)),
            (2, id) => Some(Self::Remove(id)),
            _ => None,
        }
    }
}

/// Five voters survive the loss of two brokers. But three are chosen if only they survive the loss of any zone or node, for example
/// with one broker in each of two zones and all others in a third.
fn number_of_voters(wanted: &BTreeMap<u64, Availability>, domains: &FailureDomains) -> usize {
    let staying = wanted
        .iter()
        .filter(|(_, availability)| **availability != Availability::Leaving);
    let staying: Vec<_> = staying.map(|(id, _)| *id).collect();
    let survives = |size| {
        let voters = domains.choose_group(size, &staying);
        [Domain::Zone, Domain::Node].map(|domain| !domains.has_majority_in_one(domain, &voters))
    };
    if staying.len() >= 5 && survives(5) >= survives(3) {
        5
    } else if wanted.len() >= 3 {
        3
    } else {
        1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The voters after all changes, if the members are numbered from 1 and the first one leads.
    fn settle(voters: u64, members: u64, silent: &[u64]) -> Vec<u64> {
        settle_with(voters, members, silent, Availability::Silent, silent)
    }

    /// Also asserts that the voters that are not `down` have a majority after each change.
    fn settle_with(
        voters: u64,
        members: u64,
        marked: &[u64],
        counter: Availability,
        down: &[u64],
    ) -> Vec<u64> {
        let availability = |id| {
            if marked.contains(&id) {
                counter
            } else {
                Availability::Available
            }
        };
        let wanted = (1..=members).map(|id| (id, availability(id))).collect();
        settle_in_zones(
            ConfState::from((1..=voters, [])),
            &wanted,
            &FailureDomains::default(),
            down,
        )
        .voters
    }

    fn settle_in_zones(
        mut now: ConfState,
        wanted: &BTreeMap<u64, Availability>,
        zones: &FailureDomains,
        down: &[u64],
    ) -> ConfState {
        for _ in 0..40 {
            let Some(step) = MembershipChange::next(1, &now, wanted, zones, |id| !down.contains(&id)) else {
                assert_eq!(now.voters.len() + now.learners.len(), wanted.len());
                return now;
            };
            now.voters.retain(|id| *id != step.change().node_id);
            now.learners.retain(|id| *id != step.change().node_id);
            match step {
                MembershipChange::Promote(id) => now.voters.push(id),
                MembershipChange::MakeLearner(id) => now.learners.push(id),
                MembershipChange::Remove(_) => {}
            }
            assert!(2 * now.voters.iter().filter(|id| down.contains(id)).count() < now.voters.len());
        }
        panic!("the changes do not end in {zones:?}");
    }

    /// Checks the voters against every other choice among the members 1 to `members`.
    fn assert_spread(voters: &[u64], members: u64, zone_of: impl Fn(u64) -> usize) {
        let count =
            |ids: &[u64]| [0, 1, 2, 3].map(|zone| ids.iter().filter(|id| zone_of(**id) == zone).count());
        let have = count(&Vec::from_iter(1..=members));
        let votes = count(voters);
        let fullest = *votes.iter().max().unwrap();
        let seen = format!("{votes:?} of {have:?}");
        assert!(
            (0..4).all(|zone| votes[zone] == have[zone] || votes[zone] + 1 >= fullest),
            "{seen}"
        );
        let has_three_zones = have.iter().filter(|count| **count > 0).count() >= 3;
        assert!(!has_three_zones || 2 * fullest < voters.len(), "{seen}");
        let five_fit = !has_three_zones || have.iter().map(|count| *count.min(&2)).sum::<usize>() >= 5;
        assert_eq!(
            voters.len(),
            if members >= 5 && five_fit { 5 } else { 3 },
            "{seen}"
        );
    }

    #[test]
    fn votes_are_spread_over_zones_also_after_an_outage_and_a_drain() {
        use Availability::{Available, Leaving, Silent};
        for members in 3..=9_u64 {
            // Each layout has two bits for the zone of each member. The step is a prime, so that all bits vary.
            for layout in (0..1_usize << (2 * members)).step_by(if members <= 5 { 1 } else { 211 }) {
                let zone_of = |id: u64| (layout >> (2 * (id - 1))) & 3;
                let zones = FailureDomains::new(
                    (1..=members).map(|id| (id, ["a", "b", "c", "d"][zone_of(id)])),
                    [],
                );
                let with = |marked: &[u64], mark| {
                    let availability = |id| if marked.contains(&id) { mark } else { Available };
                    BTreeMap::from_iter((1..=members).map(|id| (id, availability(id))))
                };
                let all = with(&[], Available);
                let before =
                    settle_in_zones(ConfState::from(([1], [])), &all, &FailureDomains::default(), &[]);
                // A voter that lags must not make the changes go on for ever.
                let lagging = settle_in_zones(before, &all, &zones, &[2]);
                let mut now = settle_in_zones(lagging, &all, &zones, &[]);
                assert_spread(&now.voters, members, zone_of);

                let down = Vec::from_iter((1..=members).filter(|id| zone_of(*id) == zone_of(members)));
                if !down.contains(&1) && !zones.has_majority_in_one(Domain::Zone, &now.voters) {
                    now = settle_in_zones(now, &with(&down, Silent), &zones, &down);
                    now = settle_in_zones(now, &all, &zones, &[]);
                    assert_spread(&now.voters, members, zone_of);
                }
                if members > 3 {
                    now = settle_in_zones(now, &with(&[members], Leaving), &zones, &[]);
                    assert_spread(&now.voters, members - 1, zone_of);
                }
            }
        }
    }

    #[test]
    fn no_node_keeps_a_majority_of_the_votes_if_there_are_three_nodes() {
        // The zones of the four nodes.
        for zones in [
            None,
            Some(["a", "a", "a", "a"]),
            Some(["a", "a", "b", "b"]),
            Some(["a", "b", "b", "b"]),
        ] {
            for members in 3..=7_u64 {
                for layout in (0..1_usize << (2 * members)).step_by(if members <= 4 { 1 } else { 13 }) {
                    let node_of = |id: u64| (layout >> (2 * (id - 1))) & 3;
                    let domains = FailureDomains::new(
                        (1..=members).filter_map(|id| Some((id, zones?[node_of(id)]))),
                        (1..=members).map(|id| (id, ["0", "1", "2", "3"][node_of(id)])),
                    );
                    let all = BTreeMap::from_iter((1..=members).map(|id| (id, Availability::Available)));
                    let before =
                        settle_in_zones(ConfState::from(([1], [])), &all, &FailureDomains::default(), &[]);
                    let voters = settle_in_zones(before, &all, &domains, &[]).voters;
                    let nodes = std::collections::BTreeSet::from_iter((1..=members).map(node_of));
                    assert_eq!(
                        domains.has_majority_in_one(Domain::Node, &voters),
                        nodes.len() < 3,
                        "{voters:?} in {domains:?}"
                    );
                }
            }
        }
    }

    #[test]
    fn one_three_or_five_members_vote() {
        for voters in [1, 3, 5] {
            let sizes: Vec<_> = (1..=9)
                .map(|members| settle(voters, members, &[]).len())
                .collect();
            assert_eq!(sizes, [1, 1, 3, 3, 5, 5, 5, 5, 5]);
        }
    }

    #[test]
    fn leaving_members_give_up_their_votes_as_far_as_a_majority_is_left() {
        let leave = |voters, members, leaving, down| {
            settle_with(voters, members, leaving, Availability::Leaving, down)
        };
        assert_eq!(leave(5, 5, &[4, 5], &[]), [1, 2, 3]);
        assert_eq!(leave(5, 6, &[2], &[]), [1, 3, 4, 5, 6]);
        assert_eq!(leave(3, 4, &[2], &[]), [1, 3, 4]);
        assert_eq!(leave(5, 5, &[5], &[2, 3]), [1, 3, 4]);
    }

    #[test]
    fn a_silent_member_gets_no_vote_and_keeps_its_own_until_another_can_take_it() {
        assert_eq!(settle(1, 3, &[2]), [1]);
        assert_eq!(settle(3, 3, &[2]), [1, 2, 3]);
        assert_eq!(settle(3, 4, &[2]), [1, 3, 4]);
        assert_eq!(settle(3, 5, &[2, 4]), [1, 3, 5]);
    }
}
