//! [`InProgress`]: the jobs that the program has begun and not settled, with their deadlines.

use std::time::Instant;

use super::order::KeyHash;

/// Identifies a job until it is settled. It cannot be copied, so each job is settled once.
#[derive(Debug)]
pub(in crate::group) struct JobKey(usize);

/// The record of a job.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lease {
    pub(super) shard: usize,
    /// The shard's epoch, to which the offset belongs.
    pub(super) epoch: u32,
    pub(super) offset: u64,
    pub(super) attempt: u32,
    pub(super) began: Instant,
    pub(super) is_isolated: bool,
    pub(super) key_hash: Option<KeyHash>,
}

struct Slot {
    lease: Lease,
    /// False if the slot is free, or its job has timed out.
    is_running: bool,
    /// The job has run for so long that isolation no longer keeps other jobs away from it.
    has_survived: bool,
    /// `None` if that is too far away for the clock.
    deadline: Option<Instant>,
}

/// The jobs that the program holds. One that has timed out keeps its slot for a late ack, but no longer counts.
#[derive(Default)]
pub(super) struct InProgress {
    slots: Vec<Slot>,
    free: Vec<usize>,
    running: usize,
    isolated: usize,
}

impl InProgress {
    pub(super) fn len(&self) -> usize {
        self.running
    }

    pub(super) fn has_isolated(&self) -> bool {
        self.isolated > 0
    }

    /// Whether an isolated job is running, even one that has survived.
    pub(super) fn has_lone_job(&self) -> bool {
        self.slots
            .iter()
            .any(|slot| slot.is_running && slot.lease.is_isolated)
    }

    /// Whether all running jobs have survived, and none of them is isolated.
    pub(super) fn allows_lone_job(&self) -> bool {
        let mut running = self.slots.iter().filter(|slot| slot.is_running);
        running.all(|slot| slot.has_survived && !slot.lease.is_isolated)
    }

    pub(super) fn mark_survivors(&mut self, has_survived: impl Fn(&Lease) -> bool) {
        for slot in &mut self.slots {
            if slot.is_running && !slot.has_survived && has_survived(&slot.lease) {
                slot.has_survived = true;
                self.isolated -= usize::from(slot.lease.is_isolated);
            }
        }
    }

    pub(super) fn insert(&mut self, lease: Lease, deadline: Option<Instant>) -> JobKey {
        self.running += 1;
        self.isolated += usize::from(lease.is_isolated);
        let slot = Slot {
            lease,
            is_running: true,
            has_survived: false,
            deadline,
        };
        let Some(index) = self.free.pop() else {
            self.slots.push(slot);
            return JobKey(self.slots.len() - 1);
        };
        self.slots[index] = slot;
        JobKey(index)
    }

    pub(super) fn lease(&self, key: &JobKey) -> Lease {
        self.slots[key.0].lease
    }

    pub(super) fn is_running(&self, key: &JobKey) -> bool {
        self.slots[key.0].is_running
    }

    /// Moves a job's deadline, unless that would shorten its time.
    pub(super) fn extend(&mut self, key: &JobKey, deadline: Option<Instant>) {
        let slot = &mut self.slots[key.0];
        slot.deadline = slot.deadline.zip(deadline).map(|(old, new)| old.max(new));
    }

    /// Removes a job. Also returns whether it had timed out.
    pub(super) fn remove(&mut self, key: JobKey) -> (Lease, bool) {
        self.free.push(key.0);
        (self.slots[key.0].lease, !self.stop(key.0))
    }

    /// Returns whether the job was running.
    fn stop(&mut self, index: usize) -> bool {
        let slot = &mut self.slots[index];
        let was_running = std::mem::take(&mut slot.is_running);
        if was_running {
            self.running -= 1;
            self.isolated -= usize::from(slot.lease.is_isolated && !slot.has_survived);
        }
        was_running
    }

    /// Ends the job with this record as its timeout would, if there is one.
    pub(super) fn stop_job(&mut self, shard: usize, epoch: u32, offset: u64) -> Option<Lease> {
        let has_record = |lease: &Lease| (lease.shard, lease.epoch, lease.offset) == (shard, epoch, offset);
        let mut slots = self.slots.iter();
        let index = slots.position(|slot| slot.is_running && has_record(&slot.lease))?;
        self.stop(index);
        Some(self.slots[index].lease)
    }

    /// Returns the jobs that time out now.
    pub(super) fn time_out(&mut self, now: Instant) -> Vec<Lease> {
        let mut leases = Vec::new();
        for index in 0..self.slots.len() {
            if self.slots[index].deadline.is_some_and(|deadline| deadline <= now) && self.stop(index) {
                leases.push(self.slots[index].lease);
            }
        }
        leases
    }

    /// Ends all running jobs as their timeout would, and returns them.
    pub(super) fn stop_all(&mut self) -> Vec<Lease> {
        let mut leases = Vec::new();
        for index in 0..self.slots.len() {
            if self.stop(index) {
                leases.push(self.slots[index].lease);
            }
        }
        leases
    }

    /// The offsets of the running jobs of one shard.
    pub(super) fn offsets(&self, shard: usize, epoch: u32) -> impl Iterator<Item = u64> {
        let running = self.slots.iter().filter(|slot| slot.is_running);
        running
            .filter(move |slot| slot.lease.shard == shard && slot.lease.epoch == epoch)
            .map(|slot| slot.lease.offset)
    }
}
