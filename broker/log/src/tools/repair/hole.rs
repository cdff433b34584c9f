//! Finds a hole (a range of a segment without intact batches), and fills it with batches from other replicas. Every function here
//! blocks.

use std::{io, ops::Range, sync::Arc};

use felix_wire::{Batch, Offset, Term};

use super::RepairResponse;
use crate::{
    base::machine::{Access, if_found},
    files::disk::write_at_locations,
    formats::{
        frame::{FRAME_LEN, FramedBatch, Location},
        paths::ShardKey,
        segment_header::first_position,
    },
    log::{segments::Segments, shard_log::ShardLog},
};

/// The point between two batches: the log index of the later one, and the term of the earlier one.
type Boundary = (u64, Term);

/// The part of a hole that is not yet repaired.
#[derive(Debug)]
pub struct Hole {
    log: Arc<ShardLog>,
    offsets: Range<Offset>,
    location: Location,
    end_position: u64,
    /// Whether the repair may write beyond `end_position`. A closed segment may have lost its end, or the segment after it.
    may_grow: bool,
    before: Option<Boundary>,
    after: Option<Boundary>,
    /// Set after batches that no replica has, whose length is therefore unknown. The batches that follow are fetched once only to
    /// add up their lengths, and are then placed so that they end where the hole ends. This holds the offset and the bytes that
    /// were reached so far.
    measured: Option<(Offset, u64)>,
}

impl Hole {
    /// The first hole from `from` on that awaits repair, if it ends at or before `committed`. Ranges that turn out to be intact
    /// are removed from the log's list of damage.
    pub fn find(log: &Arc<ShardLog>, from: Offset, committed: Offset) -> io::Result<Option<Self>> {
        let _files = log.hold_files()?;
        while let Some(suspect) = log
            .awaits_repair_from(from)
            .filter(|suspect| *suspect < committed)
        {
            let hole = Self::scan(log, suspect)?;
            log.change_damage(|segments| segments.clear_damage(suspect..hole.offsets.start));
            if hole.offsets.contains(&suspect) {
                log.record_damage(hole.offsets.clone());
                if hole.offsets.end > committed {
                    break;
                }
                // The repair writes to the segment's own file, which damaged slices would hide.
                let start = Location::start_of(hole.location.segment);
                log.disk.take_out(log.key, start, start.segment.plus(1))?;
                return Ok(Some(hole));
            }
        }
        Ok(None)
    }

    /// The first hole in the segment of `suspect` that ends after that offset, or else an empty hole at the end of the segment.
    fn scan(log: &Arc<ShardLog>, suspect: Offset) -> io::Result<Self> {
        let found = log.segments(|segments| {
            let span = segments
                .find(suspect, None)
                .filter(|span| suspect < span.end_offset)?;
            Some((span, segments.end_location().segment))
        });
        let (span, last) = found.ok_or_else(|| io::Error::other("the log has been truncated"))?;
        let base = span.from.segment;
        let mut hole = Self {
            log: Arc::clone(log),
            offsets: base..span.end_offset,
            location: Location::start_of(base),
            end_position: span.end_position,
            may_grow: base != last,
            before: None,
            after: None,
            measured: None,
        };
        if let Some(file) = if_found(log.disk.read_segment(log.key, base))? {
            let mut scanner = log
                .disk
                .formats(log.key)
                .scanner(file, hole.location, hole.end_position)?;
            hole.location.position = first_position(scanner.key());
            while let Some(good) = scanner.next()?
                && good.batch.next_offset() <= span.end_offset
            {
                if good.batch.base_offset() > suspect.max(hole.offsets.start) {
                    hole.offsets.end = good.batch.base_offset();
                    hole.end_position = good.location.position;
                    hole.after = Some(boundary_before(&good));
                    hole.may_grow = false;
                    break;
                }
                hole.pass(&good);
            }
        }
        Ok(hole)
    }

    /// The offsets to request from the other replicas. The range is empty when the repair is finished.
    pub fn wanted(&self) -> Range<Offset> {
        self.measured.map_or(self.offsets.start, |(offset, _)| offset)..self.offsets.end
    }

    /// Applies the combined response of all other replicas for [`Self::wanted`], and returns the number of repaired batches.
    /// After an error, call [`Self::find`] again.
    pub fn take(&mut self, response: RepairResponse) -> io::Result<u64> {
        let log = Arc::clone(&self.log);
        let wanted = self.wanted();
        let _files = log.hold_files()?;
        if !log.segments(|segments| self.is_in(segments)) {
            return Err(io::Error::other("the damaged segment has been removed"));
        }
        match response {
            RepairResponse::Later => Err(io::Error::other(
                "a replica that may have the records cannot send them now; bring its broker back",
            )),
            RepairResponse::NothingBefore(offset) if offset > wanted.start => {
                let lost = self.offsets.start..offset.min(wanted.end);
                tracing::error!(shard = %log.key, from = lost.start.0, to = lost.end.0, "no replica has the damaged records");
                self.offsets.start = lost.end;
                self.before = None;
                self.measured = Some((lost.end, 0));
                log.change_damage(|segments| segments.give_up(lost));
                Ok(0)
            }
            RepairResponse::Batches(mut batches)
                if batches
                    .first()
                    .is_some_and(|(_, first)| first.base_offset() == wanted.start) =>
            {
                batches.retain(|(_, batch)| batch.base_offset() < wanted.end);
                if self.measured.is_none() {
                    return self.fill(batches);
                }
                self.measure(&batches);
                Ok(0)
            }
            RepairResponse::Batches(_) | RepairResponse::NothingBefore(_) => Err(mismatch()),
        }
    }

    fn is_in(&self, segments: &Segments) -> bool {
        segments.first_offset() <= self.location.segment && segments.is_damaged(&self.offsets)
    }

    fn measure(&mut self, batches: &[(u64, Batch)]) {
        for (_, batch) in batches {
            self.measured = self
                .measured
                .map(|(_, bytes)| (batch.next_offset(), bytes + (FRAME_LEN + batch.len()) as u64));
        }
        if let Some((_, bytes)) = self.measured.take_if(|(offset, _)| *offset >= self.offsets.end) {
            self.location.position = self
                .location
                .position
                .max(self.end_position.saturating_sub(bytes));
        }
    }

    fn fill(&mut self, batches: Vec<(u64, Batch)>) -> io::Result<u64> {
        let from = self.offsets.start;
        let mut row = Vec::new();
        for (index, batch) in batches {
            let framed = FramedBatch {
                location: self.location,
                index,
                batch,
            };
            if !self.fits(&framed) {
                return Err(mismatch());
            }
            self.pass(&framed);
            row.push(framed);
        }
        self.write(&row).inspect_err(|error| self.log.fail(error))?;
        self.log.change_damage(|segments| {
            segments.record_repair(self.location);
            segments.clear_damage(from..self.offsets.start);
        });
        Ok(row.len() as u64)
    }

    fn fits(&self, framed: &FramedBatch) -> bool {
        let batch = &framed.batch;
        let end = self.offsets.end;
        let closes = batch.next_offset() == end
            && self
                .after
                .is_none_or(|boundary| boundary == boundary_after(framed));
        ShardKey::of(batch) == self.log.key
            && batch.base_offset() == self.offsets.start
            && self
                .before
                .is_none_or(|boundary| boundary == boundary_before(framed))
            && (batch.next_offset() < end || closes)
            && (self.may_grow || framed.after().position <= self.end_position)
    }

    fn pass(&mut self, good: &FramedBatch) {
        self.offsets.start = good.batch.next_offset();
        self.location = good.after();
        self.before = Some(boundary_after(good));
    }

    fn write(&self, row: &[FramedBatch]) -> io::Result<()> {
        let disk = &self.log.disk;
        let key = self.log.key;
        let base = self.location.segment;
        let before = if_found(disk.machine.info(&key.segment(&disk.root, base)))?;
        let file = disk.open_segment(key, base, Access::CreateIfMissing)?;
        write_at_locations(&*file, disk.key_for_rewrite(key, &file, base)?, row)?;
        if base != self.log.segments(Segments::end_location).segment {
            // After a restart, the age of a closed segment comes from its modification time. An error is ignored: the segment is
            // then only kept for longer.
            let times = row.iter().map(|framed| framed.batch.append_time());
            file.set_modified(
                times
                    .chain(before.map(|info| info.modified))
                    .max()
                    .unwrap_or_default(),
            )
            .ok();
        }
        file.sync()?;
        before.map_or_else(|| disk.sync_folder(key), |_| Ok(()))
    }
}

fn boundary_before(framed: &FramedBatch) -> Boundary {
    (framed.index, framed.batch.stamp().previous_term)
}

fn boundary_after(framed: &FramedBatch) -> Boundary {
    (framed.index.wrapping_add(1), framed.batch.stamp().term)
}

fn mismatch() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "the batches of another replica do not fit between their neighbours",
    )
}
