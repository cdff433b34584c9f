//! The publishers of one connection, one for each partition that it writes to. To a shard they are like those over QUIC.
//!
//! A publisher is open while a request waits for its acks. The connection keeps it open beyond that while there is spare memory, so that the
//! shard cannot forget an idle producer. Otherwise the shard remembers the producer as one that has left.

use std::sync::Arc;

use felix_broker_service::{
    RequestError,
    memory::Permit,
    publish::{SentBatch, ShardPublisher},
};
use felix_core::TransactionRefusal;
use felix_kafka_protocol::{
    ErrorCode, Producer, RecordBatch, Refusal,
    messages::{api_versions::Software, produce::ProducePartition},
    widen_sequence,
};
use felix_wire::{
    Incarnation, IncomingBatch, OpenPublish, Origin, ProducerEpoch, ProducerId, Sequence, ShardId,
    StreamClass,
};
use parking_lot::Mutex;
use tokio::{time, time::Instant};

use super::{
    adoption::{Order, PartitionKey, PendingAdoptions},
    order::RefusedBatches,
    refusals::BatchError,
};
use crate::{
    cache::Cache, client::Client, context::KafkaContext, coordinator::shard_producer, partition::Partition,
};

/// The memory of a publisher, of which the shard's state of the producer takes up to 1.7 kB.
pub(super) const PUBLISHER_BYTES: usize = 2560;
/// The memory of a connection covers this many publishers.
const OWN_PUBLISHERS: usize = 2;

pub(crate) struct Publishers {
    open: Cache<(Incarnation, ShardId), Publisher>,
    /// The id of a producer without idempotence. A new id for each publisher would make the shards forget other producers.
    unnamed: ProducerId,
    adoptions: Mutex<PendingAdoptions>,
    pub(super) refused: Mutex<RefusedBatches>,
}

impl Publishers {
    pub(crate) fn new() -> Self {
        Self {
            open: Cache::new(OWN_PUBLISHERS, PUBLISHER_BYTES),
            unnamed: ProducerId(rand::random()),
            adoptions: Mutex::default(),
            refused: Mutex::default(),
        }
    }

    /// The publisher for a batch of this producer. It replaces one of another producer, epoch or term.
    pub(super) async fn get(
        &self,
        client: &Client,
        partition: Partition,
        producer: Option<Producer>,
    ) -> Result<Arc<Publisher>, Refusal> {
        let key = partition.key();
        let known = self.open.get(&key);
        if let Some(known) = known.filter(|known| known.suits(&partition, producer)) {
            return Ok(known);
        }
        let publisher = Arc::new(Publisher::open(client, partition, producer)?);
        publisher.inner.unsealed().await.map_err(RequestError::from)?;
        if publisher.inner.may_stay_open() {
            let is_alive = |known: &Publisher| known.inner.check_served().is_ok();
            self.open
                .offer(&client.broker, key, Arc::clone(&publisher), is_alive);
        }
        Ok(publisher)
    }

    /// A batch was refused before its shard had seen it.
    pub(super) fn record_refusal(&self, topic: &str, batch: &ProducePartition) {
        let producer = RecordBatch::check(&batch.records).map(|batch| batch.producer());
        let key = PartitionKey::new(topic, batch.index);
        let mut adoptions = self.adoptions.lock();
        match producer {
            Ok(Some(producer)) => adoptions.record_unadopted(key, producer, Instant::now()),
            Ok(None) => {}
            Err(_) => adoptions.record_unreadable(Instant::now()),
        }
    }

    /// Lets a producer go on with this batch if its shard has forgotten it, or its topic was created anew. Kafka does so too, and several
    /// clients cannot begin again. A shard with a log must be sure that it has not stored the batch already. A memory shard does not
    /// promise that, and neither does one with a sync interval, which forgets all producers in a crash.
    pub(super) fn adopt_if_unknown(
        &self,
        publisher: &Publisher,
        batch: &RecordBatch<'_>,
    ) -> Result<(), BatchError> {
        let Some(producer) = batch.producer() else {
            return Ok(());
        };
        let reader = &publisher.partition.reader;
        let expects_first_batch = match publisher.inner.next_sequence() {
            None => false,
            Some(Sequence(0)) if publisher.inner.is_new_producer() => true,
            Some(_) => return Ok(()),
        };
        let key = PartitionKey::new(reader.stream().name().as_str(), reader.id().0.cast_signed());
        let read_at = Instant::now();
        let order = self.adoptions.lock().take_order(key, producer, read_at);
        let is_earliest = match order {
            Order::Retried => true,
            // The shard may have refused the first batch, or a former leader may have lost it.
            Order::First => !expects_first_batch,
            Order::MayOvertake => false,
        };
        if !is_earliest && producer.sequence > 0 {
            self.adoptions.lock().record_unadopted(key, producer, read_at);
            return Err(BatchError::BehindRefusedBatch);
        }
        let now = publisher.inner.context().clock().now();
        let is_new = expects_first_batch
            || publisher
                .inner
                .forgotten_until()
                .is_none_or(|until| batch.is_newer_than(until, now));
        if is_new
            || matches!(
                reader.stream().class(),
                StreamClass::Memory | StreamClass::PeriodicSync
            )
        {
            publisher.inner.adopt(Sequence(producer.sequence.into()));
        } else {
            self.adoptions.lock().record_unadopted(key, producer, read_at);
        }
        Ok(())
    }
}

pub(super) struct Publisher {
    pub(super) partition: Partition,
    pub(super) inner: ShardPublisher,
    /// Kafka's id and epoch of an idempotent producer.
    named: Option<(u64, u16)>,
    software: Software,
    _permit: Permit,
}

/// A batch that the shard has taken.
pub(super) struct Sent {
    publisher: Arc<Publisher>,
    batch: SentBatch,
}

impl Publisher {
    fn open(client: &Client, partition: Partition, producer: Option<Producer>) -> Result<Self, Refusal> {
        let open = OpenPublish {
            stream: partition.reader.stream().name().clone(),
            shard: partition.reader.id(),
            producer: producer.map_or(client.publishers.unnamed, |producer| {
                shard_producer(producer.id, &client.session.owner().unwrap_or_default())
            }),
            epoch: ProducerEpoch(producer.map_or(0, |producer| producer.epoch.into())),
            sent_before: producer.is_some_and(|producer| producer.sequence > 0),
            answered: Sequence(0),
            shards: 0,
        };
        let stream = Arc::clone(partition.reader.stream());
        let shard = partition.reader.shard();
        let (inner, permit) = ShardPublisher::open(&client.broker, stream, shard, &open, client.peer.lane)
            .map_err(|error| Refusal::new(ErrorCode::RequestTimedOut, error.message))?;
        Ok(Self {
            partition,
            inner,
            named: producer.map(|producer| (producer.id, producer.epoch)),
            software: client.peer.software,
            _permit: permit,
        })
    }

    fn suits(&self, partition: &Partition, producer: Option<Producer>) -> bool {
        // A later batch may have opened the publisher, after the first one was refused. Only the first makes the producer known.
        let has_to_begin =
            producer.is_some_and(|producer| producer.sequence == 0) && self.inner.next_sequence().is_none();
        self.partition.reader.is_same(&partition.reader)
            && self.named == producer.map(|producer| (producer.id, producer.epoch))
            && !has_to_begin
    }

    /// The origin of the next batch. That of a producer without idempotence always has the sequence that the shard expects.
    pub(super) fn origin(&self, producer: Option<Producer>) -> Origin {
        let expected = self.inner.next_sequence().unwrap_or_default();
        self.inner
            .origin(producer.map_or(expected, |producer| widen_sequence(producer.sequence, expected)))
    }

    /// See [`ShardPublisher::send`].
    pub(super) async fn publish(
        self: &Arc<Self>,
        batch: IncomingBatch,
        shards: u32,
    ) -> Result<Sent, Refusal> {
        let Ok(batch) = self.inner.send(batch, shards).await else {
            let message = "the shard has reached its rate limit; slow down, or raise publishBytesPerSecond";
            return Err(Refusal::new(ErrorCode::RequestTimedOut, message));
        };
        Ok(Sent {
            publisher: Arc::clone(self),
            batch,
        })
    }
}

impl Sent {
    /// Waits for the ack, and returns the offset of the first record.
    pub(super) async fn acknowledged(
        &self,
        context: &KafkaContext,
        deadline: Instant,
    ) -> Result<i64, Refusal> {
        let Publisher { partition, inner, .. } = &*self.publisher;
        let entry = time::timeout_at(deadline, inner.ack(&self.batch)).await;
        let too_late = |_| Refusal::new(ErrorCode::RequestTimedOut, "the log did not answer in time");
        match entry.map_err(too_late)?? {
            Ok(ack) => Ok(partition.to_kafka(ack.base_offset)),
            Err(refusal) => {
                if refusal.code == felix_wire::ErrorCode::Fenced
                    && let Some(reason) = self.batch.transaction_refusal()
                {
                    return Err(self.refuse_in_transaction(context, reason).await);
                }
                // The shard expects sequence 0, as in a new epoch. librdkafka gives up at a gap, but not at this error.
                if refusal.code == felix_wire::ErrorCode::SequenceGap && refusal.detail == 0 {
                    let message = "the shard has no batch of the producer";
                    return Err(Refusal::new(ErrorCode::UnknownProducerId, message));
                }
                let code = ErrorCode::from(refusal.code);
                // Clients take this error for an ack, but a batch from before its producer's adoption may never have been stored.
                if code == ErrorCode::DuplicateSequenceNumber && inner.remembers_all_batches() {
                    let message = "the shard has taken later batches of the producer";
                    return Err(Refusal::new(ErrorCode::OutOfOrderSequenceNumber, message));
                }
                Err(Refusal::new(code, refusal.code.meaning().trim_start()))
            }
        }
    }

    /// Clients differ in what they do after a failed batch, and some commit without it. So the coordinator fences a producer that must
    /// not commit, and the client learns of that at its retry.
    async fn refuse_in_transaction(&self, context: &KafkaContext, reason: TransactionRefusal) -> Refusal {
        // After other errors, franz-go waits for up to 5 s until it may ask for metadata.
        let retry = ErrorCode::RequestTimedOut;
        match reason {
            TransactionRefusal::NotInTransaction => {
                let message =
                    "the batch is not part of an open transaction of its producer in this partition";
                Refusal::new(ErrorCode::InvalidTxnState, message)
            }
            // librdkafka never commits after this error. Its abort then raises the epoch, which keeps all former batches out.
            TransactionRefusal::MayBeLate | TransactionRefusal::CannotCommit if self.is_from_librdkafka() => {
                let message = "the batch cannot be told from one of an aborted transaction, or the log is damaged; abort, and begin anew";
                Refusal::new(ErrorCode::UnknownProducerId, message)
            }
            TransactionRefusal::MayBeLate => Refusal::new(
                retry,
                "the batch may belong to an aborted transaction; send it again",
            ),
            TransactionRefusal::CannotCommit => {
                let stream = self.publisher.inner.stream();
                let Origin { producer, epoch, .. } = self.publisher.inner.origin(Sequence(0));
                let message = format!(
                    "a transaction cannot commit in stream {}, because its producer has used a sequence number again or the log is damaged; create a new producer",
                    stream.name()
                );
                context.warn("failed transactions", &message);
                // If this fails, the retry leads here again.
                Box::pin(context.coordinator.fence_producer(producer, epoch))
                    .await
                    .ok();
                Refusal::new(retry, message)
            }
        }
    }

    /// Takes the error of [`Self::acknowledged`].
    pub(super) fn classify(&self, refusal: Refusal) -> BatchError {
        match self.batch.transaction_refusal() {
            Some(TransactionRefusal::MayBeLate) => BatchError::MayBeLate(refusal),
            Some(TransactionRefusal::CannotCommit) if self.is_from_librdkafka() => {
                BatchError::MayBeLate(refusal)
            }
            Some(_) | None => BatchError::Refused(refusal),
        }
    }

    fn is_from_librdkafka(&self) -> bool {
        self.publisher.software == Software::Librdkafka
    }

    pub(super) fn log_start_offset(&self) -> i64 {
        let partition = &self.publisher.partition;
        partition.to_kafka(partition.reader.first_offset())
    }
}
