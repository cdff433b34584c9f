//! Decides whether a producer's batch belongs to its open transaction.
//!
//! A batch names only its epoch, and a client may abort without raising that. A late batch of the aborted transaction then has just
//! the sequence that the next one begins with. But the client has given up that batch's connection. So [after an
//! abort](super::Transaction::follows_abort), the shard refuses the producer's first batch on each connection. Only a client that still
//! reads the responses there sends it again, which binds the producer to that connection.
//!
//! A client with [unsafe retries](IncomingBatch::with_unsafe_retries) is bound without that. If its first batch was the late one, its own
//! then looks like a duplicate. But it has another checksum, so the transaction fails. All replicas remember those.

use core::ops::Range;

use felix_wire::{ErrorCode, IncomingBatch, ProducerId, Refusal, Sequence};

use super::{State, Transactions};
use crate::producers::{Producers, Verdict};

/// Kafka's clients have at most this many batches of a partition in flight.
pub(super) const MAX_IN_FLIGHT: usize = 5;

/// Why a batch is not stored in its producer's transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionRefusal {
    /// The batch is transactional while its producer has no open transaction of its epoch, or is not while it has one.
    NotInTransaction,
    /// The batch may belong to an earlier transaction. A client that still waits for it has to retry.
    MayBeLate,
    /// The shard will never take the batch, so the transaction has to be aborted. The log may have lost some of its records, or the
    /// client has used the sequence of an earlier transaction again.
    CannotCommit,
}

/// What the leader has learnt about a producer's connections since its last abort.
#[derive(Clone, Debug, Default)]
pub(super) struct Binding {
    /// The connection whose batches are taken.
    connection: Option<u64>,
    /// The connection on which the retry of the first refused batch is awaited.
    awaited: Option<u64>,
    /// The sequences at which the batches begin that were refused there.
    refused: Range<u64>,
    /// All replicas know this.
    pub(super) first: Option<FirstTransactionAfterAbort>,
}

/// The first transaction with batches since an abort. Only that one can have taken a late batch.
#[derive(Clone, Copy, Debug)]
pub(super) struct FirstTransactionAfterAbort {
    pub(super) number: u64,
    /// Those of its latest batches, newest first. They tell a retry from another batch with the same sequence.
    pub(super) checksums: [u32; MAX_IN_FLIGHT],
}

impl Binding {
    /// Refuses a batch unless it is the first one that was refused on this connection before.
    fn require_retry(
        &mut self,
        connection: u64,
        Sequence(sequence): Sequence,
    ) -> Result<(), TransactionRefusal> {
        if self.awaited != Some(connection) || sequence < self.refused.start {
            self.awaited = Some(connection);
            self.refused = sequence..sequence;
        } else if sequence == self.refused.start {
            self.connection = self.awaited.take();
            return Ok(());
        }
        Err(self.refuse(Sequence(sequence)))
    }

    fn refuse(&mut self, sequence: Sequence) -> TransactionRefusal {
        self.refused.end = self.refused.end.max(sequence.0.saturating_add(1));
        TransactionRefusal::MayBeLate
    }

    fn remember(&mut self, number: u64, checksum: u32) {
        let checksums = [checksum; MAX_IN_FLIGHT];
        let first = self
            .first
            .get_or_insert(FirstTransactionAfterAbort { number, checksums });
        if first.number == number && !first.checksums.contains(&checksum) {
            first.checksums.rotate_right(1);
            first.checksums[0] = checksum;
        }
    }

    /// Whether a client with unsafe retries may send on this connection without one.
    fn is_newest(&self, connection: u64) -> bool {
        // librdkafka takes the ack of a batch for that of an earlier one whose retry is awaited.
        self.awaited != Some(connection) && self.connection.is_none_or(|bound| bound <= connection)
    }

    /// Checks a batch of such a client, in the transaction with this number. `verdict` is that of its sequence alone.
    fn check_without_retry(
        &mut self,
        connection: u64,
        number: u64,
        verdict: Verdict,
        batch: &IncomingBatch,
        producers: &mut Producers,
    ) -> Result<Verdict, TransactionRefusal> {
        let verdict = match self.connection.replace(connection) {
            None => begin_at(batch, producers),
            Some(_) => verdict,
        };
        let is_other = |first: FirstTransactionAfterAbort| {
            first.number == number && !first.checksums.contains(&batch.checksum())
        };
        match verdict {
            Verdict::Next => self.remember(number, batch.checksum()),
            Verdict::Duplicate(_) if self.first.is_some_and(is_other) => {
                return Err(TransactionRefusal::CannotCommit);
            }
            Verdict::Duplicate(_) | Verdict::Refuse(_) | Verdict::KnownId(_) => {}
        }
        Ok(verdict)
    }
}

/// Checks the batch that has bound a connection. A client sends its earliest batch first, and librdkafka skips the sequences of records
/// that an abort has left unsent.
fn begin_at(batch: &IncomingBatch, producers: &mut Producers) -> Verdict {
    let origin = batch.header().origin;
    producers.skip_to(origin);
    producers.check_sequence(origin, batch.header().offsets())
}

impl Transactions {
    /// Checks a batch's sequence and its transaction.
    pub(crate) fn check(
        &mut self,
        batch: &IncomingBatch,
        producers: &mut Producers,
    ) -> Result<Verdict, TransactionRefusal> {
        let origin = batch.header().origin;
        let verdict = producers.check_sequence(origin, batch.header().offsets());
        let Some(connection) = batch.transaction_connection() else {
            return match self.open_of(origin.producer) {
                Some(_) if verdict == Verdict::Next => Err(TransactionRefusal::NotInTransaction),
                Some(_) | None => Ok(verdict),
            };
        };
        let entry = match self.latest(origin.producer) {
            Some(entry) if entry.transaction.epoch > origin.epoch => {
                return Ok(Verdict::Refuse(Refusal {
                    code: ErrorCode::Fenced,
                    detail: entry.transaction.epoch.0.into(),
                }));
            }
            Some(entry) if entry.transaction.epoch == origin.epoch && entry.is_open() => *entry,
            Some(_) | None => return Err(TransactionRefusal::NotInTransaction),
        };
        if entry.state == State::InDoubt {
            return Err(TransactionRefusal::CannotCommit);
        }
        let follows_abort = entry.transaction.follows_abort;
        let repeats_former = match verdict {
            Verdict::Duplicate(base) => base < entry.begin,
            Verdict::Refuse(refusal) => {
                follows_abort
                    && matches!(
                        refusal.code,
                        ErrorCode::DuplicateForgotten | ErrorCode::SequenceOverlap
                    )
            }
            Verdict::Next | Verdict::KnownId(_) => false,
        };
        let binding = self.bindings.entry(origin.producer).or_default();
        if repeats_former {
            // Unless the batch is a late copy, it has new records, which an ack as a duplicate would lose.
            binding.require_retry(connection, origin.sequence)?;
            return Err(TransactionRefusal::CannotCommit);
        }
        if !follows_abort {
            return Ok(verdict);
        }
        if batch.has_unsafe_retries() && binding.is_newest(connection) {
            return binding.check_without_retry(
                connection,
                entry.transaction.number,
                verdict,
                batch,
                producers,
            );
        }
        if binding.connection != Some(connection) {
            binding.require_retry(connection, origin.sequence)?;
            return Ok(begin_at(batch, producers));
        }
        match verdict {
            // The shard has caused this gap itself, and the missing batch will come again.
            Verdict::Refuse(gap)
                if gap.code == ErrorCode::SequenceGap && binding.refused.contains(&gap.detail) =>
            {
                Err(binding.refuse(origin.sequence))
            }
            Verdict::Refuse(_) | Verdict::Next | Verdict::Duplicate(_) | Verdict::KnownId(_) => Ok(verdict),
        }
    }

    /// A replica or a recovery has found a batch, which a client may repeat at this shard once it leads.
    pub(super) fn remember(&mut self, producer: ProducerId, checksum: u32) {
        let latest = self.latest(producer).map(|entry| entry.transaction);
        if let Some(transaction) = latest.filter(|transaction| transaction.follows_abort) {
            let binding = self.bindings.entry(producer).or_default();
            binding.remember(transaction.number, checksum);
        }
    }

    /// Whether only [`Self::check`] can tell that a batch of this producer is a duplicate.
    pub(crate) fn knows(&self, producer: ProducerId) -> bool {
        self.latest(producer).is_some()
    }
}
