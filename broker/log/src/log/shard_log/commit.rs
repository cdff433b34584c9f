//! The group commit: the queued batches of all logs and their hard states are written to the journal, and share one sync.

use std::{
    io, mem,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use super::{Queues, ShardLog, ShardState, Shared, queues::Waiting, requests::serve_requests};
use crate::{
    base::{
        lock,
        machine::{is_out_of_space, is_resource_exhausted},
    },
    files::{capacity::cost, disk::Disk},
    formats::{end::End, frame::FramedBatch},
    log::retention::{Age, ClockReading},
};

/// Logs with the batches that a commit has taken from them.
type Taken = Vec<(Arc<ShardLog>, Vec<FramedBatch>)>;

/// Commits the logs that have waited longest, up to the size of the largest commit. Returns whether anything was queued.
pub(crate) fn commit_queued(disk: &Disk, queues: &Queues) -> bool {
    let Some(first) = queues.commits.pop() else {
        return false;
    };
    let _alone = queues.committing.lock();
    queues.end_deferrals();
    let mut budget = disk.sizes.largest_commit;
    let mut taken = Taken::new();
    let mut next = Some(first);
    while let Some(queued) = next {
        taken.extend(queued.map(|log| log.take_batches(&mut budget)));
        next = (budget > 0).then(|| queues.commits.pop()).flatten();
    }
    let logs = Vec::from_iter(taken.iter().map(|(log, _)| Arc::clone(log)));
    commit(disk, queues, taken);
    for log in logs {
        let mut shared = log.shared();
        shared.commit_requested_at = None;
        log.request_or_defer_commit(shared);
    }
    true
}

/// Returns whether the batches are synced.
fn commit(disk: &Disk, queues: &Queues, mut taken: Taken) -> bool {
    // This comes after the batches are taken, so a held file never gets those that were taken for a finalized volume.
    if disk.tend_open_file() {
        queues.request_settling();
    }
    let hard_states = queues.hard_states.take_all();
    // The shards of a stream are mostly removed together, and then leave few and large holes.
    taken.sort_by_key(|(log, _)| log.key);
    let batches = Vec::from_iter(taken.iter().flat_map(|(_, own)| own).cloned());
    disk.catch_up(&batches);
    let has_work = !batches.is_empty() || !hard_states.is_empty();
    serve_requests(disk, taken.iter().map(|(log, _)| log), has_work);
    let written = write(disk, hard_states, &batches);
    for (log, own) in &taken {
        match &written {
            Err(error) if !own.is_empty() => log.put_back(own, error),
            Ok(()) | Err(_) => log.confirm(own),
        }
    }
    if written.is_err() {
        queues.request_settling();
    }
    written.is_ok()
}

fn write(disk: &Disk, mut hard_states: Waiting, batches: &[FramedBatch]) -> io::Result<()> {
    // The very first hard states go to their own file, so that it is created while there is space for it.
    if !hard_states.is_empty() && disk.hard_states.are_none_synced() {
        save_beside_journal(disk, &mem::take(&mut hard_states));
    }
    if batches.is_empty() && hard_states.is_empty() {
        return Ok(());
    }
    let entries = Vec::from_iter(hard_states.iter().map(|(entry, _)| *entry));
    let written = disk.commit(&entries, batches);
    match &written {
        Err(error) if is_out_of_space(error) && !hard_states.is_empty() => {
            save_beside_journal(disk, &hard_states)
        }
        Ok(()) | Err(_) => report_hard_states(&hard_states, written.as_ref().err()),
    }
    written
}

/// Writes hard states to `notes`, which has reserved space of its own.
fn save_beside_journal(disk: &Disk, hard_states: &Waiting) {
    disk.hard_states
        .merge(hard_states.iter().map(|(entry, _)| *entry));
    report_hard_states(hard_states, disk.hard_states.save(disk).as_ref().err());
}

fn report_hard_states(hard_states: &Waiting, failure: Option<&io::Error>) {
    for (hard_state, log) in hard_states {
        match failure {
            None => log.hard_state_synced(hard_state.serial),
            // A log without replicas does not wait for its hard state.
            Some(_) if !log.is_replicated() => {}
            Some(error) if is_resource_exhausted(error) => log.stall(error, Some(*hard_state)),
            Some(error) => log.fail(error),
        }
    }
}

impl ShardLog {
    /// Commits all batches that the log has accepted. Blocks.
    pub(super) fn commit_accepted(self: &Arc<Self>) -> io::Result<()> {
        self.commit_while(|shared| shared.inbox.has_batches() || shared.inbox.is_committing)
    }

    /// Commits the log's batches for as long as `is_needed` holds. Blocks.
    pub(super) fn commit_while(self: &Arc<Self>, is_needed: impl Fn(&Shared) -> bool) -> io::Result<()> {
        if !is_needed(&self.shared()) {
            return Ok(());
        }
        let _alone = self.queues.committing.lock();
        while is_needed(&self.shared()) {
            let taken = self.take_batches(&mut { self.disk.sizes.largest_commit });
            if taken.1.is_empty() || !commit(&self.disk, &self.queues, vec![taken]) {
                let status = self.status();
                return Err(io::Error::other(
                    status.failure.or(status.stall_reason).unwrap_or_default(),
                ));
            }
        }
        Ok(())
    }

    fn take_batches(self: &Arc<Self>, budget: &mut u64) -> (Arc<Self>, Vec<FramedBatch>) {
        let mut taken = self.shared().inbox.take_batches(budget, self.disk.is_held());
        if let Err(error) = self.disk.prepare_held_commit(&taken) {
            self.put_back(&mem::take(&mut taken), &error);
        }
        (Arc::clone(self), taken)
    }

    /// Queues the batches of a failed commit again, unless the error ends all writing.
    fn put_back(self: &Arc<Self>, taken: &[FramedBatch], error: &io::Error) {
        let mut shared = self.shared();
        shared.inbox.put_back(taken);
        if !shared.is_writable {
            self.disk.capacity.release(shared.inbox.drop_batches());
        }
        drop(shared);
        self.fail(error);
    }

    /// Records that the batches of a commit are synced, and notifies the listener.
    fn confirm(self: &Arc<Self>, written: &[FramedBatch]) {
        let Some(last) = written.last() else {
            return self.end_stall();
        };
        self.disk
            .capacity
            .release(written.iter().map(|framed| cost(framed.batch.len())).sum());
        let end = End::after(&last.batch, last.index);
        let now = ClockReading::now(&*self.disk.machine);
        let is_replicated = self.is_replicated();
        let confirming = lock(&self.confirming);
        let mut shared = self.shared();
        if !shared.is_writable {
            return;
        }
        assert_eq!(
            written[0].batch.base_offset(),
            shared.segments.end().offset,
            "commits are confirmed in the order of their offsets"
        );
        let opened = shared.segments.opened;
        let age = |framed: &FramedBatch| {
            if is_replicated {
                opened.age_of_replicated(framed.batch.append_time(), now)
            } else {
                Age::zero(now.monotonic)
            }
        };
        // Update the segments before the listener is notified: readers must find the batches in the log before the ring may drop
        // them.
        let mut has_closed = false;
        for own in written.chunk_by(|one, next| one.location.segment == next.location.segment) {
            if own[0].location.segment != shared.segments.end_location().segment {
                shared.segments.begin_segment(now.monotonic);
                has_closed = true;
            }
            shared
                .segments
                .extend(own, [age(&own[0]), age(&own[own.len() - 1])]);
        }
        shared.inbox.is_committing = false;
        shared.early_acks.synced_to(end.offset);
        let released = self.release(&mut shared, now.monotonic);
        shared.unsaved_for = Some(0);
        shared.unsaved_bytes += written
            .iter()
            .map(|framed| framed.batch.len() as u64)
            .sum::<u64>();
        // The state file bounds what a start has to read, and lets a replica repair damage without being rebuilt.
        let take_turn = || {
            self.disk
                .saves_left
                .fetch_update(Relaxed, Relaxed, |left| left.checked_sub(1))
                .is_ok()
        };
        shared.is_save_due |=
            has_closed && (shared.unsaved_bytes >= self.disk.sizes.largest_segment / 4 || take_turn());
        let is_due = has_closed
            && shared.state == ShardState::Open
            && (shared.is_save_due
                || shared
                    .segments
                    .expired(&shared.retention, now.monotonic)
                    .is_some());
        drop(shared);
        self.notify(|listener| listener.synced_to(released.unwrap_or(end.offset)));
        drop(confirming);
        self.end_stall();
        if is_due {
            self.request_maintenance();
        }
    }
}
