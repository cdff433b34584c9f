//! What all connections of Kafka's clients share.

use std::{fmt::Display, sync::Arc};

use felix_broker_service::{
    BrokerContext,
    memory::{Pool, shares},
    publish::batch_limit,
};
use felix_catalogue::{Compression, StreamSpec};
use felix_kafka_protocol::{ApiKey, BatchLimits, ErrorCode};
use tokio_rustls::TlsAcceptor;

use crate::{coordinator::Coordinator, metrics::KafkaMetrics, share::Sessions, topic_ids::NameIndex};

/// What all connections of Kafka's clients share.
pub struct KafkaContext {
    pub(super) broker: Arc<BrokerContext>,
    pub(super) in_flight: Pool,
    /// See [`RequestMemory::others`].
    pub(super) other_requests: Pool,
    pub(super) reserves: Reserves,
    pub(super) handshakes: Pool,
    /// `None` with `kafka_plaintext`.
    pub(super) tls: Option<TlsAcceptor>,
    /// This broker's host and port in Metadata. `None` if each client is told the broker's end of its connection.
    pub(super) advertised: Option<String>,
    pub(super) coordinator: Arc<Coordinator>,
    pub(super) share_sessions: Sessions,
    pub(super) topic_names: NameIndex,
    pub(super) topics: TopicSwitches,
}

/// The memory for requests that are being read.
pub struct RequestMemory {
    /// For Produce requests, and for all large ones.
    pub batches: Pool,
    /// For the others, so that consumers never wait for producers.
    pub others: Pool,
}

/// The memory in which decoded requests take turns while the share for connections has none for them. Produce has a reserve of its own, so
/// producers can neither delay a consumer's request nor end its connection.
pub(super) struct Reserves {
    pub(super) produce: Pool,
    pub(super) others: Pool,
}

/// What the broker's settings say about topics.
#[derive(Clone, Copy)]
pub struct TopicSwitches {
    /// Clients of an open cluster may create, change and delete topics.
    pub are_managed: bool,
    /// A request for the metadata of a missing topic creates it.
    pub are_auto_created: bool,
}

impl KafkaContext {
    /// `tls` is `None` for a port without TLS, and `advertised` is this broker's address in Metadata.
    pub fn new(
        broker: Arc<BrokerContext>,
        coordinator: Arc<Coordinator>,
        memory: RequestMemory,
        handshakes: Pool,
        tls: Option<TlsAcceptor>,
        advertised: Option<String>,
        topics: TopicSwitches,
    ) -> Self {
        let reserve = || Pool::of_bytes(shares::KAFKA_RESERVE.of(broker.budget().connections));
        Self {
            reserves: Reserves {
                produce: reserve(),
                others: reserve(),
            },
            broker,
            in_flight: memory.batches,
            other_requests: memory.others,
            handshakes,
            tls,
            advertised,
            coordinator,
            share_sessions: Sessions::default(),
            topic_names: NameIndex::default(),
            topics,
        }
    }

    pub(super) fn metrics(&self) -> &KafkaMetrics {
        &self.coordinator.metrics
    }

    /// What a stream with this spec takes, unless its topic has a lower limit.
    pub(super) fn batch_limits(&self, spec: &StreamSpec) -> BatchLimits {
        let (batch_bytes, batch_setting) = batch_limit(&self.broker, spec);
        BatchLimits {
            batch_bytes,
            batch_setting,
            record_bytes: self.broker.max_record_bytes(),
            topic_message_bytes: None,
            is_compacted: spec.compaction.is_some(),
            keeps_payloads: spec.compression != Compression::None,
        }
    }

    /// The `max.message.bytes` of a topic whose stream has this spec.
    pub(super) fn max_message_bytes(&self, spec: &StreamSpec) -> usize {
        self.batch_limits(spec).max_message_bytes()
    }

    /// Counts an error in a response.
    pub(super) fn count_error(&self, api: ApiKey, error: ErrorCode) {
        let labels = [("api", api.name()), ("error", error.name())];
        self.metrics().errors.get_or_create(&labels).inc();
    }

    /// Logs what Kafka's protocol cannot tell a client, or what clients do not show.
    pub(super) fn warn(&self, kind: &'static str, message: impl Display) {
        self.broker.warn(kind, message);
    }
}
