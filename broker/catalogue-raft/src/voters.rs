//! Decides which members are voters: one in a group of one or two, three in a group of three or four, and five in a larger one.
//! The others are learners. The membership changes by one member at a time.

use std::collections::BTreeMap;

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
        let staying = wanted
            .values()
            .filter(|availability| **availability != Availability::Leaving)
            .count();
        let size = if staying >= 5 {
            5
        } else if wanted.len() >= 3 {
            3
        } else {
            1
        };
        let spare = || learners().filter(|id| wanted[id] == Availability::Available && is_caught_up(*id));
        let voters = now.voters.len();
        let is_unfit = |id: &u64| wanted.get(id) != Some(&Availability::Available);
        let leaves_a_majority = |id: &u64| {
            1 + others()
                .filter(|other| other != id && is_caught_up(*other))
                .count()
                > (voters - 1) / 2
        };
        let weakest = others()
            .filter(leaves_a_majority)
            .min_by_key(|id| (!is_unfit(id), is_caught_up(*id), *id));
        if voters > size {
            return weakest.map(Self::MakeLearner);
        }
        // An even number of voters tolerates no more failures than one voter fewer, so it is only a transitional state.
        if voters.is_multiple_of(2) {
            return spare()
                .min()
                .map(Self::Promote)
                .or_else(|| weakest.filter(is_unfit).map(Self::MakeLearner));
        }
        let grows = voters < size && spare().count() >= 2;
        spare()
            .min()
            .filter(|_| grows || others().any(|id| is_unfit(&id)))
            .map(Self::Promote)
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

#[cfg(test)]
mod tests {
    use super::*;

    /// The voters after all changes, if the members are numbered from 1 and the first one leads.
    fn settle(voters: u64, members: u64, silent: &[u64]) -> Vec<u64> {
        settle_with(voters, members, (silent, Availability::Silent), silent)
    }

    /// Also asserts that the voters that are not `down` have a majority after each change.
    fn settle_with(
        voters: u64,
        members: u64,
        (marked, counter): (&[u64], Availability),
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
        let mut now = ConfState::from((1..=voters, []));
        while let Some(step) = MembershipChange::next(1, &now, &wanted, |id| !down.contains(&id)) {
            now.voters.retain(|id| *id != step.change().node_id);
            now.learners.retain(|id| *id != step.change().node_id);
            match step {
                MembershipChange::Promote(id) => now.voters.push(id),
                MembershipChange::MakeLearner(id) => now.learners.push(id),
                MembershipChange::Remove(_) => {}
            }
            assert!(2 * now.voters.iter().filter(|id| down.contains(id)).count() < now.voters.len());
        }
        assert_eq!(now.voters.len() + now.learners.len(), wanted.len());
        now.voters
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
            settle_with(voters, members, (leaving, Availability::Leaving), down)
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
