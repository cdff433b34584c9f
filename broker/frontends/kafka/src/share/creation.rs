//! Creates a share group in all shards of a topic, before its first consumer is assigned any.
//!
//! A consumer group with the same id is its *predecessor*, and the share group goes on at its committed offsets. The leaders do not know
//! those. So they must not see a consumer, for which they would create the group themselves, until the coordinator has done that.

use std::{collections::BTreeMap, time::Duration};

use felix_admin::GroupUsers;
use felix_broker_service::{
    RequestError,
    access::authorize_placement,
    groups::{GroupPresence, IfExists, Placement, PlacementError, place_group, presence_of_group},
    routing::{SHORT_TIMEOUT, requests::ResetTo},
    streams::Stream,
};
use felix_core::MAX_GROUPS;
use felix_kafka_protocol::{ErrorCode, Refusal, groups::stored::Key};
use felix_wire::{ErrorCode as FelixCode, GroupKind, Start, SubscriptionName};
use tokio::time::{Instant, timeout_at};

use super::settings;
use crate::{client::Client, coordinator::CoordinatorState, groups::teams::is_of_other_namespace};

/// Timeout for the creation of a group at offsets, which waits for a sync on each leader in turn.
pub(super) const PLACEMENT_TIMEOUT: Duration = Duration::from_secs(5);

/// The share group of one topic, for a client that has the right to it.
pub(super) struct ShareGroup<'a> {
    pub(super) client: &'a Client,
    pub(super) coordinator: &'a CoordinatorState,
    pub(super) name: &'a SubscriptionName,
    pub(super) stream: &'a Stream,
}

impl ShareGroup<'_> {
    /// Returns whether a consumer may be assigned the topic now. Refuses a group that is not a shared one, or that cannot be created. If
    /// that cannot be told by the deadline, the leaders refuse the consumer.
    pub(super) async fn prepare(&self, deadline: Instant) -> Result<bool, Refusal> {
        let (group, topic) = (self.name, self.stream.name());
        let soon = || deadline.min(Instant::now() + SHORT_TIMEOUT);
        let presence = timeout_at(soon(), presence_of_group(&self.client.broker, self.stream, group)).await;
        let presence = presence.ok().and_then(Result::ok);
        match presence {
            Some(GroupPresence::Exists(GroupKind::Shared)) => return Ok(true),
            Some(GroupPresence::Exists(kind)) => {
                let message = format!(
                    "the group {group} of the stream {topic} is of the kind `{}`, and a share consumer needs a shared one; use another group.id",
                    kind.as_str()
                );
                return Err(Refusal::new(ErrorCode::InconsistentGroupProtocol, message));
            }
            Some(GroupPresence::NoRoom) => {
                let message = format!(
                    "the stream {topic} has reached its limit of {MAX_GROUPS} groups; delete one with `felix groups`"
                );
                return Err(Refusal::new(ErrorCode::GroupMaxSizeReached, message));
            }
            Some(GroupPresence::Absent | GroupPresence::BeingCreated) | None => {}
        }
        if !self.has_predecessor()? {
            if presence.is_some() && !self.is_declared() {
                let everywhere = placement(BTreeMap::new(), self.configured_start());
                // After a failure, each shard gets the group with its first fetch.
                timeout_at(soon(), self.place(&everywhere)).await.ok();
            }
            return Ok(true);
        }
        if presence.is_some() && !self.client.broker.catalogue().current().is_finalized() {
            return self.prepare_during_upgrade();
        }
        let continued = match presence {
            Some(_) => timeout_at(deadline, self.continue_predecessor())
                .await
                .unwrap_or_else(|_| Err(unavailable("the leaders of its shards do not respond"))),
            None if timeout_at(deadline, self.is_in_any_shard()).await == Ok(true) => Ok(()),
            None => Err(unavailable("shard 0 does not respond")),
        };
        match continued {
            Ok(()) => Ok(true),
            Err(refusal) if refusal.code == ErrorCode::GroupAuthorizationFailed => Err(refusal),
            Err(Refusal { message, .. }) => {
                let message = format_args!(
                    "the share group {group} is to go on in {topic} where the consumer group {group} stops, and its consumers wait: {message}"
                );
                let broker = &self.client.broker;
                broker.warn_about("share groups", &format!("{topic}/{group}"), message);
                Ok(false)
            }
        }
    }

    /// A group cannot be created at offsets yet, so its first fetches create it where its settings say. Without those it would skip jobs.
    fn prepare_during_upgrade(&self) -> Result<bool, Refusal> {
        if settings::read(&self.client.context, self.name.as_str()).has_start() {
            return Ok(true);
        }
        let message = format!(
            "the share group {} can go on at the offsets of its consumer group only once the upgrade is finalized; finish that, or set share.auto.offset.reset",
            self.name
        );
        Err(Refusal::new(ErrorCode::InvalidRequest, message))
    }

    /// Whether a consumer group with this id reads the topic, or has read it. That of another namespace does not count.
    pub(super) fn has_predecessor(&self) -> Result<bool, ErrorCode> {
        if self.is_declared() {
            return Ok(false);
        }
        let has_read = self.is_read_by_predecessor()? || !self.committed_offsets()?.is_empty();
        Ok(has_read && !is_of_other_namespace(self.client, self.coordinator, self.name.as_str())?)
    }

    /// A declared group has its own start, and needs no consumer to be created.
    fn is_declared(&self) -> bool {
        let catalogue = self.client.broker.catalogue().current();
        catalogue
            .group_settings(self.stream.name().as_str(), self.name.as_str())
            .is_declared
    }

    fn is_read_by_predecessor(&self) -> Result<bool, ErrorCode> {
        let topic = self.stream.name().as_str();
        self.coordinator.with_groups(|groups, _| {
            let group = groups.get(self.name.as_str());
            group.is_some_and(|group| group.topics().contains(topic))
        })
    }

    /// By partition, as Kafka's clients see them.
    fn committed_offsets(&self) -> Result<BTreeMap<i32, i64>, ErrorCode> {
        let prefix = Key::of_topic(self.name.as_str(), self.stream.name().as_str());
        let commits = self.coordinator.offsets(&prefix)?.into_iter();
        let offsets = commits.map(|(_, partition, committed)| (partition, committed.offset));
        // A negative offset stands for no commit.
        Ok(offsets.filter(|(_, offset)| *offset >= 0).collect())
    }

    /// Any shard gets the group after shard 0.
    async fn is_in_any_shard(&self) -> bool {
        let names = [self.name.to_string()].into();
        let positions = self.client.context.coordinator.share_positions(names).await;
        let topic = self.stream.name().as_str();
        positions.iter().any(|position| position.stream == topic)
    }

    async fn continue_predecessor(&self) -> Result<(), Refusal> {
        if self.is_read_by_predecessor()? {
            return Err(unavailable("the consumer group still has members; stop them"));
        }
        let pending = self.coordinator.unstable_offsets(self.name.as_str())?;
        if pending
            .iter()
            .any(|(topic, _)| topic == self.stream.name().as_str())
        {
            return Err(unavailable(
                "an open transaction has offsets of the consumer group",
            ));
        }
        self.place(&self.after_predecessor().await?).await
    }

    /// Where the group begins if it has a predecessor.
    pub(super) async fn after_predecessor(&self) -> Result<Placement, Refusal> {
        if !self.client.broker.catalogue().current().is_finalized() {
            return Err(unavailable("that needs the finalized upgrade"));
        }
        let committed = self.committed_offsets()?;
        self.coordinator.confirm().await?;
        let coordinator = &self.client.context.coordinator;
        let offsets = coordinator
            .felix_offsets(self.stream, &committed)
            .await
            .map_err(explain)?;
        // Consumers commit only in the partitions from which they have got records, so any record of another one may be undone.
        let has_start = settings::read(&self.client.context, self.name.as_str()).has_start();
        let start = if has_start {
            self.configured_start()
        } else {
            ResetTo::Earliest
        };
        Ok(placement(offsets, start))
    }

    /// What `share.auto.offset.reset` says.
    pub(super) fn configured_start(&self) -> ResetTo {
        let settings = settings::read(&self.client.context, self.name.as_str());
        match settings.start(self.client.broker.clock().now()) {
            Start::Latest => ResetTo::Latest,
            Start::Earliest | Start::Offset(_) => ResetTo::Earliest,
            Start::Time(time) => ResetTo::Time(time.0),
        }
    }

    pub(super) async fn place(&self, placement: &Placement) -> Result<(), Refusal> {
        let Client { broker, session, .. } = self.client;
        let authorized = authorize_placement(broker, session, self.stream, self.name).await;
        authorized.map_err(explain)?;
        match place_group(broker, self.stream, self.name, placement).await {
            Ok(_) => Ok(()),
            Err(PlacementError::Offsets(message)) => Err(Refusal::new(ErrorCode::OffsetOutOfRange, message)),
            Err(PlacementError::Request(error)) => Err(explain(error)),
        }
    }
}

pub(super) const fn placement(offsets: BTreeMap<u32, u64>, start: ResetTo) -> Placement {
    Placement {
        offsets,
        start,
        is_ordered: Some(false),
        users: GroupUsers::ShareConsumers,
        if_exists: IfExists::Keep,
    }
}

/// A refusal after which clients ask the same coordinator again.
pub(super) fn unavailable(message: &'static str) -> Refusal {
    Refusal::new(ErrorCode::CoordinatorLoadInProgress, message)
}

#[expect(clippy::wildcard_enum_match_arm, reason = "all other errors may pass")]
pub(super) fn explain(error: RequestError) -> Refusal {
    let code = match error.refusal.code {
        FelixCode::Forbidden | FelixCode::Unauthenticated => ErrorCode::GroupAuthorizationFailed,
        FelixCode::TooManyMembers => ErrorCode::NonEmptyGroup,
        FelixCode::StorageFull | FelixCode::LogFailed => ErrorCode::KafkaStorageError,
        FelixCode::GroupKindMismatch | FelixCode::TooManyGroups | FelixCode::UpgradeInProgress => {
            ErrorCode::InvalidRequest
        }
        _ => ErrorCode::CoordinatorLoadInProgress,
    };
    Refusal::new(code, error.message)
}
