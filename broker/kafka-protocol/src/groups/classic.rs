//! One classic group, and how it takes the requests of its members. [`super::rebalance`] has the changes of its phase.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;

use super::{
    Answer, Client, MAX_MEMBERS, Now, Step,
    group::GROUP_BYTES,
    member::{MEMBER_BYTES, Member, Profile},
    rebalance::Phase,
    restore_guard::RestoreGuard,
    stored,
};
use crate::{
    ErrorCode,
    messages::{
        describe_groups::{DescribedGroup, DescribedMember},
        join_group::{JoinGroupRequest, JoinGroupResponse},
        member::{MemberRef, Membership},
        sync_group::SyncGroupRequest,
    },
};

const MAX_PROTOCOL_TYPE_BYTES: usize = 255;

/// A classic group. Its members compute the assignment, so eager and cooperative rebalancing are the same here.
#[derive(Debug)]
pub struct ClassicGroup<W> {
    pub(super) phase: Phase,
    pub(super) generation: i32,
    pub(super) protocol_type: String,
    /// The assignor of this generation.
    pub(super) protocol: String,
    /// The id of the member that computes the assignment of this generation.
    pub(super) leader: String,
    pub(super) members: BTreeMap<String, Member<W>>,
    /// The ids that were given out with `MemberIdRequired`, and until when they may join.
    pub(super) pending: BTreeMap<String, Duration>,
    /// When it last had a member or a commit, in milliseconds since 1970.
    pub(super) used_at_ms: i64,
    /// Set by the last restore of one of its topics.
    pub(super) restore_guard: Option<RestoreGuard>,
    /// Whether the guard has emptied a part of the last assignment.
    pub(super) withholds_partitions: bool,
}

/// A join that was admitted.
struct Admitted {
    member_id: String,
    /// The id under which the group has the member so far. It differs if a static member has restarted.
    former_id: Option<String>,
    profile: Profile,
}

impl<W> ClassicGroup<W> {
    pub(super) const fn new(used_at_ms: i64) -> Self {
        Self {
            phase: Phase::Empty,
            generation: 0,
            protocol_type: String::new(),
            protocol: String::new(),
            leader: String::new(),
            members: BTreeMap::new(),
            pending: BTreeMap::new(),
            used_at_ms,
            restore_guard: None,
            withholds_partitions: false,
        }
    }

    pub(super) fn has_members(&self) -> bool {
        !self.members.is_empty()
    }

    /// The group as DescribeGroups shows it.
    pub fn describe(&self) -> DescribedGroup {
        let is_stable = self.phase == Phase::Stable;
        let if_stable = |bytes: Option<&Bytes>| match bytes {
            Some(bytes) if is_stable => bytes.clone(),
            Some(_) | None => Bytes::new(),
        };
        let members = self.members.iter().map(|(id, member)| DescribedMember {
            member: MemberRef {
                member_id: id.clone(),
                instance_id: member.profile.instance_id.clone(),
            },
            client_id: member.profile.client_id.clone(),
            client_host: member.profile.client_host.clone(),
            metadata: if_stable(member.profile.metadata(&self.protocol)),
            assignment: if_stable(Some(&member.assignment)),
        });
        DescribedGroup {
            state: self.phase.name(),
            protocol_type: self.protocol_type.clone(),
            protocol: if is_stable { &self.protocol } else { "" }.to_owned(),
            members: members.collect(),
        }
    }

    pub(super) fn is_unused(&self) -> bool {
        self.members.is_empty() && self.pending.is_empty()
    }

    pub(super) fn bytes(&self) -> u64 {
        let members = self.members.values().map(Member::bytes).sum::<u64>();
        GROUP_BYTES + members + self.pending.len() as u64 * MEMBER_BYTES
    }

    pub(super) fn join(
        &mut self,
        request: JoinGroupRequest,
        client: Client,
        waiter: W,
        step: &mut Step<'_, W>,
    ) {
        let admitted = match self.admit(&request, &client, step.room) {
            Ok(admitted) => admitted,
            Err(error) => return step.answers.push((waiter, Answer::Refused(error))),
        };
        // A client whose first join times out would otherwise leave a member behind with each try.
        if request.takes_id_first && request.member == MemberRef::default() {
            let expires = step.now.session + admitted.profile.session_timeout();
            self.pending.insert(admitted.member_id.clone(), expires);
            let response = JoinGroupResponse::refused(ErrorCode::MemberIdRequired, admitted.member_id);
            return step.answers.push((waiter, Answer::Joined(response)));
        }
        self.protocol_type = request.protocol_type;
        self.enter(admitted, request.can_skip_assignment, waiter, step);
    }

    /// Checks a join, and changes nothing.
    fn admit(&self, request: &JoinGroupRequest, client: &Client, room: u64) -> Result<Admitted, ErrorCode> {
        let mut profile = Profile::new(request, client)?;
        let MemberRef {
            member_id,
            instance_id,
        } = &request.member;
        let is_pending = instance_id.is_none() && self.pending.contains_key(member_id);
        let (member_id, former_id) = if member_id.is_empty() {
            let former_id = instance_id.as_deref().and_then(|instance| self.id_of(instance));
            (client.new_member_id(instance_id.as_deref()), former_id.cloned())
        } else if is_pending {
            (member_id.clone(), None)
        } else {
            profile.instance_id = self.find(&request.member)?.profile.instance_id.clone();
            (member_id.clone(), Some(member_id.clone()))
        };
        let others = || {
            self.members
                .iter()
                .filter(|(id, _)| Some(*id) != former_id.as_ref())
        };
        let is_shared = |name: &str| others().all(|(_, other)| other.profile.metadata(name).is_some());
        if request.protocol_type.len() > MAX_PROTOCOL_TYPE_BYTES
            || (self.has_members() && request.protocol_type != self.protocol_type)
            || !profile.protocols.iter().any(|offered| is_shared(&offered.name))
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let former = former_id.as_ref().and_then(|id| self.members.get(id));
        let is_full = self.members.len() + self.pending.len() >= MAX_MEMBERS;
        let growth = profile
            .bytes()
            .saturating_sub(former.map_or(0, |former| former.profile.bytes()));
        if growth > room || (is_full && former.is_none() && !is_pending) {
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        Ok(Admitted {
            member_id,
            former_id,
            profile,
        })
    }

    fn enter(&mut self, admitted: Admitted, can_skip_assignment: bool, waiter: W, step: &mut Step<'_, W>) {
        let Admitted {
            member_id,
            former_id,
            profile,
        } = admitted;
        self.pending.remove(&member_id);
        let has_restarted = former_id.as_ref().is_some_and(|former| *former != member_id);
        let superseded = if has_restarted {
            ErrorCode::FencedInstanceId
        } else {
            ErrorCode::RebalanceInProgress
        };
        let former = former_id.as_ref().and_then(|id| self.expel(id, superseded, step));
        let keeps_generation = former.as_ref().is_some_and(|former| match self.phase {
            // After a restart the metadata lacks the partitions that the member had, so only its topics are compared.
            Phase::Stable if has_restarted => {
                former.profile.topics == profile.topics && profile.metadata(&self.protocol).is_some()
            }
            // The leader joins when it wants a new assignment, for example because a topic has appeared.
            Phase::Stable => former.profile.protocols == profile.protocols && member_id != self.leader,
            Phase::Completing { .. } => former.profile.protocols == profile.protocols && !has_restarted,
            Phase::Empty | Phase::Preparing { .. } => false,
        });
        let may_have_former_positions = match &former {
            Some(former) => former.may_have_former_positions,
            None => self.is_guarded(step.now),
        };
        let assignment = former.map(|former| former.assignment).unwrap_or_default();
        let mut member = Member::new(profile, assignment, step.now.session);
        member.may_have_former_positions = may_have_former_positions;
        self.members.insert(member_id.clone(), member);
        if !keeps_generation || (self.withholds_partitions && self.phase == Phase::Stable) {
            self.begin_rebalance(step);
            self.members
                .entry(member_id)
                .and_modify(|member| member.waiter = Some(waiter));
            return self.advance(step);
        }
        let mut response = self.joined(&member_id);
        if has_restarted && former_id.as_ref() == Some(&self.leader) {
            self.leader = member_id;
            // An older client is told its former id as the leader's instead. So it computes no assignment, which would be ignored.
            if can_skip_assignment {
                response = self.joined(&self.leader);
                response.skips_assignment = true;
            }
        }
        step.answers.push((waiter, Answer::Joined(response)));
        if has_restarted {
            step.to_store = Some(stored::encode_group(self));
        }
    }

    pub(super) fn sync(&mut self, request: SyncGroupRequest, waiter: W, step: &mut Step<'_, W>) {
        let is_consistent = request.protocol.matches(&self.protocol_type, &self.protocol);
        let phase = self.phase;
        let member = match self.renew(&request.membership, step.now) {
            Ok(member) => member,
            Err(error) => return step.answers.push((waiter, Answer::Refused(error))),
        };
        if !is_consistent {
            let refused = Answer::Refused(ErrorCode::InconsistentGroupProtocol);
            return step.answers.push((waiter, refused));
        }
        let rebalancing = Answer::Refused(ErrorCode::RebalanceInProgress);
        match phase {
            Phase::Empty | Phase::Preparing { .. } => step.answers.push((waiter, rebalancing)),
            Phase::Stable => {
                member.may_have_former_positions = false;
                step.answers
                    .push((waiter, Answer::Assigned(member.assignment.clone())));
            }
            Phase::Completing { .. } => {
                let superseded = member.waiter.replace(waiter);
                step.answers
                    .extend(superseded.map(|former| (former, rebalancing)));
                if request.membership.member.member_id == self.leader {
                    self.assign(request.assignments.into_iter().collect(), step);
                }
            }
        }
    }

    pub(super) fn heartbeat(&mut self, membership: &Membership, now: Now) -> Result<(), ErrorCode> {
        self.renew(membership, now)?;
        match self.phase {
            Phase::Preparing { .. } => Err(ErrorCode::RebalanceInProgress),
            Phase::Empty | Phase::Completing { .. } | Phase::Stable => Ok(()),
        }
    }

    pub(super) fn leave(&mut self, member: &MemberRef, step: &mut Step<'_, W>) -> Result<(), ErrorCode> {
        if self.pending.remove(&member.member_id).is_some() {
            return Ok(());
        }
        let member_id = match &member.instance_id {
            Some(instance) if member.member_id.is_empty() => {
                self.id_of(instance).ok_or(ErrorCode::UnknownMemberId)?.clone()
            }
            Some(_) | None => self.find(member).map(|_| member.member_id.clone())?,
        };
        self.expel(&member_id, ErrorCode::UnknownMemberId, step);
        self.begin_rebalance(step);
        self.advance(step);
        Ok(())
    }

    pub(super) fn admit_commit(&mut self, membership: &Membership, now: Now) -> Result<(), ErrorCode> {
        if membership.generation >= 0 || self.has_members() || self.is_guarded(now) {
            self.renew(membership, now)?;
        }
        // Members commit while a rebalance is prepared, before they give up their partitions. While it is completed, no member has a
        // partition to commit. A cooperative member would commit its former positions when it gets an empty assignment.
        if matches!(self.phase, Phase::Completing { .. }) || self.withholds_partitions {
            return Err(ErrorCode::RebalanceInProgress);
        }
        self.used_at_ms = now.wall_ms;
        Ok(())
    }

    /// Renews the session of a member of this generation.
    pub(super) fn renew(&mut self, membership: &Membership, now: Now) -> Result<&mut Member<W>, ErrorCode> {
        self.find(&membership.member)?;
        if membership.generation != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        let member = self.members.get_mut(&membership.member.member_id);
        let member = member.ok_or(ErrorCode::UnknownMemberId)?;
        member.renew(now.session);
        Ok(member)
    }

    fn find(&self, wanted: &MemberRef) -> Result<&Member<W>, ErrorCode> {
        match (self.members.get(&wanted.member_id), &wanted.instance_id) {
            (Some(member), None) => Ok(member),
            (Some(member), instance) if member.profile.instance_id == *instance => Ok(member),
            (_, Some(instance)) if self.id_of(instance).is_some() => Err(ErrorCode::FencedInstanceId),
            _ => Err(ErrorCode::UnknownMemberId),
        }
    }

    /// The member id that a static member has now.
    fn id_of(&self, instance_id: &str) -> Option<&String> {
        let mut members = self.members.iter();
        members.find_map(|(id, member)| {
            (member.profile.instance_id.as_deref() == Some(instance_id)).then_some(id)
        })
    }
}
