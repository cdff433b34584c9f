//! Brings the markers of transactions from the coordinator into the logs of their shards.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use backon::{BackoffBuilder, ExponentialBuilder};
use felix_broker_service::{
    BrokerContext, LocalShard, RequestError,
    routing::{Serve, request_leader},
    streams::Stream,
    table::{ControlStateError, ShardTransactions},
};
use felix_core::{Marker, Transaction};
use felix_kafka_protocol::{
    ErrorCode,
    transactions::{Cause, Decision, Markers, Outcome, Partition},
};
use felix_wire::{ProducerEpoch, ShardId};
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::{
    sync::Semaphore,
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use super::CoordinatorState;
use crate::{
    coordinator::requests::{MarkedShard, MarkerKind, MarkerResult, WriteMarkers, parse_producer},
    metrics::KafkaMetrics,
};

/// So many shards fit into a request, also with the longest names.
const SHARDS_PER_REQUEST: usize = 128;
/// Half of the requests that a link serves at once. Markers that wait for a slow disk must not hold up all others.
const REQUESTS_PER_PEER: usize = 32;
/// Timeout for a request's turn among those. The markers are then sent again, to the broker that leads their shards by then.
const TURN_TIMEOUT: Duration = Duration::from_secs(2);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
/// The pauses before markers are sent again.
const PAUSES: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(20))
    .with_max_delay(LONGEST_PAUSE)
    .without_max_times();

pub(super) struct MarkerSender {
    context: Arc<BrokerContext>,
    /// By broker, the permits for [`REQUESTS_PER_PEER`].
    permits: Mutex<BTreeMap<u64, Arc<Semaphore>>>,
}

impl MarkerSender {
    pub(super) fn new(context: Arc<BrokerContext>) -> Self {
        Self {
            context,
            permits: Mutex::default(),
        }
    }

    /// Finishes each transaction that has got its outcome, until this broker is no longer the coordinator.
    pub(super) async fn finish_all(self: Arc<Self>, loaded: Arc<CoordinatorState>) {
        let mut tasks = JoinSet::new();
        while let Ok(decisions) = loaded.next_decisions().await {
            while tasks.try_join_next().is_some() {}
            for decision in decisions {
                tasks.spawn(Arc::clone(&self).finish(Arc::clone(&loaded), decision));
            }
        }
    }

    async fn finish(self: Arc<Self>, loaded: Arc<CoordinatorState>, decision: Decision) {
        // Until the decision is synced, the next coordinator could make another one.
        while loaded.sync().await.is_err() {
            sleep(LONGEST_PAUSE).await;
        }
        report(&self.context, &loaded.metrics, &decision);
        let kind = match decision.outcome {
            Outcome::Commit => MarkerKind::Commit,
            Outcome::Abort => MarkerKind::Abort,
        };
        while self.write(&decision.markers, kind).await.is_err() {
            sleep(LONGEST_PAUSE).await;
        }
        loaded.finish_transaction(&decision);
    }

    /// Sends a marker again and again, until each shard has synced it or is deleted. Fails if a shard is full or its log has failed.
    pub(super) async fn write(&self, markers: &Markers, kind: MarkerKind) -> Result<(), ErrorCode> {
        let context = &*self.context;
        let mut missing = Vec::from_iter(&markers.partitions);
        let mut pauses = PAUSES.build();
        loop {
            let mut by_leader = BTreeMap::<_, Vec<_>>::new();
            for partition in std::mem::take(&mut missing) {
                match leader_of(context, partition).await {
                    Some(leader) => by_leader.entry(leader).or_default().push(partition),
                    None => missing.push(partition),
                }
            }
            let mut requests = Vec::new();
            for (leader, partitions) in &by_leader {
                for partitions in partitions.chunks(SHARDS_PER_REQUEST) {
                    requests.push(self.send(*leader, markers, kind, partitions));
                }
            }
            let results = join_all(requests).await.concat();
            for (partition, result) in by_leader.into_values().flatten().zip(results) {
                match result {
                    MarkerResult::Synced => {}
                    MarkerResult::Retry => missing.push(partition),
                    MarkerResult::CannotStore => return Err(ErrorCode::KafkaStorageError),
                }
            }
            // A new coordinator's catalogue may only lack a stream because it is behind.
            let exists = |partition: &&Partition| stream_of(context, partition).is_some();
            if !missing.iter().all(exists) && Box::pin(context.catalogue().catch_up()).await.is_ok() {
                missing.retain(exists);
            }
            if missing.is_empty() {
                return Ok(());
            }
            sleep(pauses.next().unwrap_or(LONGEST_PAUSE)).await;
        }
    }

    /// Returns a result for each partition.
    async fn send(
        &self,
        leader: u64,
        markers: &Markers,
        kind: MarkerKind,
        partitions: &[&Partition],
    ) -> Vec<MarkerResult> {
        let shard = |partition: &&Partition| MarkedShard {
            stream: partition.topic.clone(),
            incarnation: partition.incarnation.to_string(),
            shard: partition.index.cast_unsigned(),
        };
        let request = WriteMarkers {
            producer: markers.producer.to_string(),
            kafka_id: markers.instance.producer_id,
            epoch: markers.instance.epoch.cast_unsigned(),
            number: markers.number,
            follows_abort: markers.follows_abort,
            kind,
            shards: partitions.iter().map(shard).collect(),
        };
        let mut results = self.request(leader, &request).await.unwrap_or_default();
        results.resize(partitions.len(), MarkerResult::Retry);
        results
    }

    async fn request(&self, leader: u64, request: &WriteMarkers) -> Option<Vec<MarkerResult>> {
        if leader == self.context.catalogue().streams().broker() {
            return request.serve(&self.context).await.ok();
        }
        let unused = || Arc::new(Semaphore::new(REQUESTS_PER_PEER));
        let permits = Arc::clone(self.permits.lock().entry(leader).or_insert_with(unused));
        let _permit = timeout(TURN_TIMEOUT, permits.acquire()).await.ok()?;
        request_leader(&self.context, leader, request).await.ok()
    }
}

fn report(context: &BrokerContext, metrics: &KafkaMetrics, decision: &Decision) {
    let label = match (decision.cause, decision.outcome) {
        (Cause::FormerCoordinator, _) => return,
        (Cause::Producer, Outcome::Commit) => "committed",
        (Cause::Producer, Outcome::Abort) => "aborted",
        (Cause::Successor | Cause::Shard, _) => "fenced",
        (Cause::Administrator, _) => "admin",
        (Cause::Timeout, _) => {
            let id = &decision.id.name;
            let message = format_args!(
                "the transaction of {id} has exceeded its transaction.timeout.ms, and is aborted"
            );
            context.warn("timeout of a transaction", message);
            "timed_out"
        }
    };
    metrics.count_transaction(label);
}

fn stream_of(context: &BrokerContext, partition: &Partition) -> Option<Arc<Stream>> {
    let stream = context.catalogue().streams().get(&partition.topic);
    stream.filter(|stream| stream.incarnation() == partition.incarnation)
}

/// It waits for no election, because that would hold up the readers of the other shards.
async fn leader_of(context: &BrokerContext, partition: &Partition) -> Option<u64> {
    let stream = stream_of(context, partition)?;
    let shard = ShardId(partition.index.cast_unsigned());
    let leader = context.find_leader(&stream, shard, Instant::now()).await;
    leader.ok().map(|leader| leader.broker)
}

impl Serve<BrokerContext> for WriteMarkers {
    async fn serve(&self, context: &BrokerContext) -> Result<Self::Response, RequestError> {
        let transaction = Transaction {
            producer: parse_producer(&self.producer)?,
            kafka_id: self.kafka_id,
            epoch: ProducerEpoch(self.epoch.into()),
            number: self.number,
            follows_abort: self.follows_abort,
        };
        let marker = match self.kind {
            MarkerKind::Begin => Marker::Begin,
            MarkerKind::Commit => Marker::End(felix_core::Outcome::Commit),
            MarkerKind::Abort => Marker::End(felix_core::Outcome::Abort),
        };
        let writes = self
            .shards
            .iter()
            .map(|shard| write_here(context, shard, transaction, marker));
        Ok(join_all(writes).await)
    }
}

async fn write_here(
    context: &BrokerContext,
    marked: &MarkedShard,
    transaction: Transaction,
    marker: Marker,
) -> MarkerResult {
    let stream = context.catalogue().streams().get(&marked.stream);
    let stream = stream.filter(|stream| stream.incarnation().to_string() == marked.incarnation);
    let Some(shard) = stream.and_then(|stream| LocalShard::find(&stream, ShardId(marked.shard)).ok()) else {
        return MarkerResult::Retry;
    };
    let shard = ShardTransactions::new(shard);
    match shard
        .write_marker(transaction, marker, context.clock().now())
        .await
    {
        // A memory stream may have replaced the one that the client has named. No transaction is ever open in it.
        Some(Ok(()) | Err(ControlStateError::NotDurable)) => MarkerResult::Synced,
        Some(Err(ControlStateError::Full | ControlStateError::Failed)) => MarkerResult::CannotStore,
        Some(Err(_)) | None => MarkerResult::Retry,
    }
}
