//! A group of the consumer protocol (KIP-848), in which the coordinator assigns the partitions.
//!
//! Each change of the members, their subscriptions or their topics raises the group's *epoch*, and leads to a new *target* for each
//! member. Each member approaches its target with its own heartbeats, so no request waits for another member.

mod assignors;
mod commits;
mod describe;
mod member;
mod pattern;
mod profile;
mod stored;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use super::{Client, Group, Groups, MAX_MEMBERS, Now, Step, group::GROUP_BYTES};
use crate::{
    ErrorCode, Refusal, TopicId,
    messages::{
        consumer_group_heartbeat::{
            ConsumerGroupHeartbeatRequest, JOINING, LEAVING, MemberUpdate, Partition, RESTARTING,
        },
        member::MemberRef,
    },
};
use assignors::{Assignor, Subscriber};
use member::Member;
pub use pattern::Pattern;
use profile::Profile;

/// The memory of a partition in the three trees that have it.
const PARTITION_BYTES: u64 = 192;

/// The topics that exist.
pub trait Topics {
    /// Changes whenever a topic or a right does.
    fn version(&self) -> u64;

    /// The id of a topic, and its number of partitions.
    fn find(&self, name: &str) -> Option<(TopicId, i32)>;
}

/// A heartbeat, with what the caller has looked up for it.
pub struct Heartbeat<'a> {
    /// The request.
    pub request: &'a ConsumerGroupHeartbeatRequest,
    /// Who has sent it.
    pub client: Client,
    /// The topics that exist.
    pub topics: &'a dyn Topics,
    /// Those that match [`Groups::pattern_to_match`], and to which the client may subscribe, with the version that has them.
    pub matched: Option<(u64, BTreeSet<String>)>,
}

/// A group of the consumer protocol.
#[derive(Debug, Default)]
pub struct ConsumerGroup {
    epoch: i32,
    /// The epoch of the members' targets.
    assignment_epoch: i32,
    /// The [version](Topics::version) of the targets' topics; `None` after the group was loaded.
    topics_version: Option<u64>,
    /// The number of partitions of each topic in the targets.
    partitions: BTreeMap<TopicId, i32>,
    /// Whether the targets lack partitions for which there was no room.
    lacks_room: bool,
    /// The partitions that members may read, or have yet to give up.
    held: BTreeSet<Partition>,
    pub(super) members: BTreeMap<String, Member>,
    pub(super) used_at_ms: i64,
}

impl<W> Groups<W> {
    /// The pattern that the caller has to match against the topics of this version before it passes a heartbeat on. Matching can take long,
    /// so it is kept out of the calls that change groups.
    pub fn pattern_to_match(&self, request: &ConsumerGroupHeartbeatRequest, version: u64) -> Option<String> {
        let pattern = match self.sender_of(request) {
            Some(member) => member.pattern_to_match(request, version)?,
            None if request.membership.generation == JOINING => request.pattern.as_ref()?,
            None => return None,
        };
        (!pattern.is_empty()).then(|| pattern.clone())
    }

    /// Whether a heartbeat joins its group, or changes its member's subscription.
    pub fn is_new_subscription(&self, request: &ConsumerGroupHeartbeatRequest) -> bool {
        match self.sender_of(request) {
            Some(member) => member.profile().has_other_subscription(request),
            None => request.membership.generation == JOINING,
        }
    }

    /// Takes a ConsumerGroupHeartbeat. The groups may grow by `room` bytes. The group has to be synced before the member gets the update.
    pub fn consumer_heartbeat(
        &mut self,
        heartbeat: &Heartbeat<'_>,
        now: Now,
        mut room: u64,
    ) -> Result<MemberUpdate, Refusal> {
        profile::check(heartbeat.request)?;
        let group_id = &heartbeat.request.membership.group_id;
        let is_joining = heartbeat.request.membership.generation == JOINING;
        let is_new = self.get(group_id).is_none();
        if is_joining {
            room = self.create(group_id, now, room).map_err(explained)?;
        }
        let outcome = self.change(group_id, now, room, |group, step| match group {
            Group::Consumer(group) => group.heartbeat(heartbeat, step),
            Group::Classic(_) if !is_joining => Err(ErrorCode::UnknownMemberId),
            Group::Classic(classic) if classic.has_members() => Err(ErrorCode::CoordinatorLoadInProgress),
            Group::Classic(_) => {
                let mut converted = ConsumerGroup {
                    used_at_ms: now.wall_ms,
                    ..ConsumerGroup::default()
                };
                let update = converted.heartbeat(heartbeat, step)?;
                *group = Group::Consumer(converted);
                Ok(update)
            }
        });
        let outcome = outcome.unwrap_or(Err(ErrorCode::UnknownMemberId));
        if is_new && outcome.is_err() {
            self.remove(group_id);
        }
        outcome.map_err(explained)
    }

    /// Like [`Self::consumer_heartbeat`], for a client that knows only [name ids](TopicId::name_id). Those are not ambiguous, because a
    /// member gives up a deleted topic before it gets the successor.
    pub fn heartbeat_with_name_ids(
        &mut self,
        heartbeat: Heartbeat<'_>,
        now: Now,
        room: u64,
    ) -> Result<MemberUpdate, Refusal> {
        let mut request = heartbeat.request.clone();
        if let Some(member) = self.sender_of(&request)
            && let Some(reported) = &mut request.held
        {
            let ids = BTreeMap::from_iter(member.held().map(|(id, _)| (id.name_id(), *id)));
            *reported = reported
                .iter()
                .map(|(id, index)| (*ids.get(id).unwrap_or(id), *index))
                .collect();
        }
        let heartbeat = Heartbeat {
            request: &request,
            ..heartbeat
        };
        let mut update = self.consumer_heartbeat(&heartbeat, now, room)?;
        if let Some(assigned) = &mut update.assignment {
            *assigned = assigned
                .iter()
                .map(|(id, index)| (id.name_id(), *index))
                .collect();
        }
        Ok(update)
    }

    /// The member that has sent a heartbeat, unless it joins or leaves.
    fn sender_of(&self, request: &ConsumerGroupHeartbeatRequest) -> Option<&Member> {
        let membership = &request.membership;
        let group = self.get(&membership.group_id)?.consumer()?;
        group
            .members
            .get(&membership.member.member_id)
            .filter(|_| membership.generation > JOINING)
    }
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the names of the other errors explain them"
)]
fn explained(error: ErrorCode) -> Refusal {
    let message = match error {
        ErrorCode::CoordinatorLoadInProgress => {
            "the group has members with group.protocol=classic; this one can join when they have left"
        }
        ErrorCode::GroupMaxSizeReached => {
            "the group, its team or the coordinator has no room for more members or partitions; delete groups that nobody needs, split this one, or raise the brokers' memory_budget"
        }
        ErrorCode::UnreleasedInstanceId => {
            "another member has this group.instance.id; stop that one, or wait 45 s if it has crashed"
        }
        other => return other.into(),
    };
    Refusal::new(error, message)
}

impl ConsumerGroup {
    /// Whether some partitions of its topics are assigned to nobody, because there is no room for them.
    pub const fn lacks_room(&self) -> bool {
        self.lacks_room
    }

    pub(super) fn has_members(&self) -> bool {
        !self.members.is_empty()
    }

    pub(super) fn bytes(&self) -> u64 {
        let in_targets: u64 = self
            .partitions
            .values()
            .map(|count| u64::from(count.unsigned_abs()))
            .sum();
        let members: u64 = self.members.values().map(Member::bytes).sum();
        GROUP_BYTES + members + PARTITION_BYTES * in_targets.max(self.held.len() as u64)
    }

    /// The members whose session or rebalance timeout is over.
    pub(super) fn expired(&self, now: Duration) -> impl Iterator<Item = &String> {
        self.members
            .iter()
            .filter(move |(_, member)| member.has_expired(now))
            .map(|(id, _)| id)
    }

    pub(super) fn tick<W>(&mut self, step: &mut Step<'_, W>) {
        for member_id in Vec::from_iter(self.expired(step.now.session).cloned()) {
            self.remove(&member_id, step);
        }
    }

    /// Removes a member. Tools name a static one by its instance alone.
    pub(super) fn leave<W>(&mut self, member: &MemberRef, step: &mut Step<'_, W>) -> Result<(), ErrorCode> {
        let member_id = match self.id_of_instance(member) {
            Some(id) if member.member_id.is_empty() => id.clone(),
            Some(_) | None => self.find(member).map(|_| member.member_id.clone())?,
        };
        self.remove(&member_id, step);
        Ok(())
    }

    fn heartbeat<W>(
        &mut self,
        heartbeat: &Heartbeat<'_>,
        step: &mut Step<'_, W>,
    ) -> Result<MemberUpdate, ErrorCode> {
        let request = heartbeat.request;
        let sender = &request.membership.member;
        let mut member_id = sender.member_id.clone();
        let former_id = match request.membership.generation {
            LEAVING | RESTARTING => return self.take_last_heartbeat(request, step),
            JOINING => self.replaced_by(sender)?,
            _ => {
                self.find(sender)?.check_epoch(request)?;
                Some(member_id.clone())
            }
        };
        // Only in version 0 does the coordinator choose the id.
        if member_id.is_empty() {
            member_id = heartbeat.client.new_member_id(None);
        }
        self.update_targets(&member_id, former_id.as_deref(), heartbeat, step)?;
        let member = self
            .members
            .get_mut(&member_id)
            .ok_or(ErrorCode::UnknownMemberId)?;
        member.take_heartbeat(heartbeat, self.epoch, &mut self.held, step.now.session);
        member.store_if_changed(&member_id, step);
        Ok(member.update(member_id))
    }

    fn take_last_heartbeat<W>(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
        step: &mut Step<'_, W>,
    ) -> Result<MemberUpdate, ErrorCode> {
        let epoch = request.membership.generation;
        let member_id = request.membership.member.member_id.clone();
        let is_static = self
            .find(&request.membership.member)?
            .profile()
            .instance_id
            .is_some();
        match self.members.get_mut(&member_id) {
            Some(member) if is_static && epoch == RESTARTING => {
                member.await_restart(&mut self.held, step.now.session);
                member.store_if_changed(&member_id, step);
            }
            Some(_) | None => self.remove(&member_id, step),
        }
        Ok(MemberUpdate {
            member_id,
            epoch,
            ..MemberUpdate::default()
        })
    }

    /// The id of the member whose partitions a joining one takes over: its own, or the former one of its instance.
    fn replaced_by(&self, joining: &MemberRef) -> Result<Option<String>, ErrorCode> {
        let is_known = self.members.contains_key(&joining.member_id);
        match self
            .id_of_instance(joining)
            .filter(|id| **id != joining.member_id)
        {
            Some(id) if is_known || self.members[id].epoch != RESTARTING => {
                Err(ErrorCode::UnreleasedInstanceId)
            }
            Some(id) => Ok(Some(id.clone())),
            None if is_known => Ok(Some(joining.member_id.clone())),
            None if self.members.len() >= MAX_MEMBERS => Err(ErrorCode::GroupMaxSizeReached),
            None => Ok(None),
        }
    }

    /// Takes the sender's profile and the present topics, and computes new targets if those need them. Without room, it refuses a new
    /// subscription. Other members go on without the added partitions, because that error ends a client.
    fn update_targets<W>(
        &mut self,
        member_id: &str,
        former_id: Option<&str>,
        heartbeat: &Heartbeat<'_>,
        step: &mut Step<'_, W>,
    ) -> Result<(), ErrorCode> {
        let former = former_id.and_then(|id| self.members.get(id)).map(Member::profile);
        let mut profile = Profile::after(former, heartbeat);
        let version = Some(heartbeat.topics.version());
        let is_same_member = former_id == Some(member_id) && former == Some(&profile);
        let is_current = self.assignment_epoch == self.epoch && self.topics_version == version;
        if is_same_member && is_current && !self.lacks_room {
            return Ok(());
        }
        let others = self
            .members
            .iter()
            .filter(|(id, _)| Some(id.as_str()) != former_id);
        let names = others
            .flat_map(|(_, other)| other.profile().topics())
            .chain(profile.topics());
        let mut topics = look_up(names, heartbeat.topics);
        let mut partitions = BTreeMap::from_iter(topics.values().copied());
        let growth = profile.bytes().saturating_sub(former.map_or(0, Profile::bytes));
        let lacks_room = growth + PARTITION_BYTES * self.count_added(&partitions) > step.room;
        if lacks_room {
            let running = former.filter(|former| !former.has_other_subscription(heartbeat.request));
            let running = running.ok_or(ErrorCode::GroupMaxSizeReached)?;
            profile.matched.retain(|name| running.matched.contains(name));
            if profile.bytes() > running.bytes().saturating_add(step.room) {
                return Err(ErrorCode::GroupMaxSizeReached);
            }
            topics.retain(|_, (id, _)| self.partitions.contains_key(id));
            partitions = topics
                .values()
                .map(|(id, _)| (*id, self.partitions[id]))
                .collect();
        }
        self.lacks_room = lacks_room;
        let is_same_member = former_id == Some(member_id) && former == Some(&profile);

        if former.is_none_or(|former| !former.is_assigned_like(&profile)) {
            self.raise_epoch(step);
        }
        if !is_same_member {
            let mut member = former_id
                .and_then(|id| self.take_out(id, step))
                .unwrap_or_default();
            member.set_profile(profile);
            self.members.insert(member_id.to_owned(), member);
        }
        if self.assignment_epoch != self.epoch
            || self.topics_version.is_none()
            || self.partitions != partitions
        {
            self.partitions = partitions;
            self.assign(&topics, step);
        }
        self.topics_version = version;
        Ok(())
    }

    /// How many of these partitions are in no target yet.
    fn count_added(&self, partitions: &BTreeMap<TopicId, i32>) -> u64 {
        let added = partitions
            .iter()
            .map(|(topic, count)| count - self.partitions.get(topic).unwrap_or(&0));
        added.map(|added| u64::try_from(added).unwrap_or(0)).sum()
    }

    fn assign<W>(&mut self, topics: &BTreeMap<String, (TopicId, i32)>, step: &mut Step<'_, W>) {
        let assignor = self.assignor();
        let mut members = Vec::from_iter(self.members.values_mut());
        // A static member keeps its place when its id changes.
        members.sort_by(|one, other| one.profile().instance_id.cmp(&other.profile().instance_id));
        let subscribers = members.iter().map(|member| Subscriber {
            topics: member
                .profile()
                .topics()
                .filter_map(|name| Some(topics.get(name)?.0))
                .collect(),
            assigned: member.assigned.keys().copied().collect(),
        });
        let targets = assignor.assign(&Vec::from_iter(subscribers), &self.partitions);
        let mut has_changed = false;
        for (member, target) in members.into_iter().zip(targets) {
            has_changed |= member.target != target;
            member.target = target;
        }
        if has_changed && self.assignment_epoch == self.epoch {
            self.raise_epoch(step);
        }
        self.assignment_epoch = self.epoch;
    }

    fn assignor(&self) -> Assignor {
        Assignor::preferred(
            self.members
                .values()
                .filter_map(|member| member.profile().assignor),
        )
    }

    fn raise_epoch<W>(&mut self, step: &mut Step<'_, W>) {
        self.epoch = self.epoch.checked_add(1).unwrap_or(1);
        step.to_store = Some(self.encode());
    }

    /// Removes a member and frees its partitions. The next heartbeat of another one computes the targets.
    fn remove<W>(&mut self, member_id: &str, step: &mut Step<'_, W>) {
        for partition in self.take_out(member_id, step).iter().flat_map(Member::held) {
            self.held.remove(partition);
        }
        if !self.has_members() {
            self.partitions.clear();
            self.used_at_ms = step.now.wall_ms;
        }
        self.raise_epoch(step);
    }

    fn take_out<W>(&mut self, member_id: &str, step: &mut Step<'_, W>) -> Option<Member> {
        step.members_to_store.push((member_id.to_owned(), Vec::new()));
        self.members.remove(member_id)
    }

    fn find(&self, wanted: &MemberRef) -> Result<&Member, ErrorCode> {
        match self.members.get(&wanted.member_id) {
            Some(member)
                if wanted.instance_id.is_none() || member.profile().instance_id == wanted.instance_id =>
            {
                Ok(member)
            }
            _ if self.id_of_instance(wanted).is_some() => Err(ErrorCode::FencedInstanceId),
            _ => Err(ErrorCode::UnknownMemberId),
        }
    }

    /// The member id that the instance of a static member has now.
    fn id_of_instance(&self, wanted: &MemberRef) -> Option<&String> {
        wanted.instance_id.as_ref()?;
        let mut members = self.members.iter();
        members.find_map(|(id, member)| (member.profile().instance_id == wanted.instance_id).then_some(id))
    }
}

/// The id and the number of partitions of each of these topics that exists.
fn look_up<'a>(
    names: impl Iterator<Item = &'a str>,
    topics: &dyn Topics,
) -> BTreeMap<String, (TopicId, i32)> {
    let distinct = BTreeSet::from_iter(names).into_iter();
    distinct
        .filter_map(|name| Some((name.to_owned(), topics.find(name)?)))
        .collect()
}
