//! How a member postpones records: those of its program's jobs, and those that arrive before their publisher's time. Ordered groups
//! and responders get all such records. Shared groups get them from a broker whose clock is ahead, or from one of 0.7.0 that
//! holds older formats.

use std::{
    cmp::Reverse,
    time::{Duration, Instant},
};

use felix_wire::Outcome;

use super::{JobKey, State, shard::Arrival};

/// In an ordered group, a member holds an early record at most this long, so that the shard can move to another member.
const MAX_EARLY_HOLD: Duration = Duration::from_secs(1);

/// Whether a shard takes postponements.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::group) enum Postponing {
    /// This incarnation has not sent `may postpone`, which ordered groups and responders never get.
    #[default]
    NotOffered,
    Allowed,
    /// The group has as many postponed records there as it may.
    AtLimit,
}

impl State {
    /// Whether the shard of a job accepts a postponement. For a job of a former incarnation it does not matter, because
    /// its settlement is never sent.
    pub(in crate::group) fn postponing(&self, key: &JobKey) -> Postponing {
        let lease = self.in_progress.lease(key);
        let shard = &self.shards[lease.shard];
        if shard.epoch == lease.epoch {
            shard.postponing
        } else {
            Postponing::Allowed
        }
    }

    pub(in crate::group) fn set_postponing(&mut self, index: usize, postponing: Postponing) {
        self.shards[index].postponing = postponing;
        let held = std::mem::take(&mut self.shards[index].stream.early);
        let held = Vec::from_iter(held.into_iter().map(|Reverse((until, offset))| (offset, until)));
        self.postpone_unseen(index, &held);
    }

    /// Applies `deliver_at` in an ordered group. Without key order, all records after an early one wait with it.
    pub(super) fn set_early_records_aside(&self, index: usize, arrival: &mut Arrival, now: Instant) {
        let records = &mut arrival.records;
        let Some((first, due_at)) = records
            .iter()
            .enumerate()
            .find_map(|(at, record)| Some((at, record.due_at?)))
        else {
            return;
        };
        // Isolated records pass by the queues of the keys.
        if arrival.is_isolated || !self.shards[index].stream.keys.is_granted {
            let until = due_at.min(now + MAX_EARLY_HOLD);
            arrival.early.extend(
                records
                    .drain(first..)
                    .map(|waiting| (waiting.record.offset, until)),
            );
        }
    }

    /// Returns records to their shard until the given times. If it cannot postpone, the member holds them until then, because a nack
    /// would count as a failure.
    pub(super) fn postpone_unseen(&mut self, index: usize, early: &[(u64, Instant)]) {
        if early.is_empty() {
            return;
        }
        let shard = &mut self.shards[index];
        for &(offset, until) in early {
            if shard.postponing == Postponing::NotOffered {
                shard.stream.early.push(Reverse((until, offset)));
            } else {
                shard.settlements.push_until(Outcome::Postpone, offset, until);
            }
            // An early record counts as done for the prefetch. Otherwise each early record would take a round trip, and
            // a record behind them would wait for all of these.
            if !self.settings.is_ordered {
                self.prefetch.job_done();
            }
        }
        self.wake(index);
    }

    /// Releases the early records that the member holds, once their time has come.
    pub(super) fn release_due_records(&mut self, now: Instant) {
        for shard in &mut self.shards {
            while let Some(&Reverse((until, offset))) = shard.stream.early.peek()
                && until <= now
            {
                shard.stream.early.pop();
                shard.settlements.push(Outcome::Release, offset, None);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use felix_wire::{Frame, Generation, GroupJoined, GroupSettings, Incarnation};

    use super::*;
    use crate::group::state::Settings;

    const SECOND: Duration = Duration::from_secs(1);

    fn sent(state: &mut State, now: Instant) -> Vec<(Outcome, u64)> {
        let mut frames = Vec::new();
        state.tick(now);
        state.take_frames(0, &mut frames, now);
        let mut sent = Vec::new();
        for frame in frames {
            if let Frame::Settle(settle) = frame {
                sent.extend(settle.settlements.iter().map(|one| (one.outcome, one.from.0)));
            }
        }
        sent
    }

    #[test]
    fn an_early_record_never_fails_although_its_shard_cannot_postpone() {
        let settings = Settings {
            is_ordered: false,
            keys_at_once: 1,
            waits_for_deliver_at: true,
            reports_shards: false,
            max_in_flight: 10,
            group: GroupSettings {
                max_attempts: Some(1),
                ..GroupSettings::DEFAULT
            },
            ack_timeout: SECOND,
            session_timeout: SECOND,
            close_timeout: SECOND,
        };
        let joined = GroupJoined {
            generation: Generation(1),
            incarnation: Incarnation(1),
            max_reply_bytes: 0,
            owner: None,
        };
        let mut state = State::new(settings, 1);
        let start = Instant::now();
        state.joined(0, &joined, start);
        state.postpone_unseen(0, &[(7, start + 9 * SECOND), (9, start + 5 * SECOND)]);
        assert_eq!(sent(&mut state, start + 4 * SECOND), []);
        assert_eq!(sent(&mut state, start + 5 * SECOND), [(Outcome::Release, 9)]);
        state.set_postponing(0, Postponing::Allowed);
        assert_eq!(sent(&mut state, start + 6 * SECOND), [(Outcome::Postpone, 7)]);
    }
}
