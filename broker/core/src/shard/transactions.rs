//! The shard's methods for transactions (see [`crate::transactions`]).

use alloc::vec::Vec;

use felix_wire::{Batch, ErrorCode, IncomingBatch, Nanos, Offset, ProducerId, Reached, Start};

use super::{Publish, Shard};
use crate::control::ControlState;
use crate::effect::{Effect, PublisherId};
use crate::transactions::{
    AwaitedTransaction, CommittedRead, LogEnd, Marker, MarkerStep, OpenTransaction, ReaderStart, Transaction,
    TransactionRefusal,
};

impl Shard {
    /// The next step towards a marker. The shard must have a log.
    ///
    /// A marker has no effect if its transaction has ended here, or a later one of its producer has begun. It aborts an earlier one
    /// that is still open.
    pub fn prepare_marker(&self, transaction: Transaction, marker: Marker, now: Nanos) -> MarkerStep {
        let end = LogEnd {
            offset: self.end(),
            records_end: self.names().records_end(self.end()),
            now,
        };
        self.control.transactions.prepare(transaction, marker, end)
    }

    /// A deposed leader may lack markers. So a refusal that fails the transaction waits until this replica is sure that it leads.
    pub(super) fn refuse_in_transaction(
        &mut self,
        publisher: PublisherId,
        batch: IncomingBatch,
        reason: TransactionRefusal,
        now: Nanos,
        effects: &mut Vec<Effect>,
    ) -> Publish {
        let refusal = ErrorCode::Fenced.into();
        if self.config.reached != Reached::Quorum || reason == TransactionRefusal::MayBeLate {
            self.refuse(publisher, refusal, effects);
        } else if let Publish::Wait(batch) =
            self.respond_as_leader(publisher, batch, Err(refusal), now, effects)
        {
            return Publish::Wait(batch);
        }
        Publish::Refused(reason)
    }

    /// The open transactions, oldest first. Markers count here as soon as they are appended.
    pub fn open_transactions(&self) -> impl Iterator<Item = OpenTransaction> {
        self.control.transactions.list_open()
    }

    /// That one of them which belongs to this producer.
    pub fn open_transaction(&self, producer: ProducerId) -> Option<OpenTransaction> {
        self.control.transactions.open_of(producer)
    }

    /// The offset at which readers of committed records wait: the beginning of the oldest transaction whose end is not synced, or else
    /// the tail.
    pub fn stable_offset(&self) -> Offset {
        self.control.transactions.stable_offset(self.tail())
    }

    /// The transaction at the stable offset.
    pub fn awaited_transaction(&self) -> Option<AwaitedTransaction> {
        self.control.transactions.awaited()
    }

    /// Where a new reader begins whose `start` lies at `offset`, so that it gets whole transactions.
    pub fn reader_start(&self, start: Start, offset: Offset) -> ReaderStart {
        self.control.transactions.reader_start(start, offset)
    }

    /// The highest offset that lies within no known transaction. It is the latest start for a reader that cannot keep a cutoff.
    pub fn last_boundary(&self) -> Offset {
        self.control.transactions.last_boundary(self.tail())
    }

    /// The stable offset, less the control batches just before it (Kafka's last stable offset).
    pub fn committed_end(&self) -> Offset {
        self.control
            .transactions
            .committed_end()
            .unwrap_or_else(|| self.records_end())
    }

    /// The offset after the last marker; 0 if the shard has had no transaction.
    pub fn last_marker_end(&self) -> Offset {
        self.control.transactions.written_to()
    }

    /// Begins to turn the log's batches from `from` on into deliveries of committed records. They end at the stable offset.
    pub fn committed_read(&self, from: Offset, batches: Vec<Batch>) -> CommittedRead {
        self.control
            .transactions
            .begin_read(from..self.stable_offset(), batches)
    }
}
