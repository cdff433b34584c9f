//! Stores the control state of one shard, its named subscriptions and its groups, as control batches in the shard's log.

use felix_core::NameRefusal;
use felix_log::{ReserveError, ShardState};
use felix_wire::{ErrorCode, IncomingBatch, Nanos};

use super::{Ended, ShardHandle};
use crate::shards::backend::Backend;

/// Why a request about a named subscription or a group has failed.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[allow(missing_docs, reason = "each has its message")]
pub enum ControlStateError {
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

impl ControlStateError {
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

/// What a former leader knows of the control state is out of date, and a client would take its refusal as final.
impl From<Ended> for ControlStateError {
    fn from(ended: Ended) -> Self {
        match ended {
            Ended::Incarnation => NameRefusal::Unknown.into(),
            Ended::Term => Self::NotLeader,
        }
    }
}

impl ShardHandle {
    /// Appends the committed offsets and the groups that are due. Returns false if the log has to reserve space first.
    pub(crate) fn try_write_control_state(&self, now: Nanos) -> Result<bool, ControlStateError> {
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

    /// Appends the committed offsets and the groups that are due, as soon as the log has space.
    pub(crate) async fn write_control_state(&self, now: Nanos) -> Result<(), ControlStateError> {
        self.until(|| self.try_write_control_state(now)).await
    }

    /// Like [`Self::write_control_state`], and waits for the sync.
    pub(crate) async fn store_control_state(&self, now: Nanos) -> Result<(), ControlStateError> {
        self.write_control_state(now).await?;
        self.control_synced().await
    }

    /// Fails unless the shard has a log that is open and works.
    pub(crate) fn check_log(&self) -> Result<(), ControlStateError> {
        let log = self.disk_log().ok_or(ControlStateError::NotDurable)?;
        self.check_served()?;
        match log.state() {
            ShardState::Opening => Err(ControlStateError::Opening),
            ShardState::Open | ShardState::Full => Ok(()),
            // A replica whose log has failed is about to transfer the leadership.
            ShardState::Failed if log.is_replicated() => Err(ControlStateError::NotLeader),
            ShardState::Failed | ShardState::Unreadable => Err(ControlStateError::Failed),
        }
    }

    /// Waits until all control batches that were appended are synced.
    pub(super) async fn control_synced(&self) -> Result<(), ControlStateError> {
        let end = self.lock()?.core().control_written_to();
        // A failed log is truncated at its tail, which would look as if the change were synced.
        self.until(|| {
            self.check_log()?;
            Ok(self.tail()? >= end)
        })
        .await
    }

    /// Repeats an attempt after each sync or change of the log's capacity, until it succeeds.
    pub(super) async fn until(
        &self,
        mut attempt: impl FnMut() -> Result<bool, ControlStateError>,
    ) -> Result<(), ControlStateError> {
        self.until_some(|| Ok(attempt()?.then_some(()))).await
    }

    /// Like [`Self::until`], for an attempt that has a result.
    pub(super) async fn until_some<T>(
        &self,
        mut attempt: impl FnMut() -> Result<Option<T>, ControlStateError>,
    ) -> Result<T, ControlStateError> {
        loop {
            let synced = self.readers().notified();
            let room_or_failure = self.publishers().notified();
            if let Some(result) = attempt()? {
                return Ok(result);
            }
            tokio::select! {
                () = synced => {}
                () = room_or_failure => {}
            }
        }
    }
}

pub(super) fn append_control(
    backend: &mut Backend,
    batch: IncomingBatch,
    now: Nanos,
) -> Result<(), ReserveError> {
    if !backend.core().can_append_control() {
        return Err(ReserveError::Pending);
    }
    backend.append_control(batch, now)
}

/// False if there is no space yet.
pub(super) const fn was_appended(outcome: Result<(), ReserveError>) -> Result<bool, ControlStateError> {
    match outcome {
        Ok(()) => Ok(true),
        Err(ReserveError::Pending) => Ok(false),
        Err(ReserveError::Full) => Err(ControlStateError::Full),
        Err(ReserveError::Failed) => Err(ControlStateError::Failed),
    }
}
