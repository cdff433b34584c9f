//! The last batches of a log, which are synced in the journal and not yet written to their segment. They are written later, many
//! with one call, because a write call for each shard would take longer than the sync that the shards share.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use crate::{base::sizes::Sizes, formats::frame::FramedBatch};

/// The approximate memory that a batch needs in addition to its bytes.
const OVERHEAD: usize = 192;

#[derive(Debug)]
pub(super) struct Unwritten {
    batches: Vec<FramedBatch>,
    bytes: u64,
    /// The bytes of all logs of the volume.
    total: Arc<AtomicU64>,
}

impl Unwritten {
    pub(super) const fn new(total: Arc<AtomicU64>) -> Self {
        Self {
            batches: Vec::new(),
            bytes: 0,
            total,
        }
    }

    pub(super) fn batches(&self) -> &[FramedBatch] {
        &self.batches
    }

    pub(super) fn extend(&mut self, batches: &[FramedBatch]) {
        let bytes: u64 = batches
            .iter()
            .map(|framed| (framed.batch.len() + OVERHEAD) as u64)
            .sum();
        self.bytes += bytes;
        self.total.fetch_add(bytes, Relaxed);
        self.batches.extend_from_slice(batches);
    }

    /// Whether the batches should be written now: this log has enough of them, or all logs together hold too much memory.
    pub(super) fn are_due(&self, sizes: &Sizes) -> bool {
        self.bytes >= sizes.small_commit || self.total.load(Relaxed) > sizes.journal_file / 2
    }

    pub(super) fn clear(&mut self) {
        self.total.fetch_sub(std::mem::take(&mut self.bytes), Relaxed);
        self.batches = Vec::new();
    }
}
