//! Writes the dead letters for one shard of a dead-letter stream, one batch at a time.
//!
//! A batch whose outcome is unknown is sent again with the same producer and sequence, so the shard stores it once.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use felix_wire::{
    BatchBuilder, DEAD_LETTER_ALLOWANCE_BYTES, ErrorCode, ErrorKind, Incarnation, Origin, ProducerId, Reject,
    Sequence, ShardId,
};
use tokio::{
    sync::{Semaphore, mpsc::UnboundedReceiver},
    task::JoinSet,
    time::{Instant, sleep, timeout_at},
};

use super::{
    outcome::{self, Failure},
    publishing::{LetterBatch, publish},
    records::{JobReader, only_record, push_letter},
};
use crate::{
    base::request_error::RequestError,
    context::BrokerContext,
    service::publisher::batch_limit,
    shards::{dead_letter_queue::Letter, streams::Stream},
};

/// A batch has at most this many bytes, unless its one letter has more.
const BATCH_BYTES: usize = 64 << 10;
/// The most bytes in the batches of all writers. It also bounds the memory of the brokers that get them.
pub(super) const MAX_BYTES_IN_FLIGHT: usize = 4 << 20;
/// The most that one dead-letter stream takes of them, so that a slow one leaves room for others.
pub(super) const MAX_BYTES_OF_STREAM: usize = MAX_BYTES_IN_FLIGHT / 2;
/// The same for one batch, so that a large letter for a slow shard leaves room for the other shards.
const MAX_BYTES_OF_ONE: usize = MAX_BYTES_OF_STREAM / 4;
/// For how long a batch is tried. That outlasts a failover, and ends before the rejected jobs come again.
const TIMEOUT: Duration = Reject::DELAY.saturating_sub(Duration::from_secs(10));
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// A letter whose shard is known.
pub(super) struct Addressed {
    pub(super) letter: Letter,
    /// Of its record.
    pub(super) bytes: usize,
}

pub(super) struct Writer {
    context: Arc<BrokerContext>,
    /// The budgets of its stream and of the broker, in the order in which a batch waits for them.
    in_flight: [Arc<Semaphore>; 2],
    /// An idle writer must not keep a deleted stream in memory, so it has only these.
    stream: String,
    incarnation: Incarnation,
    shard: ShardId,
    producer: ProducerId,
    sequence: Sequence,
}

impl Writer {
    pub(super) fn new(
        context: &Arc<BrokerContext>,
        in_flight: [&Arc<Semaphore>; 2],
        stream: &Stream,
        shard: ShardId,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            in_flight: in_flight.map(Arc::clone),
            stream: stream.name().to_string(),
            incarnation: stream.incarnation(),
            shard,
            producer: ProducerId(rand::random()),
            sequence: Sequence(0),
        }
    }

    pub(super) async fn run(mut self, mut letters: UnboundedReceiver<Addressed>) {
        let mut waiting = VecDeque::new();
        let mut finishing = JoinSet::new();
        loop {
            if waiting.is_empty() {
                let Some(first) = letters.recv().await else {
                    break;
                };
                waiting.push_back(first);
            }
            waiting.extend(std::iter::from_fn(|| letters.try_recv().ok()));
            let stored = self.write_next(&mut waiting).await;
            while finishing.try_join_next().is_some() {}
            finishing.spawn(outcome::finish(&self.context, stored));
        }
        finishing.join_all().await;
    }

    /// Writes the first waiting letters, and returns those that are stored.
    async fn write_next(&mut self, waiting: &mut VecDeque<Addressed>) -> Vec<Letter> {
        let context = Arc::clone(&self.context);
        let stream = context.catalogue.streams().get(&self.stream);
        let Some(stream) = stream.filter(|stream| stream.incarnation() == self.incarnation) else {
            let failure = Failure::Other(format!("the stream {} was deleted", self.stream));
            for Addressed { letter, .. } in waiting.drain(..) {
                outcome::fail(&context, letter, &failure);
            }
            return Vec::new();
        };
        let (max_bytes, limit) = batch_limit(&context, &stream.spec());
        let (letters, bytes) = take_batch(waiting, BATCH_BYTES.min(max_bytes / 2));
        let [of_stream, of_broker] = self.in_flight.clone();
        let permits = bytes.min(MAX_BYTES_OF_ONE) as u32;
        let _turns = (
            of_stream.acquire_many(permits).await,
            of_broker.acquire_many(permits).await,
        );
        let _memory = context.memory.hold(bytes as u64);
        let mut builder = BatchBuilder::new(BytesMut::new(), max_bytes);
        let letters = fill(&context, &mut builder, letters, limit).await;
        // The shard's leader fills in the origin.
        let Some(sealed) = builder.seal(Origin::default()) else {
            return Vec::new();
        };
        let Err(error) = self.send(&stream, sealed.batch(), letters.len()).await else {
            return letters;
        };
        self.begin_again();
        let failure = Failure::Other(format!(
            "the stream {} does not take it: {}",
            self.stream, error.message
        ));
        for letter in letters {
            outcome::fail(&context, letter, &failure);
        }
        Vec::new()
    }

    async fn send(&mut self, stream: &Arc<Stream>, batch: Bytes, letters: usize) -> Result<(), RequestError> {
        let deadline = Instant::now() + TIMEOUT;
        let mut last = RequestError::new(ErrorCode::Overloaded, "its shard has not acknowledged it in time");
        loop {
            let batch = LetterBatch {
                shard: self.shard,
                producer: self.producer,
                sequence: Some(self.sequence),
                bytes: &batch,
            };
            last = match timeout_at(deadline, publish(&self.context, stream, batch)).await {
                Ok(Ok(())) => {
                    self.sequence = Sequence(self.sequence.0 + letters as u64);
                    return Ok(());
                }
                Ok(Err(error)) => error,
                Err(_) => return Err(last),
            };
            let code = last.refusal.code;
            if matches!(code, ErrorCode::SequenceGap | ErrorCode::UnknownProducer) {
                // The shard has forgotten the producer.
                self.begin_again();
            } else if code.kind() == ErrorKind::DoNotRetry || code == ErrorCode::StorageFull {
                return Err(last);
            }
            if Instant::now() + RETRY_PAUSE >= deadline {
                return Err(last);
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// The last batch may still be stored, so no other may have its sequence.
    fn begin_again(&mut self) {
        self.producer = ProducerId(rand::random());
        self.sequence = Sequence(0);
    }
}

/// The first letters that fit into `max_bytes`, but at least one. Also returns an upper limit of their bytes.
fn take_batch(waiting: &mut VecDeque<Addressed>, max_bytes: usize) -> (Vec<Letter>, usize) {
    let size = |addressed: &Addressed| addressed.bytes + DEAD_LETTER_ALLOWANCE_BYTES;
    let mut letters = Vec::new();
    let mut bytes = 0;
    while let Some(next) = waiting.pop_front_if(|next| letters.is_empty() || bytes + size(next) <= max_bytes)
    {
        bytes += size(&next);
        letters.push(next.letter);
    }
    (letters, bytes)
}

/// Adds the letters to a batch, and returns those that it has. `limit` names the setting that limits its size.
async fn fill(
    context: &BrokerContext,
    builder: &mut BatchBuilder,
    letters: Vec<Letter>,
    limit: &str,
) -> Vec<Letter> {
    let mut reader = JobReader::default();
    let mut added = Vec::new();
    for letter in letters {
        let pushed = async {
            if !outcome::is_needed(context, &letter.job) {
                return Err(Failure::RecordGone);
            }
            let single = reader.read(context, &letter.job).await?;
            let pushed = push_letter(builder, &letter, &only_record(&single)?);
            pushed
                .map_err(|error| Failure::Other(format!("{error} in the dead-letter stream; raise {limit}")))
        };
        match pushed.await {
            Ok(_) => added.push(letter),
            Err(failure) => outcome::fail(context, letter, &failure),
        }
    }
    added
}
