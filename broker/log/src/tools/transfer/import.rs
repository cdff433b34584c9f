//! The receiving side of a move: writes the pieces of a log into a new folder. Every function here blocks. After an error the
//! folder can only be removed.

use std::{
    collections::VecDeque,
    io::{self, IoSlice},
    sync::Arc,
};

use felix_wire::{Nanos, Offset};

use super::{Content, Header};
use crate::{
    base::machine::{Access, File, if_found},
    files::disk::Disk,
    formats::{frame::Location, paths::ShardKey, segment_format::FormatMarker},
    volume::Volume,
};

/// Maximum number of bytes between two syncs, so that the commits of other shards never wait for a much larger write-back.
const UNSYNCED_BYTES: usize = 8 << 20;

/// A log that is being received.
pub struct Import {
    pub(super) disk: Arc<Disk>,
    pub(super) key: ShardKey,
    segments: VecDeque<Offset>,
    /// The segment that is not closed yet, and where it ends.
    open: Option<(Arc<dyn File>, Location)>,
    unsynced_bytes: usize,
    is_complete: bool,
}

impl Import {
    /// Creates an empty folder for a log of about `bytes`, replacing any existing one. The volume must not have that log open.
    pub fn begin(volume: &Volume, key: ShardKey, bytes: u64) -> io::Result<Self> {
        volume.check_can_open(key)?;
        let disk = Arc::clone(volume.disk());
        check_space(&disk, bytes)?;
        disk.discard(key)?;
        if_found(disk.machine.remove_folder(&key.folder(&disk.root)))?;
        volume.create(key.incarnation, [key.shard.0])?;
        Ok(Self {
            disk,
            key,
            segments: VecDeque::new(),
            open: None,
            unsynced_bytes: 0,
            is_complete: false,
        })
    }

    /// Whether the whole log is received and synced, so that it can be opened.
    pub const fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Writes the next piece of an [`Export`](super::Export).
    pub fn take(&mut self, mut piece: &[u8]) -> io::Result<()> {
        if self.is_complete {
            return Err(out_of_order());
        }
        let header = Header::decode(&mut piece).ok_or_else(out_of_order)?;
        self.put(header, piece)
    }

    pub(super) fn put(&mut self, header: Header, piece: &[u8]) -> io::Result<()> {
        self.open.take_if(|(_, end)| end.segment < header.first);
        while let Some(base) = self.segments.pop_front_if(|base| *base < header.first) {
            self.disk
                .machine
                .remove(&self.key.segment(&self.disk.root, base))?;
        }
        match header.content {
            Content::State => self.complete(header.location, piece),
            Content::Part | Content::LastPart(_) if header.location.segment < header.first => Ok(()),
            Content::Part => self.write(header.location, piece).map(drop),
            Content::LastPart(age) => {
                let closed_at = self
                    .disk
                    .machine
                    .wall_time()
                    .0
                    .saturating_sub(age.as_nanos() as u64);
                self.write(header.location, piece)?
                    .set_modified(Nanos(closed_at))?;
                self.sync()?;
                self.open = None;
                Ok(())
            }
        }
    }

    /// Syncs what has arrived, so that little is left to sync at the end.
    pub fn sync(&mut self) -> io::Result<()> {
        self.unsynced_bytes = 0;
        self.open.as_ref().map_or(Ok(()), |(file, _)| file.sync())
    }

    fn write(&mut self, location: Location, bytes: &[u8]) -> io::Result<Arc<dyn File>> {
        check_space(&self.disk, bytes.len() as u64)?;
        let file = match self.open.take() {
            Some((file, end)) if end == location => file,
            None if location.position == 0 && self.segments.back() < Some(&location.segment) => {
                self.segments.push_back(location.segment);
                self.disk
                    .open_segment(self.key, location.segment, Access::Create)?
            }
            Some(_) | None => return Err(out_of_order()),
        };
        if !bytes.is_empty() {
            file.write_at(location.position, &mut [IoSlice::new(bytes)])?;
        }
        self.open = Some((Arc::clone(&file), location.plus(bytes.len())));
        self.unsynced_bytes += bytes.len();
        if self.unsynced_bytes >= UNSYNCED_BYTES {
            self.sync()?;
        }
        Ok(file)
    }

    fn complete(&mut self, end: Location, state: &[u8]) -> io::Result<()> {
        if self.open.as_ref().map_or_else(Location::default, |(_, end)| *end) != end {
            return Err(out_of_order());
        }
        self.sync()?;
        for &base in &self.segments {
            self.disk
                .mark_format(self.key, FormatMarker { base, key: None }, &[])?;
        }
        // This also syncs the folder, which makes the creation of the segments and their markers durable.
        let path = self.key.state_file(&self.disk.root);
        self.disk
            .replace(&path, |file| file.write_at(0, &mut [IoSlice::new(state)]))?;
        self.is_complete = true;
        Ok(())
    }
}

/// Twice the margin must stay free, so that the import never makes the volume's own logs refuse records.
fn check_space(disk: &Disk, bytes: u64) -> io::Result<()> {
    if disk.figures()?.space().free.saturating_sub(2 * disk.sizes.margin) < bytes {
        let message = "the volume has no space for the log; enlarge it, or shorten the retention of a stream";
        return Err(io::Error::new(io::ErrorKind::StorageFull, message));
    }
    Ok(())
}

fn out_of_order() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "a piece of the log does not follow the one before",
    )
}
