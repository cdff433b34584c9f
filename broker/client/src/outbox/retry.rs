//! Handles the outbox's batches that the broker has acknowledged, refused, or not answered in time, and sends them again if
//! necessary.

use std::time::{Duration, Instant};

use felix_wire::{
    AckEntry, ErrorCode, ErrorKind, Incarnation, MAX_UNACKED_BATCHES, Origin, ProducerEpoch, Refusal,
    Sequence,
};

use super::decision::{Progress, RetryDecision};
use super::{Open, Outbox, Sealed};
use crate::error::PublishError;

/// The open batch is sealed after `delivery_timeout / LINGER_DIVISOR` at the latest, even if nothing can be sent. This time is short,
/// because all records of a batch time out together with its first one.
pub(crate) const LINGER_DIVISOR: u32 = 32;

/// The batches that are sealed during one delivery timeout may use at most half of the limit of unacknowledged batches.
const _: () = assert!(LINGER_DIVISOR as usize * 2 <= MAX_UNACKED_BATCHES);

/// The reason for giving up a record that was never sent.
const NOT_IN_TIME: &str = "the broker did not accept it within the delivery timeout";

/// What the publisher has to do after an answer.
#[derive(Debug)]
pub(crate) enum Next {
    /// Continue on the same QUIC stream.
    Continue,
    /// Open a new QUIC stream, in the current epoch.
    Reopen,
    /// Leave the QUIC stream, and [rehash](Outbox::take_unsent) all batches.
    Grown,
    /// Stop: the publisher is finished.
    Stop(PublishError),
}

impl Outbox {
    /// Handles the broker's answer to the oldest batch.
    pub(crate) fn answer(&mut self, entry: AckEntry) -> Next {
        if self.sealed.len() <= self.unwritten.len() {
            // The broker has answered a batch that was not sent yet.
            return Next::Stop(refused(ErrorCode::ProtocolViolation.into()));
        }
        match entry {
            Ok(ack) => {
                self.shard_error = None;
                if let Some(sealed) = self.pop() {
                    if ack.duplicate {
                        self.answered = sealed.batch.origin().sequence.plus(1);
                    }
                    sealed
                        .ack
                        .acknowledged(ack, self.incarnation, sealed.batch.records());
                    if !self.sealed.is_empty() {
                        let frame = sealed.batch.frame().clone();
                        drop(sealed);
                        self.spare_buffers.keep(frame);
                    }
                }
                Next::Continue
            }
            Err(refusal) => self.refuse(refusal),
        }
    }

    /// Records why the broker has refused a batch or the publisher.
    pub(crate) fn record_refusal(&mut self, code: ErrorCode) {
        self.shard_error = matches!(
            code,
            ErrorCode::StorageFull | ErrorCode::LogFailed | ErrorCode::NotLeader
        )
        .then_some(code);
    }

    /// Records that the broker has ended the QUIC stream with `Forbidden`. It has answered all batches that it accepted, so the
    /// others are not stored, unless they were also sent on an earlier QUIC stream.
    pub(crate) fn revoked(&mut self) -> Next {
        self.hold_unanswered();
        Next::Stop(refused(ErrorCode::Forbidden.into()))
    }

    /// The same for `ShardsGrown`, with which a memory stream ends its publishers when it grows.
    pub(crate) fn ended_by_growth(&mut self) -> Next {
        self.hold_unanswered();
        Next::Grown
    }

    fn hold_unanswered(&mut self) {
        for sealed in &mut self.sealed {
            if sealed.progress == Progress::Sent {
                sealed.progress = Progress::Held;
            }
        }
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
            RetryDecision::NextEpoch => self.restart_forgotten(&error),
            RetryDecision::SendAgain => {}
            RetryDecision::Rehash => {
                for sealed in &mut self.sealed {
                    sealed.progress = Progress::Held;
                }
                return Next::Grown;
            }
            RetryDecision::Hold => {
                // Later batches still count as sent: once this one is stored, the broker may still read them from this QUIC
                // stream.
                if let Some(oldest) = self.sealed.front_mut() {
                    oldest.progress = Progress::Held;
                }
            }
            RetryDecision::FailAllUnknown => self.end_epoch(&outcome_unknown(&error)),
            // No earlier batch was refused, so the broker has lost acknowledged batches, for example because it runs on
            // a volume snapshot. It would refuse every further sequence number of this epoch.
            RetryDecision::Fail if refusal.code == ErrorCode::SequenceGap && self.rewind.is_none() => {
                self.end_epoch(&error)
            }
            RetryDecision::Fail => {
                self.fail_oldest(error, true);
                return Next::Continue;
            }
            RetryDecision::FailUnmet => return self.fail_unmet(error),
            RetryDecision::FailUnmetUnknown => return self.fail_unmet(outcome_unknown(&error)),
            // The shard cannot tell whether it has stored the batch or refused it.
            RetryDecision::FailStored
                if self
                    .sealed
                    .front()
                    .is_some_and(|oldest| oldest.batch.condition().is_some()) =>
            {
                let reason = "the broker no longer knows whether its condition was met".into();
                return self.fail_unmet(PublishError::OutcomeUnknown { reason });
            }
            RetryDecision::FailStored => {
                // If it has an id, it may be a duplicate whose first record has left the window.
                if let Some(oldest) = self.sealed.front().filter(|oldest| oldest.batch.has_id()) {
                    self.answered = oldest.batch.origin().sequence.plus(1);
                }
                self.fail_oldest(error, false);
                return Next::Continue;
            }
        }
        Next::Reopen
    }

    /// Fails only the oldest batch, whose condition has used up its sequence numbers. No log tells a new leader of that.
    fn fail_unmet(&mut self, error: PublishError) -> Next {
        if let Some(Sealed { batch, .. }) = self.sealed.front() {
            self.answered = batch.origin().sequence.plus(batch.records().into());
        }
        self.fail_oldest(error, false);
        Next::Continue
    }

    /// Fails only the oldest batch. If `rewinds` is set, a later batch reuses its sequence number, once the broker has refused
    /// all batches that were sent after it.
    fn fail_oldest(&mut self, error: PublishError, rewinds: bool) {
        let Some(sealed) = self.pop() else { return };
        if rewinds {
            self.rewind.get_or_insert_with(|| sealed.batch.origin().sequence);
        }
        sealed.fail(error);
        if self.sealed.is_empty() {
            self.apply_rewind();
        }
    }

    /// Removes the oldest batch, because it is answered or given up.
    pub(super) fn pop(&mut self) -> Option<Sealed> {
        let sealed = self.sealed.pop_front()?;
        self.sealed_bytes -= sealed.plain_bytes;
        self.completed += 1;
        if self.sealed.is_empty() {
            self.spare_buffers.clear();
        }
        Some(sealed)
    }

    /// If the broker has refused a batch, continues from that batch's sequence number, which the shard still expects.
    fn apply_rewind(&mut self) {
        if let Some(sequence) = self.rewind.take() {
            self.next_sequence = sequence;
        }
    }

    /// Records that the broker has accepted the publisher's request to open on a new QUIC stream. All unanswered batches are then
    /// sent again, byte for byte.
    ///
    /// If the stream has a new incarnation, the outcome of the batches that were sent is unknown. The others belong to a new
    /// epoch, for which the publisher must be opened again.
    pub(crate) fn opened(&mut self, incarnation: Incarnation) -> Next {
        if incarnation != self.incarnation {
            self.incarnation = incarnation;
            if self.rewind.is_some() {
                self.end_epoch(&PublishError::NewIncarnation);
            } else {
                self.restart_epoch(&PublishError::NewIncarnation);
            }
            return Next::Reopen;
        }
        if self.rewind.is_some() {
            // The broker stores nothing that was sent after a refused batch. But it may still read those batches from the former
            // QUIC stream, and would mistake them for new ones with the same sequence numbers. So the numbers are not reused.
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
            .extend(self.sealed.iter().map(|sealed| sealed.batch.to_send()));
        Next::Continue
    }

    /// When [`expire`](Self::expire) has something to do next.
    pub(crate) fn deadline(&self, delivery_timeout: Duration) -> Option<Instant> {
        let sealed = self.sealed.front().map(|sealed| sealed.since + delivery_timeout);
        if !self.may_seal() {
            return sealed;
        }
        let longest = delivery_timeout / LINGER_DIVISOR;
        let open = self.open.as_ref().map(|open| {
            let wait = if open.is_lingering {
                self.limits.linger
            } else {
                longest
            };
            open.since + wait.min(longest)
        });
        sealed.into_iter().chain(open).min()
    }

    /// Gives up batches that have waited longer than `delivery_timeout`. Batches that were sent after them are given up too,
    /// because their sequence numbers depend on them. Returns whether any was given up; the publisher must then be opened again,
    /// for a new epoch.
    ///
    /// Also ends the linger of the open batch, and seals it when it has accepted records for long enough. `connect_error` returns
    /// why the broker is unreachable or slow, if that is known.
    pub(crate) fn expire(
        &mut self,
        now: Instant,
        delivery_timeout: Duration,
        connect_error: impl FnOnce() -> Option<String>,
    ) -> bool {
        if let Some(open) = &mut self.open {
            open.is_lingering &= now.saturating_duration_since(open.since) < self.limits.linger;
        }
        let has_lingered = |open: &Open| open.since + delivery_timeout / LINGER_DIVISOR <= now;
        if self.open.as_ref().is_some_and(has_lingered) {
            // If no further batch may be sealed, older ones have to be answered or given up first.
            self.seal().ok();
        }
        let is_late = |since: Instant| since + delivery_timeout <= now;
        if !self.sealed.front().is_some_and(|oldest| is_late(oldest.since)) {
            return false;
        }
        let (not_stored, unanswered) = self.timeout_errors(delivery_timeout, connect_error());
        // The broker stores batches only in sequence. So if it cannot have stored the oldest one, it has stored no later one.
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

    /// The errors for records that have timed out: one for those that are not stored, and one for those that may be.
    fn timeout_errors(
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

    /// Fails all batches: those that were never sent with `error`, and the others with an unknown outcome.
    pub(crate) fn fail_all(&mut self, error: &PublishError) {
        let is_fenced = matches!(error, PublishError::Refused { code, .. } if *code == ErrorCode::Fenced);
        let of_sent = |progress| {
            // A broker that fences the publisher has refused the last attempt, but that says nothing about earlier attempts.
            if is_fenced && progress == Progress::Sent {
                error.clone()
            } else {
                outcome_unknown(error)
            }
        };
        self.fail_sealed(of_sent, error);
        // Begin a new epoch. If the publisher continues, the shard must not wait for the sequence numbers of these batches.
        self.begin_epoch();
        if let Some(open) = self.open.take() {
            self.completed += 1;
            open.ack.failed(error.clone(), open.builder.records());
        }
    }

    /// Fails all sealed batches: those that were sent with `of_sent`, and those that were never sent with `of_held`.
    fn fail_sealed(&mut self, of_sent: impl Fn(Progress) -> PublishError, of_held: &PublishError) {
        while let Some(sealed) = self.pop() {
            sealed.fail(match sealed.progress {
                Progress::Held => of_held.clone(),
                sent @ (Progress::Sent | Progress::SentBefore) => of_sent(sent),
            });
        }
        self.unwritten.clear();
        self.apply_rewind();
    }

    /// Fails all sealed batches, and begins the next epoch. Those that were sent fail with `error`.
    fn end_epoch(&mut self, error: &PublishError) {
        self.fail_sealed(|_| error.clone(), &not_sent(&error.to_string()));
        self.begin_epoch();
    }

    /// Begins the next epoch, in which sequence numbers start at 0. An epoch in which nothing was sent is kept instead, so that a
    /// QUIC stream that is just being opened for it can still be used.
    fn begin_epoch(&mut self) {
        self.epoch = ProducerEpoch(self.epoch.0 + u32::from(self.has_sent));
        self.has_sent = false;
        self.next_sequence = Sequence(0);
        self.answered = Sequence(0);
        self.rewind = None;
    }

    /// Continues in the next epoch, after the shard has forgotten the producer. The batches that an earlier QUIC stream may have stored
    /// fail with `error`, unless the shard can tell that by their ids.
    fn restart_forgotten(&mut self, error: &PublishError) {
        let was_sent_before = |sealed: &&Sealed| sealed.progress == Progress::SentBefore;
        let earlier = Vec::from_iter(self.sealed.iter().take_while(was_sent_before));
        let with_ids = earlier
            .iter()
            .rev()
            .take_while(|sealed| sealed.batch.has_id())
            .count();
        self.fail_first(earlier.len() - with_ids, error);
        self.renumber();
        for sealed in self.sealed.iter_mut().take(with_ids) {
            sealed.progress = Progress::SentBefore;
        }
    }

    /// Fails with `error` the batches that may be stored. The others continue in the next epoch, in the same order.
    fn restart_epoch(&mut self, error: &PublishError) {
        let was_sent = |sealed: &&Sealed| sealed.progress != Progress::Held;
        self.fail_first(self.sealed.iter().take_while(was_sent).count(), error);
        self.renumber();
    }

    fn fail_first(&mut self, count: usize, error: &PublishError) {
        for _ in 0..count {
            if let Some(sealed) = self.pop() {
                sealed.fail(error.clone());
            }
        }
    }

    /// Begins the next epoch, and gives the remaining batches new sequence numbers.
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
        // All batches are written when the next QUIC stream is open.
        self.unwritten.clear();
    }
}

pub(super) fn refused(refusal: Refusal) -> PublishError {
    PublishError::Refused {
        code: refusal.code,
        detail: refusal.detail,
    }
}

/// The error for a record that failed with `error` and may be stored.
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
