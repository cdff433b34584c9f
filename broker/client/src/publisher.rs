//! Publishing: chooses the shard of each record, and waits for room. The rest is done by the [`ShardPublisher`] of each shard.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use felix_wire::{
    BatchBuilder, HEADER_LEN, MAX_BATCH_BYTES, MAX_BATCH_RECORDS, Nanos, ProducerId, PushError, ShardId,
    StreamName, shard_of_key,
};
use tokio::sync::oneshot;

use crate::ack::{Ack, more_severe};
use crate::backoff::Backoff;
use crate::client::Client;
use crate::error::{PublishError, debug_is_display};
use crate::liveness::Waiting;
use crate::outbox::{Limits, NotAccepted};
use crate::record::{self, Record};
use crate::shard_publisher::{Destination, ShardPublisher};

/// The open batch leaves at once while fewer bytes of its shard are unacknowledged. On loopback all from 64 to 256 KiB are
/// as good; at 16 KiB 64 senders of single records wait for answers, at 1 MiB batches of one busy sender shrink.
const EAGER_BYTES: usize = 128 << 10;

/// Largest batch that forms by itself, in bytes.
const BATCH_BYTES: usize = 256 << 10;

/// Bytes that one shard of a publisher holds before senders wait.
const BUFFER_BYTES: usize = 8 << 20;

/// Prepares a [`Publisher`].
#[derive(Clone, Debug)]
pub struct PublisherBuilder {
    client: Client,
    stream: String,
    limits: Limits,
}

impl PublisherBuilder {
    pub(crate) fn new(client: Client, stream: &str) -> Self {
        Self {
            client,
            stream: stream.to_owned(),
            limits: Limits {
                batch_bytes: BATCH_BYTES,
                sealed_bytes: MAX_BATCH_BYTES,
                batch_records: MAX_BATCH_RECORDS,
                eager_bytes: EAGER_BYTES,
                buffer_bytes: BUFFER_BYTES,
                // The broker says what it takes when the publisher is opened.
                record_bytes: MAX_BATCH_BYTES - HEADER_LEN,
            },
        }
    }

    /// Most records in a batch that forms by itself (65,536 unless set).
    #[must_use]
    pub fn batch_records(mut self, records: u32) -> Self {
        self.limits.batch_records = records.clamp(1, MAX_BATCH_RECORDS);
        self
    }

    /// Largest batch that forms by itself, in bytes (256 KiB unless set). A larger record travels in a batch of its own.
    #[must_use]
    pub fn batch_bytes(mut self, bytes: usize) -> Self {
        self.limits.batch_bytes = bytes.clamp(HEADER_LEN + 1, MAX_BATCH_BYTES);
        self
    }

    /// Bytes held for each shard before `send` waits (8 MiB unless set).
    #[must_use]
    pub fn buffer_bytes(mut self, bytes: usize) -> Self {
        self.limits.buffer_bytes = bytes.max(1);
        self
    }

    /// Opens the publisher on every shard and waits until the broker has it, for at most the delivery time-out. See
    /// [`Builder::ready_timeout`](crate::Builder::ready_timeout) for a stream that does not exist yet.
    ///
    /// Shards whose broker is away are not waited for, unless all are.
    pub async fn open(self) -> Result<Publisher, PublishError> {
        self.client.when_ready(|| self.open_once()).await
    }

    async fn open_once(&self) -> Result<Publisher, PublishError> {
        let stream = StreamName::new(&self.stream)?;
        let metadata = self.client.links().metadata(&stream).await?;
        let producer = ProducerId(rand::random());
        let delivery_timeout = self.client.delivery_timeout();
        let mut shards = Vec::with_capacity(metadata.shards as usize);
        for shard in 0..metadata.shards {
            let destination = Destination {
                stream: stream.clone(),
                incarnation: metadata.incarnation,
                shards: metadata.shards,
                shard: ShardId(shard),
                producer,
            };
            let links = self.client.links();
            let shard = Arc::new(ShardPublisher::new(
                destination,
                links.clone(),
                self.limits,
                delivery_timeout,
            ));
            let waiting: Arc<dyn Waiting> = shard.clone();
            links.waiting().add(Arc::downgrade(&waiting));
            shards.push(shard);
        }
        self.client.links().follow(&metadata);
        // From here on, dropping the publisher ends the tasks.
        let publisher = Publisher::new(Arc::new(Inner {
            producer,
            shards,
            next_shard: AtomicUsize::new(0),
        }));
        let mut openings = Vec::with_capacity(publisher.inner.shards.len());
        for shard in &publisher.inner.shards {
            let (sender, receiver) = oneshot::channel();
            // Whoever opened may have stopped waiting.
            let task = shard.clone().run(move |opened| drop(sender.send(opened)));
            tokio::spawn(task);
            openings.push(receiver);
        }
        let until = tokio::time::Instant::now() + delivery_timeout;
        for (shard, opened) in publisher.inner.shards.iter().zip(openings) {
            match tokio::time::timeout_at(until, opened).await {
                Ok(opened) => opened.map_err(|_| PublishError::Closed)??,
                Err(_) => return Err(shard.not_opened()),
            }
        }
        publisher.inner.any_open(until).await?;
        Ok(publisher)
    }
}

/// Publishes to one stream. Clones share it. Once all are dropped, what was sent is still delivered, as long as the runtime runs: call
/// [`close`](Self::close) before a program ends.
#[derive(Debug)]
pub struct Publisher {
    inner: Arc<Inner>,
    /// For each shard, the number of failed records of which this clone has told, or that failed before it was made.
    reported: Box<[AtomicU64]>,
}

impl Clone for Publisher {
    fn clone(&self) -> Self {
        Self::new(self.inner.clone())
    }
}

struct Inner {
    producer: ProducerId,
    shards: Vec<Arc<ShardPublisher>>,
    /// Which shard is next for records without a key.
    next_shard: AtomicUsize,
}

/// A batch that is filled by hand: it is sent as it is, all or nothing, in one piece, by the publisher that has made it with
/// [`Publisher::batch`].
#[derive(Debug)]
pub struct Batch {
    producer: ProducerId,
    builder: Option<BatchBuilder>,
    /// The time of its records that have none of their own: one look at the clock for all of them.
    begun: Option<Nanos>,
    shard: ShardId,
    shards: u32,
    /// Largest record that the broker takes, in bytes of key, headers and value.
    record_bytes: usize,
}

/// Why a record was not sent without waiting.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum TrySendError {
    /// There is no room now; [`Publisher::send`] waits for it.
    #[error("there is no room at the moment")]
    Full,
    /// It cannot be sent.
    #[error(transparent)]
    Failed(#[from] PublishError),
}

impl Publisher {
    fn new(inner: Arc<Inner>) -> Self {
        let reported = inner
            .shards
            .iter()
            .map(|shard| shard.unreported().records().into());
        Self {
            reported: reported.collect(),
            inner,
        }
    }

    /// Sends a record. Waits for room where too much is unacknowledged; the returned future waits for the
    /// acknowledgement. Dropping either future loses nothing that was sent before.
    ///
    /// Records sent one after the other to one shard are stored in that order, unless one of them is refused.
    pub async fn send(&self, record: Record<'_>) -> Result<Ack, PublishError> {
        let shard = self.shard_of_record(record.key_bytes())?;
        match shard.try_send(&record, false) {
            Ok(ack) => Ok(ack),
            Err(NotAccepted::Never(error)) => Err(error),
            Err(NotAccepted::Full) => shard.when_capacity(|| shard.try_send(&record, true)).await,
        }
    }

    /// Sends a record if there is room at once.
    pub fn try_send(&self, record: &Record<'_>) -> Result<Ack, TrySendError> {
        let shard = self.shard_of_record(record.key_bytes())?;
        shard.try_send(record, false).map_err(|error| match error {
            NotAccepted::Full => TrySendError::Full,
            NotAccepted::Never(error) => TrySendError::Failed(error),
        })
    }

    /// An empty batch, for records without keys, or with keys of one shard. It goes where its first record belongs: to the shard
    /// of the key, or to the next one in turn. [`send`](Self::send) is as fast and takes all keys, since it makes batches for every
    /// shard by itself.
    pub fn batch(&self) -> Batch {
        let shard = self.next_shard();
        let shards = u32::try_from(self.inner.shards.len()).unwrap_or(u32::MAX);
        let (builder, record_bytes) = shard.map(|shard| shard.builder()).unzip();
        Batch {
            producer: self.inner.producer,
            builder,
            begun: None,
            shard: shard.map_or(ShardId(0), |shard| shard.shard()),
            shards,
            record_bytes: record_bytes.unwrap_or_default(),
        }
    }

    /// Appends a record to a batch. Where it does not fit, the batch is sent first, which may wait for room, and `batch`
    /// is the next one, for the same shard; the acknowledgement is that of the batch that was sent. When this future is
    /// dropped while it waits, `batch` is as it was.
    pub async fn fill(&self, batch: &mut Batch, record: &Record<'_>) -> Result<Option<Ack>, PublishError> {
        let shard = self.shard_of_batch(batch)?;
        match batch.push(record) {
            Ok(()) => return Ok(None),
            Err(PushBatchError::Full) if !batch.is_empty() => {}
            Err(error) => return Err(error.into()),
        }
        let ack = match shard.try_send_batch(&mut batch.builder, false) {
            Err(NotAccepted::Full) => {
                shard
                    .when_capacity(|| shard.try_send_batch(&mut batch.builder, true))
                    .await?
            }
            Err(NotAccepted::Never(error)) => return Err(error),
            Ok(ack) => ack,
        };
        (batch.builder, batch.begun) = (Some(shard.builder().0), None);
        batch.push(record)?;
        Ok(Some(ack))
    }

    /// Sends a batch. Waits for room; the returned future resolves to where its first record was stored.
    pub async fn send_batch(&self, mut batch: Batch) -> Result<Ack, PublishError> {
        let shard = self.shard_of_batch(&batch)?;
        match shard.try_send_batch(&mut batch.builder, false) {
            Ok(ack) => Ok(ack),
            Err(NotAccepted::Never(error)) => Err(error),
            Err(NotAccepted::Full) => {
                shard
                    .when_capacity(|| shard.try_send_batch(&mut batch.builder, true))
                    .await
            }
        }
    }

    /// Waits until everything sent so far has been answered, one way or the other. `Ok` says that all of it is stored, but for
    /// records whose [`Ack`] has told of their failure.
    ///
    /// Otherwise the error is [`NotAcknowledged`](PublishError::NotAcknowledged), with the number of records that failed. Which
    /// ones, only their [`Ack`]s can tell.
    ///
    /// Each clone tells once of each failure since it was made, also of records that others have sent. So a task that sends and
    /// flushes beside others needs a clone of its own, made before it sends.
    pub async fn flush(&self) -> Result<(), PublishError> {
        let shards = &self.inner.shards;
        // Looked at first, so that all who flush this clone at the same time are told of the same failures.
        let reported: Vec<u64> = self
            .reported
            .iter()
            .map(|reported| reported.load(Ordering::Relaxed))
            .collect();
        // What is sent while one shard is waited for is not waited for at the next.
        let held: Vec<_> = shards.iter().map(|shard| shard.completed_with_all()).collect();
        for (shard, all) in shards.iter().zip(held) {
            shard.until_completed(all).await;
        }
        let unreported =
            shards
                .iter()
                .zip(&self.reported)
                .zip(reported)
                .filter_map(|((shard, now), before)| {
                    let (records, error) = shard.unreported().after(before)?;
                    now.fetch_max(before + records, Ordering::Relaxed);
                    Some((records, error))
                });
        let all =
            unreported.reduce(|(records, error), (more, other)| (records + more, more_severe(error, other)));
        all.map_or(Ok(()), |(records, error)| {
            let error = Box::new(error);
            Err(PublishError::NotAcknowledged { records, error })
        })
    }

    /// Takes no more records, and waits until everything sent has been answered, as [`flush`](Self::flush) does.
    pub async fn close(self) -> Result<(), PublishError> {
        self.begin_close();
        self.flush().await
    }

    /// Takes no more records, and returns at once. What was sent is still delivered, and [`flush`](Self::flush) tells its outcome.
    pub fn begin_close(&self) {
        for shard in &self.inner.shards {
            shard.close();
        }
    }

    /// Keys may belong to other shards where another publisher has made the batch.
    fn shard_of_batch(&self, batch: &Batch) -> Result<&ShardPublisher, PublishError> {
        let shard = self.inner.shards.get(batch.shard.0 as usize);
        let shard = shard.filter(|_| batch.producer == self.inner.producer);
        shard.map(|shard| &**shard).ok_or(PublishError::OtherPublisher)
    }

    fn shard_of_record(&self, key: Option<&[u8]>) -> Result<&ShardPublisher, PublishError> {
        let shards = &self.inner.shards;
        let shard = match key {
            Some(key) if shards.len() > 1 => {
                shards.get(shard_of_key(key, u32::try_from(shards.len()).unwrap_or(u32::MAX)).0 as usize)
            }
            Some(_) | None => self.next_shard(),
        };
        shard.map(|shard| &**shard).ok_or(PublishError::Closed)
    }

    /// The next shard in turn whose owner is not away, if there is one.
    ///
    /// The counter orders nothing; that two senders pick the same shard would do no harm either.
    fn next_shard(&self) -> Option<&Arc<ShardPublisher>> {
        let shards = &self.inner.shards;
        if shards.len() <= 1 {
            return shards.first();
        }
        let next_shard = self.inner.next_shard.fetch_add(1, Ordering::Relaxed) % shards.len();
        let (before, from) = shards.split_at(next_shard);
        from.iter()
            .chain(before)
            .find(|shard| !shard.is_unavailable())
            .or_else(|| from.first())
    }
}

impl Batch {
    /// Appends a record. One that is refused leaves no trace.
    #[inline]
    pub fn push(&mut self, record: &Record<'_>) -> Result<(), PushBatchError> {
        let (bytes, limit) = (record.size(), self.record_bytes);
        if bytes > limit {
            return Err(PushBatchError::RecordTooLarge { bytes, limit });
        }
        if let Some(key) = record.key_bytes() {
            let key_shard = shard_of_key(key, self.shards);
            if self.is_empty() {
                self.shard = key_shard;
            } else if key_shard != self.shard {
                let (key_shard, batch_shard) = (key_shard.0, self.shard.0);
                return Err(PushBatchError::OtherShard {
                    key_shard,
                    batch_shard,
                });
            }
        }
        let Some(builder) = &mut self.builder else {
            return Ok(());
        };
        let begun = &mut self.begun;
        let pushed = record.push_to(builder, || *begun.get_or_insert_with(record::now));
        pushed.map(|_| ()).map_err(|error| match error {
            PushError::Full => PushBatchError::Full,
            PushError::TooLarge { bytes, limit } => PushBatchError::RecordTooLarge { bytes, limit },
            PushError::Key | PushError::HeaderCount | PushError::HeaderName => PushBatchError::Record(error),
        })
    }

    /// Records in it.
    pub fn records(&self) -> u32 {
        self.builder.as_ref().map_or(0, BatchBuilder::records)
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.records() == 0
    }
}

/// Why a record was not taken into a [`Batch`].
#[derive(Clone, Copy, thiserror::Error)]
#[non_exhaustive]
pub enum PushBatchError {
    /// It does not fit into what room is left.
    #[error("the batch is full: send it, and put the record into the next one")]
    Full,
    /// It is larger than the broker takes.
    #[error("the record has {bytes} bytes; the broker takes {limit}")]
    RecordTooLarge {
        /// The record's size in bytes.
        bytes: usize,
        /// The limit in bytes.
        limit: usize,
    },
    /// It cannot be encoded.
    #[error(transparent)]
    Record(PushError),
    /// Its key belongs to another shard than the batch.
    #[error(
        "the key belongs to shard {key_shard} and the batch goes to shard {batch_shard}; give records with different keys to Publisher::send, which makes batches for every shard"
    )]
    OtherShard {
        /// Where the key belongs.
        key_shard: u32,
        /// Where the batch goes.
        batch_shard: u32,
    },
}

debug_is_display!(TrySendError, PushBatchError);

impl From<PushBatchError> for PublishError {
    fn from(error: PushBatchError) -> Self {
        match error {
            PushBatchError::RecordTooLarge { bytes, limit } => Self::RecordTooLarge { bytes, limit },
            PushBatchError::Full | PushBatchError::Record(_) | PushBatchError::OtherShard { .. } => {
                Self::Record {
                    reason: error.to_string(),
                }
            }
        }
    }
}

impl Inner {
    /// Waits until a shard is open. Those whose owners are away learn from it what sizes the stream takes.
    async fn any_open(&self, until: tokio::time::Instant) -> Result<(), PublishError> {
        let mut pauses = Backoff::default();
        loop {
            if let Some(sizes) = self.shards.iter().find_map(|shard| shard.sizes()) {
                for shard in &self.shards {
                    shard.assume_sizes(sizes);
                }
                return Ok(());
            }
            let now = tokio::time::Instant::now();
            if now >= until {
                return Err(self
                    .shards
                    .first()
                    .map_or(PublishError::Closed, |shard| shard.not_opened()));
            }
            tokio::time::sleep_until(until.min(now + pauses.next_pause(0.0))).await;
        }
    }
}

impl std::fmt::Debug for Inner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Publisher")
            .field("shards", &self.shards.len())
            .finish_non_exhaustive()
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        for shard in &self.shards {
            shard.close();
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use felix_wire::{FRAME_HEAD_LEN, Origin, ProducerEpoch, Sequence, Stamp};

    use super::*;

    fn batch(shards: u32) -> Batch {
        Batch {
            producer: ProducerId(1),
            builder: Some(BatchBuilder::new(BytesMut::new(), MAX_BATCH_BYTES)),
            begun: None,
            shard: ShardId(0),
            shards,
            record_bytes: 100,
        }
    }

    #[test]
    fn a_batch_goes_where_its_first_key_belongs() {
        let keys = |shard| {
            (0_u32..)
                .map(u32::to_le_bytes)
                .filter(move |key| shard_of_key(key, 4).0 == shard)
        };
        for shard in 0..4 {
            let mut batch = batch(4);
            for key in keys(shard).take(10) {
                batch.push(&Record::new(b"x").key(&key)).unwrap();
            }
            assert_eq!(batch.shard, ShardId(shard));
            let other = keys((shard + 1) % 4).next().unwrap();
            let refused = batch.push(&Record::new(b"x").key(&other));
            assert!(
                matches!(refused, Err(PushBatchError::OtherShard { .. })),
                "{refused:?}"
            );
        }
    }

    #[test]
    fn records_of_a_batch_share_a_time_unless_they_have_their_own() {
        let mut batch = batch(1);
        let before = record::now();
        batch.push(&Record::new(b"own").timestamp(Nanos(5))).unwrap();
        batch.push(&Record::new(b"a")).unwrap();
        let first = record::now();
        batch.push(&Record::new(b"b")).unwrap();
        let origin = Origin {
            producer: ProducerId(1),
            epoch: ProducerEpoch(0),
            sequence: Sequence(0),
        };
        let sealed = batch.builder.unwrap().seal(origin).unwrap();
        let bytes = BytesMut::from(&sealed.frame()[FRAME_HEAD_LEN..]);
        let batch = felix_wire::IncomingBatch::check(bytes, 100).unwrap();
        let batch = batch.stamp(&Stamp::default());
        let times: Vec<_> = batch.records().map(|record| record.unwrap().timestamp).collect();
        assert_eq!(times[0], Nanos(5));
        assert!(times[1] >= before && times[1] <= first, "{times:?}");
        assert_eq!(times[2], times[1]);
    }
}
