//! One member of a group: what it has said of itself, its assignment, and its session.

use std::{collections::BTreeSet, ops::RangeInclusive, time::Duration};

use bytes::Bytes;

use crate::{
    ErrorCode, Reader,
    messages::join_group::{JoinGroupRequest, Protocol},
};

/// The protocol type whose metadata begins with the subscribed topics.
pub(super) const CONSUMER: &str = "consumer";
/// Kafka's default bounds.
const SESSION_TIMEOUTS_MS: RangeInclusive<i32> = 6000..=1_800_000;
/// Clients offer one to three. The bound keeps the choice of one cheap.
const MAX_PROTOCOLS: usize = 8;
/// The memory of a member with its id, in a tree whose nodes may be half empty.
pub(super) const MEMBER_BYTES: u64 = 768;
/// The memory of a text or a list's element apart from its bytes.
pub(super) const ELEMENT_BYTES: usize = 64;

/// Who sends a join.
#[derive(Debug, Clone, Default)]
pub struct Client {
    /// What it calls itself.
    pub id: String,
    /// Where it has connected from.
    pub host: String,
    /// Random bits for a new member's id, so that no id comes back under another coordinator.
    pub random: u128,
}

impl Client {
    /// Assignors sort members by id, so it begins with the name that users know, as in Kafka.
    pub(super) fn new_member_id(&self, instance_id: Option<&str>) -> String {
        let name = instance_id.unwrap_or(&self.id);
        format!("{}-{:032x}", &name[..name.floor_char_boundary(200)], self.random)
    }
}

/// The topics that a consumer subscribes to; none for other protocol types.
pub fn subscribed_topics(protocol_type: &str, protocols: &[Protocol]) -> BTreeSet<String> {
    if protocol_type != CONSUMER {
        return BTreeSet::new();
    }
    let topics = |protocol: &Protocol| {
        let mut metadata = Reader::new(protocol.metadata.clone());
        metadata.i16("version").ok()?;
        metadata.array("topics", |metadata| metadata.string("topic")).ok()
    };
    let offered = protocols.iter().take(MAX_PROTOCOLS);
    offered.filter_map(topics).flatten().collect()
}

/// What a member has sent with its last join.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Profile {
    pub(super) instance_id: Option<String>,
    pub(super) client_id: String,
    pub(super) client_host: String,
    pub(super) session_timeout_ms: i32,
    pub(super) rebalance_timeout_ms: i32,
    pub(super) protocols: Vec<Protocol>,
    pub(super) topics: BTreeSet<String>,
}

impl Profile {
    pub(super) fn new(request: &JoinGroupRequest, client: &Client) -> Result<Self, ErrorCode> {
        if !SESSION_TIMEOUTS_MS.contains(&request.session_timeout_ms) {
            return Err(ErrorCode::InvalidSessionTimeout);
        }
        if request.protocol_type.is_empty() || !(1..=MAX_PROTOCOLS).contains(&request.protocols.len()) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        Ok(Self {
            instance_id: request.member.instance_id.clone(),
            client_id: client.id.clone(),
            client_host: client.host.clone(),
            session_timeout_ms: request.session_timeout_ms,
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            protocols: request.protocols.clone(),
            topics: subscribed_topics(&request.protocol_type, &request.protocols),
        })
    }

    pub(super) fn session_timeout(&self) -> Duration {
        millis(self.session_timeout_ms)
    }

    pub(super) fn rebalance_timeout(&self) -> Duration {
        millis(self.rebalance_timeout_ms)
    }

    /// The metadata for an assignor, if the member supports it.
    pub(super) fn metadata(&self, protocol: &str) -> Option<&Bytes> {
        let found = self.protocols.iter().find(|offered| offered.name == protocol);
        found.map(|offered| &offered.metadata)
    }

    pub(super) fn bytes(&self) -> u64 {
        let texts = [&self.client_id, &self.client_host].into_iter();
        let texts = texts.chain(&self.instance_id).chain(&self.topics);
        let protocols = self.protocols.iter();
        // The group keeps a copy of one assignor's name.
        let protocols = protocols.map(|protocol| 2 * protocol.name.len() + protocol.metadata.len());
        let lengths = texts.map(String::len).chain(protocols);
        MEMBER_BYTES + lengths.map(|length| (length + ELEMENT_BYTES) as u64).sum::<u64>()
    }
}

pub(super) fn millis(millis: i32) -> Duration {
    Duration::from_millis(millis.try_into().unwrap_or(0))
}

#[derive(Debug)]
pub(super) struct Member<W> {
    pub(super) profile: Profile,
    pub(super) assignment: Bytes,
    /// When its session ends, unless it waits.
    pub(super) expires: Duration,
    /// Its join while the group prepares a rebalance, and its sync while the group completes one.
    pub(super) waiter: Option<W>,
    /// Whether it has joined a [guarded](super::restore_guard) group, and has not got an assignment yet.
    pub(super) may_have_former_positions: bool,
    /// The size of the profile. It is cached, because the group's size is read often.
    profile_bytes: u64,
}

impl<W> Member<W> {
    pub(super) fn new(profile: Profile, assignment: Bytes, now: Duration) -> Self {
        Self {
            expires: now + profile.session_timeout(),
            profile_bytes: profile.bytes(),
            profile,
            assignment,
            waiter: None,
            may_have_former_positions: false,
        }
    }

    pub(super) fn renew(&mut self, now: Duration) {
        self.expires = now + self.profile.session_timeout();
    }

    /// A member that waits cannot send heartbeats, because a connection's requests are answered in order.
    pub(super) fn has_expired(&self, now: Duration) -> bool {
        self.waiter.is_none() && self.expires <= now
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.profile_bytes + self.assignment.len() as u64
    }
}
