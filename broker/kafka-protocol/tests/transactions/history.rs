//! What the producers have written and were told, and the check of what readers have got.

use std::collections::{BTreeMap, BTreeSet};

use felix_kafka_protocol::transactions::{Outcome, ProducerIdAndEpoch};

/// The value of a record or an offset. No two are equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Write(usize);

impl Write {
    pub(super) fn encode(self) -> Vec<u8> {
        self.0.to_le_bytes().to_vec()
    }

    pub(super) fn decode(value: &[u8]) -> Self {
        Self(usize::from_le_bytes(value.try_into().unwrap()))
    }
}

/// A transaction as its producer sees it.
#[derive(Debug, Default)]
struct Attempt {
    writes: Vec<Write>,
    /// Its producer has asked for the commit, and had no successor by then.
    may_commit: bool,
    told: Option<Outcome>,
}

#[derive(Default)]
pub(super) struct History {
    attempts: Vec<Attempt>,
    writes: usize,
    /// By producer id, the highest epoch that a client has got.
    epochs: BTreeMap<i64, i16>,
}

impl History {
    pub(super) fn begin(&mut self) -> usize {
        self.attempts.push(Attempt::default());
        self.attempts.len() - 1
    }

    pub(super) fn write(&mut self, attempt: usize) -> Write {
        self.writes += 1;
        self.attempts[attempt].writes.push(Write(self.writes));
        Write(self.writes)
    }

    pub(super) fn note_instance(&mut self, instance: ProducerIdAndEpoch) {
        let highest = self.epochs.entry(instance.producer_id).or_default();
        *highest = instance.epoch.max(*highest);
    }

    pub(super) fn note_commit_request(&mut self, attempt: usize, instance: ProducerIdAndEpoch) {
        self.attempts[attempt].may_commit |= self.epochs[&instance.producer_id] == instance.epoch;
    }

    pub(super) fn note_outcome(&mut self, attempt: usize, outcome: Outcome) {
        self.attempts[attempt].told = Some(outcome);
    }

    pub(super) fn check(&self, visible: &[Write]) {
        let mut distinct = BTreeSet::new();
        for write in visible {
            assert!(distinct.insert(write), "a duplicate: {write:?}");
        }
        for attempt in &self.attempts {
            let seen = Vec::from_iter(attempt.writes.iter().filter(|write| distinct.contains(write)));
            if seen.is_empty() {
                assert!(attempt.told != Some(Outcome::Commit), "a lost write: {attempt:?}");
                continue;
            }
            let may_be_seen = attempt.may_commit && attempt.told != Some(Outcome::Abort);
            assert!(may_be_seen, "an aborted read: {seen:?} of {attempt:?}");
            assert!(
                seen.len() == attempt.writes.len(),
                "a torn transaction: {seen:?} of {attempt:?}"
            );
        }
    }
}
