//! A shard's backend: its core, and the way in which its class of stream stores a batch before the batch is acknowledged.
//!
//! A backend lives under the lock of a [`ShardSlot`](super::slot::ShardSlot). It hands out its core only to read it, or as a
//! [`ClientAccess`], so every batch goes through [`Backend::publish`] or [`Backend::append_control`].

pub(super) mod durable;
pub(super) mod memory;
pub(super) mod quorum;

use felix_core::{ClientAccess, Effect, NamedSubscriptions, Publish, PublisherId, Shard, StateSize};
use felix_log::{BatchKind, End, ReserveError};
use felix_replication::{LogEvent, Placement};
use felix_wire::{IncomingBatch, Nanos, Offset, Term};

use durable::DurableBackend;
use memory::MemoryBackend;
use quorum::QuorumBackend;

#[derive(Debug)]
pub(super) enum Backend {
    Memory(MemoryBackend),
    Durable(DurableBackend),
    Quorum(Box<QuorumBackend>),
}

impl Backend {
    /// The term in which the backend takes clients, if it does. A term that has ended never comes back.
    pub(super) const fn serving_term(&self) -> Option<Term> {
        match self {
            Self::Memory(memory) => Some(memory.core().config().term),
            Self::Durable(durable) => durable.serving_term(),
            Self::Quorum(quorum) => quorum.driver.replica().serving_term(),
        }
    }

    pub(super) const fn core(&self) -> &Shard {
        match self {
            Self::Memory(memory) => memory.core(),
            Self::Durable(durable) => durable.core(),
            Self::Quorum(quorum) => quorum.driver.replica().core(),
        }
    }

    pub(super) const fn client_access(&mut self) -> ClientAccess<'_> {
        match self {
            Self::Memory(memory) => memory.client_access(),
            Self::Durable(durable) => durable.client_access(),
            Self::Quorum(quorum) => quorum.driver.client_access(),
        }
    }

    /// The acks and wake-ups that the core has asked for. The slot drains them before it unlocks.
    pub(super) const fn effects(&mut self) -> &mut Vec<Effect> {
        match self {
            Self::Memory(memory) => &mut memory.effects,
            Self::Durable(durable) => &mut durable.effects,
            Self::Quorum(quorum) => quorum.driver.effects(),
        }
    }

    /// Offers a batch to the core, and stores what the core appends.
    pub(super) fn publish(&mut self, publisher: PublisherId, batch: IncomingBatch, now: Nanos) -> Publish {
        match self {
            Self::Memory(memory) => memory.publish(publisher, batch, now),
            Self::Durable(durable) => durable.publish(publisher, batch, now),
            Self::Quorum(quorum) => quorum.driver.publish(publisher, batch, now),
        }
    }

    /// Appends a control batch that the core has just prepared. That needs a log.
    pub(super) fn append_control(&mut self, batch: IncomingBatch, now: Nanos) -> Result<(), ReserveError> {
        match self {
            Self::Memory(_) => Err(ReserveError::Failed),
            Self::Durable(durable) => durable.append_control(batch, now),
            Self::Quorum(quorum) => quorum.driver.append_control(batch, now),
        }
    }

    /// Fails unless the log would take a batch of this length and kind now.
    pub(super) fn check_capacity(&self, bytes: usize, kind: BatchKind) -> Result<(), ReserveError> {
        match self {
            Self::Memory(_) => Err(ReserveError::Failed),
            Self::Durable(durable) => durable.check_capacity(bytes, kind),
            Self::Quorum(quorum) => quorum.driver.replica().check_capacity(bytes, kind),
        }
    }

    /// The bytes of memory that the backend holds. A replica remembers producers while it follows, too.
    pub(super) fn held_bytes(&self) -> u64 {
        match self {
            Self::Memory(_) | Self::Durable(_) => self.core().held_bytes(),
            Self::Quorum(quorum) => quorum.driver.replica().held_bytes(),
        }
    }

    /// The size of a replica's replicated state; `None` for other backends.
    pub(super) fn replicated_size(&self) -> Option<StateSize> {
        match self {
            Self::Memory(_) | Self::Durable(_) => None,
            Self::Quorum(quorum) => Some(quorum.driver.replica().replicated_size()),
        }
    }

    /// See [`Shard::forget_producers`]. Each table of producers keeps about `keep` bytes.
    pub(super) fn forget_producers(&mut self, gone_before: Nanos, bytes: u64, keep: u64) {
        let excess = bytes.min(self.core().state_size().producers.saturating_sub(keep));
        match self {
            Self::Memory(memory) => memory.forget_producers(gone_before, excess),
            Self::Durable(durable) => durable.forget_producers(gone_before, excess),
            Self::Quorum(quorum) => quorum.driver.forget_producers(gone_before, bytes, keep),
        }
    }

    /// Whether further batches would only fill the outboxes for all followers, and be dropped there.
    pub(super) fn links_are_behind(&self) -> bool {
        matches!(self, Self::Quorum(quorum) if quorum.links_are_behind())
    }

    /// Whether the next leader has been sent the committed offsets of named subscriptions, and will get no later ones.
    pub(super) fn is_transferring(&self) -> bool {
        match self {
            Self::Memory(_) => false,
            Self::Durable(durable) => durable.is_sealed(),
            Self::Quorum(quorum) => quorum.driver.replica().is_transferring(),
        }
    }

    pub(super) fn on_log_event(&mut self, event: LogEvent<'_>) {
        match self {
            Self::Memory(_) => {}
            Self::Durable(durable) => durable.on_log_event(event),
            Self::Quorum(quorum) => quorum.driver.on_log_event(event),
        }
    }

    /// See [`felix_log::LogListener::summary`].
    pub(super) fn summary(&self) -> Vec<u8> {
        match self {
            Self::Memory(_) | Self::Durable(_) => self.core().summary(),
            Self::Quorum(quorum) => quorum.driver.replica().summary(),
        }
    }

    /// See [`felix_log::LogListener::may_remove_below`].
    pub(super) fn may_remove_below(&mut self, offset: Offset) -> bool {
        match self {
            Self::Memory(_) => true,
            Self::Durable(durable) => durable.may_remove_below(offset),
            Self::Quorum(quorum) => quorum.driver.may_remove_below(offset),
        }
    }

    /// See [`felix_log::LogListener::deleted_below`].
    pub(super) fn deleted_below(&self) -> Offset {
        match self {
            Self::Memory(_) | Self::Durable(_) => self.core().deleted().below,
            Self::Quorum(quorum) => quorum.driver.replica().deleted_below(),
        }
    }

    /// The named subscriptions, also in a follower.
    pub(super) fn names(&self) -> &NamedSubscriptions {
        match self {
            Self::Memory(_) | Self::Durable(_) => self.core().names(),
            Self::Quorum(quorum) => quorum.driver.replica().names(),
        }
    }

    /// See [`Shard::first_unfinished`].
    pub(super) fn first_unfinished(&self) -> Option<Offset> {
        match self {
            Self::Memory(_) | Self::Durable(_) => self.core().first_unfinished(),
            Self::Quorum(quorum) => quorum.driver.replica().first_unfinished(),
        }
    }

    /// The horizon of the last snapshot that this broker has completely.
    pub(super) fn horizon(&self) -> Offset {
        match self {
            Self::Memory(_) | Self::Durable(_) => self
                .core()
                .snapshot()
                .map_or(Offset::ZERO, |snapshot| snapshot.horizon()),
            Self::Quorum(quorum) => quorum.driver.replica().horizon(),
        }
    }

    /// The bytes of that snapshot.
    pub(super) fn snapshot_bytes(&self) -> u64 {
        match self {
            Self::Memory(_) | Self::Durable(_) => {
                self.core().snapshot().map_or(0, |snapshot| snapshot.bytes())
            }
            Self::Quorum(quorum) => quorum.driver.replica().snapshot_bytes(),
        }
    }

    /// See [`felix_replication::Replica::followers_lack_space`].
    pub(super) fn followers_lack_space(&self) -> bool {
        matches!(self, Self::Quorum(quorum) if quorum.driver.replica().followers_lack_space())
    }

    /// See [`Shard::bytes_beside_records`].
    pub(super) fn bytes_beside_records(&self, from: Offset, allowance: u64) -> u64 {
        match self {
            Self::Memory(_) | Self::Durable(_) => self.core().bytes_beside_records(from, allowance),
            Self::Quorum(quorum) => quorum.driver.replica().bytes_beside_records(from, allowance),
        }
    }

    /// Where the replicas of a quorum shard are.
    pub(super) const fn placement(&self) -> Option<&Placement> {
        match self {
            Self::Memory(_) | Self::Durable(_) => None,
            Self::Quorum(quorum) => Some(quorum.driver.replica().placement()),
        }
    }

    /// See [`Shard::share_group_bytes`].
    pub(super) fn share_group_bytes(&self, from: Offset) -> u64 {
        match self {
            Self::Memory(_) | Self::Durable(_) => self.core().share_group_bytes(from),
            Self::Quorum(quorum) => quorum.driver.replica().share_group_bytes(from),
        }
    }

    /// See [`felix_log::LogListener::is_committed`].
    pub(super) fn is_committed(&self, end: End) -> bool {
        match self {
            Self::Memory(_) | Self::Durable(_) => true,
            Self::Quorum(quorum) => quorum.driver.replica().is_committed(end),
        }
    }
}
