//! The retries of the volume worker: at each tick it repeats what has failed because disk space, file descriptors or memory ran
//! out.

use std::{io, mem, sync::Arc};

use super::VolumeWorker;
use crate::{
    base::machine::{clone_error, is_resource_exhausted},
    log::shard_log::{ShardLog, Truncation},
};

impl VolumeWorker {
    pub(super) fn retry(&mut self) {
        if self.start_exhaustion.take().is_some() {
            self.unreplayed.retain(|_, error| !is_resource_exhausted(error));
            self.start();
            for log in self.logs.clone().into_values() {
                self.open(log);
            }
        }
        // The error was logged where it occurred, and the next tick tries again.
        self.retry_logs().ok();
    }

    /// Stops at the first exhausted resource, because each attempt may read a whole journal file.
    fn retry_logs(&mut self) -> io::Result<()> {
        self.empty_journal()?;
        let stalled = self.logs.values().filter(|log| log.awaits_retry());
        for log in stalled.cloned().collect::<Vec<_>>() {
            match self.take_out_of_journal(log.key, false) {
                Ok(()) => log.retry(),
                Err(error) if is_resource_exhausted(&error) => return Err(error),
                Err(error) => log.fail(&error),
            }
        }
        for (log, truncation) in mem::take(&mut self.truncations) {
            self.truncate(log, truncation);
        }
        Ok(())
    }

    pub(super) fn truncate(&mut self, log: Arc<ShardLog>, truncation: Truncation) {
        match self.take_out_of_journal(log.key, false) {
            Ok(()) => log.begin_truncation(truncation),
            Err(error) if is_resource_exhausted(&error) => self.truncations.push((log, truncation)),
            Err(error) => log.fail(&error),
        }
    }

    /// Fails while the journal of the previous process waits to be emptied.
    pub(super) fn check_started(&self) -> io::Result<()> {
        self.start_exhaustion
            .as_ref()
            .map(clone_error)
            .map_or(Ok(()), Err)
    }
}
