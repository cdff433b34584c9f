//! Produce. The batches of a request go to their shards at once, and its response waits for their acks.

mod adoption;
mod order;
mod payloads;
mod publisher;
mod refusals;

use std::{
    ops::RangeInclusive,
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::Bytes;
use felix_broker_service::{
    Phase, RequestError, access::Action, publish::Unfit, read::timestamp_search::is_too_far_ahead,
};
use felix_catalogue::Partitioner;
use felix_kafka_protocol::{
    ApiKey, BatchLimits, Converted, ErrorCode, Producer, RecordBatch, Refusal,
    messages::{
        Topic,
        api_versions::Software,
        produce::{FIRST_SERVED_VERSION, ProducePartition, ProduceRequest, ProduceResponse, Produced},
    },
};
use tokio::{time, time::Instant};
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::{
    client::Client, closed::Closed, context::KafkaContext, output::Response, request::Request,
    topics::settings::batch_limits,
};
use adoption::PartitionKey;
use payloads::batch_to_store;
use publisher::{PUBLISHER_BYTES, Publisher, Sent};
use refusals::BatchError;

pub(super) use publisher::Publishers;
pub(super) use refusals::Refusals;

/// The bounds of the timeout that a request asks for.
const TIMEOUT: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(30);
/// A request holds memory while it waits for a rate limit or for backpressure to end. If others need that memory, it may do so for
/// this long. Then it is refused, and the client sends it again.
const HOLD_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a waiting request checks whether it has to give up.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A request whose batches the shards have taken or refused.
pub(super) struct PendingProduce {
    request: Request,
    wants_response: bool,
    topics: Vec<Topic<(i32, Result<Sent, BatchError>)>>,
    read_at: Instant,
    deadline: Instant,
    /// A broker that stops waits for the acks.
    _task: TaskTrackerToken,
}

pub(super) async fn produce(client: &Client, mut request: Request) -> Result<Response, Closed> {
    let ProduceRequest {
        acks,
        timeout_ms,
        topics: batches,
    } = request.decode_with(bytes_while_pending).await?;
    let timeout = Duration::from_millis(timeout_ms.try_into().unwrap_or(0));
    let read_at = Instant::now();
    let _task = client.broker.stopping().publisher_tasks.token();
    let deadline = read_at + timeout.clamp(*TIMEOUT.start(), *TIMEOUT.end());
    let mut topics = Vec::with_capacity(batches.len());
    for Topic {
        name,
        partitions: batches,
    } in batches
    {
        let mut partitions = Vec::with_capacity(batches.len());
        let limits = OnceLock::new();
        for batch in batches {
            let offer = Offer {
                client,
                version: request.header.version,
                topic: &name,
                limits: &limits,
                read_at,
                deadline,
            };
            let sent = match check_request(client, request.header.version, acks) {
                Ok(()) => offer.send_in_order(&batch).await?,
                Err(refusal) => Err(refusal.into()),
            };
            if let Err(BatchError::Refused(refusal)) = &sent {
                offer.log(refusal);
            }
            partitions.push((batch.index, sent));
            tokio::task::consume_budget().await;
        }
        topics.push(Topic { name, partitions });
    }
    let wants_response = acks != 0;
    Ok(Response::Produce(PendingProduce {
        request,
        wants_response,
        topics,
        read_at,
        deadline,
        _task,
    }))
}

/// A request pays for its place in the queue of responses, and for its publishers, because the connection may keep none of them.
fn bytes_while_pending(request: &ProduceRequest) -> usize {
    let batches: usize = request.topics.iter().map(|topic| topic.partitions.len()).sum();
    size_of::<Response>() + batches * PUBLISHER_BYTES
}

fn check_request(client: &Client, version: i16, acks: i16) -> Result<(), Refusal> {
    if client.broker.stopping().has_reached(Phase::Leaving) {
        Err(RequestError::stopping().into())
    } else if version < FIRST_SERVED_VERSION {
        Err(Refusal::new(
            ErrorCode::UnsupportedVersion,
            "use a client for Kafka 0.11 or later",
        ))
    } else if !(-1..=1).contains(&acks) {
        Err(Refusal::new(
            ErrorCode::InvalidRequiredAcks,
            "acks has to be 0, 1 or all",
        ))
    } else {
        Ok(())
    }
}

/// One batch on its way to its shard.
#[derive(Clone, Copy)]
struct Offer<'a> {
    client: &'a Client,
    version: i16,
    topic: &'a str,
    /// The first batch that finds the topic looks them up for the others of its request.
    limits: &'a OnceLock<BatchLimits>,
    read_at: Instant,
    deadline: Instant,
}

impl Offer<'_> {
    /// See [`order`].
    async fn send_in_order(self, batch: &ProducePartition) -> Result<Result<Sent, BatchError>, Closed> {
        if self.client.peer.software != Software::Librdkafka {
            return Ok(self.send(batch).await);
        }
        let (refused, key) = (
            &self.client.publishers.refused,
            PartitionKey::new(self.topic, batch.index),
        );
        let follows_refusal = refused.lock().has(key);
        let overtakes = follows_refusal
            && transactional_producer(batch)
                .is_some_and(|producer| refused.lock().take_overtaken(key, producer));
        let sent = if overtakes {
            Err(BatchError::BehindRefusedBatch)
        } else {
            self.send(batch).await
        };
        if sent.is_err()
            && let Some(producer) = transactional_producer(batch)
        {
            refused.lock().record(key, producer)?;
        }
        Ok(sent)
    }

    async fn send(self, batch: &ProducePartition) -> Result<Sent, BatchError> {
        let publishers = &self.client.publishers;
        let found = self.find_publisher(batch).await;
        let (publisher, batch) = found.inspect_err(|_| publishers.record_refusal(self.topic, batch))?;
        publishers.adopt_if_unknown(&publisher, &batch)?;
        self.wait_for(until_admitted(&publisher), None).await?;
        let stream = publisher.partition.reader.stream();
        let limits = *self.limits.get_or_init(|| batch_limits(self.client, stream));
        let converted = self.convert(&publisher, &batch, limits)?;
        let held = Some(converted.batch.len() as u64);
        let shards = if converted.has_keys {
            self.wait_for(keep_key_order(&publisher), held).await?
        } else {
            0
        };
        let mut stored = batch_to_store(self.client, &publisher.inner, converted);
        if batch.is_transactional() {
            stored = stored.in_transaction(self.client.peer.connection);
            if self.client.peer.software.has_unsafe_retries(self.version) {
                stored = stored.with_unsafe_retries();
            }
        }
        let bytes = stored.len() as u64;
        Ok(self
            .wait_for(publisher.publish(stored, shards), Some(bytes))
            .await?)
    }

    /// Converts a batch, and checks the rules of its stream.
    fn convert(
        self,
        publisher: &Publisher,
        batch: &RecordBatch<'_>,
        limits: BatchLimits,
    ) -> Result<Converted, Refusal> {
        let now = self.client.broker.clock().now();
        let converted = batch.convert(publisher.origin(batch.producer()), limits, now)?;
        if is_too_far_ahead(converted.batch.header().max_timestamp, now) {
            let topic = felix_access::printable(self.topic);
            let message = format_args!(
                "a record for stream {topic} has a timestamp more than an hour ahead, so Kafka's search by time may skip it; check the producer's clock"
            );
            self.client.context.warn("future_timestamps", message);
        }
        if converted.has_keys {
            check_partitioner(self.client, publisher)?;
        }
        publisher
            .inner
            .check(&converted.batch, converted.needed_until)
            .map_err(invalid_record)?;
        Ok(converted)
    }

    /// Checks a batch, and finds its partition and publisher.
    async fn find_publisher(
        self,
        batch: &ProducePartition,
    ) -> Result<(Arc<Publisher>, RecordBatch<'_>), Refusal> {
        let found = self
            .client
            .partition(self.topic, batch.index, Action::Publish, self.deadline);
        let partition = self.wait_for(found, None).await?;
        let batch = RecordBatch::check(&batch.records)?;
        if batch.is_compressed() {
            // A small request may take long to decompress, which the lane's other clients must not wait for.
            tokio::task::yield_now().await;
        }
        let opened = self
            .client
            .publishers
            .get(self.client, partition, batch.producer());
        Ok((self.wait_for(opened, None).await?, batch))
    }

    /// Runs a step, unless it waits for too long. A step that waits has given the shard nothing, so it can be dropped.
    async fn wait_for<T>(
        self,
        step: impl Future<Output = Result<T, Refusal>>,
        converted: Option<u64>,
    ) -> Result<T, Refusal> {
        tokio::select! {
            biased;
            done = step => done,
            refusal = self.give_up(converted) => Err(refusal),
        }
    }

    /// Completes when the batch may wait no longer. Meanwhile it counts the bytes of the `converted` batch.
    async fn give_up(self, converted: Option<u64>) -> Refusal {
        let context = &self.client.context;
        let broker = &self.client.broker;
        let held = converted.map(|bytes| broker.memory().hold(bytes));
        loop {
            let others_wait = context.in_flight.is_short()
                || context.reserves.produce.is_full()
                || (held.is_some() && broker.memory().keeps_publishers_out());
            if Instant::now() >= self.deadline || (others_wait && self.read_at.elapsed() >= HOLD_TIMEOUT) {
                let message =
                    "the batch has waited too long for the stream's rate limit, for memory or for its log";
                return Refusal::new(ErrorCode::RequestTimedOut, message);
            }
            time::sleep(CHECK_INTERVAL).await;
            if broker.stopping().has_reached(Phase::Leaving) {
                return RequestError::stopping().into();
            }
            if let Err(refusal) = self.client.stream(self.topic, Action::Publish) {
                return refusal;
            }
        }
    }

    /// Most clients do not show the message of a refusal, so the broker logs those that a user has to mend.
    fn log(self, refusal: &Refusal) {
        let is_final = [
            ErrorCode::InvalidRecord,
            ErrorCode::InvalidTimestamp,
            ErrorCode::MessageTooLarge,
            ErrorCode::UnsupportedForMessageFormat,
            ErrorCode::UnsupportedVersion,
        ];
        if is_final.contains(&refusal.code) {
            let client = &self.client.id;
            let topic = felix_access::printable(self.topic);
            let message =
                format_args!("a batch of the Kafka client {client} for stream {topic} is refused: {refusal}");
            self.client.context.warn(refusal.code.name(), message);
        }
    }
}

fn transactional_producer(batch: &ProducePartition) -> Option<Producer> {
    let batch = RecordBatch::check(&batch.records).ok()?;
    batch.producer().filter(|_| batch.is_transactional())
}

/// Waits until subscriptions, the log and the memory budget admit a batch. It is not decompressed before that.
async fn until_admitted(publisher: &Publisher) -> Result<(), Refusal> {
    if publisher.inner.until_admitted().await {
        return Ok(());
    }
    Err(Refusal::new(
        ErrorCode::RequestTimedOut,
        "the broker's memory is used up; slow down",
    ))
}

fn invalid_record(unfit: Unfit) -> Refusal {
    let message = match unfit {
        Unfit::LacksKey => {
            "the topic is compacted, and a record of the batch has no key; give every record a key".to_owned()
        }
        Unfit::BeyondRetention(error) => error.to_string(),
    };
    Refusal::new(ErrorCode::InvalidRecord, message)
}

/// Kafka's clients place keys by other hashes than Felix's, so a subscription by key would miss their records.
fn check_partitioner(client: &Client, publisher: &Publisher) -> Result<(), Refusal> {
    let stream = publisher.partition.reader.stream();
    if stream.spec().partitioner == Partitioner::Kafka {
        return Ok(());
    }
    if stream.shard_count() == 1 {
        // A second shard would end this producer.
        client.session.delay_growth(stream);
        return Ok(());
    }
    let message = "a stream of several shards takes records with keys from Kafka's clients only if it was created with `partitioner: kafka`; that cannot change, so create another stream with it, or send no keys";
    Err(Refusal::new(ErrorCode::InvalidRecord, message))
}

/// Makes the cuts of a growth hold for a batch with keys, because gets and tables order a key's records by them. Returns the number
/// of shards for [`Publisher::publish`].
async fn keep_key_order(publisher: &Publisher) -> Result<u32, Refusal> {
    let reader = &publisher.partition.reader;
    if reader.stream().spec().partitioner == Partitioner::Felix {
        // The stream had one shard when the batch was checked, but may grow before it is stored.
        return Ok(1);
    }
    reader.until_writable().await;
    Ok(0)
}

impl PendingProduce {
    /// Waits for the acks, and returns the response. With acks=0 that is empty.
    pub(super) async fn finish(
        self,
        context: &KafkaContext,
        refusals: &mut Refusals,
    ) -> Result<Vec<Bytes>, Closed> {
        let mut topics = Vec::with_capacity(self.topics.len());
        let mut has_refusal = false;
        for Topic {
            name,
            partitions: batches,
        } in self.topics
        {
            let mut partitions = Vec::with_capacity(batches.len());
            for (index, sent) in batches {
                let (base_offset, log_start_offset) = match sent {
                    Ok(sent) => {
                        let outcome = sent.acknowledged(context, self.deadline).await;
                        (
                            outcome.map_err(|refusal| sent.classify(refusal)),
                            sent.log_start_offset(),
                        )
                    }
                    Err(error) => (Err(error), -1),
                };
                let base_offset =
                    base_offset.map_err(|error| refusals.explain(error, self.read_at, Instant::now()));
                if let Err(refusal) = &base_offset {
                    context.count_error(ApiKey::Produce, refusal.code);
                    has_refusal = true;
                }
                partitions.push(Produced {
                    index,
                    base_offset,
                    log_start_offset,
                });
            }
            topics.push(Topic { name, partitions });
        }
        let nanoseconds = self.read_at.elapsed().as_nanos();
        context
            .broker
            .metrics()
            .observe_ack(nanoseconds.try_into().unwrap_or(u64::MAX));
        match (self.wants_response, has_refusal) {
            (true, _) => Ok(self.request.encode(&ProduceResponse { topics })),
            (false, false) => Ok(Vec::new()),
            (false, true) => Err(Closed::Unacknowledged),
        }
    }
}
