//! [`Capacity`]: the counter of a volume's space, against which all logs accept their batches without a file operation.

use std::sync::Mutex;

use crate::{
    base::{lock, machine::Space},
    formats::{
        journal::{entry::ENTRY_HEADER_LEN, header::SALT_LEN},
        shared::{footer::SLICE_LEN, slice::ROW_LEN},
    },
};

/// The most that a batch of this length takes in a shared file, if it has a commit and a slice to itself.
pub(crate) const fn cost(length: usize) -> u64 {
    (SALT_LEN + ENTRY_HEADER_LEN + length + ROW_LEN) as u64 + SLICE_LEN
}

#[derive(Debug)]
pub(crate) struct Capacity(Mutex<Figures>);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Figures {
    /// What the file system has last reported, less what the open file has reserved since.
    file_system: Space,
    /// The free space that records leave for settling: the size of a shared file.
    for_settling: u64,
    /// What the open file has reserved and not used.
    room: u64,
    /// What the open file has used. Settling it may take as much.
    used: u64,
    /// The cost of the batches that are accepted and not yet synced.
    pub(crate) promised: u64,
}

impl Figures {
    /// The size of the volume, and the space that further records could take.
    pub(crate) const fn space(&self) -> Space {
        Space {
            size: self.file_system.size,
            free: (self.file_system.free + self.room).saturating_sub(self.promised + self.for_settling),
        }
    }

    /// The free space for batches that lead to free space, or that a leader has accepted. They leave only what settling may need now, so
    /// a volume that an older release has filled can still free itself.
    pub(crate) fn urgent_free(&self) -> u64 {
        let to_settle = self.used + self.promised;
        let kept = to_settle.min(self.for_settling);
        (self.file_system.free + self.room).saturating_sub(self.promised + kept)
    }

    /// The reserved space that no batch has been promised.
    pub(crate) const fn unpromised(&self) -> u64 {
        self.room.saturating_sub(self.promised)
    }
}

impl Capacity {
    pub(crate) fn new(for_settling: u64) -> Self {
        Self(Mutex::new(Figures {
            for_settling,
            ..Figures::default()
        }))
    }

    pub(crate) fn figures(&self) -> Figures {
        *lock(&self.0)
    }

    pub(crate) fn promise(&self, bytes: u64) {
        lock(&self.0).promised += bytes;
    }

    /// The batches with this cost were synced or dropped.
    pub(crate) fn release(&self, bytes: u64) {
        lock(&self.0).promised -= bytes;
    }

    pub(crate) fn set_file_system(&self, space: Space) {
        lock(&self.0).file_system = space;
    }

    pub(crate) fn set_open_file(&self, used: u64, room: u64) {
        let mut figures = lock(&self.0);
        let reserved = room.saturating_sub(figures.room);
        figures.file_system.free = figures.file_system.free.saturating_sub(reserved);
        (figures.used, figures.room) = (used, room);
    }
}
