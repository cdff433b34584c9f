//! The named subscriptions of one shard. Each change is a control batch in the shard's log, and its caller waits until that is synced.

use felix_core::{Claim, NAMED_SUBSCRIPTION_BYTES, NameRefusal, NamedSubscriptions, Shard};
use felix_log::{ReserveError, ShardState};
use felix_wire::{ErrorCode, Generation, IncomingBatch, Nanos, Offset, SubscriptionName};

use super::{Ended, ShardHandle};
use crate::shards::backend::Backend;

/// Why a request about a named subscription has failed.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum NamedSubscriptionError {
    #[error(transparent)]
    Refused(#[from] NameRefusal),
    #[error("a memory stream keeps no positions; use a stream of class durable, or subscribe without a name")]
    NotDurable,
    #[error(
        "the broker has no memory for another name; delete one with the admin API, or give the broker more memory"
    )]
    NoMemory,
    #[error("the log is still being opened; try again")]
    Opening,
    #[error("the shard is getting another leader; try again")]
    NotLeader,
    #[error("the disk is full; free some space, or shorten the retention of a stream")]
    Full,
    #[error("the log has failed and stores no positions; check the disk and restart the broker")]
    Failed,
}

impl NamedSubscriptionError {
    pub(crate) const fn code(self) -> ErrorCode {
        match self {
            Self::Refused(refusal) => refusal.code(),
            Self::NotDurable => ErrorCode::NameNotAllowed,
            Self::NoMemory => ErrorCode::TooManyNames,
            Self::Opening | Self::NotLeader => ErrorCode::NotLeader,
            Self::Full => ErrorCode::StorageFull,
            Self::Failed => ErrorCode::LogFailed,
        }
    }
}

/// What a former leader knows of named subscriptions is out of date, and a client would take its refusal as final.
impl From<Ended> for NamedSubscriptionError {
    fn from(ended: Ended) -> Self {
        match ended {
            Ended::Incarnation => NameRefusal::Unknown.into(),
            Ended::Term => Self::NotLeader,
        }
    }
}

/// The control batch for a change, or `None` if nothing has to change.
type Prepared = Result<Option<IncomingBatch>, NamedSubscriptionError>;

impl ShardHandle {
    /// Reads the named subscriptions and the shard's tail. Once the term is over, there are none and the tail is 0.
    pub(crate) fn with_named_subscriptions<T>(
        &self,
        read: impl FnOnce(&NamedSubscriptions, Offset) -> T,
    ) -> T {
        match self.lock() {
            Ok(locked) => read(locked.core().names(), locked.core().tail()),
            Err(_) => read(&NamedSubscriptions::default(), Offset::ZERO),
        }
    }

    /// The claim on a named subscription, if `generation` holds it.
    pub(crate) fn held_by(
        &self,
        name: &SubscriptionName,
        generation: Generation,
    ) -> Result<Claim, NamedSubscriptionError> {
        Ok(self.lock()?.core().names().held_by(name, generation)?)
    }

    /// Waits until `generation` no longer holds a named subscription, and returns why.
    pub(crate) async fn claim_lost(
        &self,
        name: &SubscriptionName,
        generation: Generation,
    ) -> NamedSubscriptionError {
        loop {
            let changed = self.slot.signals.claims.notified();
            match self.held_by(name, generation) {
                Ok(_) => changed.await,
                Err(refusal) => return refusal,
            }
        }
    }

    /// Gives a named subscription to the claim that shard 0 has `granted`, or in shard 0 to a new claim. If the subscription is new,
    /// its committed offset is `start`.
    pub(crate) async fn claim_subscription(
        &self,
        name: &SubscriptionName,
        granted: Option<Claim>,
        start: Offset,
        now: Nanos,
    ) -> Result<Claim, NamedSubscriptionError> {
        let mut taken = granted;
        let prepare = |core: &Shard| {
            let names = core.names();
            if names.claim(name).is_none() && !self.slot.memory.fits_control_state(NAMED_SUBSCRIPTION_BYTES) {
                return Err(NamedSubscriptionError::NoMemory);
            }
            if let Some(claim) = granted {
                return Ok(names.prepare_claim(name, claim, start, now)?);
            }
            let (claim, batch) = names.prepare_takeover(name, core.end(), start, now)?;
            taken = Some(claim);
            Ok(batch)
        };
        self.change_holder(prepare, now).await?;
        Ok(taken.ok_or(NameRefusal::Unknown)?)
    }

    /// Deletes the named subscription that the generation `created` has made, if the shard still has it.
    pub(crate) async fn delete_subscription(
        &self,
        name: &SubscriptionName,
        created: Generation,
        now: Nanos,
    ) -> Result<(), NamedSubscriptionError> {
        self.change_holder(|core| Ok(core.names().prepare_deletion(name, created, now)), now)
            .await
    }

    /// See [`Shard::commit_offset`].
    pub(crate) fn commit(
        &self,
        name: &SubscriptionName,
        generation: Generation,
        offset: Offset,
    ) -> Result<(), NamedSubscriptionError> {
        self.lock()?.update(|backend| {
            backend.client_access().commit_offset(name, generation, offset)?;
            // This is checked afterwards, because a move may have sent the offsets to another broker a moment before.
            if backend.is_transferring() {
                return Err(NamedSubscriptionError::NotLeader);
            }
            Ok(())
        })
    }

    /// Appends the committed offsets and the groups that are due. Returns false if the log has to reserve space first.
    pub(crate) fn try_write_committed_offsets(&self, now: Nanos) -> Result<bool, NamedSubscriptionError> {
        self.check_log()?;
        // Large groups take several batches. Nothing becomes due under the lock, so the loop ends.
        let appended = self.lock()?.update(|backend| {
            while let Some(batch) = backend.core().due_control_batch(now) {
                append_control(backend, batch, now)?;
            }
            Ok(())
        });
        was_appended(appended)
    }

    /// Appends the committed offsets that are due, as soon as the log has space.
    pub(crate) async fn write_committed_offsets(&self, now: Nanos) -> Result<(), NamedSubscriptionError> {
        self.until(|| self.try_write_committed_offsets(now)).await
    }

    /// Fails unless the shard has a log that is open and works.
    pub(crate) fn check_log(&self) -> Result<(), NamedSubscriptionError> {
        let log = self.disk_log().ok_or(NamedSubscriptionError::NotDurable)?;
        self.check_served()?;
        match log.state() {
            ShardState::Opening => Err(NamedSubscriptionError::Opening),
            ShardState::Open | ShardState::Full => Ok(()),
            // Its replica is about to transfer the leadership.
            ShardState::Failed if log.is_replicated() => Err(NamedSubscriptionError::NotLeader),
            ShardState::Failed | ShardState::Unreadable => Err(NamedSubscriptionError::Failed),
        }
    }

    /// Makes a change and waits until it is synced, even if an earlier request has appended it.
    async fn change_holder(
        &self,
        mut prepare: impl FnMut(&Shard) -> Prepared,
        now: Nanos,
    ) -> Result<(), NamedSubscriptionError> {
        self.until(|| self.try_append(&mut prepare, now)).await?;
        self.slot.signals.claims.notify_waiters();
        self.control_synced().await
    }

    /// Waits until all control batches that were appended are synced.
    pub(super) async fn control_synced(&self) -> Result<(), NamedSubscriptionError> {
        let end = self.lock()?.core().control_written_to();
        // A failed log is truncated at its tail, which would look as if the change were synced.
        self.until(|| self.check_log().map(|()| self.tail() >= end)).await
    }

    /// Prepares and appends a control batch under one lock. Returns false if there is no space yet.
    fn try_append(
        &self,
        prepare: impl FnOnce(&Shard) -> Prepared,
        now: Nanos,
    ) -> Result<bool, NamedSubscriptionError> {
        self.check_log()?;
        let locked = self.lock()?;
        let Some(batch) = prepare(locked.core())? else {
            return Ok(true);
        };
        was_appended(locked.update(|backend| append_control(backend, batch, now)))
    }

    /// Repeats an attempt after each sync or change of the log's capacity, until it succeeds.
    async fn until(
        &self,
        mut attempt: impl FnMut() -> Result<bool, NamedSubscriptionError>,
    ) -> Result<(), NamedSubscriptionError> {
        loop {
            let (synced, room_or_failure) = (self.readers().notified(), self.publishers().notified());
            if attempt()? {
                return Ok(());
            }
            tokio::select! {
                () = synced => {}
                () = room_or_failure => {}
            }
        }
    }
}

fn append_control(backend: &mut Backend, batch: IncomingBatch, now: Nanos) -> Result<(), ReserveError> {
    if !backend.core().can_append_control() {
        return Err(ReserveError::Pending);
    }
    backend.append_control(batch, now)
}

/// False if there is no space yet.
const fn was_appended(outcome: Result<(), ReserveError>) -> Result<bool, NamedSubscriptionError> {
    match outcome {
        Ok(()) => Ok(true),
        Err(ReserveError::Pending) => Ok(false),
        Err(ReserveError::Full) => Err(NamedSubscriptionError::Full),
        Err(ReserveError::Failed) => Err(NamedSubscriptionError::Failed),
    }
}
