//! The journal: it makes the small commits of many shards safe with one sync.
//!
//! It has two files. Commits go to one while the other is emptied. If neither has room, commits are synced in their segments, so
//! nothing ever waits for the journal.

pub(crate) mod file;
mod header;
pub(crate) mod read;
pub(crate) mod replay;

use std::{
    collections::{BTreeMap, BTreeSet},
    io, mem,
    path::PathBuf,
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use crate::{
    disk::{CommitFile, Disk},
    hard_states::Waiting,
    lock,
    machine::is_resource_exhausted,
    paths::ShardKey,
    shard_log::{ShardLog, WriteSlot},
};
pub(crate) use file::ENTRY_HEADER_LEN;
use file::{HARD_STATE_ENTRY_LEN, JournalFile, entry_bytes};

#[derive(Default)]
pub(crate) struct Journal {
    /// Held by the one thread that commits.
    current: Mutex<Option<Current>>,
    empty: Mutex<Vec<JournalFile>>,
    full: Mutex<Vec<PathBuf>>,
    is_progress_due: AtomicBool,
}

struct Current {
    file: JournalFile,
    /// The logs that have entries in the file.
    users: BTreeMap<ShardKey, Weak<ShardLog>>,
    /// Those of them that have batches there, and not only notes.
    with_batches: BTreeSet<ShardKey>,
}

impl Journal {
    /// Takes a file into use, unless it is too short for a commit.
    pub(crate) fn add_empty(&self, disk: &Disk, file: JournalFile) {
        if file.capacity() >= disk.sizes.small_commit {
            lock(&self.empty).push(file);
        }
    }

    /// A file that is to be emptied.
    pub(crate) fn take_full(&self) -> Option<PathBuf> {
        lock(&self.full).pop()
    }

    /// Gives back a file that could not be emptied now.
    pub(crate) fn keep_full(&self, path: PathBuf) {
        lock(&self.full).push(path);
    }

    /// Takes the current file for full.
    pub(crate) fn close(&self) {
        let current = lock(&self.current).take();
        lock(&self.full).extend(current.map(Current::close));
    }

    /// Has the next call of [`Self::commit`] record the progress of the current file. Says whether that is news.
    pub(crate) fn request_progress_record(&self) -> bool {
        !self.is_progress_due.swap(true, Relaxed)
    }

    /// Ends all commits. If both files are empty, each says so, and the loss of the other then costs nothing.
    pub(crate) fn stop(&self) {
        let files = mem::take(&mut *lock(&self.empty));
        if files.len() == replay::FILES.len()
            && let Err(error) = files.into_iter().try_for_each(JournalFile::record_stop)
        {
            tracing::warn!(%error, "the journal cannot record that the broker has stopped");
        }
    }

    /// Whether the current file has batches of a shard, or if `with_hard_states` any entry of it.
    pub(crate) fn holds(&self, key: ShardKey, with_hard_states: bool) -> bool {
        lock(&self.current).as_ref().is_some_and(|current| {
            current.with_batches.contains(&key) || (with_hard_states && current.users.contains_key(&key))
        })
    }

    /// Commits all notes, and what waits in these logs as far as it is small and fits. Says whether a file has become full.
    pub(crate) fn commit(&self, disk: &Disk, logs: &[Arc<ShardLog>]) -> bool {
        let mut current = lock(&self.current);
        if self.is_progress_due.swap(false, Relaxed)
            && let Some(current) = current.as_mut()
        {
            // The next tick tries again. If the disk has failed, the next commit finds that.
            current.file.record_progress().ok();
        }
        let mut hard_states = disk.hard_states.take_waiting();
        let hard_state_bytes = (hard_states.len() * HARD_STATE_ENTRY_LEN) as u64;
        let full = current
            .take_if(|current| current.file.capacity() < disk.sizes.small_commit.max(hard_state_bytes));
        let mut has_become_full = full.is_some();
        lock(&self.full).extend(full.map(Current::close));
        if current.is_none() {
            *current = lock(&self.empty).pop().map(|file| Current {
                file,
                users: BTreeMap::new(),
                with_batches: BTreeSet::new(),
            });
        }
        // The first notes make the file, while there is space for it.
        if (hard_state_bytes > 0 && disk.hard_states.are_none_synced())
            || hard_state_bytes > current.as_ref().map_or(0, |current| current.file.capacity())
        {
            disk.hard_states
                .merge(hard_states.iter().map(|(hard_state, _)| *hard_state));
            report_hard_states(
                &mem::take(&mut hard_states),
                disk.hard_states.save(disk).as_ref().err(),
            );
        }
        let write_slots = logs.iter().map(ShardLog::write_slot);
        match current.take() {
            Some(mut usable) => match usable.commit(disk, write_slots, &hard_states) {
                Ok(()) => *current = Some(usable),
                // Nothing may follow entries that are perhaps lost, so the file is emptied first.
                Err(error) if is_resource_exhausted(&error) => {
                    lock(&self.full).push(usable.file.path);
                    has_become_full = true;
                }
                // The file is left as it is for the next start.
                Err(_) => {}
            },
            None => write_slots.for_each(|write_slot| write_slot.avoid_journal()),
        }
        has_become_full
    }
}

fn report_hard_states(hard_states: &Waiting, failure: Option<&io::Error>) {
    for (hard_state, log) in hard_states {
        match failure {
            None => log.hard_state_synced(hard_state.serial),
            // Nothing waits for the note of a log without replicas.
            Some(_) if !log.is_replicated() => {}
            Some(error) if is_resource_exhausted(error) => log.stall(error, Some(*hard_state)),
            Some(error) => log.fail(error),
        }
    }
}

impl Current {
    fn close(mut self) -> PathBuf {
        // Without it, only damage to the last commit goes unnoticed.
        self.file.record_progress().ok();
        self.file.path
    }

    /// After an error the file takes no more entries.
    fn commit<'a>(
        &mut self,
        disk: &Disk,
        write_slots: impl Iterator<Item = WriteSlot<'a>>,
        hard_states: &Waiting,
    ) -> io::Result<()> {
        let (mut batches, mut written) = (Vec::new(), Vec::new());
        let mut capacity = self.file.capacity() - (hard_states.len() * HARD_STATE_ENTRY_LEN) as u64;
        self.users
            .extend(hard_states.iter().map(|(_, log)| (log.key, Arc::downgrade(log))));
        for mut write_slot in write_slots {
            match write_slot.take_for_journal(capacity.min(disk.sizes.small_commit)) {
                Ok(own) if own.is_empty() => {}
                Ok(own) => {
                    capacity -= entry_bytes(&own);
                    self.with_batches.insert(write_slot.log.key);
                    self.users
                        .entry(write_slot.log.key)
                        .or_insert_with(|| Arc::downgrade(write_slot.log));
                    written.push((write_slot, batches.len()..batches.len() + own.len()));
                    batches.extend(own);
                }
                Err(error) => write_slot.fail(&error),
            }
        }
        if batches.is_empty() && hard_states.is_empty() {
            return Ok(());
        }
        let entries = hard_states.iter().map(|(hard_state, _)| *hard_state);
        if let Err(error) = self.file.commit(disk, entries.clone(), &batches) {
            // These fail before anybody else has their turn, who would write behind batches that are not safe.
            for (mut write_slot, own) in written {
                write_slot.put_back(&batches[own]);
                write_slot.fail(&error);
            }
            if is_resource_exhausted(&error) {
                report_hard_states(hard_states, Some(&error));
            } else {
                let users = self.users.values().filter_map(Weak::upgrade);
                users
                    .filter(|log| self.with_batches.contains(&log.key) || log.is_replicated())
                    .for_each(|log| log.fail(&error));
            }
            return Err(error);
        }
        disk.hard_states.merge(entries);
        report_hard_states(hard_states, None);
        for (write_slot, own) in &written {
            write_slot.confirm(&batches[own.clone()], CommitFile::Journal);
        }
        written
            .into_iter()
            .for_each(|(mut write_slot, _)| write_slot.follow_journal());
        Ok(())
    }
}
