//! The jobs of this broker's shards that wait for their dead letters. It has no records, and the limits of the groups bound it.

use std::{
    collections::{HashSet, VecDeque},
    sync::Arc,
};

use felix_core::FoundJob;
use felix_wire::{Nanos, Offset, ShardId, SubscriptionName};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::{shard::ShardHandle, streams::Stream};

/// A job of a group in a shard that this broker leads.
#[derive(Clone)]
pub(crate) struct ShardJob {
    pub(crate) stream: Arc<Stream>,
    pub(crate) shard_id: ShardId,
    pub(crate) shard: Arc<ShardHandle>,
    pub(crate) group: SubscriptionName,
    pub(crate) found: FoundJob,
}

/// The order for one dead letter.
pub(crate) struct Letter {
    pub(crate) job: ShardJob,
    /// The name of the dead-letter stream.
    pub(crate) target: String,
    pub(crate) attempts: u32,
    pub(crate) reason: String,
    pub(crate) failed_at: Nanos,
    /// The job was rejected, so it waits for [`felix_wire::Reject::DELAY`] unless somebody ends that.
    pub(crate) is_rejected: bool,
    /// Gets the reason if the letter is not stored.
    pub(crate) done: oneshot::Sender<Result<(), String>>,
}

/// The address of the shard's handle tells its terms apart. It stays taken for as long as a letter has the handle.
type JobId = (usize, SubscriptionName, Offset);

fn id_of(job: &ShardJob) -> JobId {
    (
        Arc::as_ptr(&job.shard).addr(),
        job.group.clone(),
        job.found.offset,
    )
}

#[derive(Default)]
pub(crate) struct DeadLetterQueue {
    state: Mutex<State>,
    arrived: Notify,
}

#[derive(Default)]
struct State {
    waiting: VecDeque<Letter>,
    /// The jobs of those letters, and of the ones that are being written.
    open: HashSet<JobId>,
}

impl DeadLetterQueue {
    /// Returns false if the job has a letter on its way already. So a job that comes again meanwhile gets no second one.
    pub(crate) fn push(&self, letter: Letter) -> bool {
        let mut state = self.state.lock();
        let is_new = state.open.insert(id_of(&letter.job));
        if is_new {
            state.waiting.push_back(letter);
            self.arrived.notify_one();
        }
        is_new
    }

    /// The oldest letter. The caller has to [`Self::close`] its job.
    pub(crate) async fn pop(&self) -> Letter {
        loop {
            if let Some(letter) = self.state.lock().waiting.pop_front() {
                return letter;
            }
            self.arrived.notified().await;
        }
    }

    /// Whether no letter waits for [`Self::pop`].
    pub(crate) fn is_empty(&self) -> bool {
        self.state.lock().waiting.is_empty()
    }

    /// The job's letter is stored, or has failed.
    pub(crate) fn close(&self, job: &ShardJob) {
        self.state.lock().open.remove(&id_of(job));
    }
}
