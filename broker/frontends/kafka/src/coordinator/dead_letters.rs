//! Publishes a batch of dead letters at the leader of its shard, which need not be the broker at which their records have failed.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::BytesMut;
use felix_broker_service::{
    LocalShard, RequestError,
    publish::{ShardPublisher, max_batch_bytes},
    routing::{ELECTION_TIMEOUT, REQUEST_TIMEOUT, Serve, request_broker},
    streams::Stream,
};
use felix_wire::{
    BatchBuilder, ErrorCode, Header, IncomingBatch, OpenPublish, Origin, ProducerEpoch, ProducerId,
    PushError, Record, Sequence, ShardId,
};
use tokio::time::{Instant, timeout};

use super::Coordinator;
use crate::coordinator::requests::PublishDeadLetters;

/// The most bytes that a broker has on their way to others, unless one batch is larger. It bounds the memory of the receivers.
pub(super) const MAX_IN_FLIGHT: usize = 1 << 20;

impl Coordinator {
    /// Returns once the letters are acknowledged. After a failure they may still be stored, and the caller must not use `producer` again.
    pub(crate) async fn publish_dead_letters(
        &self,
        stream: &Arc<Stream>,
        shard: ShardId,
        producer: ProducerId,
        batch: &[u8],
    ) -> Result<(), RequestError> {
        let context = &self.context;
        let leader = context
            .find_leader(stream, shard, Instant::now() + ELECTION_TIMEOUT)
            .await?;
        if leader.broker == context.catalogue().streams().broker() {
            return self.publish_here(stream, shard, producer, batch).await;
        }
        let _turn = self
            .dead_letters
            .acquire_many(batch.len().min(MAX_IN_FLIGHT) as u32)
            .await;
        let request = PublishDeadLetters {
            stream: stream.name().to_string(),
            incarnation: stream.incarnation().to_string(),
            shard: shard.0,
            producer: producer.to_string(),
            batch: BASE64_STANDARD.encode(batch),
        };
        request_broker(context, self, leader.broker, &request, "a shard for dead letters").await
    }

    async fn publish_here(
        &self,
        stream: &Arc<Stream>,
        id: ShardId,
        producer: ProducerId,
        batch: &[u8],
    ) -> Result<(), RequestError> {
        let context = &self.context;
        let shard = LocalShard::find(stream, id)?;
        let recovered = shard.recovered().await;
        recovered.map_err(|reason| RequestError::new(ErrorCode::LogFailed, reason))?;
        let open = OpenPublish {
            stream: stream.name().clone(),
            shard: id,
            producer,
            epoch: ProducerEpoch(0),
            sent_before: false,
            answered: Sequence(0),
            shards: 0,
        };
        let (publisher, _permit) = ShardPublisher::open(context, Arc::clone(stream), shard, &open, 0)?;
        publisher.unsealed().await?;
        let origin = publisher.origin(publisher.next_sequence().unwrap_or_default());
        let batch = with_origin(
            batch,
            origin,
            context.max_record_bytes(),
            max_batch_bytes(context, stream),
        )
        .ok_or_else(|| unfit("a dead letter is too large; raise the stream's ringBytes"))?;
        publisher
            .check(&batch, None)
            .map_err(|_| unfit("the stream is compacted, and a record has no key; use another stream"))?;
        let sent = publisher.send(batch, 0).await.map_err(|_| {
            let message = "the shard has reached its rate limit; raise publishBytesPerSecond";
            RequestError::new(ErrorCode::Overloaded, message)
        })?;
        let acknowledged = publisher.ack(&sent).await?.map(drop);
        acknowledged.map_err(|refusal| RequestError::new(refusal.code, refusal.code.to_string()))
    }
}

impl Serve<Coordinator> for PublishDeadLetters {
    async fn serve(&self, coordinator: &Coordinator) -> Result<(), RequestError> {
        let streams = coordinator.context.catalogue().streams();
        let stream = streams.get(&self.stream);
        let Some(stream) = stream.filter(|stream| stream.incarnation().to_string() == self.incarnation)
        else {
            return Err(RequestError::new(
                ErrorCode::NotLeader,
                "the stream is being created or deleted",
            ));
        };
        let (Ok(producer), Ok(batch)) = (self.producer.parse(), BASE64_STANDARD.decode(&self.batch)) else {
            return Err(unfit("the request for dead letters is malformed"));
        };
        let published = coordinator.publish_here(&stream, ShardId(self.shard), producer, &batch);
        // The sender has given up by then.
        let late = |_| RequestError::new(ErrorCode::Overloaded, "the shard takes no records");
        timeout(REQUEST_TIMEOUT, published).await.map_err(late)?
    }
}

/// Only the shard's leader knows the producer's next sequence. `None` if the batch is invalid, or exceeds a limit.
fn with_origin(
    batch: &[u8],
    origin: Origin,
    max_record_bytes: usize,
    max_batch_bytes: usize,
) -> Option<IncomingBatch> {
    let checked = IncomingBatch::check(batch.into(), max_record_bytes).ok()?;
    let mut builder = BatchBuilder::new(BytesMut::new(), max_batch_bytes);
    for record in checked.try_records().ok()? {
        let record = record.ok()?;
        push_record(&mut builder, &record, record.headers).ok()?;
    }
    IncomingBatch::trust(builder.seal(origin)?.batch()[..].into()).ok()
}

/// Adds a copy of a record with these headers.
pub(crate) fn push_record<'a>(
    builder: &mut BatchBuilder,
    record: &Record<'_>,
    headers: impl ExactSizeIterator<Item = Header<'a>> + Clone,
) -> Result<u32, PushError> {
    match record.key {
        Some(key) if record.deletes => builder.push_deletion(record.timestamp, key, headers),
        key => builder.push(record.timestamp, key, headers, record.value),
    }
}

fn unfit(message: &str) -> RequestError {
    RequestError::new(ErrorCode::InvalidBatch, message)
}
