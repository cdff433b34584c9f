//! Publishes whole batches, each of which has a caller that waits for its ack.

use felix_core::{Publish, TransactionRefusal};
use felix_wire::{AckEntry, IncomingBatch};

use super::{Added, Charge, ShardPublisher};
use crate::{base::request_error::RequestError, shards::token_bucket::RateLimited};

/// The shard acknowledges batches in their order, so each ack is known by the number of its batch.
#[derive(Default)]
pub(super) struct Acks {
    sent: u64,
    /// The number of the first in `received`.
    first: u64,
    received: Vec<AckEntry>,
}

/// A batch that the shard has taken.
pub struct SentBatch {
    number: u64,
    added: Added,
    refused: Option<TransactionRefusal>,
}

impl SentBatch {
    /// Why its transaction does not take it; see [`Publish::Refused`].
    pub const fn transaction_refusal(&self) -> Option<TransactionRefusal> {
        self.refused
    }
}

/// Gives back a batch's place in the queue of the rate limit, or the bytes that it was charged, unless the shard has taken it.
struct RefundGuard<'a> {
    publisher: &'a ShardPublisher,
    charged: u32,
    is_taken: bool,
}

impl Drop for RefundGuard<'_> {
    fn drop(&mut self) {
        if !self.is_taken {
            self.publisher.refund(self.charged);
        }
    }
}

impl ShardPublisher {
    /// Charges the rate limit, and offers the batch until the shard has taken it. If the future is dropped, it has not, and the charge is
    /// refunded. Fails if the stream sheds at its rate limit.
    ///
    /// For `shards`, see [`Self::offer`].
    pub async fn send(&self, batch: IncomingBatch, shards: u32) -> Result<SentBatch, RateLimited> {
        let mut guard = RefundGuard {
            publisher: self,
            charged: 0,
            is_taken: false,
        };
        let bytes = batch.len().try_into().unwrap_or(u32::MAX);
        match self.charge(bytes) {
            Charge::Charged(_) => {}
            Charge::Shed(limited) => return Err(limited),
            Charge::Throttled(_) => self.wait_for_rate(bytes).await,
        }
        guard.charged = bytes;
        let mut number = 0;
        let mut refused = None;
        let publish = |batch, now| {
            let mut acks = self.acks.lock();
            let published =
                self.shard
                    .publish_unless_fenced(&self.mailbox, shards, batch, now, &mut acks.received);
            // The response to an earlier request may wait for an ack that this call has brought along.
            if !acks.received.is_empty() {
                self.mailbox.woken.notify_one();
            }
            if !matches!(published, Publish::Wait(_) | Publish::Search { .. }) {
                number = acks.sent;
                acks.sent += 1;
            }
            if let Publish::Refused(reason) = published {
                refused = Some(reason);
            }
            published
        };
        let added = self.until_taken(batch, publish).await;
        let added = added.expect("only `offer` gets batches with a condition");
        guard.is_taken = true;
        Ok(SentBatch {
            number,
            added,
            refused,
        })
    }

    /// Waits for the ack of a batch, and counts it in the metrics. Callers ask in the order of their batches, because the acks of
    /// earlier ones are dropped.
    pub async fn ack(&self, sent: &SentBatch) -> Result<AckEntry, RequestError> {
        loop {
            // This is read first, so that the last acks of a former leader are in the mailbox.
            let served = self.check_served();
            if let Some(entry) = self.take_ack(sent.number) {
                // The retry after an abort is routine, and must not raise an alert.
                if sent.refused != Some(TransactionRefusal::MayBeLate) {
                    self.count(&entry, sent.added);
                }
                return Ok(entry);
            }
            served?;
            self.woken().await;
        }
    }

    fn take_ack(&self, number: u64) -> Option<AckEntry> {
        let mut acks = self.acks.lock();
        self.take_acks(&mut acks.received);
        let index = (number - acks.first) as usize;
        let entry = *acks.received.get(index)?;
        acks.received.drain(..=index);
        acks.first = number + 1;
        Some(entry)
    }
}
