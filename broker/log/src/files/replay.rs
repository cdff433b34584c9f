//! Writes the entries in the journal of a release up to 0.7.0 to their segments.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    io::{self, IoSlice},
    sync::Arc,
};

use felix_wire::Offset;

use crate::{
    base::machine::{Access, File, clone_error, if_found, is_resource_exhausted},
    files::disk::{Disk, write_at_locations, write_with_headers},
    formats::{
        frame::{FramedBatch, Location},
        journal::{
            KEPT,
            entry::{entry_bytes, entry_header},
            header::{self, COPY_LEN, HEADER_LEN, PROGRESS_AT},
        },
        markers,
        paths::ShardKey,
        segment_header::HEADER_BYTES,
    },
};

/// The shards whose segments cannot be written, with the reason.
pub(crate) type Failures = BTreeMap<ShardKey, io::Error>;

/// Writes journal entries to their segments and syncs them. The entries of shards that fail are kept in a new journal file.
pub(super) fn replay(disk: &Disk, entries: &[FramedBatch], failures: &mut Failures) -> io::Result<()> {
    let segment_of = |entry: &FramedBatch| (ShardKey::of(&entry.batch), entry.location.segment);
    let mut kept = Vec::new();
    for batches in entries.chunk_by(|one, next| segment_of(one) == segment_of(next)) {
        let shard = ShardKey::of(&batches[0].batch);
        if let Entry::Vacant(no_failure) = failures.entry(shard) {
            let Err(error) = write_again(disk, shard, batches) else {
                continue;
            };
            let error = no_failure.insert(error);
            if is_resource_exhausted(error) {
                // The entries stay in the journal file until the retry.
                return Err(clone_error(error));
            }
        }
        kept.extend_from_slice(batches);
    }
    if kept.is_empty() {
        return Ok(());
    }
    keep(disk, &kept)
}

/// Creates a journal file that holds exactly these batches.
fn keep(disk: &Disk, batches: &[FramedBatch]) -> io::Result<()> {
    let name = format!("{KEPT}{:016x}", disk.machine.random());
    let salt = header::new_salt(disk.machine.random());
    let end = HEADER_LEN as u64 + entry_bytes(batches);
    let length = end + COPY_LEN as u64;
    disk.replace(&disk.root.join(name), |file| {
        file.write_at(0, &mut [IoSlice::new(&header::encode(salt, length))])?;
        write_with_headers(file, HEADER_LEN as u64, batches, |framed| {
            entry_header(salt, framed.location, framed.frame(None))
        })?;
        file.write_at(end, &mut [IoSlice::new(&header::encode_copy(salt, length))])?;
        header::write_position(file, PROGRESS_AT, salt, end)
    })
}

/// Writes batches to their segment again, and syncs it. Unless there was a crash, the segment already has most of these bytes.
/// But its file may have been closed since they were written, and then a sync alone would not report that their write-back
/// failed.
fn write_again(disk: &Disk, shard: ShardKey, batches: &[FramedBatch]) -> io::Result<()> {
    let Location {
        segment: base,
        position,
    } = batches[0].location;
    let opened = open_or_replace(disk, shard, base).and_then(|segment| {
        // Only format 1 has batches there, whatever is left of its first block and its marker.
        let key = if position < HEADER_BYTES {
            None
        } else {
            disk.key_for_rewrite(shard, &segment, base)?
        };
        let info = disk.machine.info(&shard.segment(&disk.root, base))?;
        Ok((segment, key, info.modified))
    });
    let Some((segment, key, modified)) = if_found(opened)? else {
        // The segment was removed. Make that durable, or a crash could bring the segment back without these batches.
        return if_found(disk.machine.sync_folder(&shard.folder(&disk.root))).map(drop);
    };
    write_at_locations(&*segment, key, batches)?;
    // After a restart, the age of a closed segment comes from its modification time, which a power loss may have set back. An
    // error is ignored: the segment is then only kept for longer.
    let times = batches.iter().map(|framed| framed.batch.append_time());
    segment.set_modified(times.fold(modified, Ord::max)).ok();
    segment.sync()
}

/// Opens a segment. A missing segment is created again, unless retention has removed it.
fn open_or_replace(disk: &Disk, shard: ShardKey, base: Offset) -> io::Result<Arc<dyn File>> {
    if let Some(segment) = if_found(disk.open_segment(shard, base, Access::Write))? {
        return Ok(segment);
    }
    let names = disk.machine.list(&shard.folder(&disk.root))?;
    if markers::first_offset(&names).is_none_or(|first| base < first) {
        return Err(io::ErrorKind::NotFound.into());
    }
    tracing::error!(%shard, offset = base.0, "a segment is missing; those of its records that are in the journal are restored");
    let segment = disk.open_segment(shard, base, Access::Create)?;
    disk.sync_folder(shard).map(|()| segment)
}
