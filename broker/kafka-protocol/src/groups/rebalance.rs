//! The phases of a group. A rebalance is *prepared* until all members have joined, and *completed* by the leader's assignment.

use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

use bytes::Bytes;

use super::{Answer, ClassicGroup, Step, member::Member, stored};
use crate::{
    ErrorCode,
    messages::{join_group::JoinGroupResponse, member::MemberRef},
};

/// The first rebalance waits this long after each new member, so that consumers which start together need only one.
const INITIAL_DELAY: Duration = Duration::from_millis(500);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    Empty,
    Preparing {
        /// Members that have not joined by then are left out.
        deadline: Duration,
        /// In the first rebalance, until when further members are waited for.
        delayed_until: Option<Duration>,
    },
    Completing {
        /// Members that have not asked for their assignment by then are removed.
        deadline: Duration,
    },
    Stable,
}

impl Phase {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Preparing { .. } => "PreparingRebalance",
            Self::Completing { .. } => "CompletingRebalance",
            Self::Stable => "Stable",
        }
    }

    fn has_timed_out(self, now: Duration) -> bool {
        matches!(self, Self::Preparing { deadline, .. } | Self::Completing { deadline } if deadline <= now)
    }
}

impl<W> ClassicGroup<W> {
    /// Whether [`Self::tick`] may have something to do.
    pub(super) fn is_due(&self, now: Duration) -> bool {
        matches!(self.phase, Phase::Preparing { .. })
            || self.phase.has_timed_out(now)
            || self.may_release_partitions()
            || self.members.values().any(|member| member.has_expired(now))
            || self.pending.values().any(|expires| *expires <= now)
    }

    pub(super) fn tick(&mut self, step: &mut Step<'_, W>) {
        let now = step.now.session;
        let count = self.members.len();
        let has_timed_out = self.phase.has_timed_out(now);
        let is_preparing = matches!(self.phase, Phase::Preparing { .. });
        self.pending.retain(|_, expires| *expires > now);
        self.members.retain(|_, member| {
            // A static member keeps its partitions for its whole session, even if it misses a rebalance.
            let may_be_late = is_preparing && member.profile.instance_id.is_some();
            let is_late = has_timed_out && member.waiter.is_none() && !may_be_late;
            !is_late && !member.has_expired(now)
        });
        if self.members.len() < count || self.may_release_partitions() {
            self.begin_rebalance(step);
        }
        self.advance(step);
    }

    /// Takes a member out. If it waits, it gets `error`.
    pub(super) fn expel(
        &mut self,
        member_id: &str,
        error: ErrorCode,
        step: &mut Step<'_, W>,
    ) -> Option<Member<W>> {
        let mut member = self.members.remove(member_id)?;
        let waiter = member.waiter.take();
        step.answers
            .extend(waiter.map(|waiter| (waiter, Answer::Refused(error))));
        Some(member)
    }

    /// Has to follow each change of the members, and to be followed by [`Self::advance`].
    pub(super) fn begin_rebalance(&mut self, step: &mut Step<'_, W>) {
        let delay = step.now.session + INITIAL_DELAY;
        if let Phase::Preparing { delayed_until, .. } = &mut self.phase {
            *delayed_until = delayed_until.map(|_| delay);
            return;
        }
        self.answer_all(step, |_, _| Answer::Refused(ErrorCode::RebalanceInProgress));
        self.phase = Phase::Preparing {
            deadline: self.deadline(step),
            delayed_until: (self.phase == Phase::Empty).then_some(delay),
        };
    }

    /// Begins the next generation if nobody has to be waited for any more.
    pub(super) fn advance(&mut self, step: &mut Step<'_, W>) {
        let Phase::Preparing {
            deadline,
            delayed_until,
        } = self.phase
        else {
            return;
        };
        if self.members.is_empty() {
            *self = Self {
                generation: self.next_generation(),
                protocol_type: std::mem::take(&mut self.protocol_type),
                pending: std::mem::take(&mut self.pending),
                ..Self::new(step.now.wall_ms)
            };
            step.to_store = Some(stored::encode_group(self));
            return;
        }
        let now = step.now.session;
        let is_awaited = |member: &Member<W>| {
            member.waiter.is_none() && (now < deadline || member.profile.instance_id.is_none())
        };
        if self.members.values().any(is_awaited)
            || delayed_until.is_some_and(|until| now < until.min(deadline))
        {
            return;
        }
        let joined = self.members.iter().filter(|(_, member)| member.waiter.is_some());
        let Some((leader, _)) = joined.min_by_key(|(id, _)| **id != self.leader) else {
            return;
        };
        self.leader = leader.clone();
        self.protocol = self.choose_protocol();
        self.generation = self.next_generation();
        self.phase = Phase::Completing {
            deadline: self.deadline(step),
        };
        self.answer_all(step, |group, id| Answer::Joined(group.joined(id)));
    }

    /// Takes the leader's assignment. A member that it leaves out gets an empty one.
    pub(super) fn assign(&mut self, mut assignments: BTreeMap<String, Bytes>, step: &mut Step<'_, W>) {
        self.withhold(&mut assignments);
        let members = self.members.iter();
        let before: usize = members.clone().map(|(_, member)| member.assignment.len()).sum();
        let after: usize = members
            .filter_map(|(id, _)| assignments.get(id))
            .map(Bytes::len)
            .sum();
        if after.saturating_sub(before) as u64 > step.room {
            self.expel(&self.leader.clone(), ErrorCode::GroupMaxSizeReached, step);
            self.begin_rebalance(step);
            return self.advance(step);
        }
        for (id, member) in &mut self.members {
            member.assignment = assignments.remove(id).unwrap_or_default();
            if member.waiter.is_some() {
                member.may_have_former_positions = false;
            }
        }
        self.phase = Phase::Stable;
        // The next coordinator would not know that a rebalance has to follow.
        if !self.withholds_partitions {
            step.to_store = Some(stored::encode_group(self));
        }
        self.answer_all(step, |group, id| {
            Answer::Assigned(group.members[id].assignment.clone())
        });
    }

    /// The answer to a member's join in this generation.
    pub(super) fn joined(&self, member_id: &str) -> JoinGroupResponse {
        let shown = (member_id == self.leader).then_some(&self.members);
        let members = shown.into_iter().flatten().map(|(id, member)| {
            let ids = MemberRef {
                member_id: id.clone(),
                instance_id: member.profile.instance_id.clone(),
            };
            (
                ids,
                member
                    .profile
                    .metadata(&self.protocol)
                    .cloned()
                    .unwrap_or_default(),
            )
        });
        JoinGroupResponse {
            error: ErrorCode::None,
            generation: self.generation,
            protocol_type: Some(self.protocol_type.clone()),
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            skips_assignment: false,
            member_id: member_id.to_owned(),
            members: members.collect(),
        }
    }

    /// Answers the members that wait. Their sessions begin again.
    fn answer_all(&mut self, step: &mut Step<'_, W>, answer: impl Fn(&Self, &str) -> Answer) {
        let waiting = self.members.iter_mut().filter_map(|(id, member)| {
            let waiter = member.waiter.take()?;
            member.renew(step.now.session);
            Some((id.clone(), waiter))
        });
        for (id, waiter) in Vec::from_iter(waiting) {
            step.answers.push((waiter, answer(self, &id)));
        }
    }

    /// Of the assignors that all members support, the one that most of them prefer.
    fn choose_protocol(&self) -> String {
        let profiles = || self.members.values().map(|member| &member.profile);
        let offered = profiles().take(1).flat_map(|first| &first.protocols);
        let names = offered.map(|protocol| &protocol.name);
        let shared =
            Vec::from_iter(names.filter(|name| profiles().all(|each| each.metadata(name).is_some())));
        let votes = profiles().filter_map(|each| {
            let mut names = each.protocols.iter().map(|protocol| &protocol.name);
            names.find(|name| shared.contains(name))
        });
        let votes = Vec::from_iter(votes);
        let count = |name: &&&String| Reverse(votes.iter().filter(|vote| vote == name).count());
        shared
            .iter()
            .min_by_key(count)
            .map(|name| (*name).clone())
            .unwrap_or_default()
    }

    fn deadline(&self, step: &Step<'_, W>) -> Duration {
        let timeouts = self
            .members
            .values()
            .map(|member| member.profile.rebalance_timeout());
        step.now.session + timeouts.max().unwrap_or_default()
    }

    /// A negative generation would stand for a client that is no member.
    fn next_generation(&self) -> i32 {
        self.generation.checked_add(1).unwrap_or(1)
    }
}
