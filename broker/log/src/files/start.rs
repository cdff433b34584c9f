//! Takes over the files of the previous process.

use std::{
    io::{self, IoSlice},
    ops::Range,
    sync::atomic::Ordering::Relaxed,
};

use crate::{
    base::machine::{Access, File, if_found, is_out_of_space, is_resource_exhausted},
    files::{
        audit::{Audit, Found, is_journal},
        disk::Disk,
        index::SharedFile,
        replay::{Failures, replay},
    },
    formats::{
        damage::PossibleLoss,
        hard_state::{self, HardState, HardStateEntry},
        journal::header::{PROGRESS_AT, write_position},
        markers::LOST_RECORDS,
        segment_header::{BLOCK, ZEROS},
        shared::{
            footer,
            name::FileName,
            scan::{Scanned, TAIL},
        },
    },
};

const REWRITTEN_AT_ONCE: u64 = 1 << 20;

/// Reads the hard states and the shared files, and replays the journal of an older release. After an error no log may be opened.
pub(crate) fn start(disk: &Disk, failures: &mut Failures) -> io::Result<()> {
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
    let mut replayed_hard_states = Vec::new();
    for name in audit.replayed_files() {
        let contents = audit.read_journal(&name)?;
        replayed_hard_states.extend(contents.hard_states);
        replay(disk, &contents.batches, failures)?;
    }
    disk.hard_states.merge(replayed_hard_states.iter().copied());
    let files = audit.shared_files().into_iter();
    let files = files.map(|name| take_over(disk, name, &mut audit));
    let files = files.collect::<io::Result<Vec<_>>>()?;
    for damage in &audit.damage {
        tracing::error!(folder = %disk.root.display(), "{damage}");
    }
    // Record a loss in the hard states before its evidence is removed.
    if audit.possible_loss() >= PossibleLoss::HardStates {
        disk.hard_states.invalidate(audit.shards(), audit.possible_loss());
        disk.hard_states.save(disk)?;
    } else if !replayed_hard_states.is_empty() {
        save_hard_states(disk, &replayed_hard_states)?;
    }
    save_ends(disk, &files)?;
    let lost_records = disk.root.join(LOST_RECORDS);
    let is_new_loss = audit
        .damage
        .iter()
        .any(|damage| damage.possible_loss == PossibleLoss::OlderRecords);
    if is_new_loss || if_found(disk.machine.info(&lost_records))?.is_some() {
        disk.journal.has_lost_records.store(true, Relaxed);
        disk.make_marker(&lost_records)?;
        disk.machine.sync_folder(&disk.root)?;
    }
    let lost = audit.lost_files().into_iter().map(|name| name.to_string());
    let absent = audit
        .marked_but_absent()
        .into_iter()
        .filter(|name| is_journal(name));
    for name in audit.replayed_files().into_iter().chain(absent).chain(lost) {
        disk.remove_marked(&disk.root.join(name))?;
    }
    // This sync also covers files that a killed process created or removed.
    disk.machine.sync_folder(&disk.root)?;
    for file in files {
        disk.journal.last_number.fetch_max(file.name.number, Relaxed);
        disk.journal.is_finalized.fetch_or(!file.name.is_held, Relaxed);
        disk.store.index().insert(file);
    }
    disk.journal.has_started.store(true, Relaxed);
    Ok(())
}

/// Makes sure that the disk has what the file shows, and returns it as a closed file.
fn take_over(disk: &Disk, name: FileName, audit: &mut Audit<'_>) -> io::Result<SharedFile> {
    let found = audit.read_shared(name)?;
    let path = name.path(&disk.root);
    let is_marked = audit.is_marked(name);
    if let Found::Scanned(scanned) = &found
        && !scanned.had_footer
    {
        disk.hard_states
            .merge(scanned.entries.hard_states.iter().copied());
        let file = disk.machine.open(&path, Access::Write)?;
        sync_last_commit(&*file, name, scanned)?;
        // On a full volume, `notes` may need the space that the file had reserved.
        let needed = scanned.entries.last_commit.end + footer::length(&scanned.entries.slices) + TAIL;
        if scanned.fault.is_none() && needed < disk.machine.info(&path)?.length {
            file.truncate(needed)?;
        }
    }
    let mut file = found.into_file(name, &disk.sizes);
    file.mark_late_at = is_marked.then(|| disk.store.index().ends_saved_at());
    // Otherwise the previous process may have ended between the syncs of the footer.
    if !is_marked {
        file.finish_footer();
    }
    Ok(file)
}

/// Writes the last commit again and syncs it. A sync alone would prove nothing: after a failed sync, the kernel marks pages as clean
/// that never reached the disk. The entries after a tear get zeros, because their logs go on with other batches.
fn sync_last_commit(file: &dyn File, name: FileName, scanned: &Scanned) -> io::Result<()> {
    let Range { start, end } = scanned.entries.last_commit;
    for position in (start..end).step_by(REWRITTEN_AT_ONCE as usize) {
        let bytes = file.read_at(position, REWRITTEN_AT_ONCE.min(end - position) as usize)?;
        file.write_at(position, &mut [IoSlice::new(&bytes)])?;
    }
    let torn_to = if scanned.fault.is_some() {
        end
    } else {
        scanned.torn_to
    };
    for position in (end..torn_to).step_by(BLOCK) {
        let zeros = &ZEROS[..BLOCK.min((torn_to - position) as usize)];
        file.write_at(position, &mut [IoSlice::new(zeros)])?;
    }
    file.sync()?;
    if scanned.fault.is_none() {
        // Logs go on after these entries, so damage to them must not look like a torn write any more.
        write_position(file, PROGRESS_AT, name.salt, end)?;
        file.sync()?;
    }
    Ok(())
}

/// Saves the ends that the logs without replicas had not saved before the crash. Only their slices show those ends, and a slice may be
/// settled before its log opens. Damage to its batches would then look like a torn write.
fn save_ends(disk: &Disk, files: &[SharedFile]) -> io::Result<()> {
    let mut raised = Vec::new();
    let recent = files.iter().filter(|file| file.mark_late_at.is_some());
    for slice in recent.flat_map(SharedFile::live) {
        let (shard, synced_to) = (slice.id.0, slice.offsets.end);
        let saved = disk.hard_states.of(shard);
        if saved.replica == 0 && saved.synced_to < synced_to {
            let entry = disk
                .hard_states
                .new_entry(shard, HardState { synced_to, ..saved });
            disk.hard_states.merge([entry]);
            raised.push(entry);
        }
    }
    if raised.is_empty() {
        return Ok(());
    }
    save_hard_states(disk, &raised)
}

fn save_hard_states(disk: &Disk, new: &[HardStateEntry]) -> io::Result<()> {
    match disk.hard_states.save(disk) {
        // Logs without replicas must be able to open on a full disk.
        Err(error) if is_out_of_space(&error) && !new.iter().any(HardStateEntry::is_of_replica) => Ok(()),
        saved => saved,
    }
}
