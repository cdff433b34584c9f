//! Decides whether a producer's batch belongs to its open transaction.
//!
//! A batch names only its epoch, and a client may abort without raising that. A late batch of the aborted transaction then has just
//! the sequence that the next one begins with. But the client has given up that batch's connection. So [after an
//! abort](super::Transaction::follows_abort), the shard refuses the producer's first batch on each connection. Only a client that still
//! reads the responses there sends it again, which binds the producer to that connection.

use felix_wire::{ErrorCode, IncomingBatch, ProducerId, Refusal, Sequence};

use super::{State, Transactions};
use crate::producers::Verdict;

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
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Binding {
    /// The connection on which the client has last retried a batch.
    connection: Option<u64>,
    /// The connection on which a retry is awaited, and the lowest sequence that was refused there.
    refused: Option<(u64, Sequence)>,
}

impl Binding {
    /// Refuses a batch unless it was refused on this connection before.
    fn require_retry(&mut self, connection: u64, sequence: Sequence) -> Result<(), TransactionRefusal> {
        match self.refused {
            Some(refused) if refused == (connection, sequence) => {
                self.connection = Some(connection);
                self.refused = None;
                return Ok(());
            }
            Some((known, lowest)) if known == connection && lowest < sequence => {}
            Some(_) | None => self.refused = Some((connection, sequence)),
        }
        Err(TransactionRefusal::MayBeLate)
    }
}

impl Transactions {
    /// The verdict for a batch whose sequence has got `verdict`.
    pub(crate) fn check(
        &mut self,
        batch: &IncomingBatch,
        verdict: Verdict,
    ) -> Result<Verdict, TransactionRefusal> {
        let origin = batch.header().origin;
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
        if follows_abort && binding.connection != Some(connection) {
            binding.require_retry(connection, origin.sequence)?;
        }
        Ok(verdict)
    }

    /// Whether only [`Self::check`] can tell that a batch of this producer is a duplicate.
    pub(crate) fn knows(&self, producer: ProducerId) -> bool {
        self.latest(producer).is_some()
    }
}
