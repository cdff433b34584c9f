//! Writes large commits with `O_DIRECT`, through an aligned buffer.

use std::{
    io::{self, IoSlice},
    sync::{
        Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

use crate::{
    base::{lock, machine::File},
    formats::segment_header::{BLOCK, ZEROS, padding_after},
};

#[derive(Debug, Default)]
pub(crate) struct DirectWriter {
    buffer: Mutex<Vec<u8>>,
    /// The size of the buffer, for those who must not wait for a write.
    pub(crate) buffer_bytes: AtomicU64,
    /// Whether the file system has refused `O_DIRECT`. It is not asked again.
    pub(crate) is_refused: AtomicBool,
}

impl DirectWriter {
    /// Writes the parts from a block boundary on, and zeros up to the next one. One call writes about `largest` bytes at most.
    pub(super) fn write(
        &self,
        file: &dyn File,
        mut position: u64,
        parts: &[IoSlice<'_>],
        largest: u64,
    ) -> io::Result<()> {
        let bytes: usize = parts.iter().map(|part| part.len()).sum();
        let at_once = bytes.min(largest as usize).max(1).next_multiple_of(BLOCK);
        let buffer = &mut *lock(&self.buffer);
        buffer.clear();
        buffer.reserve_exact(at_once + BLOCK);
        self.buffer_bytes.store(buffer.capacity() as u64, Relaxed);
        let start = padding_after(buffer.as_ptr().addr() as u64);
        buffer.resize(start, 0);
        let padding = &ZEROS[..padding_after(bytes as u64)];
        for mut rest in parts.iter().map(|part| &part[..]).chain([padding]) {
            while !rest.is_empty() {
                if buffer.len() == start + at_once {
                    file.write_at(position, &mut [IoSlice::new(&buffer[start..])])?;
                    buffer.truncate(start);
                    position += at_once as u64;
                }
                let (taken, later) = rest.split_at(rest.len().min(start + at_once - buffer.len()));
                buffer.extend_from_slice(taken);
                rest = later;
            }
        }
        file.write_at(position, &mut [IoSlice::new(&buffer[start..])])
    }
}
