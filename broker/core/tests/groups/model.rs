//! The rules of a group, record by record: each is acknowledged, held by one member, or waiting. A record that was told as a gap counts
//! as acknowledged. The model does not choose who gets what; it checks each choice of the shard. `keys` has the rules of key order.

pub(super) mod keys;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use felix_core::PublisherId;
use felix_wire::{MemberId, Outcome};

use super::leader::SESSION_TIMEOUT;

/// A new leader waits this much longer for its former members, until the first member joins.
const RECONNECT_GRACE: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// It may be dispatched from this time on.
    Waiting(Duration),
    Held {
        member: MemberId,
        is_alone: bool,
        is_claimed: bool,
    },
    Acknowledged,
}

const READY: State = State::Waiting(Duration::ZERO);

#[derive(Clone, Copy, Debug)]
pub(super) struct Record {
    pub(super) state: State,
    pub(super) losses: u8,
    /// Its requester, and when that stops waiting.
    pub(super) request: Option<(PublisherId, Duration)>,
    failures: u32,
    /// It counts as acknowledged because of a gap that may only have repeated others, so it may still come.
    is_in_unclear_gap: bool,
    /// The time in its header.
    pub(super) deliver_at: Duration,
    /// It was postponed, and not dispatched since.
    is_postponed: bool,
    pub(super) is_redriven: bool,
    /// It counts as acknowledged because of a gap that may only repeat a former leader's. The shard may still have it waiting.
    pub(super) is_in_repeated_gap: bool,
}

impl Record {
    const NEW: Self = Self {
        state: READY,
        losses: 0,
        request: None,
        failures: 0,
        is_in_unclear_gap: false,
        deliver_at: Duration::ZERO,
        is_postponed: false,
        is_redriven: false,
        is_in_repeated_gap: false,
    };

    pub(super) const fn holder(&self) -> Option<MemberId> {
        match self.state {
            State::Held { member, .. } => Some(member),
            State::Waiting(_) | State::Acknowledged => None,
        }
    }

    pub(super) const fn is_isolated(&self) -> bool {
        self.losses >= 2
    }

    pub(super) fn is_ready(&self, now: Duration) -> bool {
        matches!(self.state, State::Waiting(until) if until <= now) && self.deliver_at <= now
    }

    fn fail(&mut self, delay: Option<Duration>, now: Duration) {
        let backoff = Duration::from_secs(60.min(1 << self.failures.min(6)));
        self.state = State::Waiting(now + delay.unwrap_or(backoff));
        self.failures += 1;
        self.is_postponed = false;
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Session {
    expires_at: Duration,
    /// It was a member under a former leader, and has not ended its claims.
    pub(super) is_awaited: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Model {
    pub(super) is_ordered: bool,
    pub(super) now: Duration,
    pub(super) records: BTreeMap<u64, Record>,
    pub(super) sessions: BTreeMap<MemberId, Session>,
}

impl Model {
    pub(super) fn publish(&mut self, offsets: Range<u64>, request: Option<(PublisherId, Duration)>) {
        self.records.extend(offsets.map(|offset| {
            (
                offset,
                Record {
                    request,
                    ..Record::NEW
                },
            )
        }));
    }

    pub(super) fn schedule(&mut self, offset: u64, deliver_at: Duration) {
        self.records.get_mut(&offset).unwrap().deliver_at = deliver_at;
    }

    pub(super) fn has_scheduled(&self) -> bool {
        self.records.values().any(|record| !record.deliver_at.is_zero())
    }

    pub(super) fn unacknowledged(&self) -> impl Iterator<Item = (u64, &Record)> {
        let open = self
            .records
            .iter()
            .filter(|(_, record)| record.state != State::Acknowledged);
        open.map(|(offset, record)| (*offset, record))
    }

    /// The number of records that wait for the time to which they were postponed.
    pub(super) fn postponed(&self) -> u64 {
        let is_later = |record: &&Record| matches!(record.state, State::Waiting(until) if until > self.now);
        let later = self.records.values().filter(is_later);
        later.filter(|record| record.is_postponed).count() as u64
    }

    /// The shard has taken a record back. One that is postponed keeps its time.
    pub(super) fn redrive(&mut self, offset: u64) {
        let record = self.records.get_mut(&offset).unwrap();
        assert_eq!(record.holder(), None, "record {offset} is taken from its member");
        if !record.is_postponed || record.state == State::Acknowledged {
            record.state = READY;
        }
        record.failures = 0;
        record.losses = 0;
        record.is_redriven = true;
    }

    /// The records that may be dispatched now: all that are ready, or in an ordered group the lowest one while none is held.
    pub(super) fn available(&self) -> Vec<(u64, &Record)> {
        let is_out = self.records.values().any(|record| record.holder().is_some());
        if self.sessions.values().any(|session| session.is_awaited) || (self.is_ordered && is_out) {
            return Vec::new();
        }
        let candidates = self
            .unacknowledged()
            .take(if self.is_ordered { 1 } else { usize::MAX });
        candidates
            .filter(|(_, record)| record.is_ready(self.now))
            .collect()
    }

    /// Whether a settlement would be out of turn in an ordered group. `late_acks_keep_the_order` checks those.
    pub(super) fn is_late_or_early(&self, id: MemberId, offsets: Range<u64>, outcome: Outcome) -> bool {
        let is_awaited = self.sessions.get(&id).is_some_and(|session| session.is_awaited);
        let is_held = offsets
            .clone()
            .all(|offset| self.records[&offset].holder() == Some(id));
        let overtakes =
            outcome == Outcome::Ack && self.unacknowledged().any(|(offset, _)| offset < offsets.start);
        self.is_ordered && (overtakes || !(is_held || is_awaited))
    }

    pub(super) fn join(&mut self, id: MemberId) {
        let expires_at = self.now + SESSION_TIMEOUT;
        for session in self.sessions.values_mut() {
            session.expires_at = session.expires_at.min(expires_at);
        }
        let is_awaited = self.sessions.get(&id).is_some_and(|session| session.is_awaited);
        self.sessions.insert(
            id,
            Session {
                expires_at,
                is_awaited,
            },
        );
        for record in self.held_by(id) {
            if let State::Held { is_claimed, .. } = &mut record.state {
                *is_claimed = false;
            }
        }
    }

    /// A frame of the member arrives. Returns false if its session has expired.
    pub(super) fn heartbeat(&mut self, id: MemberId) -> bool {
        let session = self.sessions.get_mut(&id);
        session
            .map(|session| session.expires_at = self.now + SESSION_TIMEOUT)
            .is_some()
    }

    /// Such a member gets no records of a lost one.
    pub(super) fn is_overdue(&self, id: MemberId) -> bool {
        let session = self.sessions.get(&id);
        session.is_some_and(|session| session.expires_at < self.now + SESSION_TIMEOUT / 2)
    }

    pub(super) fn end_claims(&mut self, id: MemberId) {
        self.sessions.get_mut(&id).unwrap().is_awaited = false;
        for record in self.held_by(id) {
            if matches!(
                record.state,
                State::Held {
                    is_claimed: false,
                    ..
                }
            ) {
                record.state = READY;
            }
        }
    }

    pub(super) fn leave(&mut self, id: MemberId) {
        self.sessions.remove(&id);
        self.held_by(id).for_each(|record| record.state = READY);
    }

    pub(super) fn pass_to(&mut self, now: Duration) {
        self.now = now;
        let expired = Vec::from_iter(
            self.sessions
                .extract_if(.., |_, session| session.expires_at <= now),
        );
        for (id, _) in expired {
            for record in self.held_by(id) {
                record.losses += 1;
                if matches!(record.state, State::Held { is_alone: true, .. }) {
                    record.fail(None, now);
                } else {
                    record.state = READY;
                }
            }
        }
        self.abandon_requests(|(_, expires_at)| expires_at <= now);
    }

    pub(super) fn abandon_requests(&mut self, applies: impl Fn((PublisherId, Duration)) -> bool) {
        let abandoned = self
            .records
            .values_mut()
            .filter(|record| record.request.is_some_and(&applies));
        abandoned.for_each(|record| record.state = State::Acknowledged);
    }

    /// A request may only be shed if no responder can have carried it out.
    pub(super) fn shed(&mut self, offset: u64) {
        let record = self.records.get_mut(&offset).unwrap();
        assert!(
            record.request.is_some() && record.state == READY && (record.failures, record.losses) == (0, 0),
            "record {offset} is shed: {record:?}"
        );
        record.state = State::Acknowledged;
    }

    /// Checks one `jobs` frame, given as offsets and attempts.
    pub(super) fn dispatch(&mut self, member: MemberId, jobs: &[(u64, u32)], is_isolated: bool) {
        let Some((first, _)) = jobs.first() else { return };
        for (offset, _) in jobs {
            let record = self.records.get_mut(offset).unwrap();
            if std::mem::take(&mut record.is_in_unclear_gap) {
                record.state = READY;
            }
        }
        let is_available = self.available().iter().any(|(offset, _)| offset == first);
        assert!(
            is_available,
            "record {first} is dispatched too early or again: {:?}",
            self.records.get(first)
        );
        if self.is_ordered {
            let lowest = Vec::from_iter(self.unacknowledged().map(|(offset, _)| offset).take(jobs.len()));
            assert_eq!(
                Vec::from_iter(jobs.iter().map(|(offset, _)| *offset)),
                lowest,
                "records are out of order"
            );
        }
        let is_alone = is_isolated && jobs.len() == 1;
        for (offset, attempt) in jobs {
            let record = self.records.get_mut(offset).unwrap();
            assert!(
                record.is_ready(self.now),
                "record {offset} is dispatched too early or again: {record:?}"
            );
            assert!(is_alone || record.losses <= 2, "record {offset} has company");
            assert_eq!(
                record.is_isolated(),
                is_isolated,
                "the isolation of record {offset} is wrong"
            );
            assert_eq!(
                *attempt,
                record.failures + 1,
                "the attempt of record {offset} is wrong"
            );
            record.is_postponed = false;
            record.state = State::Held {
                member,
                is_alone,
                is_claimed: true,
            };
        }
    }

    /// Takes a gap that is new, or repeats earlier ones and spans records that are not lost.
    pub(super) fn unclear_gap(&mut self, offsets: Range<u64>) {
        for (_, record) in self.records.range_mut(offsets) {
            if matches!(record.state, State::Waiting(until) if until <= self.now) {
                record.state = State::Acknowledged;
                record.is_in_unclear_gap = true;
            }
        }
    }

    /// Checks the records of a new gap. One that may repeat a former leader's can span records in any state.
    pub(super) fn gap(&mut self, offsets: Range<u64>, may_repeat: bool) {
        // A range of scheduled records does not know which of its offsets still wait.
        let may_be_range = self.has_scheduled();
        for (offset, record) in self.records.range_mut(offsets) {
            if !record.deliver_at.is_zero() && record.state == READY {
                record.state = State::Acknowledged;
                continue;
            }
            if may_be_range && record.state == State::Acknowledged {
                continue;
            }
            if may_repeat && !record.is_ready(self.now) {
                continue;
            }
            let may_be_done = record.request.is_some() || record.is_in_repeated_gap;
            assert!(
                record.is_ready(self.now) || (may_be_done && record.state == State::Acknowledged),
                "record {offset} is in a gap: {record:?}"
            );
            record.state = State::Acknowledged;
            record.is_in_repeated_gap = may_repeat;
            // The gap may be the one that a record had before its redrive.
            record.is_in_unclear_gap |= may_repeat && record.is_redriven;
        }
    }

    /// The shard has let the member postpone a record of a repeated gap, so it had not acknowledged it.
    pub(super) fn reopen(&mut self, member: MemberId, offset: u64) {
        let record = self.records.get_mut(&offset).unwrap();
        record.is_in_repeated_gap = false;
        record.state = State::Held {
            member,
            is_alone: false,
            is_claimed: true,
        };
    }

    pub(super) fn settle(
        &mut self,
        member: MemberId,
        offset: u64,
        (outcome, delay): (Outcome, Option<Duration>),
        resumes: bool,
    ) {
        let record = self.records.get_mut(&offset).unwrap();
        // A member that resumes claims a record with its nack or postponement too.
        if resumes && matches!(outcome, Outcome::Claim | Outcome::Nack | Outcome::Postpone) {
            let is_own = record.holder() == Some(member);
            if is_own || (record.is_ready(self.now) && !(record.is_redriven && outcome == Outcome::Claim)) {
                let is_alone = matches!(record.state, State::Held { is_alone: true, .. });
                record.state = State::Held {
                    member,
                    is_alone,
                    is_claimed: true,
                };
            }
        }
        let is_own = record.holder() == Some(member);
        match outcome {
            Outcome::Ack if record.is_redriven && (resumes || !is_own) => {}
            Outcome::Ack => record.state = State::Acknowledged,
            Outcome::Nack if is_own => {
                record.losses = 0;
                record.fail(delay, self.now);
            }
            Outcome::Postpone if is_own => {
                record.losses = 0;
                record.is_postponed = true;
                record.state = State::Waiting(self.now + delay.unwrap_or_default());
            }
            Outcome::Release if is_own => record.state = READY,
            Outcome::Nack | Outcome::Postpone | Outcome::Release | Outcome::Claim | Outcome::ConfirmGaps => {}
        }
    }

    /// A new leader goes on from `stored`, with a log that ends at `end`. It knows no holder, and the delays go on.
    pub(super) fn recover(&mut self, stored: &Self, end: u64) {
        self.records.split_off(&end);
        for (offset, record) in &mut self.records {
            *record = Record {
                deliver_at: record.deliver_at,
                ..stored.records.get(offset).copied().unwrap_or(Record::NEW)
            };
            record.state = match record.state {
                State::Waiting(until) => State::Waiting(until),
                State::Held { .. } => READY,
                State::Acknowledged => State::Acknowledged,
            };
        }
        let awaited = Session {
            expires_at: self.now + RECONNECT_GRACE + SESSION_TIMEOUT,
            is_awaited: true,
        };
        self.sessions = stored.sessions.keys().map(|id| (*id, awaited)).collect();
    }

    fn held_by(&mut self, id: MemberId) -> impl Iterator<Item = &mut Record> {
        self.records
            .values_mut()
            .filter(move |record| record.holder() == Some(id))
    }
}
