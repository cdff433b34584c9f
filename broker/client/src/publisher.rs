//! [`Publisher`]: the public interface for publishing. It chooses the shard of each record, and waits if that shard's buffer is
//! full. The rest is done by the [`ShardPublisher`] of each shard.

mod ids;
mod state;
mod sticky;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use felix_wire::{
    BatchBuilder, Compression, HEADER_LEN, MAX_BATCH_BYTES, MAX_BATCH_RECORDS, Nanos, Partitioner,
    ProducerId, PushError, ShardId, StreamName,
};
use tokio::sync::oneshot;

use crate::ack::{Ack, more_severe};
use crate::backoff::Backoff;
use crate::client::Client;
use crate::error::{PublishError, debug_is_display};
use crate::liveness::Waiting;
use crate::outbox::{Limits, NotAccepted};
use crate::record::{self, Record};
use crate::route::Route;
use crate::shard_publisher::{Destination, PendingReply, RecordLimits, ShardPublisher, SharedWindow};
use sticky::StickyShard;

/// The open batch is sent at once while fewer bytes of its shard are unacknowledged. On loopback, all values from 64 to 256 KiB
/// perform alike. At 16 KiB, 64 senders of single records wait for acks; at 1 MiB, the batches of one busy sender shrink.
const EAGER_BYTES: usize = 128 << 10;

/// Default maximum size of an automatic batch, in bytes.
const BATCH_BYTES: usize = 256 << 10;

/// Default for the bytes that a publisher buffers for one shard before senders wait.
const BUFFER_BYTES: usize = 8 << 20;

/// A builder for a [`Publisher`].
#[derive(Clone, Debug)]
pub struct PublisherBuilder {
    client: Client,
    stream: String,
    limits: Limits,
    /// For a requester, how long each request waits for its reply.
    request_timeout: Option<Duration>,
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
                // The broker reports its actual limit when the publisher is opened.
                record_bytes: MAX_BATCH_BYTES - HEADER_LEN,
                linger: Duration::ZERO,
            },
            request_timeout: None,
        }
    }

    /// Makes this the publisher of a [`Requester`](crate::Requester).
    pub(crate) fn for_requests(mut self, timeout: Duration) -> Self {
        self.request_timeout = Some(timeout);
        self
    }

    /// Maximum number of records in an automatic batch (65,536 unless set).
    #[must_use]
    pub fn batch_records(mut self, records: u32) -> Self {
        self.limits.batch_records = records.clamp(1, MAX_BATCH_RECORDS);
        self
    }

    /// Maximum size of an automatic batch, in bytes before compression (256 KiB unless set). A larger record is sent in a batch
    /// of its own.
    #[must_use]
    pub fn batch_bytes(mut self, bytes: usize) -> Self {
        self.limits.batch_bytes = bytes.clamp(HEADER_LEN + 1, MAX_BATCH_BYTES);
        self
    }

    /// The bytes that are buffered for each shard before `send` waits (8 MiB unless set). If a rate limit paces the stream, the
    /// publisher lowers this by itself, to a few seconds of the limit. `send` also waits once all shards hold what is acknowledged in
    /// about a quarter of the delivery timeout.
    #[must_use]
    pub fn buffer_bytes(mut self, bytes: usize) -> Self {
        self.limits.buffer_bytes = bytes.max(1);
        self
    }

    /// How long an automatic batch waits for further records after its first one (not at all unless set). A few milliseconds
    /// let a publisher with little load form batches that are large enough to be compressed.
    ///
    /// A full batch leaves at once, and so does one that [`flush`](Publisher::flush) or [`close`](Publisher::close) waits for.
    /// No batch waits longer than a 32nd of the delivery timeout.
    ///
    /// Records without a key then go to one shard until its batch is full or has waited that long. Records with keys fill a batch
    /// for each shard, and each of those has its own linger.
    #[must_use]
    pub fn linger(mut self, linger: Duration) -> Self {
        self.limits.linger = linger;
        self
    }

    /// Opens the publisher on every shard, and waits for the broker's confirmation until the delivery timeout. See
    /// [`Builder::ready_timeout`](crate::Builder::ready_timeout) for a stream that does not exist yet.
    ///
    /// It does not wait for shards whose leader is unavailable, unless that is true of all shards.
    pub async fn open(self) -> Result<Publisher, PublishError> {
        self.client.when_ready(|| self.open_once()).await
    }

    pub(crate) async fn open_once(&self) -> Result<Publisher, PublishError> {
        let stream = StreamName::new(&self.stream)?;
        let (metadata, partitioner) = self.client.links().describe(&stream).await?;
        let producer = ProducerId(rand::random());
        let delivery_timeout = self.client.delivery_timeout();
        let window = SharedWindow::new(delivery_timeout);
        let mut shards = Vec::with_capacity(metadata.shards as usize);
        for (shard, route) in (0..).zip(Route::to_shards(self.client.links(), &metadata)) {
            let destination = Destination {
                stream: stream.clone(),
                incarnation: metadata.incarnation,
                shards: metadata.shards,
                partitioner,
                shard: ShardId(shard),
                producer,
                request_timeout: self.request_timeout,
            };
            let links = self.client.links();
            let shard = Arc::new(ShardPublisher::new(
                destination,
                links.clone(),
                route,
                self.limits,
                window.clone(),
                // A request that is not sent within its timeout is never sent.
                self.request_timeout.unwrap_or(delivery_timeout),
            ));
            let waiting: Arc<dyn Waiting> = shard.clone();
            links.waiting().add(Arc::downgrade(&waiting));
            window.add(&shard);
            shards.push(shard);
        }
        let is_sticky = !self.limits.linger.is_zero() && shards.len() > 1;
        // Otherwise publishers that send only one batch would all choose the first shard.
        let first_shard = if is_sticky { rand::random::<u16>() } else { 0 };
        // From here on, dropping the publisher ends the tasks.
        let publisher = Publisher::new(Arc::new(Inner {
            producer,
            partitioner,
            shards,
            next_shard: AtomicUsize::new(usize::from(first_shard)),
            sticky: is_sticky.then(StickyShard::default),
        }));
        let mut openings = Vec::with_capacity(publisher.inner.shards.len());
        for shard in &publisher.inner.shards {
            let (sender, receiver) = oneshot::channel();
            // The caller may have stopped waiting.
            let task = shard.clone().run(move |opened| drop(sender.send(opened)));
            tokio::spawn(task);
            openings.push(receiver);
        }
        let until = tokio::time::Instant::now() + delivery_timeout;
        for (shard, opened) in publisher.inner.shards.iter().zip(openings) {
            match tokio::time::timeout_at(until, opened).await {
                Ok(opened) => opened.map_err(|_| PublishError::Closed)??,
                Err(_) => return Err(shard.not_opened(delivery_timeout)),
            }
        }
        publisher.inner.any_open(until, delivery_timeout).await?;
        Ok(publisher)
    }
}

/// Publishes to one stream. Clones share the same publisher. When all are dropped, records that were sent are still delivered as
/// long as the runtime runs. So call [`close`](Self::close) before a program ends.
#[derive(Debug)]
pub struct Publisher {
    inner: Arc<Inner>,
    /// For each shard, the number of failed records that this clone has reported, or that failed before it was created.
    reported: Box<[AtomicU64]>,
}

impl Clone for Publisher {
    fn clone(&self) -> Self {
        Self::new(self.inner.clone())
    }
}

struct Inner {
    producer: ProducerId,
    partitioner: Partitioner,
    shards: Vec<Arc<ShardPublisher>>,
    /// The round-robin counter for records without a key.
    next_shard: AtomicUsize,
    /// Set if the publisher has a linger and several shards.
    sticky: Option<StickyShard>,
}

/// An explicit batch, which the program fills itself. It is stored atomically: all of its records or none. It must be sent by the
/// publisher that has created it with [`Publisher::batch`].
#[derive(Debug)]
pub struct Batch {
    producer: ProducerId,
    builder: Option<BatchBuilder>,
    /// The timestamp for its records that have none of their own. The clock is read once for all of them.
    begun: Option<Nanos>,
    shard: ShardId,
    shards: u32,
    partitioner: Partitioner,
    limits: RecordLimits,
}

/// Why a record could not be sent without waiting.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum TrySendError {
    /// The buffer is full; [`Publisher::send`] would wait.
    #[error("the publisher's buffer is full")]
    Full,
    /// The record cannot be sent at all.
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

    /// Sends a record. This waits if too many bytes are unacknowledged; the returned future waits for the acknowledgement.
    /// Dropping either future loses nothing that was sent before.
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

    /// Like [`send`](Self::send), for a requester.
    pub(crate) async fn send_request(&self, record: &Record<'_>) -> Result<PendingReply, PublishError> {
        let shard = self.shard_of_record(record.key_bytes())?;
        match shard.try_request(record, false) {
            Ok(reply) => Ok(reply),
            Err(NotAccepted::Never(error)) => Err(error),
            Err(NotAccepted::Full) => shard.when_capacity(|| shard.try_request(record, true)).await,
        }
    }

    /// Whether a shard's leader has told that the stream is compacted.
    #[doc(hidden)]
    pub fn is_compacted(&self) -> bool {
        let mut limits = self.inner.shards.iter().filter_map(|shard| shard.limits());
        limits.any(|limits| limits.is_compacted)
    }

    /// Sends a record if its shard's buffer has space. Unlike [`send`](Self::send), it takes more than a slow link can carry in time.
    pub fn try_send(&self, record: &Record<'_>) -> Result<Ack, TrySendError> {
        let shard = self.shard_of_record(record.key_bytes())?;
        Ok(shard.try_buffer(record)?)
    }

    /// Creates an empty batch, for records without keys or with keys of one shard. Its first record decides the shard: that of
    /// the key, or else the next one round-robin. [`send`](Self::send) is just as fast and accepts all keys, because it forms
    /// batches for every shard automatically.
    pub fn batch(&self) -> Batch {
        self.batch_for(self.next_shard().map(|shard| &**shard))
    }

    fn batch_for(&self, shard: Option<&ShardPublisher>) -> Batch {
        let shards = u32::try_from(self.inner.shards.len()).unwrap_or(u32::MAX);
        let (builder, limits) = shard.map(ShardPublisher::builder).unzip();
        Batch {
            producer: self.inner.producer,
            builder,
            begun: None,
            shard: shard.map_or(ShardId(0), ShardPublisher::shard),
            shards,
            partitioner: self.inner.partitioner,
            limits: limits.unwrap_or_default(),
        }
    }

    /// Appends a record to a batch. If the record does not fit, the batch is sent first, which may wait for buffer space. `batch`
    /// is then a new batch for the same shard, and the acknowledgement of the sent batch is returned. If this future is dropped
    /// while it waits, `batch` is unchanged.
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
        let (builder, limits) = shard.builder();
        batch.builder = Some(builder);
        batch.begun = None;
        batch.limits = limits;
        batch.push(record)?;
        Ok(Some(ack))
    }

    /// Sends a batch, and waits if the buffer is full. The returned future resolves to where the batch's first record was stored.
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

    /// Waits until every record that was sent so far is acknowledged or has failed. `Ok` means that all of them are stored,
    /// except for records whose [`Ack`] has already reported their failure.
    ///
    /// Otherwise the error is [`NotAcknowledged`](PublishError::NotAcknowledged), with the number of records that failed. Only
    /// their [`Ack`]s identify these records.
    ///
    /// Each clone reports once each failure since its creation, including those of records that other clones have sent. So a task
    /// that sends and flushes concurrently with others needs its own clone, created before it sends.
    pub async fn flush(&self) -> Result<(), PublishError> {
        let shards = &self.inner.shards;
        // Read the counts first, so that concurrent flushes of this clone report the same failures.
        let reported: Vec<u64> = self
            .reported
            .iter()
            .map(|reported| reported.load(Ordering::Relaxed))
            .collect();
        // Fix the targets of all shards now, so that records which are sent while the flush waits for one shard are not waited
        // for at the next.
        let held: Vec<_> = shards.iter().map(|shard| shard.begin_flush()).collect();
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

    /// The stream's rate limit, in bytes a second for each shard, if it has delayed this publisher within the last three seconds.
    /// A stream that sheds refuses records with `RateLimited` instead.
    pub fn throttled(&self) -> Option<u64> {
        self.inner.shards.iter().find_map(|shard| shard.throttled())
    }

    /// The compression that the stream has asked for, for benchmarks.
    #[doc(hidden)]
    pub fn compression(&self) -> Option<Compression> {
        self.inner
            .shards
            .iter()
            .find_map(|shard| shard.limits()?.compression)
    }

    /// Accepts no more records, and waits for the outcome of all sent ones, as [`flush`](Self::flush) does.
    pub async fn close(self) -> Result<(), PublishError> {
        self.begin_close();
        self.flush().await
    }

    /// Accepts no more records, and returns at once. Records that were sent are still delivered, and [`flush`](Self::flush)
    /// reports their outcome.
    pub fn begin_close(&self) {
        for shard in &self.inner.shards {
            shard.close();
        }
    }

    /// The shard of a batch. A batch of another publisher is refused, because that one may map keys to other shards.
    fn shard_of_batch(&self, batch: &Batch) -> Result<&ShardPublisher, PublishError> {
        if batch.producer != self.inner.producer {
            return Err(PublishError::OtherPublisher);
        }
        let shard = self.inner.shards.get(batch.shard.0 as usize);
        shard.map(|shard| &**shard).ok_or(PublishError::OtherPublisher)
    }

    fn shard_of_record(&self, key: Option<&[u8]>) -> Result<&ShardPublisher, PublishError> {
        let shards = &self.inner.shards;
        let shard = match key {
            Some(key) if shards.len() > 1 => {
                let count = u32::try_from(shards.len()).unwrap_or(u32::MAX);
                shards.get(self.inner.partitioner.shard_of_key(key, count).0 as usize)
            }
            _ => match &self.inner.sticky {
                Some(sticky) => sticky.choose(shards, || self.next_shard()),
                None => self.next_shard(),
            },
        };
        shard.map(|shard| &**shard).ok_or(PublishError::Closed)
    }

    /// The next shard round-robin, skipping those whose leader is unavailable if there are others.
    ///
    /// The counter guards no other data, and it is harmless if two senders pick the same shard.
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
    /// Appends a record. After an error the batch is unchanged.
    #[inline]
    pub fn push(&mut self, record: &Record<'_>) -> Result<(), PushBatchError> {
        let bytes = record.size();
        let limit = self.limits.bytes;
        if !record.fits(bytes, limit) {
            return Err(PushBatchError::RecordTooLarge { bytes, limit });
        }
        let kept = record.check_retention(self.limits.retention);
        kept.map_err(|seconds| PushBatchError::BeyondRetention { seconds })?;
        if let Some(key) = record.key_bytes() {
            let key_shard = self.partitioner.shard_of_key(key, self.shards);
            if self.is_empty() {
                self.shard = key_shard;
            } else if key_shard != self.shard {
                return Err(PushBatchError::OtherShard {
                    key_shard: key_shard.0,
                    batch_shard: self.shard.0,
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

    /// The number of records in the batch.
    pub fn records(&self) -> u32 {
        self.builder.as_ref().map_or(0, BatchBuilder::records)
    }

    /// Whether the batch has no records.
    pub fn is_empty(&self) -> bool {
        self.records() == 0
    }
}

/// Why a record was not added to a [`Batch`].
#[derive(Clone, Copy, thiserror::Error)]
#[non_exhaustive]
pub enum PushBatchError {
    /// The record does not fit into the remaining space.
    #[error("the batch is full: send it, and put the record into the next one")]
    Full,
    /// The record is larger than the broker accepts.
    #[error("the record has {bytes} bytes; the broker takes {limit}")]
    RecordTooLarge {
        /// The record's size in bytes.
        bytes: usize,
        /// The limit in bytes.
        limit: usize,
    },
    /// The record cannot be encoded.
    #[error(transparent)]
    Record(PushError),
    /// The record's key belongs to another shard than the batch.
    #[error(
        "the key belongs to shard {key_shard} and the batch goes to shard {batch_shard}; give records with different keys to Publisher::send, which makes batches for every shard"
    )]
    OtherShard {
        /// The shard of the key.
        key_shard: u32,
        /// The shard of the batch.
        batch_shard: u32,
    },
    /// The record is scheduled for a time at which the stream may no longer have it.
    #[error(
        "deliver_at is not within the stream's retention of {seconds} s; give an earlier time, or raise retention.age"
    )]
    BeyondRetention {
        /// The age of the retention.
        seconds: u64,
    },
}

debug_is_display!(TrySendError, PushBatchError);

impl From<NotAccepted> for TrySendError {
    fn from(error: NotAccepted) -> Self {
        match error {
            NotAccepted::Full => Self::Full,
            NotAccepted::Never(error) => Self::Failed(error),
        }
    }
}

impl From<PushBatchError> for PublishError {
    fn from(error: PushBatchError) -> Self {
        match error {
            PushBatchError::RecordTooLarge { bytes, limit } => Self::RecordTooLarge { bytes, limit },
            PushBatchError::BeyondRetention { seconds } => Self::beyond_retention(seconds),
            PushBatchError::Full | PushBatchError::Record(_) | PushBatchError::OtherShard { .. } => {
                Self::Record {
                    reason: error.to_string(),
                }
            }
        }
    }
}

impl Inner {
    /// Waits until one shard is open. The shards whose leaders are unavailable adopt its limits.
    async fn any_open(&self, until: tokio::time::Instant, waited: Duration) -> Result<(), PublishError> {
        let mut pauses = Backoff::default();
        loop {
            if let Some(limits) = self.shards.iter().find_map(|shard| shard.limits()) {
                for shard in &self.shards {
                    shard.assume_limits(limits);
                }
                return Ok(());
            }
            let now = tokio::time::Instant::now();
            if now >= until {
                return Err(self
                    .shards
                    .first()
                    .map_or(PublishError::Closed, |shard| shard.not_opened(waited)));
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
    use felix_wire::{FRAME_HEAD_LEN, Origin, ProducerEpoch, Sequence, Stamp, shard_of_key};

    use super::*;

    fn batch(shards: u32) -> Batch {
        Batch {
            producer: ProducerId(1),
            builder: Some(BatchBuilder::new(BytesMut::new(), MAX_BATCH_BYTES)),
            begun: None,
            shard: ShardId(0),
            shards,
            partitioner: Partitioner::Felix,
            limits: RecordLimits {
                bytes: 100,
                retention: None,
            },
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
        let times: Vec<_> = batch
            .try_records()
            .unwrap()
            .map(|record| record.unwrap().timestamp)
            .collect();
        assert_eq!(times[0], Nanos(5));
        assert!(times[1] >= before && times[1] <= first, "{times:?}");
        assert_eq!(times[2], times[1]);
    }
}
