//! The logs that arrive by a move or a restore. The volume does not know them yet, so their folders are guarded here.

use std::{io, sync::Arc};

use felix_log::{Import, ShardKey};

use super::Storage;

/// The right to write the folder of a log that arrives.
pub(crate) struct Arrival {
    storage: Arc<Storage>,
    key: ShardKey,
}

impl Storage {
    /// `None` if that log is arriving already.
    pub(crate) fn begin_arrival(self: &Arc<Self>, key: ShardKey) -> Option<Arrival> {
        self.arriving
            .send_if_modified(|arriving| arriving.insert(key))
            .then(|| Arrival {
                storage: Arc::clone(self),
                key,
            })
    }

    /// Waits until nothing more is written to these folders. Their moves have to be over.
    pub(super) async fn until_none_arrives(&self, is_meant: impl Fn(&ShardKey) -> bool) {
        // The sender is a field of `self`, so the watch does not end.
        self.arriving
            .subscribe()
            .wait_for(|arriving| !arriving.iter().any(&is_meant))
            .await
            .ok();
    }
}

impl Arrival {
    /// See [`Import::begin`]. Blocks.
    pub(crate) fn begin(&self, bytes: u64) -> io::Result<Import> {
        Import::begin(self.storage.open()?, self.key, bytes)
    }

    /// See [`felix_log::Volume::begin_offset_epoch`]. Blocks.
    pub(crate) fn begin_offset_epoch(&self, losses: u32) -> io::Result<()> {
        self.storage.open()?.begin_offset_epoch(self.key, losses)
    }

    pub(crate) const fn key(&self) -> ShardKey {
        self.key
    }
}

impl Drop for Arrival {
    fn drop(&mut self) {
        self.storage
            .arriving
            .send_if_modified(|arriving| arriving.remove(&self.key));
    }
}
