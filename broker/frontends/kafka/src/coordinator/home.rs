//! The internal stream that stores Kafka's groups. It is a quorum stream if the cluster can have one, and a durable one until then.
//!
//! Its names are reserved in the grammar of stream names, so no client can publish to it, read it, or create it.

use std::{collections::BTreeMap, sync::Arc};

use felix_broker_service::{
    BrokerContext, RequestError,
    routing::ELECTION_TIMEOUT,
    streams::{CatalogueService, NewStream, PutMode, Stream, StreamManager},
};
use felix_catalogue::{Catalogue, Omitted, RetentionSpec, StreamClass, StreamSpec};
use felix_wire::{ErrorCode, ShardId};
use tokio::time::Instant;

pub(super) const QUORUM: &str = "__kafka_groups";
pub(super) const DURABLE: &str = "__kafka_groups_durable";
pub(super) const OWNER: &str = "felix-broker";
/// The retention of a small table; see [`fit_retention`].
const RETENTION_BYTES: u64 = 16 << 20;
/// The bytes that may wait for their sync.
const RING_BYTES: u64 = 1 << 20;

/// The stream whose leader is the coordinator; `None` before the first group.
pub(super) fn name(catalogue: &Catalogue) -> Option<&'static str> {
    let exists = |name: &&str| catalogue.streams().contains_key(*name);
    [QUORUM, DURABLE].into_iter().find(exists)
}

pub(super) fn stream(catalogue: &CatalogueService) -> Option<Arc<Stream>> {
    catalogue.streams().get(name(&catalogue.current())?)
}

/// Whether any client has asked for a coordinator so far.
pub(crate) fn exists(context: &BrokerContext) -> bool {
    name(&context.catalogue().current()).is_some()
}

/// The node id of the coordinator.
pub(crate) async fn leader(context: &BrokerContext) -> Result<u64, RequestError> {
    let stream = stream(context.catalogue()).ok_or_else(|| {
        RequestError::new(
            ErrorCode::NotLeader,
            "the stream of Kafka's groups is being created",
        )
    })?;
    let deadline = Instant::now() + ELECTION_TIMEOUT;
    let leader = context.find_leader(&stream, ShardId(0), deadline).await?;
    Ok(leader.broker)
}

/// Creates the quorum stream if the cluster can have one. Otherwise creates the durable one, unless it exists.
pub(crate) async fn create(context: &BrokerContext) -> Result<(), RequestError> {
    let new = NewStream {
        name: QUORUM,
        owner: OWNER,
        spec: StreamSpec {
            class: StreamClass::Quorum,
            ring_bytes: RING_BYTES,
            retention: Some(RetentionSpec {
                age_seconds: None,
                bytes: Some(RETENTION_BYTES),
            }),
            ..StreamSpec::default()
        },
        mode: PutMode::CreateOrDurable(DURABLE),
    };
    StreamManager::new(context)
        .put(new)
        .await
        .map(drop)
        .map_err(|failed| {
            let message = format!("the stream of Kafka's groups cannot be created: {failed}");
            RequestError::new(ErrorCode::NotLeader, message)
        })
}

/// Keeps the stream's retention above the size of its table in a summary. A durable shard repeats the entries that retention would
/// remove, and these must not trigger it again. Segments grow with the retention too, and each of them costs a summary.
pub(super) async fn fit_retention(context: &BrokerContext, table_bytes: u64) {
    let catalogue = context.catalogue().current();
    let Some((name, entry)) = name(&catalogue).and_then(|name| catalogue.streams().get_key_value(name))
    else {
        return;
    };
    let needed = Some((table_bytes / 3 * 4).next_power_of_two());
    let mut spec = entry.spec.clone();
    let Some(retention) = spec
        .retention
        .as_mut()
        .filter(|retention| retention.bytes < needed)
    else {
        return;
    };
    retention.bytes = needed;
    let mode = PutMode::CreateOrChange {
        expected_version: Some(catalogue.version()),
        expected_revision: None,
        omitted: Omitted::NOTHING,
        discards_records: false,
        groups: &BTreeMap::new(),
    };
    let larger = NewStream {
        name,
        owner: OWNER,
        spec,
        mode,
    };
    if let Err(failed) = StreamManager::new(context).put(larger).await {
        tracing::debug!(error = %failed, "the retention of Kafka's groups is not raised yet");
    }
}
