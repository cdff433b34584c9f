//! How many bytes a batch counts towards the size of a read. That depends on what the caller makes of it.

use felix_wire::{BatchHeader, Codec};

/// Bytes that are added to each batch when the size of a read is counted, for the header that the caller puts before it.
const BATCH_OVERHEAD_BYTES: usize = 32;

/// Describes a caller that converts the batches into another format, and has to drop those that do not fit afterwards. With it, such
/// batches are not read from the disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Conversion {
    /// Bytes that are added for each record when the size of a read is counted, unless its batch stays compressed.
    pub bytes_per_record: usize,
    /// A read returns no batch if its first one counts for more bytes than this.
    pub max_first_batch: Option<usize>,
    /// The compressed batches that count with their plain length.
    pub unpacks: Unpacks,
}

/// Which compressed batches the caller of a read may have to unpack. One stored MiB of them can hold gigabytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Unpacks {
    /// It passes on or keeps the stored bytes.
    #[default]
    Nothing,
    /// It passes on only the payloads of Kafka's producers as they are.
    AllButKafka,
    /// It may need the records of each batch.
    All,
}

impl Conversion {
    /// What a batch of this stored `length` counts.
    pub(super) fn bytes_of(self, length: usize, header: &BatchHeader) -> usize {
        let growth = if self.stays_compressed(header) {
            0
        } else {
            header.record_count as usize * self.bytes_per_record
        };
        self.length_of(length, header) + BATCH_OVERHEAD_BYTES + growth
    }

    /// The length of such a batch once the caller has unpacked it, if it does.
    fn length_of(self, length: usize, header: &BatchHeader) -> usize {
        if self.stays_compressed(header) {
            length
        } else {
            header.plain_len()
        }
    }

    /// How many stored bytes count as `bytes`, if all batches are like this one.
    pub(super) fn stored_part(self, bytes: usize, length: usize, header: &BatchHeader) -> usize {
        bytes.saturating_mul(length) / self.length_of(length, header).max(1)
    }

    fn stays_compressed(self, header: &BatchHeader) -> bool {
        match self.unpacks {
            Unpacks::Nothing => header.codec != Codec::None,
            Unpacks::AllButKafka => header.codec == Codec::Kafka,
            Unpacks::All => false,
        }
    }
}
