//! Erases the journal after records were removed. A new salt only invalidates the entries of a file, so on an idle volume their
//! bytes would stay for ever.

use std::{io, time::Duration};

use super::VolumeWorker;
use crate::{
    base::lock,
    files::{disk::ERASURE_DELAY, journal_file::JournalFile},
    formats::journal::FILES,
};

impl VolumeWorker {
    /// Erases both files if that is due by `now`. Commits go on in one file while the other is erased.
    pub(super) fn erase_journal(&mut self, now: Duration) -> io::Result<()> {
        if lock(&self.disk.erasure_due).is_none_or(|due| now < due) {
            return Ok(());
        }
        // Do not close the current file while the other one cannot take over.
        self.empty_journal()?;
        *lock(&self.disk.erasure_due) = None;
        self.unerased = FILES.iter().map(|name| self.disk.root.join(name)).collect();
        for file in self.journal.take_empty() {
            self.reuse(file);
        }
        if !self.unerased.is_empty() {
            self.journal.close();
        }
        self.empty_journal()
    }

    /// Gives an empty file back to the journal, after erasing it if that is due.
    pub(super) fn reuse(&mut self, file: JournalFile) {
        if self.unerased.remove(&file.path) {
            let is_retry = self.failed_erasures.remove(&file.path);
            if let Err(error) = file.erase(is_retry) {
                tracing::warn!(%error, "removed records stay in the journal until it can be erased");
                self.failed_erasures.insert(file.path.clone());
                self.disk.erase_journal_after(ERASURE_DELAY);
            }
        }
        self.journal.add_empty(&self.disk, file);
    }
}
