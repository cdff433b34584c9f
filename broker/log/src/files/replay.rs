//! Empties journal files by writing their entries to the segments (a checkpoint). At startup this is done for all files, and
//! later for each file that becomes full.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    io,
    path::PathBuf,
    sync::Arc,
};

use felix_wire::Offset;

use crate::{
    base::machine::{Access, File, clone_error, if_found, is_out_of_space, is_resource_exhausted},
    files::{
        audit::Audit,
        disk::{Disk, write_at_locations},
        journal_file::{JournalFile, write_whole},
    },
    formats::{
        damage::PossibleLoss,
        frame::{FramedBatch, Location},
        hard_state::{self, HardStateEntry},
        journal::{FILES, KEPT, is_journal, read::read},
        markers,
        paths::ShardKey,
        segment_header::HEADER_BYTES,
    },
};

/// The shards whose segments cannot be written, with the reason.
pub(crate) type Failures = BTreeMap<ShardKey, io::Error>;

/// Empties all journal files of the previous process, and returns those that can take commits. After an error no log may be
/// opened.
pub(crate) fn empty_all(disk: &Disk, failures: &mut Failures) -> io::Result<Vec<JournalFile>> {
    let mut audit = Audit::begin(&*disk.machine, &disk.root)?;
    if !audit.trusts_markers {
        for shard in audit.shards() {
            match if_found(disk.unmark_first(shard)) {
                Ok(_) => {}
                Err(error) if is_resource_exhausted(&error) => return Err(error),
                Err(error) => drop(failures.insert(shard, error)),
            }
        }
    }
    let saved_hard_states = audit.read_hard_states()?;
    if !saved_hard_states.is_empty() {
        disk.create_marker(&disk.root.join(hard_state::FILE))?;
        disk.hard_states.merge(saved_hard_states);
        disk.hard_states.renew_reservation(disk);
    }
    let mut hard_states = Vec::new();
    for name in audit.journals() {
        let contents = audit.read_journal(&name)?;
        hard_states.extend(contents.hard_states);
        replay(disk, &contents.batches, failures)?;
    }
    for damage in &audit.damage {
        tracing::error!(folder = %disk.root.display(), "{damage}");
    }
    // Record a loss in the hard states before its evidence is removed.
    if audit.possible_loss() == PossibleLoss::Nothing {
        save_hard_states(disk, &hard_states)?;
    } else {
        disk.hard_states.merge(hard_states);
        disk.hard_states.invalidate(audit.shards(), audit.possible_loss());
        disk.hard_states.save(disk)?;
    }
    clear_files(disk, &audit)
}

/// Resets the intact files of the journal, and removes the others.
fn clear_files(disk: &Disk, audit: &Audit<'_>) -> io::Result<Vec<JournalFile>> {
    let is_good = |name: &String| {
        FILES.contains(&name.as_str()) && audit.damage.iter().all(|damage| damage.name != *name)
    };
    let (good, mut others): (Vec<_>, Vec<_>) = audit.journals().into_iter().partition(is_good);
    others.extend(
        audit
            .marked_but_absent()
            .into_iter()
            .filter(|name| is_journal(name)),
    );
    for name in others {
        disk.remove_marked(&disk.root.join(name))?;
    }
    // This sync also covers files that a killed process created or removed.
    disk.machine.sync_folder(&disk.root)?;
    let reset = |name| {
        let path = disk.root.join(name);
        if disk.create_marker(&path)? {
            disk.machine.sync_folder(&disk.root)?;
        }
        JournalFile::reset(disk, path)
    };
    good.into_iter().map(reset).collect()
}

/// Empties a journal file. The segments of shards in `failures` are not touched, and shards that fail are added.
pub(crate) fn empty(disk: &Disk, path: PathBuf, failures: &mut Failures) -> io::Result<JournalFile> {
    let contents = read(&*disk.machine, &path, true)?;
    save_hard_states(disk, &contents.hard_states)?;
    replay(disk, &contents.batches, failures)?;
    if contents.loses_entries {
        // Keep the file: it is the only evidence that the segments may be missing batches.
        return Err(io::Error::other(format!("{} is damaged", path.display())));
    }
    JournalFile::reset(disk, path)
}

fn save_hard_states(disk: &Disk, hard_states: &[HardStateEntry]) -> io::Result<()> {
    if hard_states.is_empty() {
        return Ok(());
    }
    disk.hard_states.merge(hard_states.iter().copied());
    match disk.hard_states.save(disk) {
        // Logs without replicas must be able to open on a full disk.
        Err(error) if is_out_of_space(&error) && !hard_states.iter().any(HardStateEntry::is_of_replica) => {
            Ok(())
        }
        saved => saved,
    }
}

/// Writes journal entries to their segments and syncs them. The entries of shards that fail are kept in a new journal file.
fn replay(disk: &Disk, entries: &[FramedBatch], failures: &mut Failures) -> io::Result<()> {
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
    let name = format!("{KEPT}{:016x}", disk.machine.random());
    write_whole(disk, &disk.root.join(name), &kept)
}

/// Writes batches to their segment again, and syncs it. Unless there was a crash, the segment already has most of these bytes.
/// But its file may have been closed since they were written, and then a sync alone would not report that their write-back
/// failed.
fn write_again(disk: &Disk, shard: ShardKey, batches: &[FramedBatch]) -> io::Result<()> {
    let Location {
        segment: base,
        position,
    } = batches[0].location;
    // Retention may remove the segment at any time, but does not recycle a file that is open.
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
