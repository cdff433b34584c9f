//! [`Job`]: a record that a member of a consumer group has to process, and the ways to settle it.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use felix_wire::{ErrorCode, ErrorKind, GroupKind, Nanos, is_within_retention};

use super::deliver_at::{MAX_POSTPONEMENT, delay_within_retention, time_until};
use super::settle_error::{self, SettleError};
use super::shared::Shared;
use super::state::{JobKey, Postponing, Request, Started, Verdict};
use crate::error::debug_is_display;
use crate::record::{self, Payload, Received};

/// The reasons for failures that the program has not reported.
const DROPPED: &str = "the job was dropped without being settled";
const PANICKED: &str = "the job's handler panicked";

/// A record that this member has to process. No method waits: the member's tasks send the outcome, and send it again after a lost
/// connection. [`Member::close`](crate::Member::close) waits until it is stored.
///
/// A job that is dropped, as by a panic, counts as [nacked](Self::nack). So does one that exceeds its
/// [ack timeout](crate::GroupBuilder::ack_timeout). A later ack still counts, but the record may be redelivered by then.
///
/// ```no_run
/// # use std::time::Duration;
/// # fn charge(_: &[u8]) -> Result<(), ()> { Ok(()) }
/// # fn example(job: felix_client::Job) {
/// match charge(&job.record().value) {
///     Ok(()) => job.ack(),
///     Err(_) if job.attempt() == 1 => job.nack_after(Duration::from_millis(100)),
///     Err(_) => job.nack(),
/// }
/// # }
/// ```
#[must_use = "a job that is dropped counts as failed, and is redelivered"]
pub struct Job {
    shared: Arc<Shared>,
    /// `None` once the job is settled.
    key: Option<JobKey>,
    record: Received,
    /// When the broker stored the record.
    stored_at: Nanos,
    attempt: u32,
    request: Option<Request>,
}

impl Job {
    pub(super) fn new(shared: Arc<Shared>, started: Started) -> Self {
        Self {
            shared,
            key: Some(started.key),
            record: started.record,
            stored_at: started.stored_at,
            attempt: started.attempt,
            request: started.request,
        }
    }

    /// The record.
    pub fn record(&self) -> &Received {
        &self.record
    }

    /// The record's shard.
    pub fn shard(&self) -> u32 {
        self.record.shard
    }

    /// The record's offset in its shard.
    pub fn offset(&self) -> u64 {
        self.record.offset
    }

    /// 1 plus the number of times that the record has failed.
    pub fn attempt(&self) -> u32 {
        self.attempt
    }

    /// Whether a failure of this job makes its record a [dead letter](crate::GroupBuilder::dead_letters).
    pub fn is_last_attempt(&self) -> bool {
        let is_last = |key| self.shared.update(|state| state.is_last_attempt(key));
        self.key.as_ref().is_some_and(is_last)
    }

    /// The time for which the publisher has [scheduled](crate::Record::deliver_at) the job, if any. A postponement does not change it.
    pub fn deliver_at(&self) -> Option<SystemTime> {
        self.record.deliver_at()
    }

    /// Whether a requester waits for a [reply](Self::reply).
    pub fn is_request(&self) -> bool {
        self.request.is_some()
    }

    /// When the requester stops waiting for the reply; `None` unless the record is a request. The time that the request and the
    /// reply spend in the network is not deducted.
    pub fn deadline(&self) -> Option<Instant> {
        self.request.map(|request| request.deadline)
    }

    /// Acknowledges the record, so that it is not delivered again. The requester of a request gets no reply, and times out.
    pub fn ack(mut self) {
        self.settle(Verdict::Ack);
    }

    /// Reports a failure. The record is redelivered after the group's backoff, which by default grows from 1 s to 1 min.
    pub fn nack(mut self) {
        self.fail(None, None);
    }

    /// Reports a failure like [`nack`](Self::nack). `felix groups show` prints the `reason`. If this was the record's last attempt, its
    /// [dead letter](crate::GroupBuilder::dead_letters) gets up to 400 bytes of it.
    pub fn nack_with_reason(mut self, reason: &str) {
        self.fail(None, Some(reason));
    }

    /// Reports a failure. The record is redelivered after `delay`, which may be zero. If the stream's retention would have removed it
    /// by then, it comes earlier: when it has reached nine tenths of the retention's age.
    pub fn nack_after(mut self, delay: Duration) {
        self.fail(Some(self.within_retention(delay)), None);
    }

    /// Reports a failure with the delay of [`nack_after`](Self::nack_after), and the reason of
    /// [`nack_with_reason`](Self::nack_with_reason).
    pub fn nack_after_with_reason(mut self, delay: Duration, reason: &str) {
        self.fail(Some(self.within_retention(delay)), Some(reason));
    }

    fn fail(&mut self, delay: Option<Duration>, reason: Option<&str>) {
        if let Some(key) = self.key.take() {
            self.shared.update(|state| state.fail(key, delay, reason));
        }
    }

    fn within_retention(&self, delay: Duration) -> Duration {
        self.retention().map_or(delay, |retention| {
            delay_within_retention(delay, self.age(), retention)
        })
    }

    /// Returns the record to the group at once. That does not count as a failure.
    pub fn release(mut self) {
        self.settle(Verdict::Release);
    }

    /// Returns the record to the group until a time, at most 49 days from now. That does not count as a failure, and the record holds
    /// up no other. The time has to come before the record reaches the age of the stream's retention.
    ///
    /// Ordered groups and responders cannot postpone. Neither can a group that has 100,000 postponed jobs in the job's shard, or
    /// fewer if the broker's memory for them is used up. After an error the job is not settled: get it back with
    /// [`SettleError::into_job`].
    pub fn postpone(mut self, until: SystemTime) -> Result<(), SettleError> {
        let delay = time_until(until);
        let of_shard = |key| self.shared.update(|state| state.postponing(key));
        let postponing = self.key.as_ref().map(of_shard).unwrap_or_default();
        let reason = if self.shared.kind != GroupKind::Shared {
            settle_error::Reason::NotShared
        } else if let Err(reason) = self.check_kept_until(until) {
            reason
        } else if delay > MAX_POSTPONEMENT {
            settle_error::Reason::TooDistant
        } else if postponing == Postponing::NotOffered {
            settle_error::Reason::NotOffered
        } else if postponing == Postponing::AtLimit {
            settle_error::Reason::TooManyPostponed
        } else {
            self.settle(Verdict::Postpone(Instant::now() + delay));
            return Ok(());
        };
        Err(SettleError::new(self, reason))
    }

    /// The age at which retention removes the record, if the shard has told one.
    fn retention(&self) -> Option<Duration> {
        let key = self.key.as_ref()?;
        self.shared.update(|state| state.retention_of(key))
    }

    /// The time since the record was stored.
    fn age(&self) -> Duration {
        Duration::from_nanos(record::now().0.saturating_sub(self.stored_at.0))
    }

    /// Fails if retention may remove the record before `until`.
    fn check_kept_until(&self, until: SystemTime) -> Result<(), settle_error::Reason> {
        let Some(age) = self.retention() else {
            return Ok(());
        };
        let nanos = until.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
        if is_within_retention(Nanos(nanos.try_into().unwrap_or(u64::MAX)), self.stored_at, age) {
            return Ok(());
        }
        Err(settle_error::Reason::BeyondRetention {
            retention_seconds: age.as_secs(),
            seconds_left: age.saturating_sub(self.age()).as_secs(),
        })
    }

    /// Has the broker make the record a [dead letter](crate::GroupBuilder::dead_letters) at once. Its header gets up to 400 bytes of
    /// `reason`. If the letter cannot be stored, the job comes again.
    ///
    /// It fails if the group has no dead-letter stream. The job is then not settled: get it back with [`SettleError::into_job`].
    pub fn reject(mut self, reason: &str) -> Result<(), SettleError> {
        if !self.shared.update(|state| state.has_dead_letters()) {
            return Err(SettleError::new(self, settle_error::Reason::NoDeadLetters));
        }
        self.settle(Verdict::reject(self.attempt, reason));
        Ok(())
    }

    /// Gives the job at least `time` from now before it times out. This has no effect once it has timed out.
    pub fn extend(&self, time: Duration) {
        if let Some(key) = &self.key {
            let now = Instant::now();
            self.shared.update(|state| state.extend(key, time, now));
        }
    }

    /// Sends `value` to the requester, and acknowledges the request. After an error the job is not settled: get it back with
    /// [`ReplyError::into_job`].
    pub fn reply<'a>(mut self, value: impl Into<Payload<'a>>) -> Result<(), ReplyError> {
        let value = value.into();
        let reason = match self.request.map(|request| request.max_reply_bytes) {
            None => Reason::NotARequest,
            Some(limit) if value.len() > limit as usize => Reason::TooLarge {
                bytes: value.len(),
                limit,
            },
            Some(_) => {
                self.settle(Verdict::Reply(match value {
                    Payload::Borrowed(bytes) => Bytes::copy_from_slice(bytes),
                    Payload::Vec(bytes) => bytes.into(),
                    Payload::Shared(bytes) => bytes,
                }));
                return Ok(());
            }
        };
        let job = Box::new(self);
        Err(ReplyError { job, reason })
    }

    fn settle(&mut self, verdict: Verdict) {
        if let Some(key) = self.key.take() {
            self.shared.update(|state| state.settle(key, verdict));
        }
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        if self.key.is_some() {
            let reason = if std::thread::panicking() {
                PANICKED
            } else {
                DROPPED
            };
            self.fail(None, Some(reason));
        }
    }
}

impl std::fmt::Debug for Job {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Job")
            .field("record", &self.record)
            .field("attempt", &self.attempt)
            .finish_non_exhaustive()
    }
}

/// Why a reply was not sent. The error holds the job, which is nacked if it is dropped with the error.
#[derive(thiserror::Error)]
#[error("{reason}")]
pub struct ReplyError {
    job: Box<Job>,
    reason: Reason,
}

debug_is_display!(ReplyError);

#[derive(Debug, thiserror::Error)]
enum Reason {
    #[error(
        "the record is not a request, so nobody waits for a reply; check is_request(), and ack() the job instead"
    )]
    NotARequest,
    #[error(
        "the reply has {bytes} bytes, and the broker takes {limit}; reply with less, or raise its max_record_bytes"
    )]
    TooLarge { bytes: usize, limit: u32 },
}

impl ReplyError {
    /// The job, which is still to be settled.
    pub fn into_job(self) -> Job {
        *self.job
    }

    /// The code with which the broker would have refused the reply.
    pub fn code(&self) -> ErrorCode {
        match self.reason {
            Reason::NotARequest => ErrorCode::NotARequest,
            Reason::TooLarge { .. } => ErrorCode::RecordTooLarge,
        }
    }

    /// Whether to retry.
    pub fn kind(&self) -> ErrorKind {
        self.code().kind()
    }
}
