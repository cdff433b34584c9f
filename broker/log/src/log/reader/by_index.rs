//! Finds batches by their log index, which is how Raft identifies them.

use std::io;

use felix_wire::{Batch, Offset};

use super::{Read, Reader};
use crate::{
    formats::{end::End, frame::FramedBatch},
    log::segments::Segments,
};

impl Reader {
    /// Like [`Self::read`], from the batch with this log index on. If that batch is not intact, `Err` has the end before the next
    /// intact batch, or else the end of the log. Damage before that end is recorded.
    pub fn read_from_index(&mut self, index: u64, bytes: usize) -> io::Result<Result<Vec<Batch>, End>> {
        let known = self.next_index.take().filter(|(next, _)| *next == index);
        let from = match known {
            Some((_, offset)) => offset,
            None => {
                let (good_to, before) = self.find_index(index)?;
                if before.index + 1 != index {
                    self.read(good_to, 0)?;
                    return Ok(Err(before));
                }
                before.offset
            }
        };
        let Read::Batches(batches) = self.read(from, bytes)? else {
            // `next_index` is cleared, so the next call searches for the index again.
            return Ok(Ok(Vec::new()));
        };
        self.next_index = batches
            .last()
            .map(|last| (index + batches.len() as u64, last.next_offset()));
        Ok(Ok(batches))
    }

    /// Returns the offset after the last intact batch before `index`, and the end before the next intact batch.
    fn find_index(&mut self, index: u64) -> io::Result<(Offset, End)> {
        let (end, bases, hint) = self
            .log
            .segments(|segments| (segments.end(), segments.bases(), segments.hint_for(index)));
        if end.index < index {
            return Ok((end.offset, end));
        }
        let mut from = self.log.segments(Segments::first_offset);
        let mut candidates = &bases[..];
        while let Some(&middle) = candidates.get(candidates.len() / 2) {
            if self
                .scan(middle, |_| true)?
                .is_some_and(|first| first.index <= index)
            {
                from = middle;
                candidates = &candidates[candidates.len() / 2 + 1..];
            } else {
                candidates = &candidates[..candidates.len() / 2];
            }
        }
        from = from.max(hint.unwrap_or_default());
        let mut good_to = from;
        for start in [from]
            .into_iter()
            .chain(bases.into_iter().filter(|base| *base > from))
        {
            let found = self.scan(start, |framed| {
                if framed.index < index {
                    good_to = framed.batch.next_offset();
                }
                framed.index >= index
            })?;
            if let Some(found) = found {
                self.known = Some((found.batch.base_offset(), found.location));
                return Ok((good_to, end_before(&found)));
            }
        }
        Ok((good_to, end))
    }

    /// The first intact batch for which `is_wanted` holds. The search goes from about `from` to the end of that segment.
    fn scan(
        &self,
        from: Offset,
        mut is_wanted: impl FnMut(&FramedBatch) -> bool,
    ) -> io::Result<Option<FramedBatch>> {
        let span = self.log.segments(|segments| segments.find(from, None));
        let Some(span) = span else { return Ok(None) };
        let Some(mut scanner) = self.log.scanner_at(span, from)? else {
            return Ok(None);
        };
        while let Some(framed) = scanner.next()?
            && framed.batch.next_offset() <= span.end_offset
        {
            if is_wanted(&framed) {
                return Ok(Some(framed));
            }
        }
        Ok(None)
    }
}

fn end_before(framed: &FramedBatch) -> End {
    let stamp = framed.batch.stamp();
    End {
        offset: stamp.base_offset,
        index: framed.index - 1,
        term: stamp.previous_term,
        time: stamp.append_time,
    }
}
