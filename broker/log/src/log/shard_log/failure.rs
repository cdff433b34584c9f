//! Ends the writing of a log after an error, or stalls it.

use std::io;

use super::{ShardLog, ShardState};
use crate::base::{lock, machine::is_resource_exhausted};

impl ShardLog {
    /// Stalls the log if a resource ran out. Any other error ends all writing, because the disk cannot be trusted.
    pub(crate) fn fail(&self, error: &io::Error) {
        if is_resource_exhausted(error) {
            return self.stall(error, None);
        }
        // Record the failure first, so that a running recovery gives up.
        self.record_failure(error);
        self.end_writing();
    }

    fn record_failure(&self, error: &io::Error) {
        let mut shared = self.shared();
        let (state, message) = match shared.state {
            ShardState::Opening => (
                ShardState::Unreadable,
                "the log cannot be opened, so its shard is not served",
            ),
            ShardState::Open | ShardState::Full => (
                ShardState::Failed,
                "the log has failed, so its shard takes no records until the broker restarts",
            ),
            ShardState::Failed | ShardState::Unreadable => return,
        };
        shared.state = state;
        shared.failure = Some(error.to_string());
        shared.stall = None;
        drop(shared);
        tracing::error!(shard = %self.key, %error, "{message}");
    }

    /// Drops the accepted batches. A commit that has taken some is not confirmed any more.
    pub(super) fn end_writing(&self) {
        let _confirming = lock(&self.confirming);
        let mut shared = self.shared();
        shared.is_writable = false;
        self.disk.capacity.release(shared.inbox.drop_batches());
        drop(shared);
        self.notify(|listener| listener.failed());
    }
}
