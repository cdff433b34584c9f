//! Truncates the log of a replica. The files are shortened from their end, so a crash leaves a log without holes. The log is then
//! recovered as after a start.

use std::{io, mem, sync::Arc};

use felix_wire::Offset;

use super::{Inbox, Job, ShardLog, ShardState};
use crate::{
    base::{lock, machine::Access},
    files::{disk::Disk, state_file::StateFile},
    formats::{end::End, frame::Location},
    log::recovery::folder::LogFolder,
};

/// What a truncation removes.
#[derive(Clone, Debug)]
pub enum Truncation {
    /// Removes the batches from this offset on.
    From(Offset),
    /// Removes all batches, and continues the log at the given end. The bytes are a summary of the shard's state at that end
    /// ([`LogListener::summary`](crate::LogListener::summary)), which recovery replays in place of the earlier batches.
    All(End, Vec<u8>),
    /// Continues at the given end with a summary, like `All`, but keeps the existing batches. The offsets between the old end and the
    /// new one count as damaged.
    Skip(End, Vec<u8>),
}

/// A truncation that is not yet applied to the files.
#[derive(Clone, Debug)]
pub(super) enum PendingTruncation {
    Requested(Truncation),
    /// The batch of [`Truncation::From`] was found at this location. It is remembered, because a retry might not find the batch
    /// any more.
    At(Location),
}

impl ShardLog {
    /// Requests that the log is truncated and recovered again. All accepted batches must be synced, and the hard state must not
    /// refer to anything beyond the new end. The log must not be used until [`LogListener::opened`](crate::LogListener::opened),
    /// and existing readers become invalid.
    pub fn truncate(self: &Arc<Self>, truncation: Truncation) {
        self.queues
            .jobs
            .push(Job::Truncation(Arc::clone(self), truncation));
    }

    /// Stops writing and schedules the truncation.
    pub(crate) fn begin_truncation(self: &Arc<Self>, truncation: Truncation) {
        let _guard = lock(&self.maintenance);
        let _confirming = lock(&self.confirming);
        let mut shared = self.shared();
        if !mem::take(&mut shared.is_writable) {
            return;
        }
        assert_eq!(
            shared.accepted_to,
            shared.segments.end().offset,
            "a log is truncated only when all its batches are synced"
        );
        shared.inbox = Inbox::default();
        shared.to_save = None;
        shared.truncation = Some(PendingTruncation::Requested(truncation));
        if shared.state == ShardState::Open {
            shared.state = ShardState::Opening;
        }
        drop(shared);
        self.request_maintenance();
    }

    /// Applies a pending truncation to the files. It can be repeated after an error.
    pub(super) fn finish_truncation(&self) -> io::Result<()> {
        let Some(pending) = self.shared().truncation.clone() else {
            return Ok(());
        };
        match pending {
            PendingTruncation::Requested(Truncation::From(offset)) => {
                let location = self.location_of(offset)?;
                self.shared().truncation = Some(PendingTruncation::At(location));
                self.truncate_files(location)?;
            }
            PendingTruncation::At(location) => self.truncate_files(location)?,
            PendingTruncation::Requested(Truncation::Skip(end, summary)) => StateFile {
                end,
                location: Location::start_of(end.offset),
                ..self.segments(|segments| segments.state(summary))
            }
            .save(&self.disk, self.key)?,
            PendingTruncation::Requested(Truncation::All(end, summary)) => {
                self.invalidate_segments(end, summary)?
            }
        }
        self.shared().truncation = None;
        Ok(())
    }

    /// Writes a state file that tells recovery to remove all segments. So a crash leaves either the old log or the new one.
    fn invalidate_segments(&self, end: End, summary: Vec<u8>) -> io::Result<()> {
        self.disk
            .machine
            .create_folder(&self.key.folder(&self.disk.root))?;
        self.disk.machine.sync_folder(&self.disk.root)?;
        let state = StateFile {
            end,
            location: Location::NOWHERE,
            summary,
            ..StateFile::default()
        };
        state.save(&self.disk, self.key)
    }

    fn location_of(&self, offset: Offset) -> io::Result<Location> {
        let no_batch = || {
            io::Error::other(format!(
                "the log cannot be truncated at offset {}, where no intact batch begins",
                offset.0
            ))
        };
        let span = self
            .segments(|segments| segments.find(offset, None))
            .ok_or_else(no_batch)?;
        let mut scanner = self.scanner_at(span, offset)?.ok_or_else(no_batch)?;
        loop {
            let framed = scanner.next()?.ok_or_else(no_batch)?;
            if framed.batch.base_offset() == offset {
                return Ok(framed.location);
            }
        }
    }

    fn truncate_files(&self, location: Location) -> io::Result<()> {
        let Disk { machine, root, .. } = &*self.disk;
        self.disk.take_out(self.key, location, Offset(u64::MAX))?;
        // An earlier attempt may have removed a segment without syncing the folder.
        self.disk.sync_folder(self.key)?;
        // List the folder, because the log may have created an empty segment and then run out of a resource before it could use it.
        let found = LogFolder::list(&self.disk.store, self.key)?.segments;
        for (base, _) in found
            .iter()
            .rev()
            .take_while(|(base, _)| *base > location.segment)
        {
            machine.remove(&self.key.segment(root, *base))?;
            self.disk.sync_folder(self.key)?;
        }
        let file = self
            .disk
            .open_segment(self.key, location.segment, Access::Write)?;
        file.truncate(location.position)?;
        file.sync()
    }
}
