//! A fake file system. It keeps names and bytes twice: as processes see them (the page cache), and as the disk has them. Only a
//! sync guarantees that a change reaches the disk.

use std::{
    collections::{BTreeMap, BTreeSet},
    io, mem,
};

use felix_wire::Nanos;

use crate::dice::Dice;

/// The unit in which bytes reach the disk. Every batch is longer, so every batch can be torn.
const PAGE: usize = 128;
/// The unit of writes with `O_DIRECT`.
pub(crate) const BLOCK: usize = 4096;

/// How much of the unsynced data is lost.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Loss {
    All,
    Half,
    Little,
    Nothing,
}

impl Loss {
    pub(crate) const EACH: [Self; 4] = [Self::All, Self::Half, Self::Little, Self::Nothing];

    fn spares(self, dice: &mut Dice) -> bool {
        match self {
            Self::All => false,
            Self::Half => dice.one_in(2),
            Self::Little => !dice.one_in(8),
            Self::Nothing => true,
        }
    }
}

/// A file. A folder is an inode without bytes.
#[derive(Debug, Default)]
pub(crate) struct Inode {
    pub(crate) cached: Vec<u8>,
    stored: Vec<u8>,
    dirty_pages: BTreeSet<usize>,
    /// The blocks that were written with `O_DIRECT` since the last sync. If such a write tears, it may destroy the whole block.
    pub(crate) direct_blocks: BTreeSet<usize>,
    /// The shortest length that the file was truncated to, until that reaches the disk.
    cut_to: Option<usize>,
    /// The bytes up to this position are written or reserved, apart from `punched_pages`.
    pub(crate) allocated: u64,
    punched_pages: BTreeSet<usize>,
    pub(crate) modified: Nanos,
    /// The number of write-backs that have failed, and the error of the last.
    pub(crate) failed_write_backs: u64,
    pub(crate) last_error: Option<io::Error>,
}

impl Inode {
    pub(crate) fn write(&mut self, position: usize, bytes: &[u8]) {
        let end = position + bytes.len();
        lengthen(&mut self.cached, end);
        self.cached[position..end].copy_from_slice(bytes);
        self.dirty_pages.extend(position / PAGE..end.div_ceil(PAGE));
        let _written_again = self
            .punched_pages
            .extract_if(position / PAGE..end.div_ceil(PAGE), |_| true)
            .count();
    }

    /// Like a write of zeros, which a power loss may undo in part. The whole pages take no space any more.
    pub(crate) fn punch(&mut self, position: usize, length: usize) {
        let end = self.cached.len().min(position + length);
        if position < end {
            self.write(position, &vec![0; end - position]);
            self.punched_pages.extend(position.div_ceil(PAGE)..end / PAGE);
        }
    }

    /// The space that the file takes.
    pub(crate) fn used(&self) -> u64 {
        self.allocated - (self.punched_pages.len() * PAGE) as u64
    }

    pub(crate) fn cut(&mut self, length: usize) {
        self.cached.truncate(length);
        lengthen(&mut self.cached, length);
        self.punched_pages.retain(|page| (page + 1) * PAGE <= length);
        self.cut_to = Some(self.cut_to.unwrap_or(length).min(length));
        self.allocated = length as u64;
        self.direct_blocks.retain(|block| block * BLOCK < length);
    }

    /// Writes the dirty pages to the disk. All pages count as clean afterwards, including those that were lost. Linux does the
    /// same.
    pub(crate) fn write_back(&mut self, loss: Loss, dice: &mut Dice) {
        if let Some(length) = self.cut_to.take_if(|_| loss.spares(dice)) {
            self.stored.truncate(length);
        }
        if loss.spares(dice) {
            lengthen(&mut self.stored, self.cached.len());
        } else if loss.spares(dice) {
            lengthen(&mut self.stored, dice.index(self.cached.len() + 1));
        }
        let length = self.stored.len().min(self.cached.len());
        for page in mem::take(&mut self.dirty_pages) {
            let bytes = page * PAGE..length.min((page + 1) * PAGE);
            if !bytes.is_empty() && loss.spares(dice) {
                self.stored[bytes.clone()].copy_from_slice(&self.cached[bytes]);
            }
        }
        for block in mem::take(&mut self.direct_blocks) {
            let bytes = block * BLOCK..length.min((block + 1) * BLOCK);
            if !bytes.is_empty() && !loss.spares(dice) && dice.one_in(4) {
                self.stored[bytes].fill(0xa5);
            }
        }
    }

    /// Drops the clean pages from the cache, so that they are read from the disk again.
    fn evict(&mut self) {
        let mut fresh = self.stored.clone();
        fresh.truncate(self.cut_to.unwrap_or(self.cached.len()));
        lengthen(&mut fresh, self.cached.len());
        for page in self.dirty_pages.range(..fresh.len().div_ceil(PAGE)) {
            let bytes = page * PAGE..fresh.len().min((page + 1) * PAGE);
            fresh[bytes.clone()].copy_from_slice(&self.cached[bytes]);
        }
        self.cached = fresh;
    }

    /// Flips a bit on the disk. Processes see that once the page has left the cache.
    pub(crate) fn flip_stored_bit(&mut self, position: usize, bit: u64) {
        if let Some(byte) = self.stored.get_mut(position) {
            *byte ^= 1 << bit;
        }
    }
}

/// Extends with zeros. `resize` is too slow here, because an unoptimised build writes one byte at a time.
fn lengthen(bytes: &mut Vec<u8>, length: usize) {
    bytes.append(&mut vec![0; length.saturating_sub(bytes.len())]);
}

/// The number of the inode for each path.
type Names = BTreeMap<String, usize>;
/// Paths of one folder that change atomically, each with its new inode.
type Change = Vec<(String, Option<usize>)>;

#[derive(Debug, Default)]
pub(crate) struct FileSystem {
    pub(crate) inodes: Vec<Inode>,
    pub(crate) names: Names,
    stored_names: Names,
    unsynced: Vec<Change>,
}

impl FileSystem {
    /// The inode of a path, which is created if there is none.
    pub(crate) fn create(&mut self, path: &str) -> usize {
        if !self.names.contains_key(path) {
            self.change(vec![(path.to_owned(), Some(self.inodes.len()))]);
            self.inodes.push(Inode::default());
        }
        self.names[path]
    }

    pub(crate) fn change(&mut self, change: Change) {
        apply(&mut self.names, change.clone());
        self.unsynced.push(change);
    }

    /// The names in a folder.
    pub(crate) fn list(&self, folder: &str) -> Vec<String> {
        let prefix = format!("{folder}/");
        let below = self
            .names
            .range(prefix.clone()..)
            .map_while(|(path, _)| path.strip_prefix(&prefix));
        below
            .filter(|name| !name.contains('/'))
            .map(str::to_owned)
            .collect()
    }

    pub(crate) fn sync_folder(&mut self, folder: &str) {
        for change in self
            .unsynced
            .extract_if(.., |change| parent(&change[0].0) == folder)
        {
            apply(&mut self.stored_names, change);
        }
        // The files of a folder whose removal is synced must not come back in a new folder of the same name.
        let is_gone = |path: &str| {
            !path.is_empty() && !self.names.contains_key(path) && !self.stored_names.contains_key(path)
        };
        let orphans: Vec<_> = self
            .unsynced
            .extract_if(.., |change| is_gone(parent(&change[0].0)))
            .collect();
        orphans
            .into_iter()
            .for_each(|change| apply(&mut self.stored_names, change));
    }

    /// Whether there is such a file or folder. The top folder has the empty path.
    pub(crate) fn has(&self, path: &str) -> bool {
        path.is_empty() || self.names.contains_key(path)
    }

    pub(crate) fn used(&self) -> u64 {
        self.names.values().map(|inode| self.inodes[*inode].used()).sum()
    }

    pub(crate) fn evict(&mut self) {
        self.names.values().for_each(|inode| self.inodes[*inode].evict());
    }

    pub(crate) fn sync_all(&mut self) {
        self.lose_power(Loss::Nothing, &mut Dice::new(0));
    }

    pub(crate) fn lose_power(&mut self, loss: Loss, dice: &mut Dice) {
        for change in self.unsynced.drain(..).filter(|_| loss.spares(dice)) {
            apply(&mut self.stored_names, change);
        }
        self.names.clear();
        for (path, number) in mem::take(&mut self.stored_names) {
            if self.has(parent(&path)) {
                self.names.insert(path, number);
                let inode = &mut self.inodes[number];
                inode.write_back(loss, dice);
                inode.cached = inode.stored.clone();
                inode.cut_to = None;
                inode.allocated = inode.allocated.max(inode.stored.len() as u64);
            }
        }
        self.stored_names = self.names.clone();
    }
}

fn apply(names: &mut Names, change: Change) {
    for (path, inode) in change {
        match inode {
            Some(inode) => names.insert(path, inode),
            None => names.remove(&path),
        };
    }
}

pub(crate) fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(parent, _)| parent)
}
