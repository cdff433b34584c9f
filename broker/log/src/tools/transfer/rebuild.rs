//! Writes a log from its batches, when a stream is restored. Every function here blocks. After an error the folder can only be
//! removed.

use std::{io, time::Duration};

use felix_wire::{Batch, Offset};

use super::{Content, Header, Import};
use crate::{
    files::state_file::StateFile,
    formats::{
        control_runs::ControlRuns,
        end::End,
        frame::{FramedBatch, Location},
        hints::{Hint, Hints},
    },
    log::retention::Retention,
};

/// Batches are collected up to this many bytes for one write.
const WRITTEN_AT_ONCE: usize = 256 << 10;

/// A log that is being written in segments of format 1.
pub struct Rebuild {
    import: Import,
    retention: Retention,
    end: End,
    /// Where `unwritten` belongs. `None` between two segments.
    location: Option<Location>,
    unwritten: Vec<u8>,
    log_bytes: u64,
    control_runs: ControlRuns,
    hints: Hints,
}

impl Rebuild {
    /// Its segments get the sizes that they would have had under `retention`.
    pub fn new(import: Import, retention: Retention) -> Self {
        Self {
            import,
            retention,
            end: End::default(),
            location: None,
            unwritten: Vec::new(),
            log_bytes: 0,
            control_runs: ControlRuns::default(),
            hints: Hints::default(),
        }
    }

    /// Appends the batch with this log index. It has to follow the one before, or begin an offset epoch.
    pub fn append(&mut self, batch: Batch, index: u64) -> io::Result<()> {
        let limit = self
            .retention
            .segment_bytes(self.log_bytes, &self.import.disk.sizes);
        let is_full = |start: Location| start.plus(self.unwritten.len()).position >= limit;
        if batch.base_offset() != self.end.offset || self.location.is_some_and(is_full) {
            let now = self.import.disk.machine.wall_time();
            let age = Duration::from_nanos(now.0.saturating_sub(self.end.time.0));
            self.write(Content::LastPart(age))?;
            self.location = None;
        } else if self.unwritten.len() >= WRITTEN_AT_ONCE {
            self.write(Content::Part)?;
        }
        let start = *self
            .location
            .get_or_insert_with(|| Location::start_of(batch.base_offset()));
        self.end = End::after(&batch, index);
        let framed = FramedBatch {
            location: start.plus(self.unwritten.len()),
            index,
            batch,
        };
        self.control_runs.note(&framed);
        self.hints.add(Hint::of(&framed));
        self.unwritten.extend(framed.frame(None));
        self.unwritten.extend_from_slice(framed.batch.bytes());
        self.log_bytes += framed.after().position - framed.location.position;
        Ok(())
    }

    /// Syncs the log with a state file that has this summary. It can then be opened.
    pub fn finish(mut self, summary: Vec<u8>) -> io::Result<()> {
        self.write(Content::Part)?;
        let state = StateFile {
            end: self.end,
            location: self.location.unwrap_or_default(),
            damaged: Vec::new(),
            summary,
            control_runs: self.control_runs,
            hints: self.hints,
        };
        let bytes = state.encode(self.import.key);
        self.import.put(header(state.location, Content::State), &bytes)
    }

    fn write(&mut self, content: Content) -> io::Result<()> {
        if let Some(location) = &mut self.location {
            self.import.put(header(*location, content), &self.unwritten)?;
            *location = location.plus(self.unwritten.len());
            self.unwritten.clear();
        }
        Ok(())
    }
}

const fn header(location: Location, content: Content) -> Header {
    Header {
        first: Offset::ZERO,
        location,
        content,
    }
}
