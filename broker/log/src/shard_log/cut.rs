//! Takes the last batches off a replicated log. The files are shortened from their end, so a crash leaves a log without holes. Then
//! the log is recovered as after a start.

use std::{io, sync::Arc};

use felix_wire::Offset;

use super::{Inbox, ShardLog, ShardState};
use crate::{
    frame::Place, lock, machine::Access, owner::End, scanner::Scanner, segments::Segments,
    state_file::StateFile, volume::keeper::Job,
};

/// What is taken off a log.
#[derive(Clone, Debug)]
pub enum Cut {
    /// The batches from this offset on.
    From(Offset),
    /// All batches. The log then has this end, and recalls this summary for what lies before it.
    All(End, Vec<u8>),
    /// No batch. Otherwise it is like `All`, and what lies between the old end and the new one counts as damaged.
    Skip(End, Vec<u8>),
}

impl ShardLog {
    /// Has the log cut and recovered again. All that it has taken must be safe, and its note must not reach beyond the new end.
    /// Nobody uses it until [`Owner::opened`](crate::Owner::opened), and its old readers are of no use any more.
    pub fn cut(self: &Arc<Self>, cut: Cut) {
        self.queues.jobs.push(Job::Cut(Arc::clone(self), cut));
    }

    /// The journal must hold nothing of this log, or it would write the old batches over the new ones.
    pub(crate) fn cut_now(self: &Arc<Self>, cut: Cut) {
        let _alone = lock(&self.upkeep);
        let mut turn = self.turn();
        if turn.writer.take().is_none() {
            return;
        }
        self.disk.close_last_segment(self.key);
        let done = match cut {
            Cut::From(offset) => self.cut_files(offset),
            Cut::Skip(end, summary) => {
                let damaged = self.status().damaged;
                StateFile {
                    end,
                    place: Place::start_of(end.offset),
                    damaged,
                    summary,
                }
                .save(&self.disk, self.key)
            }
            Cut::All(end, summary) => self.disown_files(end, summary),
        };
        if let Err(error) = done {
            return turn.fail(&error);
        }
        let mut shared = self.shared();
        (shared.inbox, shared.to_save) = (Inbox::default(), None);
        shared.unwritten.clear();
        if shared.state == ShardState::Open {
            shared.state = ShardState::Opening;
        }
        drop(shared);
        self.ask_for_upkeep();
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

    fn cut_files(&self, offset: Offset) -> io::Result<()> {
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
            .open_segment(self.key, stretch.from.segment, Access::Write)?;
        let mut scanner = Scanner::new(Arc::clone(&file), self.key, stretch.from, stretch.end_position);
        let place = loop {
            let framed = scanner.next()?.ok_or_else(no_batch)?;
            if framed.batch.base_offset() == offset {
                break framed.place;
            }
        };
        for base in self
            .segments(Segments::bases)
            .into_iter()
            .rev()
            .take_while(|base| *base > offset)
        {
            self.disk
                .machine
                .remove(&self.key.segment(&self.disk.root, base))?;
            self.disk.sync_folder(self.key)?;
        }
        file.cut(place.position)?;
        file.sync()
    }
}
