//! Publishes a batch of dead letters at the leader of its shard, which need not be the broker at which their jobs have failed.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::BytesMut;
use felix_wire::{
    BatchBuilder, ErrorCode, IncomingBatch, OpenPublish, Origin, ProducerEpoch, ProducerId, Sequence, ShardId,
};
use tokio::time::Instant;

use super::records::push_record;
use crate::{
    base::request_error::RequestError,
    cluster::shard_leader::ELECTION_TIMEOUT,
    context::BrokerContext,
    peers::requests::PublishDeadLetters,
    service::{
        local_shard::LocalShard,
        peers::{Serve, request_broker},
        publisher::{ShardPublisher, max_batch_bytes},
    },
    shards::streams::Stream,
};

/// Dead letters for one shard.
#[derive(Clone, Copy)]
pub(super) struct LetterBatch<'a> {
    pub(super) shard: ShardId,
    pub(super) producer: ProducerId,
    /// `None` from a broker of 0.7.0, which never repeats a batch.
    pub(super) sequence: Option<Sequence>,
    /// The batch, without its origin.
    pub(super) bytes: &'a [u8],
}

/// Returns once the letters are acknowledged. After a failure they may still be stored.
pub(super) async fn publish(
    context: &Arc<BrokerContext>,
    stream: &Arc<Stream>,
    batch: LetterBatch<'_>,
) -> Result<(), RequestError> {
    let deadline = Instant::now() + ELECTION_TIMEOUT;
    let leader = context.find_leader(stream, batch.shard, deadline).await?;
    if leader.broker == context.catalogue.streams().broker() {
        return publish_here(context, stream, batch).await;
    }
    let request = PublishDeadLetters {
        stream: stream.name().to_string(),
        incarnation: stream.incarnation().to_string(),
        shard: batch.shard.0,
        producer: batch.producer.to_string(),
        sequence: batch.sequence.map(|sequence| sequence.0),
        batch: BASE64_STANDARD.encode(batch.bytes),
    };
    request_broker(
        context,
        context,
        leader.broker,
        &request,
        "a shard for dead letters",
    )
    .await
}

async fn publish_here(
    context: &Arc<BrokerContext>,
    stream: &Arc<Stream>,
    batch: LetterBatch<'_>,
) -> Result<(), RequestError> {
    let shard = LocalShard::find(stream, batch.shard)?;
    let recovered = shard.recovered().await;
    recovered.map_err(|reason| RequestError::new(ErrorCode::LogFailed, reason))?;
    let open = OpenPublish {
        stream: stream.name().clone(),
        shard: batch.shard,
        producer: batch.producer,
        epoch: ProducerEpoch(0),
        sent_before: false,
        answered: Sequence(0),
        shards: 0,
    };
    let (publisher, _permit) = ShardPublisher::open(context, Arc::clone(stream), shard, &open, 0)?;
    publisher.unsealed().await?;
    let sequence = batch.sequence.or_else(|| publisher.next_sequence());
    let batch = with_origin(
        batch.bytes,
        publisher.origin(sequence.unwrap_or_default()),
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

/// The sender's timeout ends this too.
impl Serve<Arc<BrokerContext>> for PublishDeadLetters {
    async fn serve(&self, context: &Arc<BrokerContext>) -> Result<(), RequestError> {
        let stream = context.catalogue.streams().get(&self.stream);
        let Some(stream) = stream.filter(|stream| stream.incarnation().to_string() == self.incarnation)
        else {
            return Err(RequestError::new(
                ErrorCode::NotLeader,
                "the stream is being created or deleted",
            ));
        };
        let (Ok(producer), Ok(bytes)) = (self.producer.parse(), BASE64_STANDARD.decode(&self.batch)) else {
            return Err(unfit("the request for dead letters is malformed"));
        };
        let batch = LetterBatch {
            shard: ShardId(self.shard),
            producer,
            sequence: self.sequence.map(Sequence),
            bytes: &bytes,
        };
        publish_here(context, &stream, batch).await
    }
}

/// `None` if the batch is invalid, or exceeds a limit.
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

fn unfit(message: &str) -> RequestError {
    RequestError::new(ErrorCode::InvalidBatch, message)
}
