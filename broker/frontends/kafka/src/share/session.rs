//! A share session with its partitions. In each of those that this broker leads, it has a member of the group.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
    time::Duration,
};

use felix_broker_service::{
    RequestError,
    access::{Action, Consumer, Detail, Grant, authorize_consumer},
    groups::{HostedMember, MemberOptions},
    memory::Permit,
    metrics::Limit,
};
use felix_kafka_protocol::{
    ErrorCode, Refusal,
    messages::consumer_group_heartbeat::Partition as Key,
    share::{self, Settings},
};
use felix_wire::{ErrorCode as FelixCode, MemberId, Offset, SubscriptionName};
use futures::future::join_all;
use tokio::{
    sync::Notify,
    time::{Instant, timeout_at},
};

use crate::{client::Client, context::KafkaContext, partition::Partition, topic_ids};

/// The memory of a session with its task, and of one request's handler.
const SESSION_BYTES: usize = 8 << 10;
/// The memory of one of its partitions, with the grant. The group counts the member, and each record that it holds.
const PARTITION_BYTES: usize = 2 << 10;
/// The most partitions of a session. They take memory even if they do not exist.
const MAX_PARTITIONS: usize = 1024;
/// Timeout for the joins of one request, which hold up the records of its other partitions.
const JOIN_TIMEOUT: Duration = Duration::from_secs(2);
/// The least pause before a partition is joined again. Its error is not repeated meanwhile, or the consumer would fetch without a pause.
const REJOIN_PAUSE: Duration = Duration::from_millis(250);
/// The most joins at a time. Each may wait for a sync.
const JOINS_AT_ONCE: usize = 64;

pub(super) struct ShareSession {
    context: Arc<KafkaContext>,
    group: SubscriptionName,
    member_id: String,
    pub(super) locks: share::Session,
    pub(super) partitions: BTreeMap<Key, SessionPartition>,
    /// When the consumer has last got records.
    pub(super) delivered_at: Instant,
    /// Notified for the members in all partitions.
    pub(super) woken: Arc<Notify>,
    /// The next request begins with the partition after this one, so that a backlog in one does not hold up the others.
    pub(super) last_served: Option<Key>,
    /// Set if the consumer's acknowledgements could be taken for those of other deliveries. The session ends with this request.
    pub(super) is_void: bool,
    _memory: Permit,
}

pub(super) struct SessionPartition {
    /// False once the consumer has forgotten it. It then stays for the acknowledgements of the records that are still held.
    pub(super) is_fetched: bool,
    /// The error is the last one, or says that no join was tried yet.
    pub(super) joined: Result<Box<Joined>, Refusal>,
    join_at: Instant,
    topic: Option<String>,
    _memory: Permit,
}

pub(super) struct Joined {
    pub(super) member: HostedMember,
    pub(super) partition: Partition,
    /// Whether the member's demand stands.
    pub(super) is_waiting: bool,
    grant: Grant,
}

impl Joined {
    pub(super) fn check_right(&self) -> Result<(), RequestError> {
        if !self.grant.holds() {
            return Err(RequestError::new(
                FelixCode::Forbidden,
                "the right was taken away",
            ));
        }
        Ok(())
    }
}

impl ShareSession {
    pub(super) fn new(client: &Client, group: SubscriptionName, member_id: &str) -> Result<Self, Refusal> {
        let memory = reserve(&client.context, SESSION_BYTES)?;
        client.context.metrics().share_sessions.inc();
        Ok(Self {
            context: Arc::clone(&client.context),
            group,
            member_id: member_id.to_owned(),
            locks: share::Session::default(),
            partitions: BTreeMap::new(),
            delivered_at: Instant::now(),
            woken: Arc::default(),
            last_served: None,
            is_void: false,
            _memory: memory,
        })
    }

    /// Lets the session fetch this partition. Later requests do not name it again, so without memory for it the session has to end.
    pub(super) fn add(&mut self, key: Key) -> Result<(), Refusal> {
        if let Some(known) = self.partitions.get_mut(&key) {
            known.is_fetched = true;
            return Ok(());
        }
        if self.partitions.len() >= MAX_PARTITIONS {
            let message =
                format!("a share session has at most {MAX_PARTITIONS} partitions; subscribe to fewer topics");
            return Err(Refusal::new(ErrorCode::ShareSessionLimitReached, message));
        }
        let partition = SessionPartition {
            is_fetched: true,
            joined: Err(not_held()),
            join_at: Instant::now(),
            topic: None,
            _memory: reserve(&self.context, PARTITION_BYTES)?,
        };
        self.partitions.insert(key, partition);
        Ok(())
    }

    /// Stops fetching these partitions, and leaves all that are not fetched and have no record held.
    pub(super) fn forget(&mut self, keys: &[Key]) {
        for key in keys {
            if let Some(partition) = self.partitions.get_mut(key) {
                partition.is_fetched = false;
            }
        }
        self.partitions.retain(|key, partition| {
            let stays = partition.is_fetched || self.locks.holds(*key);
            if !stays {
                self.locks.forget(*key);
            }
            stays
        });
    }

    pub(super) fn end_expired_locks(&mut self) {
        for (key, offsets) in self.locks.expire(self.context.broker.session_time()) {
            if let Ok(joined) = joined_in(&self.partitions, key) {
                self.context
                    .metrics()
                    .count_share_records("lost", count(&offsets));
                // A member that has ended holds nothing, and the next request finds that out.
                joined.member.lose(offsets).ok();
            }
        }
    }

    /// See [`Coordinator::lease_isolation`](crate::Coordinator::lease_isolation).
    pub(super) fn lease_isolation(&self) -> impl Future<Output = Option<bool>> + use<> {
        let coordinator = Arc::clone(&self.context.coordinator);
        let group = self.group.clone();
        let member_id = self.member_id.clone();
        async move { coordinator.lease_isolation(group.as_str(), &member_id).await }
    }

    pub(super) fn note_acceptance(&self) {
        self.context
            .coordinator
            .note_acceptance(self.group.as_str(), &self.member_id);
    }

    /// Whether the consumer's program has done a job of another broker since it has got the records that it holds here.
    pub(super) async fn has_accepted_elsewhere(&self) -> bool {
        let coordinator = &self.context.coordinator;
        coordinator
            .has_accepted_elsewhere(self.group.as_str(), &self.member_id, self.delivered_at)
            .await
    }

    /// Ends the member in a partition after an error, and returns what the consumer is told.
    pub(super) fn fail(&mut self, key: Key, error: RequestError) -> Refusal {
        let code = error.refusal.code;
        // A stream that is created again has other records at the same offsets, and some clients do not see that it has.
        self.is_void |=
            code == FelixCode::SessionExpired || (code == FelixCode::StreamEnded && self.locks.holds(key));
        let refusal = explain(&self.context, error);
        self.end_member(key, refusal.clone());
        refusal
    }

    /// The session gets no records of the partition until it has joined again.
    pub(super) fn end_member(&mut self, key: Key, refusal: Refusal) {
        let held = self.locks.forget(key);
        self.context.metrics().count_share_records("lost", held);
        if let Some(partition) = self.partitions.get_mut(&key) {
            partition.joined = Err(refusal);
            partition.join_at = Instant::now() + REJOIN_PAUSE;
        }
    }

    /// When the next partition is to be joined.
    pub(super) fn next_join(&self) -> Option<Instant> {
        let pending = self
            .partitions
            .values()
            .filter(|partition| partition.is_pending());
        pending.map(|partition| partition.join_at).min()
    }

    /// Joins the group in the partitions whose time has come, and returns the errors.
    pub(super) async fn join_pending(&mut self, client: &Client, settings: &Settings) -> Vec<(Key, Refusal)> {
        let began = Instant::now();
        let is_due = |partition: &SessionPartition| partition.is_pending() && partition.join_at <= began;
        let due = self.partitions.iter().filter(|(_, partition)| is_due(partition));
        let mut due = Vec::from_iter(due.map(|(key, partition)| (*key, partition.topic.clone())));
        let unnamed = due.iter().filter(|(_, topic)| topic.is_none());
        let unnamed = BTreeSet::from_iter(unnamed.map(|((id, _), _)| *id));
        if !unnamed.is_empty() {
            let names = topic_ids::names(client, &unnamed).await.found;
            for ((id, _), topic) in due.iter_mut().filter(|(_, topic)| topic.is_none()) {
                *topic = names.get(id).cloned();
            }
        }
        let options = MemberOptions {
            group: &self.group,
            member: member_id(&self.member_id),
            start: settings.start(client.broker.clock().now()),
            woken: &self.woken,
        };
        let mut outcomes = Vec::new();
        for some in due.chunks(JOINS_AT_ONCE) {
            let mut joins = Vec::new();
            for (key, topic) in some {
                joins.push(join(
                    client,
                    *key,
                    topic.as_deref(),
                    &options,
                    began + JOIN_TIMEOUT,
                ));
            }
            outcomes.extend(join_all(joins).await);
        }
        // Joins that fail slowly must leave most of the time to the other partitions.
        let join_at = Instant::now() + REJOIN_PAUSE.max(2 * began.elapsed());
        let mut errors = Vec::new();
        for ((key, topic), joined) in due.into_iter().zip(outcomes) {
            errors.extend(joined.as_ref().err().map(|refusal| (key, refusal.clone())));
            if let Some(partition) = self.partitions.get_mut(&key) {
                partition.joined = joined;
                partition.join_at = join_at;
                partition.topic = topic;
            }
        }
        errors
    }
}

impl Drop for ShareSession {
    fn drop(&mut self) {
        let held = self.partitions.keys().map(|key| self.locks.forget(*key)).sum();
        let metrics = self.context.metrics();
        metrics.count_share_records("lost", held);
        metrics.share_sessions.dec();
    }
}

impl SessionPartition {
    const fn is_pending(&self) -> bool {
        self.is_fetched && self.joined.is_err()
    }
}

/// The member in one of a session's partitions, or why there is none.
pub(super) fn joined_in(partitions: &BTreeMap<Key, SessionPartition>, key: Key) -> Result<&Joined, Refusal> {
    let partition = partitions.get(&key).ok_or_else(not_held)?;
    partition.joined.as_deref().map_err(Refusal::clone)
}

pub(super) const fn count(offsets: &Range<Offset>) -> u64 {
    offsets.start.distance_to(offsets.end)
}

/// What a consumer is told about a partition. Java's consumer ends at most other codes.
#[expect(clippy::wildcard_enum_match_arm, reason = "the broker's log has the others")]
pub(super) fn explain(context: &KafkaContext, error: RequestError) -> Refusal {
    let code = match error.refusal.code {
        FelixCode::Forbidden | FelixCode::Unauthenticated => ErrorCode::TopicAuthorizationFailed,
        FelixCode::StorageFull | FelixCode::LogFailed => ErrorCode::KafkaStorageError,
        FelixCode::NotLeader
        | FelixCode::Overloaded
        | FelixCode::SessionExpired
        | FelixCode::ShuttingDown
        | FelixCode::StreamEnded
        | FelixCode::UnknownGroup
        | FelixCode::UnknownShard => ErrorCode::NotLeaderOrFollower,
        _ => ErrorCode::UnknownServerError,
    };
    if code != ErrorCode::NotLeaderOrFollower {
        let reason = &error.message;
        context.warn(
            "share groups",
            format_args!("a share consumer cannot use a partition: {reason}"),
        );
    }
    Refusal::new(code, error.message)
}

async fn join(
    client: &Client,
    (id, index): Key,
    topic: Option<&str>,
    options: &MemberOptions<'_>,
    deadline: Instant,
) -> Result<Box<Joined>, Refusal> {
    let has_id = |topic: &&str| topic_ids::of(client, &client.broker.catalogue().current(), topic) == id;
    let topic = topic.filter(has_id).ok_or(ErrorCode::UnknownTopicId)?;
    let partition = client
        .partition(topic, index, Action::Subscribe, deadline)
        .await?;
    let joining = async {
        let reader = &partition.reader;
        let grant = client.session.open(reader.stream().name(), Action::Subscribe)?;
        let consumer = Consumer {
            name: options.group,
            resumes: false,
        };
        let shard = reader.shard();
        Box::pin(authorize_consumer(
            &client.broker,
            &grant,
            reader.stream(),
            &shard,
            consumer,
        ))
        .await?;
        grant.show(Detail::Member(options.group.clone(), options.member));
        let member = HostedMember::join(&client.broker, reader, options).await?;
        Ok::<_, RequestError>((grant, member))
    };
    let late = |_| {
        Refusal::new(
            ErrorCode::NotLeaderOrFollower,
            "the group is not ready in this shard yet",
        )
    };
    let joined = timeout_at(deadline, joining).await.map_err(late)?;
    let (grant, member) = joined.map_err(|error| explain(&client.context, error))?;
    Ok(Box::new(Joined {
        member,
        partition,
        is_waiting: false,
        grant,
    }))
}

/// The same in all shards, so that `felix groups` counts a consumer once.
fn member_id(kafka_id: &str) -> MemberId {
    let hash = ring::digest::digest(&ring::digest::SHA256, kafka_id.as_bytes());
    MemberId(
        hash.as_ref()
            .first_chunk()
            .map_or(0, |first| u128::from_le_bytes(*first)),
    )
}

fn reserve(context: &KafkaContext, bytes: usize) -> Result<Permit, Refusal> {
    context
        .broker
        .connection_share()
        .try_for_reader(bytes)
        .ok_or_else(|| {
            context.broker.limits().record_refusal(Limit::Streams);
            let message =
                "the broker has no memory for the share session; use fewer consumers, or raise memory_budget";
            Refusal::new(ErrorCode::ShareSessionLimitReached, message)
        })
}

fn not_held() -> Refusal {
    Refusal::new(
        ErrorCode::InvalidRecordState,
        "the share session holds no record of this partition",
    )
}
