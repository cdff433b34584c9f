//! Finds a batch in its segment, beginning at a hint, and keeps the hints that searches and reads have found.

use std::io;

use felix_wire::Offset;

use crate::{
    base::machine::if_found,
    formats::{hints::Hints, scanner::Scanner},
    log::{segments::SegmentRange, shard_log::ShardLog},
};

impl ShardLog {
    /// A scanner that stands at the batch which holds `offset`, or else before it. `None` if the segment is missing. Blocks.
    pub(crate) fn scanner_at(&self, span: SegmentRange, offset: Offset) -> io::Result<Option<Scanner>> {
        let Some(file) = if_found(self.disk.read_segment(self.key, span.from.segment))? else {
            return Ok(None);
        };
        let formats = self.disk.formats(self.key);
        let mut scanner = formats.scanner(file, span.from, span.end_position)?;
        if offset >= span.end_offset {
            return Ok(Some(scanner));
        }
        let mut passed = Hints::default();
        let is_found = scanner.seek(offset, |hint| passed.add(hint))?;
        self.add_hints(span.layout, passed.iter());
        // Consumers that wait before an offset jump ask for it again and again.
        let is_known_to_be_missing = || {
            scanner.is_in_last_block()
                && self.segments(|segments| segments.is_damaged(&(offset..offset.plus(1))))
        };
        // A repair may have moved the batch since the hint was saved, so only a search of the whole segment proves damage.
        if !is_found && !is_known_to_be_missing() {
            scanner.rewind();
        }
        Ok(Some(scanner))
    }
}
