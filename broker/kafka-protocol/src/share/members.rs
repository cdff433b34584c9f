//! The share consumers that the coordinator knows. Each gets all partitions of its topics, so no member's assignment depends on another.
//!
//! Nothing here is stored. The next coordinator takes a member as soon as that names its topics, which clients do after any error.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use crate::{
    ErrorCode, Refusal, TopicId,
    messages::{
        consumer_group_heartbeat::{JOINING, LEAVING, MemberUpdate},
        share_group_describe::DescribedShareConsumer,
        share_group_heartbeat::ShareGroupHeartbeatRequest,
    },
};

/// Clients take UUIDs as the ids of their members.
pub const MAX_MEMBER_ID_BYTES: usize = 255;
/// How long a broker may give a member isolated records after it has last asked for that.
pub const ISOLATION_LEASE: Duration = Duration::from_secs(2);

/// As many as a shard takes. Only the heartbeat can tell a client why it is refused.
const MAX_MEMBERS: usize = 1000;
/// The interval of heartbeats, as in Kafka.
const INTERVAL_MS: i32 = 5000;
/// The same while a topic of the member is not assigned, so that a consumer which starts before its producer loses no time.
const SHORT_INTERVAL_MS: i32 = 1000;
/// The session timeout, as in Kafka. It decides nothing about records.
const SESSION_TIMEOUT: Duration = Duration::from_secs(45);
/// The memory of a member with its entries in the maps, apart from its strings.
const MEMBER_BYTES: usize = 1024;
/// The same for each of its topics.
const TOPIC_BYTES: usize = 128;

/// A heartbeat with what the broker knows about its sender.
#[derive(Debug)]
pub struct Heartbeat<'a> {
    /// The request.
    pub request: &'a ShareGroupHeartbeatRequest,
    /// The member's topics: those of the request, or else [`Members::topics_of`].
    pub topics: BTreeSet<String>,
    /// The id and the number of partitions of those that exist, and whose groups are ready.
    pub assignment: Vec<(TopicId, i32)>,
    /// What the client calls itself.
    pub client_id: String,
    /// Where it has connected from.
    pub client_host: String,
    /// Its team; empty for none.
    pub team: String,
}

#[derive(Debug)]
struct Member {
    epoch: i32,
    topics: BTreeSet<String>,
    assignment: Vec<(TopicId, i32)>,
    client_id: String,
    client_host: String,
    team: String,
    expires_at: Duration,
    /// The broker that may give it isolated records, and until when.
    lease: Option<(u64, Duration)>,
    bytes: u64,
}

/// The members of all share groups.
#[derive(Debug, Default)]
pub struct Members {
    groups: BTreeMap<String, BTreeMap<String, Member>>,
    /// The memory of each team's members.
    team_bytes: BTreeMap<String, u64>,
}

impl Members {
    /// The bytes of memory that they take.
    pub fn bytes(&self) -> u64 {
        self.team_bytes.values().sum()
    }

    /// The topics that a member has last named.
    pub fn topics_of(&self, group_id: &str, member_id: &str) -> Option<&BTreeSet<String>> {
        Some(&self.groups.get(group_id)?.get(member_id)?.topics)
    }

    /// The ids of the topics that a member was last assigned.
    pub fn assigned_to(&self, group_id: &str, member_id: &str) -> BTreeSet<TopicId> {
        let member = self.groups.get(group_id).and_then(|group| group.get(member_id));
        let assignment = member.into_iter().flat_map(|member| &member.assignment);
        assignment.map(|(id, _)| *id).collect()
    }

    /// Whether a member of the group subscribes to this topic.
    pub fn reads(&self, group_id: &str, topic: &str) -> bool {
        let mut members = self.groups.get(group_id).into_iter().flat_map(BTreeMap::values);
        members.any(|member| member.topics.contains(topic))
    }

    /// Adds a member or renews it. `free` is the memory that is left, of which a team gets as much as it leaves to the others.
    pub fn heartbeat(
        &mut self,
        heartbeat: Heartbeat<'_>,
        now: Duration,
        free: u64,
    ) -> Result<MemberUpdate, Refusal> {
        let request = heartbeat.request;
        let bytes = heartbeat.bytes();
        self.admit(&heartbeat, bytes, free)?;
        let former = self.remove(&request.group_id, &request.member_id);
        // After a lost response, the member has an older epoch.
        let is_up_to_date = former
            .as_ref()
            .is_some_and(|former| former.epoch == request.epoch && former.assignment == heartbeat.assignment);
        let highest = former
            .as_ref()
            .map_or(JOINING, |former| former.epoch)
            .max(request.epoch);
        let epoch = if is_up_to_date {
            highest
        } else {
            highest.checked_add(1).unwrap_or(1)
        };
        let partitions = heartbeat.assignment.iter();
        let partitions = partitions.flat_map(|&(id, count)| (0..count).map(move |index| (id, index)));
        let update = MemberUpdate {
            member_id: request.member_id.clone(),
            epoch,
            interval_ms: if heartbeat.assignment.len() < heartbeat.topics.len() {
                SHORT_INTERVAL_MS
            } else {
                INTERVAL_MS
            },
            assignment: (!is_up_to_date || request.topic_names.is_some()).then(|| partitions.collect()),
        };
        *self.team_bytes.entry(heartbeat.team.clone()).or_default() += bytes;
        let member = Member {
            epoch,
            topics: heartbeat.topics,
            assignment: heartbeat.assignment,
            client_id: heartbeat.client_id,
            client_host: heartbeat.client_host,
            team: heartbeat.team,
            expires_at: now + SESSION_TIMEOUT,
            lease: former.and_then(|former| former.lease),
            bytes,
        };
        let group = self.groups.entry(request.group_id.clone()).or_default();
        group.insert(request.member_id.clone(), member);
        Ok(update)
    }

    fn admit(&self, heartbeat: &Heartbeat<'_>, bytes: u64, free: u64) -> Result<(), Refusal> {
        let group = self.groups.get(&heartbeat.request.group_id);
        let former = group.and_then(|group| group.get(&heartbeat.request.member_id));
        // Teams may use one id for their groups on different streams.
        let members = group.into_iter().flat_map(BTreeMap::values);
        if former.is_none() && members.filter(|member| member.team == heartbeat.team).count() >= MAX_MEMBERS {
            let message = format!("the group has reached its limit of {MAX_MEMBERS} members; use fewer");
            return Err(Refusal::new(ErrorCode::GroupMaxSizeReached, message));
        }
        let growth = bytes.saturating_sub(former.map_or(0, |former| former.bytes));
        let of_team = self.team_bytes.get(&heartbeat.team).copied().unwrap_or(0);
        if growth > 0 && of_team + growth > free {
            let message = "the coordinator has no memory for the member; use fewer members, or raise the brokers' memory_budget";
            return Err(Refusal::new(ErrorCode::GroupMaxSizeReached, message));
        }
        Ok(())
    }

    /// Removes a member, if it is known.
    pub fn leave(&mut self, group_id: &str, member_id: &str) -> MemberUpdate {
        self.remove(group_id, member_id);
        MemberUpdate {
            member_id: member_id.to_owned(),
            epoch: LEAVING,
            ..MemberUpdate::default()
        }
    }

    /// Removes the members whose sessions have expired.
    pub fn tick(&mut self, now: Duration) {
        let mut expired = Vec::new();
        for (group_id, members) in &self.groups {
            let silent = members.iter().filter(|(_, member)| member.expires_at <= now);
            expired.extend(silent.map(|(member_id, _)| (group_id.clone(), member_id.clone())));
        }
        for (group_id, member_id) in expired {
            self.remove(&group_id, &member_id);
        }
    }

    /// Lets a broker give a member isolated records for the next [`ISOLATION_LEASE`], unless another one may. If the member had such
    /// records from two brokers, its crash would count against all of them. `None` if the member is unknown.
    pub fn lease(&mut self, group_id: &str, member_id: &str, broker: u64, now: Duration) -> Option<bool> {
        let member = self.groups.get_mut(group_id)?.get_mut(member_id)?;
        if member
            .lease
            .is_some_and(|(holder, until)| holder != broker && now < until)
        {
            return Some(false);
        }
        member.lease = Some((broker, now + ISOLATION_LEASE));
        Some(true)
    }

    /// The ids of the groups that have members.
    pub fn group_ids(&self) -> impl Iterator<Item = &str> {
        self.groups.keys().map(String::as_str)
    }

    /// The members of a group, without their assignments.
    pub fn describe(&self, group_id: &str) -> Vec<DescribedShareConsumer> {
        let members = self.groups.get(group_id).into_iter().flatten();
        let described = members.map(|(member_id, member)| DescribedShareConsumer {
            member_id: member_id.clone(),
            epoch: member.epoch,
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            topic_names: member.topics.iter().cloned().collect(),
            assignment: Vec::new(),
        });
        described.collect()
    }

    fn remove(&mut self, group_id: &str, member_id: &str) -> Option<Member> {
        let group = self.groups.get_mut(group_id)?;
        let member = group.remove(member_id)?;
        if group.is_empty() {
            self.groups.remove(group_id);
        }
        if let Some(bytes) = self.team_bytes.get_mut(&member.team) {
            *bytes -= member.bytes;
            if *bytes == 0 {
                self.team_bytes.remove(&member.team);
            }
        }
        Some(member)
    }
}

impl Heartbeat<'_> {
    fn bytes(&self) -> u64 {
        let ids = self.request.group_id.len() + self.request.member_id.len();
        let client = self.client_id.len() + self.client_host.len() + self.team.len();
        let topics: usize = self.topics.iter().map(|name| TOPIC_BYTES + name.len()).sum();
        (MEMBER_BYTES + ids + client + topics) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AMPLE: u64 = 1 << 30;

    /// A heartbeat of a member of `team` that names no topics, while its one topic has so many partitions.
    fn beat(
        members: &mut Members,
        (team, member_id): (&str, &str),
        epoch: i32,
        partitions: i32,
        free: u64,
    ) -> Result<(i32, Option<usize>), ErrorCode> {
        let request = ShareGroupHeartbeatRequest {
            group_id: "workers".to_owned(),
            member_id: member_id.to_owned(),
            epoch,
            topic_names: None,
        };
        let heartbeat = Heartbeat {
            request: &request,
            topics: ["jobs".to_owned()].into(),
            assignment: vec![(TopicId(1), partitions)],
            client_id: String::new(),
            client_host: String::new(),
            team: team.to_owned(),
        };
        let update = members.heartbeat(heartbeat, Duration::ZERO, free);
        let update = update.map_err(|refusal| refusal.code)?;
        Ok((update.epoch, update.assignment.map(|all| all.len())))
    }

    #[test]
    fn a_member_is_told_its_partitions_until_it_has_their_epoch() {
        let mut members = Members::default();
        let mut beat = |epoch, partitions| beat(&mut members, ("", "a"), epoch, partitions, AMPLE).unwrap();
        assert_eq!(beat(0, 2), (1, Some(2)));
        assert_eq!(beat(1, 2), (1, None));
        assert_eq!(beat(1, 4), (2, Some(4)));
        assert_eq!(beat(1, 4), (3, Some(4)), "the last response was lost");
        assert_eq!(beat(3, 4), (3, None));
        members.tick(SESSION_TIMEOUT);
        assert_eq!((members.bytes(), members.group_ids().count()), (0, 0));
    }

    #[test]
    fn a_team_leaves_memory_to_the_others() {
        let mut members = Members::default();
        let mut join = |team, member_id: &str| {
            let free = 10_000 - members.bytes();
            beat(&mut members, (team, member_id), 0, 1, free).is_ok()
        };
        let joined = (0..10).filter(|number| join("shop", &number.to_string()));
        assert_eq!(joined.count(), 4);
        assert!(join("shop", "0") && join("bank", "a"));
    }

    #[test]
    fn one_broker_at_a_time_gives_a_member_isolated_records() {
        let mut members = Members::default();
        assert_eq!(members.lease("workers", "a", 1, Duration::ZERO), None);
        beat(&mut members, ("", "a"), 0, 1, AMPLE).unwrap();
        assert_eq!(members.lease("workers", "a", 1, Duration::ZERO), Some(true));
        beat(&mut members, ("", "a"), 1, 1, AMPLE).unwrap();
        assert_eq!(members.lease("workers", "a", 2, ISOLATION_LEASE / 2), Some(false));
        assert_eq!(members.lease("workers", "a", 2, ISOLATION_LEASE), Some(true));
    }
}
