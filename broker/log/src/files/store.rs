//! [`Store`]: reads segments, wherever their bytes are. A segment consists of its own file, if it has one, and of its slices in the
//! shared files. Where both have a byte, the slice counts.

mod segment;
mod slice_reader;

use std::{
    io,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard},
};

use bytes::Bytes;

use crate::{
    base::{
        lock,
        machine::{Access, Machine, ReadAt, if_found},
    },
    files::{bad_blocks::WithBadBlocks, index::Index},
    formats::{
        frame::checksum,
        shared::{
            name::FileName,
            scan::scan,
            slice::{SegmentId, Table},
        },
    },
};
use segment::Segment;
pub(crate) use slice_reader::{Piece, read_rows};

#[derive(Debug)]
pub(crate) struct Store {
    pub(crate) machine: Arc<dyn Machine>,
    pub(crate) root: PathBuf,
    index: Mutex<Index>,
}

impl Store {
    pub(crate) fn new(machine: Arc<dyn Machine>, root: PathBuf) -> Arc<Self> {
        Arc::new(Self {
            machine,
            root,
            index: Mutex::default(),
        })
    }

    /// Do not hold it during a file operation.
    pub(crate) fn index(&self) -> MutexGuard<'_, Index> {
        lock(&self.index)
    }

    /// Opens a segment. The result has at least the batches that are synced now.
    pub(crate) fn open(self: &Arc<Self>, id: SegmentId) -> io::Result<Arc<dyn ReadAt>> {
        if self.index().has_slices(id) {
            return Ok(Arc::new(Segment::new(Arc::clone(self), id)));
        }
        Ok(self.machine.open(&id.0.segment(&self.root, id.1), Access::Read)?)
    }

    /// The table of a slice. It is empty if the slice or its file is gone.
    pub(crate) fn table(&self, name: FileName, id: SegmentId) -> io::Result<Bytes> {
        let find = || Some(self.index().file(name.number)?.slice(id)?.table.clone());
        let stored = match find() {
            Some(Table::InFooter(stored)) => stored,
            Some(Table::InMemory(table)) => return Ok(table.into()),
            None => return Ok(Bytes::new()),
        };
        let path = name.path(&self.root);
        let Some(file) = if_found(self.machine.open(&path, Access::Read))? else {
            return Ok(Bytes::new());
        };
        let file = WithBadBlocks::new(&*file);
        let table = file.read_at(stored.at, stored.length as usize)?;
        if checksum(&table) == stored.checksum {
            return Ok(table);
        }
        tracing::error!(file = %path.display(), "the footer is damaged, so the whole file is read");
        let found = scan(&file, self.machine.info(&path)?.length, name.salt)?.entries;
        self.index()
            .change(name.number, |file| file.take_scanned(found.slices));
        self.table(name, id)
    }
}
