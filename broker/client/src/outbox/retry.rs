//! What becomes of batches that the broker has answered, refused, or not answered in time, and how they are sent again.

use std::time::{Duration, Instant};

use felix_wire::{
    AckEntry, ErrorCode, ErrorKind, Incarnation, MAX_UNACKED_BATCHES, Origin, ProducerEpoch, Refusal,
    Sequence,
};

use super::decision::{Progress, RetryDecision};
use super::{Open, Outbox, Sealed};
use crate::error::PublishError;

/// While nothing can be sent, a batch takes records for this part of the delivery time-out: all its records are given up together
/// with its first one.
pub(crate) const LINGER_DIVISOR: u32 = 32;

/// Batches that gather for a whole delivery time-out leave half of the room to others.
const _: () = assert!(LINGER_DIVISOR as usize * 2 <= MAX_UNACKED_BATCHES);

/// Why a record was given up that never left.
const NOT_IN_TIME: &str = "the broker took nothing of it within the delivery time-out";

/// What the publisher has to do after an answer.
#[derive(Debug)]
pub(crate) enum Next {
    /// Go on.
    Continue,
    /// Open a new stream, in the present epoch.
    Reopen,
    /// End: the publisher is finished.
    Stop(PublishError),
}

impl Outbox {
    /// Takes the broker's answer to the oldest batch.
    pub(crate) fn answer(&mut self, entry: AckEntry) -> Next {
        if self.sealed.len() <= self.unwritten.len() {
            // The broker has answered a batch that it cannot have.
            return Next::Stop(refused(ErrorCode::ProtocolViolation.into()));
        }
        match entry {
            Ok(ack) => {
                self.shard_error = None;
                if let Some(sealed) = self.pop() {
                    sealed.ack.stored(ack.base_offset, ack.reached);
                }
                Next::Continue
            }
            Err(refusal) => self.refuse(refusal),
        }
    }

    /// Notes why the broker has refused a batch or the publisher.
    pub(crate) fn record_refusal(&mut self, code: ErrorCode) {
        self.shard_error = matches!(
            code,
            ErrorCode::StorageFull | ErrorCode::LogFailed | ErrorCode::NotLeader
        )
        .then_some(code);
    }

    /// Notes that the broker has ended the stream with `Forbidden`. It has answered all that it took, so the rest is not stored, unless
    /// it was sent on an earlier stream too.
    pub(crate) fn revoked(&mut self) -> Next {
        for sealed in &mut self.sealed {
            if sealed.progress == Progress::Sent {
                sealed.progress = Progress::Held;
            }
        }
        Next::Stop(refused(ErrorCode::Forbidden.into()))
    }

    fn refuse(&mut self, refusal: Refusal) -> Next {
        self.record_refusal(refusal.code);
        let progress = self
            .sealed
            .front()
            .map_or(Progress::Held, |oldest| oldest.progress);
        let error = refused(refusal);
        match RetryDecision::of(refusal.code, progress) {
            RetryDecision::Stop => return Next::Stop(error),
            RetryDecision::NextEpoch => self.restart_epoch(Progress::SentBefore, &error),
            RetryDecision::SendAgain => {}
            RetryDecision::Hold => {
                // Those behind it stay sent: once it is stored, the broker may still read them from this stream.
                if let Some(oldest) = self.sealed.front_mut() {
                    oldest.progress = Progress::Held;
                }
            }
            RetryDecision::FailAllUnknown => self.end_epoch(&outcome_unknown(&error)),
            // No batch was refused before, so the broker lacks acknowledged ones, as after a restored backup. It would refuse every
            // further number of this epoch.
            RetryDecision::Fail if refusal.code == ErrorCode::SequenceGap && self.rewind.is_none() => {
                self.end_epoch(&error)
            }
            RetryDecision::Fail => {
                self.fail_oldest(error, true);
                return Next::Continue;
            }
            RetryDecision::FailStored => {
                self.fail_oldest(error, false);
                return Next::Continue;
            }
        }
        Next::Reopen
    }

    /// Fails the oldest batch alone. With `rewinds`, a later batch takes its number, once the broker has refused all that was sent
    /// behind it.
    fn fail_oldest(&mut self, error: PublishError, rewinds: bool) {
        let Some(sealed) = self.pop() else { return };
        if rewinds {
            self.rewind.get_or_insert_with(|| sealed.batch.origin().sequence);
        }
        sealed.fail(error);
        if self.sealed.is_empty() {
            self.take_up_rewind();
        }
    }

    /// Takes the oldest batch out, because it is answered or given up.
    fn pop(&mut self) -> Option<Sealed> {
        let sealed = self.sealed.pop_front()?;
        self.sealed_bytes -= sealed.batch.frame().len();
        self.completed += 1;
        Some(sealed)
    }

    fn take_up_rewind(&mut self) {
        if let Some(sequence) = self.rewind.take() {
            self.next_sequence = sequence;
        }
    }

    /// Notes that the broker has opened the publisher on a new stream, so that all unanswered batches are sent again, byte for byte.
    ///
    /// If the stream has begun a new life, nobody knows what became of batches that were sent. The rest belongs to a new epoch, for which
    /// the publisher must be opened again.
    pub(crate) fn opened(&mut self, incarnation: Incarnation) -> Next {
        if incarnation != self.incarnation {
            self.incarnation = incarnation;
            if self.rewind.is_some() {
                self.end_epoch(&PublishError::NewIncarnation);
            } else {
                self.restart_epoch(Progress::Sent, &PublishError::NewIncarnation);
            }
            return Next::Reopen;
        }
        if self.rewind.is_some() {
            // The broker stores nothing that was sent behind a refused batch. But it may still read these batches from the former stream,
            // and would take them for new ones with the same numbers. So the numbers are not used again.
            self.end_epoch(&refused(ErrorCode::SequenceGap.into()));
            return Next::Continue;
        }
        for sealed in &mut self.sealed {
            if sealed.progress == Progress::Sent {
                sealed.progress = Progress::SentBefore;
            }
        }
        self.unwritten.clear();
        self.unwritten
            .extend(self.sealed.iter().map(|sealed| sealed.batch.frame().clone()));
        Next::Continue
    }

    /// When [`expire`](Self::expire) has something to do next.
    pub(crate) fn deadline(&self, delivery_timeout: Duration) -> Option<Instant> {
        let sealed = self.sealed.front().map(|sealed| sealed.since + delivery_timeout);
        let open = self.open.as_ref().filter(|_| self.may_seal());
        let open = open.map(|open| open.since + delivery_timeout / LINGER_DIVISOR);
        sealed.into_iter().chain(open).min()
    }

    /// Gives up batches that have waited longer than `delivery_timeout`. Batches that were sent behind them are given up too, because their
    /// numbers follow. Returns whether that happened: then the publisher must be opened again, for a new epoch.
    ///
    /// Also seals the open batch when it has taken records for long enough. `connect_error` says what keeps the broker away, if it is known.
    pub(crate) fn expire(
        &mut self,
        now: Instant,
        delivery_timeout: Duration,
        connect_error: impl FnOnce() -> Option<String>,
    ) -> bool {
        let has_lingered = |open: &Open| open.since + delivery_timeout / LINGER_DIVISOR <= now;
        if self.open.as_ref().is_some_and(has_lingered) {
            // Where there is no room for another sealed batch, older ones have to be answered or given up first.
            self.seal().ok();
        }
        let is_late = |since: Instant| since + delivery_timeout <= now;
        if !self.sealed.front().is_some_and(|oldest| is_late(oldest.since)) {
            return false;
        }
        let (not_stored, unanswered) = self.errors_of_late(delivery_timeout, connect_error());
        // The broker stores nothing behind a batch that it does not have.
        let none_is_stored = self
            .sealed
            .front()
            .is_some_and(|oldest| oldest.progress == Progress::Held);
        while let Some(oldest) = self.sealed.front() {
            let may_be_stored = !none_is_stored && oldest.progress != Progress::Held;
            let error = match (may_be_stored, is_late(oldest.since)) {
                (false, false) => break,
                (false, true) => not_stored.clone(),
                (true, true) if self.shard_error.is_none() => unanswered.clone(),
                (true, _) => outcome_unknown(&unanswered),
            };
            if let Some(sealed) = self.pop() {
                sealed.fail(error);
            }
        }
        if self.is_idle() {
            self.shard_error = None;
        }
        self.renumber();
        true
    }

    /// Why late records are given up: those that are not stored, and those that may be.
    fn errors_of_late(
        &self,
        delivery_timeout: Duration,
        connect_error: Option<String>,
    ) -> (PublishError, PublishError) {
        let shard_error = self.shard_error.map(|code| refused(code.into()));
        let not_stored = match (connect_error, &shard_error) {
            (Some(connect_error), _) => not_sent(&format!("{NOT_IN_TIME}: {connect_error}")),
            (None, Some(shard_error)) if shard_error.kind() == ErrorKind::Retry => shard_error.clone(),
            (None, Some(shard_error)) => not_sent(&format!("{NOT_IN_TIME}: {shard_error}")),
            (None, None) => not_sent(NOT_IN_TIME),
        };
        (
            not_stored,
            shard_error.unwrap_or(PublishError::TimedOut {
                waited: delivery_timeout,
            }),
        )
    }

    /// Fails everything that is held: with `error` what never left, and as unknown what was sent.
    pub(crate) fn fail_all(&mut self, error: &PublishError) {
        let code = ErrorCode::Fenced;
        let is_fenced = matches!(error, PublishError::Refused { code: actual, .. } if *actual == code);
        let of_sent = |progress| {
            // A broker that fences the publisher has refused what it was sent last, but says nothing of earlier tries.
            if is_fenced && progress == Progress::Sent {
                error.clone()
            } else {
                outcome_unknown(error)
            }
        };
        self.fail_sealed(of_sent, error);
        // If the publisher goes on, the shard must not wait for the numbers of these batches.
        self.begin_epoch();
        if let Some(open) = self.open.take() {
            self.completed += 1;
            open.ack.failed(error.clone(), open.builder.records());
        }
    }

    /// Fails all sealed batches: those that were sent with `of_sent`, and those that never left with `of_held`.
    fn fail_sealed(&mut self, of_sent: impl Fn(Progress) -> PublishError, of_held: &PublishError) {
        while let Some(sealed) = self.pop() {
            sealed.fail(match sealed.progress {
                Progress::Held => of_held.clone(),
                sent @ (Progress::Sent | Progress::SentBefore) => of_sent(sent),
            });
        }
        self.unwritten.clear();
        self.take_up_rewind();
    }

    /// Fails all sealed batches, those that were sent with `error`, and begins the next epoch.
    fn end_epoch(&mut self, error: &PublishError) {
        self.fail_sealed(|_| error.clone(), &not_sent(&error.to_string()));
        self.begin_epoch();
    }

    /// Begins the next epoch, in which batches are numbered from 0. An epoch in which nothing was sent goes on instead, so that a
    /// publisher that is just being opened for it stays of use.
    fn begin_epoch(&mut self) {
        self.epoch = ProducerEpoch(self.epoch.0 + u32::from(self.has_sent));
        self.has_sent = false;
        self.next_sequence = Sequence(0);
        self.rewind = None;
    }

    /// Fails the batches that have come as far as `may_be_stored` with `error`. The others go on in the next epoch, in the same order.
    fn restart_epoch(&mut self, may_be_stored: Progress, error: &PublishError) {
        while self
            .sealed
            .front()
            .is_some_and(|oldest| oldest.progress >= may_be_stored)
        {
            if let Some(sealed) = self.pop() {
                sealed.fail(error.clone());
            }
        }
        self.renumber();
    }

    /// Begins the next epoch with the batches that are held.
    fn renumber(&mut self) {
        self.begin_epoch();
        for sealed in &mut self.sealed {
            sealed.batch = sealed.batch.with_origin(Origin {
                producer: self.producer,
                epoch: self.epoch,
                sequence: self.next_sequence,
            });
            sealed.progress = Progress::Held;
            self.next_sequence = self.next_sequence.plus(sealed.batch.records().into());
        }
        // All of them are written once the next stream is open.
        self.unwritten.clear();
    }
}

pub(super) fn refused(refusal: Refusal) -> PublishError {
    PublishError::Refused {
        code: refusal.code,
        detail: refusal.detail,
    }
}

/// What `error` means for a record that the broker may have.
fn outcome_unknown(error: &PublishError) -> PublishError {
    PublishError::OutcomeUnknown {
        reason: error.to_string(),
    }
}

fn not_sent(reason: &str) -> PublishError {
    PublishError::NotSent {
        reason: reason.into(),
    }
}
