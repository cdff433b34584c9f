//! Finds the offset jumps that a log has when it is opened. No file lists them. But a jump can lie only between two segments or hints
//! that are billions of offsets apart, so little has to be read, and nothing in a log that has never jumped.

use std::{io, ops::Range};

use felix_wire::Offset;

use crate::{
    base::machine::is_resource_exhausted,
    files::disk::Disk,
    formats::{offset_epoch::is_offset_jump, paths::ShardKey},
    log::segments::Segments,
};

/// Adds the jumps to `segments`.
pub(super) fn find_jumps(disk: &Disk, shard: ShardKey, segments: &mut Segments) -> io::Result<()> {
    if !is_offset_jump(segments.first_offset(), segments.end().offset) {
        return Ok(());
    }
    let mut bounds = segments.indexed_offsets();
    bounds.push(segments.end().offset);
    for (&from, &to) in bounds.iter().zip(&bounds[1..]) {
        let mut unread = from..to;
        match read_up_to_jump(disk, shard, segments, &mut unread) {
            Ok(()) => {}
            Err(error) if is_resource_exhausted(&error) => return Err(error),
            // An old segment that cannot be read does not keep the log from opening. Its first offset stays a reader's gap.
            Err(_) => unread.start = unread.start.plus(1),
        }
        segments.note_skipped(unread);
    }
    Ok(())
}

/// Takes the batches at the start of `unread`, which lies in one segment, for as long as the rest may have a jump.
fn read_up_to_jump(
    disk: &Disk,
    shard: ShardKey,
    segments: &mut Segments,
    unread: &mut Range<Offset>,
) -> io::Result<()> {
    if !is_offset_jump(unread.start, unread.end) {
        return Ok(());
    }
    let Some(span) = segments.find(unread.start, None) else {
        return Ok(());
    };
    let file = disk.read_segment(shard, span.from.segment)?;
    let mut scanner = disk.formats(shard).scanner(file, span.from, span.end_position)?;
    let mut position = span.from.position;
    while is_offset_jump(unread.start, unread.end) {
        let Some(framed) = scanner.next()? else {
            // Bytes after the last batch are damaged records, which are no part of the jump. Only a direct segment has padding.
            if scanner.key().is_none() && position < span.end_position {
                unread.start = unread.start.plus(1);
            }
            break;
        };
        if framed.batch.base_offset() >= unread.end {
            break;
        }
        segments.note_skipped(unread.start..framed.batch.base_offset());
        segments.note_batch(&framed);
        unread.start = unread.start.max(framed.batch.next_offset());
        position = framed.after().position;
    }
    Ok(())
}
