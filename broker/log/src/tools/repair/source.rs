//! The sending side of a repair: reads batches for a replica that has lost them.

use std::{io, sync::Arc};

use felix_wire::Offset;

use super::RepairResponse;
use crate::{
    formats::frame::Location,
    log::{segments::Segments, shard_log::ShardLog},
};

/// Answers the requests of one repair.
#[derive(Debug)]
pub struct RepairSource {
    log: Arc<ShardLog>,
    /// The offset and location at which the last response ended.
    known: Option<(Offset, Location)>,
}

impl RepairSource {
    /// Creates a source that reads `log`.
    pub const fn new(log: Arc<ShardLog>) -> Self {
        Self { log, known: None }
    }

    /// Reads the batches from `from` on that end at or before `committed`. The result may exceed `bytes` by one batch. Blocks.
    pub fn read(&mut self, from: Offset, committed: Offset, bytes: usize) -> io::Result<RepairResponse> {
        // A log that is being opened, or has failed, may have more batches than it shows. So it must not answer that it has none.
        let was_open = self.log.check_open().is_ok();
        let response = self.read_batches(from, committed, bytes)?;
        Ok(if was_open && self.log.check_open().is_ok() {
            response
        } else {
            response.or(RepairResponse::Later)
        })
    }

    fn read_batches(&mut self, from: Offset, committed: Offset, bytes: usize) -> io::Result<RepairResponse> {
        let log = &self.log;
        let (first, end) = log.segments(|segments| (segments.first_offset(), segments.end().offset));
        if from < first {
            return Ok(RepairResponse::NothingBefore(first));
        } else if from >= end {
            return Ok(RepairResponse::NOTHING);
        }
        let span = match log.segments(|segments| segments.find(from, self.known)) {
            Some(span) if from < committed => span,
            Some(_) | None => return Ok(RepairResponse::Later),
        };
        let mut scanner = log.scanner_at(span, from)?;
        let found = std::iter::from_fn(|| scanner.as_mut()?.next().transpose());
        let mut batches = Vec::new();
        let mut next = from;
        let mut taken = 0;
        let mut next_good = span.end_offset;
        for framed in found {
            let framed = framed?;
            let base = framed.batch.base_offset();
            if base > next || base >= committed.min(span.end_offset) || taken > bytes {
                next_good = next_good.min(base);
                break;
            } else if base == next {
                next = framed.batch.next_offset();
                taken += framed.batch.len();
                self.known = Some((next, framed.after()));
                batches.push((framed.index, framed.batch));
            }
        }
        if !batches.is_empty() {
            return Ok(RepairResponse::Batches(batches));
        }
        if from >= log.segments(Segments::first_offset) {
            log.record_damage(from..next_good);
        }
        Ok(RepairResponse::NothingBefore(next_good))
    }
}
