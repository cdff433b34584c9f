//! The groups of a coordinator: their members and generations, and the limits on their number, size and idle time.
//!
//! In the classic protocol, a join or a sync may have to wait for other members. So the caller passes a *waiter* of any type `W` with it, and gets that
//! back with its [`Answer`] from [`Groups::take_answers`], exactly once. Committed offsets are not kept here but in the caller's
//! table, in the format of [`stored`].

mod classic;
mod consumer;
mod group;
mod guard;
mod member;
mod rebalance;
mod restore_guard;
pub mod stored;
mod teams;
#[cfg(test)]
mod tests;
mod transactional;

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;

use crate::{
    ErrorCode,
    messages::{
        join_group::{JoinGroupRequest, JoinGroupResponse},
        member::{MemberRef, Membership},
        sync_group::SyncGroupRequest,
    },
};
pub use classic::ClassicGroup;
pub use consumer::{ConsumerGroup, Heartbeat, Pattern, Topics};
pub use group::Group;
pub use guard::LastUser;
pub use member::{Client, subscribed_topics};
use stored::{Change, Commit, Key};
use teams::TeamAccounts;
pub use teams::Usage;

/// Maximum number of groups of a cluster.
pub const MAX_GROUPS: usize = 10_000;
/// Maximum length of a group's id in bytes.
pub const MAX_GROUP_ID_BYTES: usize = 255;
/// Maximum number of members of a group. About as many consumers of one topic fit into [`MAX_GROUP_BYTES`].
pub const MAX_MEMBERS: usize = 3000;
/// Maximum memory of a group with its subscriptions and assignments. It is stored as one batch.
pub const MAX_GROUP_BYTES: u64 = 4 << 20;
/// Maximum length of the metadata of a committed offset in bytes, as in Kafka.
pub const MAX_METADATA_BYTES: usize = 4096;
/// A group without members and commits is deleted after this time, as in Kafka.
pub const MAX_IDLE: Duration = Duration::from_secs(7 * 24 * 60 * 60);
/// The same for a group that has no committed offsets.
pub const MAX_IDLE_WITHOUT_OFFSETS: Duration = Duration::from_secs(10 * 60);

/// The time of an event.
#[derive(Debug, Clone, Copy, Default)]
pub struct Now {
    /// By a monotonic clock, for sessions and rebalances.
    pub session: Duration,
    /// Milliseconds since 1970, for the idle time, which outlives a coordinator.
    pub wall_ms: i64,
}

/// What a waiter gets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// The response to a join.
    Joined(JoinGroupResponse),
    /// The assignment for a sync.
    Assigned(Bytes),
    /// The error of either.
    Refused(ErrorCode),
}

/// What one call may use, and what it causes.
struct Step<'a, W> {
    now: Now,
    /// The bytes by which the group may grow.
    room: u64,
    answers: &'a mut Vec<(W, Answer)>,
    /// The group as it has to be stored.
    to_store: Option<Vec<u8>>,
    /// The same for members of the consumer protocol, by id. The value of one that has left is empty.
    members_to_store: Vec<(String, Vec<u8>)>,
}

/// All groups of a coordinator.
#[derive(Debug)]
pub struct Groups<W> {
    groups: BTreeMap<String, Group<W>>,
    bytes: u64,
    answers: Vec<(W, Answer)>,
    /// By group, the keys and values that have changed.
    unstored: BTreeMap<String, BTreeMap<Vec<u8>, Vec<u8>>>,
    team_accounts: TeamAccounts,
}

/// Refuses an id that cannot be stored, or shown in a log.
pub fn check_group_id(group_id: &str) -> Result<(), ErrorCode> {
    let is_good = (1..=MAX_GROUP_ID_BYTES).contains(&group_id.len()) && !group_id.contains(char::is_control);
    if is_good {
        Ok(())
    } else {
        Err(ErrorCode::InvalidGroupId)
    }
}

impl<W> Groups<W> {
    /// The groups that the entries of a table describe. Each member gets a whole session to find this coordinator.
    pub fn load<'a>(entries: impl IntoIterator<Item = (&'a [u8], &'a [u8])>, now: Now) -> Self {
        let mut groups = BTreeMap::new();
        let mut teams = Vec::new();
        for (key, value) in entries {
            let Some(key) = Key::decode(key) else {
                continue;
            };
            let group = groups
                .entry(key.group.to_owned())
                .or_insert_with(|| Group::new(0));
            match (key.partition, key.member) {
                // A group's own entry sorts before its others.
                (None, None) => *group = stored::decode_group(value, now).unwrap_or_else(|| Group::new(0)),
                (None, Some("")) => teams.extend(stored::decode_team(value).map(|team| (key.group, team))),
                (None, Some(member_id)) => {
                    if let Group::Consumer(group) = group {
                        group.load_member(member_id, value, now);
                    }
                }
                (Some(_), _) => {
                    let time_ms = Commit::decode(value).map_or(0, |commit| commit.time_ms);
                    group.set_used_at(time_ms.max(group.used_at_ms()));
                }
            }
        }
        let mut team_accounts = TeamAccounts::default();
        for (group_id, group) in &groups {
            team_accounts.count(group_id, 0, group.bytes());
        }
        for (group_id, team) in teams {
            team_accounts.charge(group_id, &team);
        }
        Self {
            bytes: groups.values().map(Group::bytes).sum(),
            groups,
            answers: Vec::new(),
            unstored: BTreeMap::new(),
            team_accounts,
        }
    }

    /// The group with this id.
    pub fn get(&self, group_id: &str) -> Option<&Group<W>> {
        self.groups.get(group_id)
    }

    /// All groups, by id.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Group<W>)> {
        self.groups.iter().map(|(id, group)| (id.as_str(), group))
    }

    /// The number of groups.
    pub fn count(&self) -> u64 {
        self.groups.len() as u64
    }

    /// Bytes of memory that the groups take.
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Takes a JoinGroup. The groups may grow by `room` bytes. While the group has members of the consumer protocol, the client gets an
    /// error at which it tries again.
    pub fn join(&mut self, request: JoinGroupRequest, client: Client, waiter: W, now: Now, room: u64) {
        let group_id = request.group_id.clone();
        let is_new = !self.groups.contains_key(&group_id);
        let created = if is_new && !request.member.member_id.is_empty() {
            check_group_id(&group_id).and(Err(ErrorCode::UnknownMemberId))
        } else {
            self.create(&group_id, now, room)
        };
        match created {
            Ok(room) => self.change(&group_id, now, room, |group, step| {
                if group.consumer().is_some() && !group.has_members() {
                    *group = Group::new(group.used_at_ms());
                }
                match group {
                    Group::Classic(group) => group.join(request, client, waiter, step),
                    Group::Consumer(_) => {
                        let refused = Answer::Refused(ErrorCode::CoordinatorLoadInProgress);
                        step.answers.push((waiter, refused));
                    }
                }
            }),
            Err(error) => return self.answers.push((waiter, Answer::Refused(error))),
        };
        if is_new && self.get(&group_id).is_some_and(Group::is_unused) {
            self.remove(&group_id);
        }
    }

    /// Takes a SyncGroup. The groups may grow by `room` bytes.
    pub fn sync(&mut self, request: SyncGroupRequest, waiter: W, now: Now, room: u64) {
        let group_id = request.membership.group_id.clone();
        let refused = Answer::Refused(ErrorCode::UnknownMemberId);
        if !self.groups.contains_key(&group_id) {
            return self.answers.push((waiter, refused));
        }
        self.change(&group_id, now, room, |group, step| match group {
            Group::Classic(group) => group.sync(request, waiter, step),
            Group::Consumer(_) => step.answers.push((waiter, refused)),
        });
    }

    /// Takes a Heartbeat.
    pub fn heartbeat(&mut self, membership: &Membership, now: Now) -> Result<(), ErrorCode> {
        match self.groups.get_mut(&membership.group_id) {
            Some(Group::Classic(group)) => group.heartbeat(membership, now),
            Some(Group::Consumer(_)) | None => Err(ErrorCode::UnknownMemberId),
        }
    }

    /// Removes a member.
    pub fn leave(&mut self, group_id: &str, member: &MemberRef, now: Now) -> Result<(), ErrorCode> {
        self.change(group_id, now, 0, |group, step| group.leave(member, step))
            .unwrap_or(Err(ErrorCode::UnknownMemberId))
    }

    /// Decides whether a client may commit offsets now. A client that is no member may commit if the group has no members, and
    /// creates the group if it is missing.
    pub fn admit_commit(&mut self, membership: &Membership, now: Now, room: u64) -> Result<(), ErrorCode> {
        if membership.generation < 0 {
            self.create(&membership.group_id, now, room)?;
        }
        let group = self.groups.get_mut(&membership.group_id);
        group
            .ok_or(ErrorCode::IllegalGeneration)?
            .admit_commit(membership, now)
    }

    /// Prepares a group for the offsets of a restored topic, and creates it if it is missing. If a classic member subscribes to the topic, all
    /// members have to join anew. The caller has to store the group before clients can see the topic.
    pub fn admit_restore(
        &mut self,
        group_id: &str,
        topic: &str,
        now: Now,
        room: u64,
    ) -> Result<(), ErrorCode> {
        self.create(group_id, now, room)?;
        self.change(group_id, now, 0, |group, step| {
            group.set_used_at(now.wall_ms);
            // In the consumer protocol, the topic's new id makes the members drop their positions.
            if let Group::Classic(group) = group {
                group.guard_restored(topic, step);
            }
        });
        Ok(())
    }

    /// Ends the sessions and the phases of rebalances that have timed out.
    pub fn tick(&mut self, now: Now) {
        let due = self.iter().filter(|(_, group)| group.is_due(now.session));
        for group_id in Vec::from_iter(due.map(|(id, _)| id.to_owned())) {
            self.change(&group_id, now, 0, Group::tick);
        }
    }

    /// Forgets a group without waiters, after the caller has deleted its entries.
    pub fn remove(&mut self, group_id: &str) {
        self.unstored.remove(group_id);
        self.team_accounts.remove(group_id);
        self.bytes -= self.groups.remove(group_id).map_or(0, |group| group.bytes());
    }

    /// The waiters that have got their answer since the last call.
    pub fn take_answers(&mut self) -> Vec<(W, Answer)> {
        std::mem::take(&mut self.answers)
    }

    /// The id of a group that has changed, with the entries that have to be stored at once. No assignment may leave before they are synced.
    pub fn next_unstored(&self) -> Option<(String, Vec<Change>)> {
        let (group_id, changes) = self.unstored.first_key_value()?;
        Some((group_id.clone(), Vec::from_iter(changes.clone())))
    }

    /// Notes that the caller has stored what [`Self::next_unstored`] gave it.
    pub fn mark_stored(&mut self, group_id: &str) {
        self.unstored.remove(group_id);
    }

    fn queue(&mut self, group_id: &str, key: Vec<u8>, value: Vec<u8>) {
        self.unstored
            .entry(group_id.to_owned())
            .or_default()
            .insert(key, value);
    }

    /// Creates a group unless it exists. Returns the room that is left.
    fn create(&mut self, group_id: &str, now: Now, room: u64) -> Result<u64, ErrorCode> {
        if self.groups.contains_key(group_id) {
            return Ok(room);
        }
        check_group_id(group_id)?;
        let group = Group::new(now.wall_ms);
        if self.groups.len() >= MAX_GROUPS || group.bytes() > room {
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        let left = room - group.bytes();
        self.bytes += group.bytes();
        self.team_accounts.count(group_id, 0, group.bytes());
        self.groups.insert(group_id.to_owned(), group);
        Ok(left)
    }

    fn change<T>(
        &mut self,
        group_id: &str,
        now: Now,
        room: u64,
        change: impl FnOnce(&mut Group<W>, &mut Step<'_, W>) -> T,
    ) -> Option<T> {
        let group = self.groups.get_mut(group_id)?;
        let before = group.bytes();
        let mut step = Step {
            now,
            room: room.min(MAX_GROUP_BYTES.saturating_sub(before)),
            answers: &mut self.answers,
            to_store: None,
            members_to_store: Vec::new(),
        };
        let outcome = change(group, &mut step);
        let Step {
            to_store,
            members_to_store,
            ..
        } = step;
        let after = group.bytes();
        self.bytes = self.bytes - before + after;
        self.team_accounts.count(group_id, before, after);
        if let Some(value) = to_store {
            self.queue(group_id, Key::of_group(group_id), value);
        }
        for (member_id, value) in members_to_store {
            self.queue(group_id, Key::of_member(group_id, &member_id), value);
        }
        Some(outcome)
    }
}
