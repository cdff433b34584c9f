//! Moves what a journal file holds into the segments. A start does this with all files, and a running broker with each that is full.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    io,
    path::{Path, PathBuf},
};

use super::file::{JournalFile, read_entries, write_whole};
use crate::{
    disk::{Disk, write_in_place},
    frame::Framed,
    machine::{Access, copy_of, if_found, is_lack},
    paths::ShardKey,
};

/// The files that commits go to in turn.
pub(crate) const FILES: [&str; 2] = ["journal-0", "journal-1"];
/// The beginning of the names of files with entries that their segments did not take. They wait for the next start.
const KEPT: &str = "journal-kept-";

/// The shards whose segments cannot be written, with the reason.
pub(crate) type Failures = BTreeMap<ShardKey, io::Error>;

pub(crate) fn is_journal(name: &str) -> bool {
    FILES.contains(&name) || name.starts_with(KEPT)
}

/// Empties all journal files of a former process, and gives those that commits can go to. After an error no log may be opened.
pub(crate) fn empty_all(disk: &Disk, failures: &mut Failures) -> io::Result<Vec<JournalFile>> {
    disk.notes.load(disk)?;
    let mut names = disk.machine.list(&disk.root)?;
    names.sort_unstable();
    let mut files = Vec::new();
    for name in names.iter().filter(|name| is_journal(name)) {
        let path = disk.root.join(name);
        if name.starts_with(KEPT) {
            replay(disk, &path, failures)?;
            disk.machine.remove(&path)?;
        } else {
            files.push(empty(disk, path, failures)?);
        }
    }
    // Also for what a killed process has made or removed.
    disk.machine.sync_folder(&disk.root)?;
    Ok(files)
}

/// Empties a journal file. The segments of shards in `failures` are not touched, and shards that fail are added.
pub(crate) fn empty(disk: &Disk, path: PathBuf, failures: &mut Failures) -> io::Result<JournalFile> {
    replay(disk, &path, failures)?;
    JournalFile::reset(disk, path)
}

/// Makes every entry of a file safe somewhere else.
fn replay(disk: &Disk, path: &Path, failures: &mut Failures) -> io::Result<()> {
    let (entries, notes) = read_entries(&*disk.machine, path)?;
    if !notes.is_empty() {
        disk.notes.learn(notes);
        disk.notes.save(disk)?;
    }
    let segment_of = |entry: &Framed| (ShardKey::of(&entry.batch), entry.place.segment);
    let mut kept = Vec::new();
    for batches in entries.chunk_by(|one, next| segment_of(one) == segment_of(next)) {
        let shard = ShardKey::of(&batches[0].batch);
        if let Entry::Vacant(no_failure) = failures.entry(shard) {
            let Err(error) = write_again(disk, shard, batches) else {
                continue;
            };
            let error = no_failure.insert(error);
            if is_lack(error) {
                // The entries stay where they are until the next try.
                return Err(copy_of(error));
            }
        }
        kept.extend_from_slice(batches);
    }
    if kept.is_empty() {
        return Ok(());
    }
    let name = format!("{KEPT}{:016x}", disk.machine.random());
    write_whole(disk, &disk.root.join(name), &kept)
}

/// The segment has most of these bytes already unless there was a crash. But it may have been closed since they were written, and
/// then nobody would hear that they never reached the disk.
fn write_again(disk: &Disk, shard: ShardKey, batches: &[Framed]) -> io::Result<()> {
    // The name of a segment is synced before its first batch, so a missing one was removed.
    let Some(segment) = if_found(disk.open_segment(shard, batches[0].place.segment, Access::Write))? else {
        // The removal has to last, or the segment could come back without these batches.
        return if_found(disk.machine.sync_folder(&shard.folder(&disk.root))).map(drop);
    };
    let modified = disk
        .machine
        .info(&shard.segment(&disk.root, batches[0].place.segment))?
        .modified;
    write_in_place(&*segment, batches)?;
    // After a restart a closed segment ages from this time, which a power loss may have set back. If this fails, the segment is only
    // kept for longer.
    let times = batches.iter().map(|framed| framed.batch.append_time());
    segment.set_modified(times.fold(modified, Ord::max)).ok();
    segment.sync()
}
