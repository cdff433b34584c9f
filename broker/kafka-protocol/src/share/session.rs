//! One share session: its epoch, and a lock for each record that its consumer holds. All times named `now` come from a monotonic clock.
//!
//! The shard's group knows that the session's member holds these records. It does not know their deadlines, because members of Felix
//! run those timers themselves.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use felix_wire::Offset;

use super::acknowledgements::{AcknowledgeType, Discarded, Reason, Settlements, runs};
use crate::{
    ErrorCode, Refusal,
    messages::{
        consumer_group_heartbeat::Partition,
        share_acknowledge::{AcknowledgementBatch, CLOSING},
    },
};

/// The most records that a session holds. Each may need a batch of acknowledgements, and those have to fit into one request.
const MAX_HELD: u64 = 10_000;
/// The most records in one response, so that a consumer which fetches ahead is not held up by [`MAX_HELD`].
const MAX_ACQUIRED: u64 = MAX_HELD / 2;

/// What a group's settings mean for one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rules {
    /// How long a consumer has for a record.
    pub lock: Duration,
    /// The attempts after which a record is [discarded](Discarded). With `None` only a rejected one is.
    pub attempts: Option<u32>,
}

/// Records that the group has given to the session's member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Delivery {
    /// Their offsets.
    pub offsets: Range<Offset>,
    /// 1 plus the number of their failures.
    pub attempt: u32,
    /// Whether a member was lost with them since they last failed.
    pub was_lost: bool,
    /// Whether they may have killed other members.
    pub is_isolated: bool,
}

impl Delivery {
    /// Programs take a count above 1 for the sign of a possible duplicate, so a loss shows although it uses up no attempt.
    pub fn count(&self) -> i16 {
        let least = if self.was_lost { 2 } else { 1 };
        i16::try_from(self.attempt.max(least)).unwrap_or(i16::MAX)
    }

    /// `Some` if the records must not be delivered, because their last attempt has ended without an acknowledgement.
    pub fn exhausted(&self, rules: Rules) -> Option<Discarded> {
        let is_exhausted = rules.attempts.is_some_and(|limit| self.attempt > limit);
        is_exhausted.then(|| Discarded {
            offsets: self.offsets.clone(),
            attempts: self.attempt - 1,
            reason: Reason::Exhausted,
        })
    }
}

/// What a session may acquire next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NextAcquisition {
    /// Up to so many records that are not isolated.
    Ordinary(u64),
    /// Up to so many isolated records, from one partition.
    Isolated(u64),
    /// Nothing, until its consumer has acknowledged what it holds.
    Wait,
}

#[derive(Debug, Clone, Copy)]
struct Lock {
    end: Offset,
    attempt: u32,
    deadline: Duration,
}

/// The state of one consumer at one broker.
#[derive(Debug)]
pub struct Session {
    next_epoch: i32,
    /// By their first offset. They do not overlap.
    locks: BTreeMap<(Partition, Offset), Lock>,
    held: u64,
    /// No lock ends before this time.
    earliest_deadline: Duration,
    /// In each partition, from the first to the last record whose lock has ended.
    expired: BTreeMap<Partition, Range<Offset>>,
    /// Whether the last delivery was of isolated records. The session holds no others then.
    has_got_isolated: bool,
    /// Whether isolated records wait in a partition. The session then takes no others, or a busy one would never get to them.
    sees_isolated: bool,
}

impl Default for Session {
    /// A session after the request that opens it.
    fn default() -> Self {
        Self {
            next_epoch: 1,
            locks: BTreeMap::new(),
            held: 0,
            earliest_deadline: Duration::MAX,
            expired: BTreeMap::new(),
            has_got_isolated: false,
            sees_isolated: false,
        }
    }
}

impl Session {
    /// Admits a further request. If a response was lost, the consumer has to open a new session.
    pub fn advance(&mut self, epoch: i32) -> Result<(), Refusal> {
        if epoch != self.next_epoch && epoch != CLOSING {
            let message = format!(
                "the share session expects epoch {}; open a new one",
                self.next_epoch
            );
            return Err(Refusal::new(ErrorCode::InvalidShareSessionEpoch, message));
        }
        self.next_epoch = self.next_epoch.checked_add(1).unwrap_or(1);
        Ok(())
    }

    /// What the session may acquire for a request that wants `max_records`, which is not 0.
    pub fn next_acquisition(&self, max_records: u64) -> NextAcquisition {
        let records = max_records
            .min(MAX_ACQUIRED)
            .min(MAX_HELD.saturating_sub(self.held));
        if records == 0 || self.holds_isolated() || (self.sees_isolated && self.held > 0) {
            NextAcquisition::Wait
        } else if self.sees_isolated {
            NextAcquisition::Isolated(records)
        } else {
            NextAcquisition::Ordinary(records)
        }
    }

    /// Says whether isolated records wait in any of the session's partitions.
    pub const fn see_isolated(&mut self, are_waiting: bool) {
        self.sees_isolated = are_waiting;
    }

    /// Whether the consumer holds records that may kill it.
    pub const fn holds_isolated(&self) -> bool {
        self.has_got_isolated && self.held > 0
    }

    /// Whether the consumer holds any record of this partition.
    pub fn holds(&self, partition: Partition) -> bool {
        let mut later = self.locks.range((partition, Offset::ZERO)..);
        later.next().is_some_and(|((own, _), _)| *own == partition)
    }

    /// Locks records that the consumer is about to get.
    pub fn deliver(&mut self, partition: Partition, delivery: &Delivery, rules: Rules, now: Duration) {
        // A redrive can bring a record back that the session still holds.
        self.unlock(partition, delivery.offsets.clone());
        self.has_got_isolated = delivery.is_isolated;
        self.lock(
            partition,
            delivery.offsets.clone(),
            delivery.attempt,
            now + rules.lock,
        );
    }

    /// Takes the acknowledgements of one partition, whose offsets lie `base` above Felix's. Those of held records count even if others
    /// are refused.
    pub fn acknowledge(
        &mut self,
        partition: Partition,
        batches: &[AcknowledgementBatch],
        base: i64,
        is_closing: bool,
        rules: Rules,
        now: Duration,
    ) -> Settlements {
        let mut settlements = Settlements::default();
        let runs = runs(batches, base).unwrap_or_else(|refusal| {
            settlements.refusal = Some(refusal);
            Vec::new()
        });
        for (offsets, kind) in runs {
            let mut unheld = Vec::new();
            let mut next = offsets.start;
            for (part, attempt) in self.unlock(partition, offsets.clone()) {
                unheld.push(next..part.start);
                next = part.end;
                match kind {
                    AcknowledgeType::Gap | AcknowledgeType::Accept => settlements.accepted.push(part),
                    // Clients release all that their programs have not begun, and some also the record that has made them close.
                    AcknowledgeType::Release if is_closing => settlements.lost.push(part),
                    AcknowledgeType::Release => settlements.fail(part, attempt, Reason::Released, rules),
                    AcknowledgeType::Reject => settlements.fail(part, attempt, Reason::Rejected, rules),
                    AcknowledgeType::Renew => self.lock(partition, part, attempt, now + rules.lock),
                }
            }
            unheld.push(next..offsets.end);
            for part in unheld.into_iter().filter(|part| !part.is_empty()) {
                self.take_unheld(partition, part, kind, &mut settlements);
            }
        }
        settlements
    }

    /// An acceptance counts after the lock's end, or a consumer that is always a little late would never finish anything. It is not
    /// confirmed, because another consumer may have the record by now.
    fn take_unheld(
        &self,
        partition: Partition,
        offsets: Range<Offset>,
        kind: AcknowledgeType,
        settlements: &mut Settlements,
    ) {
        if kind == AcknowledgeType::Gap {
            return;
        }
        let message = "the consumer does not hold a record, perhaps because its lock has ended; raise share.record.lock.duration.ms, or lower max.poll.records";
        settlements.refusal = Some(Refusal::new(ErrorCode::InvalidRecordState, message));
        if let Some(expired) = self.expired.get(&partition) {
            let late = offsets.start.max(expired.start)..offsets.end.min(expired.end);
            if kind == AcknowledgeType::Accept && !late.is_empty() {
                settlements.accepted.push(late);
            }
        }
    }

    /// No lock ends before this time.
    pub const fn earliest_deadline(&self) -> Duration {
        self.earliest_deadline
    }

    /// Ends the locks whose time is up, and returns their records. They are [lost](Settlements::lost): one record that hangs must not use
    /// up the attempts of those that wait behind it.
    pub fn expire(&mut self, now: Duration) -> Vec<(Partition, Range<Offset>)> {
        if now < self.earliest_deadline {
            return Vec::new();
        }
        let ended = self.locks.extract_if(.., |_, lock| lock.deadline <= now);
        let ended = Vec::from_iter(ended.map(|((partition, from), lock)| (partition, from..lock.end)));
        for (partition, offsets) in &ended {
            self.held -= offsets.start.distance_to(offsets.end);
            let expired = self.expired.entry(*partition).or_insert_with(|| offsets.clone());
            *expired = expired.start.min(offsets.start)..expired.end.max(offsets.end);
        }
        let deadlines = self.locks.values().map(|lock| lock.deadline);
        self.earliest_deadline = deadlines.min().unwrap_or(Duration::MAX);
        ended
    }

    /// Forgets all about a partition, because the session's member has ended there. Returns the number of records that it held.
    pub fn forget(&mut self, partition: Partition) -> u64 {
        let before = self.held;
        self.expired.remove(&partition);
        self.unlock(partition, Offset::ZERO..Offset(u64::MAX));
        before - self.held
    }

    fn lock(&mut self, partition: Partition, offsets: Range<Offset>, attempt: u32, deadline: Duration) {
        if offsets.is_empty() {
            return;
        }
        let lock = Lock {
            end: offsets.end,
            attempt,
            deadline,
        };
        self.locks.insert((partition, offsets.start), lock);
        self.held += offsets.start.distance_to(offsets.end);
        self.earliest_deadline = self.earliest_deadline.min(deadline);
    }

    /// Removes the locks at these offsets, and returns their ranges in rising order, each with its attempt.
    fn unlock(&mut self, partition: Partition, offsets: Range<Offset>) -> Vec<(Range<Offset>, u32)> {
        let mut removed = Vec::new();
        let mut below = offsets.end;
        while let Some((&(own, from), &lock)) = self.locks.range(..(partition, below)).next_back()
            && own == partition
            && lock.end > offsets.start
        {
            let part = from.max(offsets.start)..lock.end.min(offsets.end);
            self.locks.remove(&(partition, from));
            self.held -= from.distance_to(lock.end);
            self.lock(partition, from..part.start, lock.attempt, lock.deadline);
            self.lock(partition, part.end..lock.end, lock.attempt, lock.deadline);
            removed.push((part, lock.attempt));
            below = from;
        }
        removed.reverse();
        removed
    }
}

impl Settlements {
    /// Whether the consumer's program has worked on a record, with any outcome.
    pub const fn has_verdict(&self) -> bool {
        !(self.accepted.is_empty() && self.failed.is_empty() && self.discarded.is_empty())
    }

    fn fail(&mut self, offsets: Range<Offset>, attempt: u32, reason: Reason, rules: Rules) {
        if reason == Reason::Rejected || rules.attempts.is_some_and(|limit| attempt >= limit) {
            self.discarded.push(Discarded {
                offsets,
                attempts: attempt,
                reason,
            });
        } else {
            self.failed.push(offsets);
        }
    }
}

#[cfg(test)]
mod tests;
