//! [`Handover`]: when a member with key order stops working on a shard that is assigned to another member.
//!
//! The other member gets the shard once this one has no job there. So that a slow job does not stop the other keys meanwhile, the member
//! goes on with them until that job has ended. It then tries again with twice the patience, because all jobs may be slow.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use super::order::KeyHash;

const FIRST_PATIENCE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Handover {
    /// Since when the member has begun no job.
    draining_since: Option<Instant>,
    /// The keys of the jobs that have outlasted the patience.
    slow: BTreeSet<KeyHash>,
    failed_tries: u32,
}

impl Handover {
    pub(super) fn is_put_off(&self) -> bool {
        !self.slow.is_empty()
    }

    pub(super) fn end_job(&mut self, key: KeyHash) {
        self.slow.remove(&key);
    }

    pub(super) fn tick(&mut self, is_assigned: bool, busy_keys: &BTreeSet<KeyHash>, now: Instant) {
        if is_assigned || busy_keys.is_empty() {
            *self = Self::default();
        } else if !self.is_put_off() {
            let waited = now.saturating_duration_since(*self.draining_since.get_or_insert(now));
            if waited >= FIRST_PATIENCE * 2_u32.saturating_pow(self.failed_tries) {
                self.slow = busy_keys.clone();
                self.draining_since = None;
                self.failed_tries += 1;
            }
        }
    }
}
