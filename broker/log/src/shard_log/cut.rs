//! Takes the last batches off a replicated log. The files are shortened from their end, so a crash leaves a log without holes. Then
//! the log is recovered as after a start.

use std::{io, sync::Arc};

use felix_wire::Offset;

use super::{Inbox, ShardLog, ShardState};
use crate::{
    disk::Disk, frame::Place, lock, machine::Access, owner::End, recovery::survey::Folder, scanner::Scanner,
    state_file::StateFile, volume::keeper::Job,
};

/// What is taken off a log.
#[derive(Clone, Debug)]
pub enum Truncation {
    /// The batches from this offset on.
    From(Offset),
    /// All batches. The log then has this end, and recalls this summary for what lies before it.
    All(End, Vec<u8>),
    /// No batch. Otherwise it is like `All`, and what lies between the old end and the new one counts as damaged.
    Skip(End, Vec<u8>),
}

/// A cut that the files do not show yet.
#[derive(Clone, Debug)]
pub(super) enum Pending {
    Asked(Truncation),
    /// The batch of [`Truncation::From`] was found here. A second try might not find it any more.
    At(Place),
}

impl ShardLog {
    /// Has the log cut and recovered again. All that it has taken must be safe, and its note must not reach beyond the new end.
    /// Nobody uses it until [`LogListener::opened`](crate::Owner::opened), and its old readers are of no use any more.
    pub fn truncate(self: &Arc<Self>, cut: Truncation) {
        self.queues.jobs.push(Job::Truncation(Arc::clone(self), cut));
    }

    /// The journal must hold nothing of this log, or it would write the old batches over the new ones.
    pub(crate) fn begin_cut(self: &Arc<Self>, cut: Truncation) {
        let _alone = lock(&self.upkeep);
        let mut turn = self.turn();
        if turn.writer.take().is_none() {
            return;
        }
        self.disk.close_last_segment(self.key);
        let mut shared = self.shared();
        (shared.inbox, shared.to_save, shared.cut) = (Inbox::default(), None, Some(Pending::Asked(cut)));
        shared.unwritten.clear();
        if shared.state == ShardState::Open {
            shared.state = ShardState::Opening;
        }
        drop(shared);
        self.ask_for_upkeep();
    }

    /// Changes the files, if a cut has begun. It can be repeated after an error.
    pub(super) fn finish_cut(&self) -> io::Result<()> {
        let Some(pending) = self.shared().cut.clone() else {
            return Ok(());
        };
        match pending {
            Pending::Asked(Truncation::From(offset)) => {
                let place = self.place_of(offset)?;
                self.shared().cut = Some(Pending::At(place));
                self.cut_files(place)?;
            }
            Pending::At(place) => self.cut_files(place)?,
            Pending::Asked(Truncation::Skip(end, summary)) => StateFile {
                end,
                place: Place::start_of(end.offset),
                damaged: self.status().damaged,
                summary,
            }
            .save(&self.disk, self.key)?,
            Pending::Asked(Truncation::All(end, summary)) => self.disown_files(end, summary)?,
        }
        self.shared().cut = None;
        Ok(())
    }

    /// Recovery removes the segments, so that a crash leaves either the old log or the new one.
    fn disown_files(&self, end: End, summary: Vec<u8>) -> io::Result<()> {
        self.disk
            .machine
            .create_folder(&self.key.folder(&self.disk.root))?;
        self.disk.machine.sync_folder(&self.disk.root)?;
        let state = StateFile {
            end,
            place: Place::NOWHERE,
            damaged: Vec::new(),
            summary,
        };
        state.save(&self.disk, self.key)
    }

    fn place_of(&self, offset: Offset) -> io::Result<Place> {
        let no_batch = || {
            io::Error::other(format!(
                "the log cannot be cut at offset {}, where no good batch begins",
                offset.0
            ))
        };
        let stretch = self
            .segments(|segments| segments.find(offset, None))
            .ok_or_else(no_batch)?;
        let file = self
            .disk
            .open_segment(self.key, stretch.from.segment, Access::Read)?;
        let mut scanner = Scanner::new(file, self.key, stretch.from, stretch.end_position);
        loop {
            let framed = scanner.next()?.ok_or_else(no_batch)?;
            if framed.batch.base_offset() == offset {
                return Ok(framed.place);
            }
        }
    }

    fn cut_files(&self, place: Place) -> io::Result<()> {
        let Disk { machine, root, .. } = &*self.disk;
        // An earlier try may have removed a segment without a sync.
        self.disk.sync_folder(self.key)?;
        // The folder may have an empty segment that a stalled log could not begin.
        let found = Folder::list(&**machine, root, self.key)?.segments;
        for (base, _) in found.iter().rev().take_while(|(base, _)| *base > place.segment) {
            machine.remove(&self.key.segment(root, *base))?;
            self.disk.sync_folder(self.key)?;
        }
        let file = self.disk.open_segment(self.key, place.segment, Access::Write)?;
        file.truncate(place.position)?;
        file.sync()
    }
}
