//! The journal: it makes the small commits of many shards safe with one sync.
//!
//! It has two files. Commits go to one while the other is emptied. If neither has room, commits are synced in their segments, so
//! nothing ever waits for the journal.

pub(crate) mod file;
pub(crate) mod replay;

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex, Weak},
};

use crate::{
    disk::{CommitFile, Disk},
    lock,
    paths::ShardKey,
    shard_log::{ShardLog, Turn},
};
pub(crate) use file::ENTRY_HEAD_LEN;
use file::{JournalFile, entry_bytes};

#[derive(Default)]
pub(crate) struct Journal {
    /// Held by the one thread that commits.
    current: Mutex<Option<Current>>,
    empty: Mutex<Vec<JournalFile>>,
    full: Mutex<Vec<PathBuf>>,
}

struct Current {
    file: JournalFile,
    /// The logs that have entries in the file.
    users: BTreeMap<ShardKey, Weak<ShardLog>>,
}

impl Journal {
    /// Takes a file into use, unless it is too short for a commit.
    pub(crate) fn add_empty(&self, disk: &Disk, file: JournalFile) {
        if file.room() >= disk.sizes.small_commit {
            lock(&self.empty).push(file);
        }
    }

    /// A file that is to be emptied.
    pub(crate) fn take_full(&self) -> Option<PathBuf> {
        lock(&self.full).pop()
    }

    /// Takes the current file for full.
    pub(crate) fn close(&self) {
        lock(&self.full).extend(lock(&self.current).take().map(|current| current.file.path));
    }

    /// Commits what waits in these logs, as far as it is small and fits. Says whether a file has become full.
    pub(crate) fn commit(&self, disk: &Disk, logs: &[Arc<ShardLog>]) -> bool {
        let mut current = lock(&self.current);
        let full = current.take_if(|current| current.file.room() < disk.sizes.small_commit);
        let has_become_full = full.is_some();
        lock(&self.full).extend(full.map(|full| full.file.path));
        if current.is_none() {
            *current = lock(&self.empty).pop().map(|file| Current {
                file,
                users: BTreeMap::new(),
            });
        }
        let turns = logs.iter().map(ShardLog::turn);
        match current.take() {
            Some(usable) => *current = usable.commit(disk, turns),
            None => turns.for_each(|turn| turn.avoid_journal()),
        }
        has_become_full
    }
}

impl Current {
    /// Gives the file back unless it has failed. A failed file is left as it is for the next start.
    fn commit<'a>(mut self, disk: &Disk, turns: impl Iterator<Item = Turn<'a>>) -> Option<Self> {
        let (mut batches, mut written) = (Vec::new(), Vec::new());
        let mut room = self.file.room();
        for mut turn in turns {
            match turn.take_for_journal(room.min(disk.sizes.small_commit)) {
                Ok(own) if own.is_empty() => {}
                Ok(own) => {
                    room -= entry_bytes(&own);
                    self.users
                        .entry(turn.log.key)
                        .or_insert_with(|| Arc::downgrade(turn.log));
                    written.push((turn, batches.len()..batches.len() + own.len()));
                    batches.extend(own);
                }
                Err(error) => turn.fail(&error),
            }
        }
        if batches.is_empty() {
            return Some(self);
        }
        if let Err(error) = self.file.commit(disk, &batches) {
            // These fail before anybody else has their turn, who would write behind batches that are not safe.
            written.into_iter().for_each(|(mut turn, _)| turn.fail(&error));
            self.users
                .values()
                .filter_map(Weak::upgrade)
                .for_each(|log| log.fail(&error));
            return None;
        }
        for (turn, own) in &written {
            turn.confirm(&batches[own.clone()], CommitFile::Journal);
        }
        written
            .into_iter()
            .for_each(|(mut turn, _)| turn.follow_journal());
        Some(self)
    }
}
