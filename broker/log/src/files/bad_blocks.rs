//! Reads a closed shared file whose device has bad blocks. Such a block gives an error, and must cost only the batches in it.

use std::{
    io,
    sync::atomic::{AtomicU32, Ordering::Relaxed},
};

use bytes::Bytes;

use crate::{
    base::machine::{ReadAt, is_resource_exhausted},
    formats::segment_header::padding_after,
};

/// With more failed reads than this, the device fails as a whole. That may pass, so it is no reason to give up records.
const MAX_BAD_READS: u32 = 64;

/// Has zeros in place of the blocks that cannot be read at the second attempt.
#[derive(Debug)]
pub(crate) struct WithBadBlocks<'a> {
    file: &'a dyn ReadAt,
    bad_reads: AtomicU32,
}

impl<'a> WithBadBlocks<'a> {
    pub(crate) const fn new(file: &'a dyn ReadAt) -> Self {
        Self {
            file,
            bad_reads: AtomicU32::new(0),
        }
    }

    fn read_block(&self, position: u64, length: usize) -> io::Result<Bytes> {
        self.file.read_at(position, length).or_else(|error| {
            if is_resource_exhausted(&error) || self.bad_reads.fetch_add(1, Relaxed) >= MAX_BAD_READS {
                return Err(error);
            }
            // The header shows whether the device still works.
            self.file.read_at(0, 1).map(|_| vec![0; length].into())
        })
    }
}

impl ReadAt for WithBadBlocks<'_> {
    fn read_at(&self, position: u64, length: usize) -> io::Result<Bytes> {
        self.file.read_at(position, length).or_else(|_| {
            let mut bytes = Vec::with_capacity(length);
            while bytes.len() < length {
                let next = position + bytes.len() as u64;
                let block = self.read_block(next, (1 + padding_after(next + 1)).min(length - bytes.len()))?;
                if block.is_empty() {
                    break;
                }
                bytes.extend_from_slice(&block);
            }
            Ok(bytes.into())
        })
    }
}
