//! [`SettleError`]: why a job could not be postponed or rejected.

use felix_wire::{ErrorCode, ErrorKind};

use super::job::Job;
use crate::error::debug_is_display;

/// Why a job was not postponed or rejected. The error holds the job, which is nacked if it is dropped with the error.
#[derive(thiserror::Error)]
#[error("{reason}")]
pub struct SettleError {
    job: Box<Job>,
    reason: Reason,
}

debug_is_display!(SettleError);

#[derive(Debug, thiserror::Error)]
pub(super) enum Reason {
    #[error(
        "an ordered group or a responder cannot postpone a job; nack it with a delay, or use a shared group"
    )]
    NotShared,
    #[error(
        "the brokers cannot postpone jobs while they hold older formats; remove hold_formats_at (spec.holdFormatsAt in Kubernetes)"
    )]
    NotOffered,
    #[error(
        "the broker has no memory for more postponed jobs of this group in this shard; publish the record again with deliver_at, \
         which waits on disk, and ack this job"
    )]
    TooManyPostponed,
    #[error("until is more than 49 days away; give an earlier time, and postpone the job again then")]
    TooDistant,
    #[error(
        "the group has no dead-letter stream to reject a job to; declare one, or open the member with dead_letters"
    )]
    NoDeadLetters,
    #[error(
        "until is not within the stream's retention of {retention_seconds} s, which removes this record in {seconds_left} s; give an earlier time, raise retention.age, or publish the record again with deliver_at"
    )]
    BeyondRetention {
        retention_seconds: u64,
        seconds_left: u64,
    },
}

impl SettleError {
    pub(super) fn new(job: Job, reason: Reason) -> Self {
        let job = Box::new(job);
        Self { job, reason }
    }

    /// The job, which is still to be settled.
    pub fn into_job(self) -> Job {
        *self.job
    }

    /// The code with which the broker would have refused it, if the broker has a say.
    pub fn code(&self) -> Option<ErrorCode> {
        match self.reason {
            Reason::BeyondRetention { .. } => Some(ErrorCode::BeyondRetention),
            Reason::NotShared => Some(ErrorCode::GroupKindMismatch),
            Reason::NotOffered => Some(ErrorCode::UpgradeInProgress),
            Reason::TooManyPostponed => Some(ErrorCode::Overloaded),
            Reason::TooDistant | Reason::NoDeadLetters => None,
        }
    }

    /// Whether to retry.
    pub fn kind(&self) -> ErrorKind {
        if matches!(self.reason, Reason::TooManyPostponed) {
            return ErrorKind::Retry;
        }
        ErrorKind::DoNotRetry
    }
}
