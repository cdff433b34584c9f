//! The named subscriptions of one shard. Each change is a control batch in the shard's log, and its caller waits until that is synced.

use felix_core::{Claim, NAMED_SUBSCRIPTION_BYTES, NameRefusal, NameStart, NamedSubscriptions, Shard};
use felix_wire::{Generation, IncomingBatch, Nanos, Offset, SubscriptionName};

use super::{
    ShardHandle,
    control_state::{ControlStateError, append_control, was_appended},
};

/// The control batch for a change, or `None` if nothing has to change.
type Prepared = Result<Option<IncomingBatch>, ControlStateError>;

/// The outcome of a request for a new generation.
pub(crate) enum Takeover {
    Done(Claim),
    /// This generation holds the name, and does not lie below the request's limit.
    Refused(Generation),
}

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
    ) -> Result<Claim, ControlStateError> {
        Ok(self.lock()?.core().names().held_by(name, generation)?)
    }

    /// Waits until `generation` no longer holds a named subscription, and returns why.
    pub(crate) async fn claim_lost(
        &self,
        name: &SubscriptionName,
        generation: Generation,
    ) -> ControlStateError {
        loop {
            let changed = self.slot.signals.claims.notified();
            match self.held_by(name, generation) {
                Ok(_) => changed.await,
                Err(refusal) => return refusal,
            }
        }
    }

    /// Gives a named subscription to a claim that shard 0 has issued. If the subscription is new, it begins at `start`.
    pub(crate) async fn claim_subscription(
        &self,
        name: &SubscriptionName,
        claim: Claim,
        start: NameStart,
        now: Nanos,
    ) -> Result<(), ControlStateError> {
        let prepare = |core: &Shard| {
            self.check_memory_for(core.names(), name)?;
            Ok(core.names().prepare_claim(name, claim, start, now)?)
        };
        self.change_holder(prepare, now).await
    }

    /// Gives a named subscription to a new claim, in shard 0; see [`NamedSubscriptions::check_takeover`] for the `limit`. A refusal
    /// waits for the sync too: after a crash, a generation that was not synced could be issued again, below the subscriber's next limit.
    pub(crate) async fn take_over_subscription(
        &self,
        name: &SubscriptionName,
        limit: Generation,
        start: NameStart,
        now: Nanos,
    ) -> Result<Takeover, ControlStateError> {
        let mut outcome = None;
        let prepare = |core: &Shard| {
            let names = core.names();
            if names.check_takeover(name, limit).is_err() {
                outcome = names.claim(name).map(|held| Takeover::Refused(held.generation));
                return Ok(None);
            }
            self.check_memory_for(names, name)?;
            let (claim, batch) = names.prepare_takeover(name, core.end(), start, now)?;
            outcome = Some(Takeover::Done(claim));
            Ok(batch)
        };
        self.change_holder(prepare, now).await?;
        Ok(outcome.ok_or(NameRefusal::Unknown)?)
    }

    fn check_memory_for(
        &self,
        names: &NamedSubscriptions,
        name: &SubscriptionName,
    ) -> Result<(), ControlStateError> {
        if names.claim(name).is_none() && !self.slot.memory.fits_control_state(NAMED_SUBSCRIPTION_BYTES) {
            return Err(ControlStateError::NoMemory);
        }
        Ok(())
    }

    /// Deletes the named subscription that the generation `created` has made, if the shard still has it.
    pub(crate) async fn delete_subscription(
        &self,
        name: &SubscriptionName,
        created: Generation,
        now: Nanos,
    ) -> Result<(), ControlStateError> {
        self.change_holder(|core| Ok(core.names().prepare_deletion(name, created, now)), now)
            .await
    }

    /// See [`Shard::commit_offset`].
    pub(crate) fn commit(
        &self,
        name: &SubscriptionName,
        generation: Generation,
        offset: Offset,
    ) -> Result<(), ControlStateError> {
        self.lock()?.update(|backend| {
            backend.client_access().commit_offset(name, generation, offset)?;
            // This is checked afterwards, because a move may have sent the offsets to another broker a moment before.
            if backend.is_transferring() {
                return Err(ControlStateError::NotLeader);
            }
            Ok(())
        })
    }

    /// Makes a change and waits until it is synced, even if an earlier request has appended it.
    async fn change_holder(
        &self,
        mut prepare: impl FnMut(&Shard) -> Prepared,
        now: Nanos,
    ) -> Result<(), ControlStateError> {
        self.until(|| self.try_append(&mut prepare, now)).await?;
        self.slot.signals.claims.notify_waiters();
        self.control_synced().await
    }

    /// Prepares and appends a control batch under one lock. Returns false if there is no space yet.
    fn try_append(
        &self,
        prepare: impl FnOnce(&Shard) -> Prepared,
        now: Nanos,
    ) -> Result<bool, ControlStateError> {
        self.check_log()?;
        let locked = self.lock()?;
        let Some(batch) = prepare(locked.core())? else {
            return Ok(true);
        };
        was_appended(locked.update(|backend| append_control(backend, batch, now)))
    }
}
