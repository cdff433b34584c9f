//! [`Settlements`]: a member's acks, nacks, postponements, releases, rejections and replies for one shard. It joins them into ranges,
//! and keeps them until the shard has stored them, because a new leader may not have them.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::Bytes;
use felix_wire::{
    Failure, Frame, MAX_SETTLEMENTS, MAX_TEXT_BYTES, Offset, Outcome, Reject, Reply, Settle, Settlement,
};

/// A shard gets no credit while this many bytes wait for it to store them.
const MAX_UNSTORED_BYTES: usize = 16 << 20;

/// The shortest delay of the group's backoff.
const MIN_BACKOFF: Duration = Duration::from_secs(1);

/// The most reasons of failures that wait to be sent. The shard shows only a few, so further ones are left out.
const MAX_UNSENT_REASONS: usize = 64;

/// As much of a reason as a frame takes.
pub(super) fn shortened(reason: &str) -> String {
    reason[..reason.floor_char_boundary(MAX_TEXT_BYTES)].to_owned()
}

/// The settlements for one shard that are not stored yet.
#[derive(Default)]
pub(super) struct Settlements {
    unsent: Vec<Settlement>,
    /// The unsent settlements whose delay ends at a given time. The delay is computed when they are sent, so that it
    /// does not end too early.
    unsent_until: Vec<(Outcome, u64, Instant)>,
    unsent_replies: Vec<Reply>,
    unsent_rejects: Vec<Reject>,
    /// The shard does not store these.
    unsent_reasons: Vec<Failure>,
    /// The frames that were sent on the current QUIC stream and are not stored.
    unstored: VecDeque<Sent>,
    unstored_bytes: usize,
    /// How many frames of the current QUIC stream are stored.
    stored: u64,
}

enum Sent {
    /// With the time at which it was sent.
    Settle(Vec<Settlement>, Instant),
    Reply(Reply),
    Reject(Reject),
}

impl Sent {
    /// The memory that it takes.
    fn bytes(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Settle(settlements, _) => size_of_val(&settlements[..]),
                Self::Reply(reply) => reply.value.len(),
                Self::Reject(reject) => reject.reason.len(),
            }
    }
}

impl Settlements {
    pub(super) fn push(&mut self, outcome: Outcome, offset: u64, delay_ms: Option<u32>) {
        let settlement = Settlement {
            outcome,
            from: Offset(offset),
            count: 1,
            delay_ms,
        };
        if !self.unsent.last_mut().is_some_and(|last| join(last, &settlement)) {
            self.unsent.push(settlement);
        }
    }

    pub(super) fn push_until(&mut self, outcome: Outcome, offset: u64, until: Instant) {
        self.unsent_until.push((outcome, offset, until));
    }

    pub(super) fn push_reply(&mut self, offset: u64, value: Bytes) {
        let offset = Offset(offset);
        self.unsent_replies.push(Reply { offset, value });
    }

    pub(super) fn push_reject(&mut self, reject: Reject) {
        self.unsent_rejects.push(reject);
    }

    pub(super) fn push_reason(&mut self, offset: u64, reason: &str) {
        if self.unsent_reasons.len() < MAX_UNSENT_REASONS {
            self.unsent_reasons.push(Failure {
                offset: Offset(offset),
                reason: shortened(reason),
            });
        }
    }

    pub(super) fn unsent_reply_bytes(&self) -> usize {
        self.unsent_replies.iter().map(|reply| reply.value.len()).sum()
    }

    pub(super) fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
            || !self.unsent_until.is_empty()
            || !self.unsent_replies.is_empty()
            || !self.unsent_rejects.is_empty()
    }

    /// Whether nothing would be lost with the shard's leader. Releases and claims need no storing.
    pub(super) fn is_stored(&self) -> bool {
        let are_transient = |settlements: &[Settlement]| settlements.iter().all(|one| !is_lasting(one));
        let mut unstored = self.unstored.iter();
        self.unsent_replies.is_empty()
            && self.unsent_rejects.is_empty()
            && self.unsent_until.is_empty()
            && are_transient(&self.unsent)
            && unstored.all(|sent| matches!(sent, Sent::Settle(settlements, _) if are_transient(settlements)))
    }

    pub(super) fn is_full(&self) -> bool {
        self.unstored_bytes >= MAX_UNSTORED_BYTES
    }

    /// Appends the frames for what was not sent yet.
    pub(super) fn take_frames(&mut self, frames: &mut Vec<Frame>, now: Instant) {
        for (outcome, offset, until) in std::mem::take(&mut self.unsent_until) {
            let millis = until
                .saturating_duration_since(now)
                .as_nanos()
                .div_ceil(1_000_000);
            self.push(outcome, offset, Some(u32::try_from(millis).unwrap_or(u32::MAX)));
        }
        frames.extend(self.unsent_reasons.drain(..).map(Frame::Failure));
        let known = self.unstored.len();
        self.unstored
            .extend(self.unsent_replies.drain(..).map(Sent::Reply));
        self.unstored
            .extend(self.unsent_rejects.drain(..).map(Sent::Reject));
        // Concurrent handlers settle out of order. The sort is stable, so the settlements of one offset keep theirs.
        self.unsent.sort_by_key(|settlement| settlement.from);
        self.unsent.dedup_by(|next, last| join(last, next));
        let chunks = self.unsent.chunks(MAX_SETTLEMENTS);
        self.unstored
            .extend(chunks.map(|chunk| Sent::Settle(chunk.to_vec(), now)));
        self.unsent.clear();
        for sent in self.unstored.range(known..) {
            self.unstored_bytes += sent.bytes();
            frames.push(match sent {
                Sent::Reply(reply) => Frame::Reply(reply.clone()),
                Sent::Reject(reject) => Frame::Reject(reject.clone()),
                Sent::Settle(settlements, _) => Frame::Settle(Settle {
                    settlements: settlements.clone(),
                }),
            });
        }
    }

    /// Subtracts `age`, a time in which nothing could be sent, from the delays of the unsent settlements.
    pub(super) fn age_unsent(&mut self, age: Duration) {
        for settlement in &mut self.unsent {
            *settlement = aged(*settlement, age);
        }
    }

    /// Forgets the first `frames` frames of the current QUIC stream.
    pub(super) fn stored(&mut self, frames: u64) {
        while self.stored < frames
            && let Some(sent) = self.unstored.pop_front()
        {
            self.stored += 1;
            self.unstored_bytes -= sent.bytes();
        }
    }

    /// Prepares for a new QUIC stream, on which all that is not stored is sent again. Releases and claims are not: the new claims
    /// replace them. Confirmations of gaps belong to their QUIC stream.
    pub(super) fn resume(&mut self, now: Instant) {
        let before = std::mem::take(self);
        for sent in before.unstored {
            match sent {
                Sent::Settle(settlements, sent_at) => {
                    let age = now.saturating_duration_since(sent_at);
                    let current = settlements.into_iter().filter(|one| !is_outdated(one, age));
                    self.unsent.extend(current.map(|one| aged(one, age)));
                }
                Sent::Reply(reply) => self.unsent_replies.push(reply),
                // After its delay the record may have been dispatched again, but another rejection of it does no harm.
                Sent::Reject(reject) => self.unsent_rejects.push(reject),
            }
        }
        self.unsent.extend(before.unsent);
        self.unsent.retain(is_lasting);
        self.unsent_until = before.unsent_until;
        self.unsent_replies.extend(before.unsent_replies);
        self.unsent_rejects.extend(before.unsent_rejects);
    }
}

/// Whether the shard has to store it.
fn is_lasting(settlement: &Settlement) -> bool {
    matches!(
        settlement.outcome,
        Outcome::Ack | Outcome::Nack | Outcome::Postpone
    )
}

/// Whether it is a nack or a postponement whose record may have been dispatched again. Repeating it would end that attempt, while
/// leaving it out at worst leaves one failure uncounted.
fn is_outdated(settlement: &Settlement, age: Duration) -> bool {
    let delay = settlement
        .delay_ms
        .map(|delay| Duration::from_millis(delay.into()));
    matches!(settlement.outcome, Outcome::Nack | Outcome::Postpone) && age >= delay.unwrap_or(MIN_BACKOFF)
}

/// The shard counts a delay from the arrival of its nack, so one that arrives late has only what is left.
fn aged(settlement: Settlement, age: Duration) -> Settlement {
    let age_ms = u32::try_from(age.as_millis()).unwrap_or(u32::MAX);
    Settlement {
        delay_ms: settlement.delay_ms.map(|delay| delay.saturating_sub(age_ms)),
        ..settlement
    }
}

/// Extends `last` by `next` if that continues it. Returns whether it did.
fn join(last: &mut Settlement, next: &Settlement) -> bool {
    let continues =
        last.range().end == next.from && last.outcome == next.outcome && last.delay_ms == next.delay_ms;
    if continues && let Some(count) = last.count.checked_add(next.count) {
        last.count = count;
        return true;
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_postponement_keeps_its_time_over_reconnects_and_is_not_repeated_after_it() {
        let start = Instant::now();
        let mut settlements = Settlements::default();
        settlements.push_until(Outcome::Postpone, 7, start + Duration::from_secs(10));
        settlements.age_unsent(Duration::from_secs(3));
        assert!(settlements.has_unsent() && !settlements.is_stored());
        let delays = [1, 4, 10].map(|seconds| {
            let now = start + Duration::from_secs(seconds);
            let mut frames = Vec::new();
            settlements.resume(now);
            settlements.take_frames(&mut frames, now);
            let Some(Frame::Settle(settle)) = frames.pop() else {
                return None;
            };
            settle.settlements[0].delay_ms
        });
        assert_eq!(delays, [Some(9000), Some(6000), None]);
    }
}
