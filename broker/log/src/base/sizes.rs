//! The sizes of segments, commits and shared files, which are derived from the size of the volume and from the memory.

/// The memory that a slice takes in the index, with the room that its lists have for growing.
pub(crate) const BYTES_PER_SLICE: u64 = 224;
/// The same for an entry of a file without a footer. Up to three files have none.
const BYTES_PER_ENTRY: u64 = 3 * 32;

/// Sizes in bytes, except for `entries` and `slices`. Tests choose tiny ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sizes {
    /// A segment of a small log is closed at this size.
    pub smallest_segment: u64,
    /// A segment of a large log is closed at this size. It bounds how much is read at startup, and in a search for an offset.
    pub largest_segment: u64,
    /// The space that the open shared file reserves ahead.
    pub reservation: u64,
    /// The free space that records may not use. It is kept for state files, control batches and the catalogue.
    pub margin: u64,
    /// A shared file is closed at this size. As much stays free beside the margin, for settling.
    pub shared_file: u64,
    /// The same while formats are held. Release 0.7.0 reads such a file into memory.
    pub held_file: u64,
    /// Commits up to this size go through the page cache, and larger ones are written with `O_DIRECT`.
    pub small_commit: u64,
    /// A commit takes no further batch from this size on.
    pub largest_commit: u64,
    /// A slice is settled if its extents are smaller than this on average.
    pub smallest_extent: u64,
    /// A shared file is also closed when it has this many batches.
    pub entries: usize,
    /// While the shared files have more slices than this, the newest are settled.
    pub slices: usize,
}

impl Sizes {
    /// The sizes for a volume of `volume` bytes, whose buffers and index may take `memory` bytes.
    pub fn new(volume: u64, memory: u64) -> Self {
        let smallest_segment = 1 << 20;
        let memory = memory.max(1 << 20);
        let of_small_volume = (volume / 32).min(32 << 20);
        // Settling reads a file through the page cache, which counts towards the memory of a pod.
        let shared_file = (volume / 256).clamp(of_small_volume, 256 << 20).min(8 * memory);
        Self {
            smallest_segment,
            largest_segment: (volume / 16).clamp(smallest_segment, 64 << 20),
            reservation: (volume / 256).clamp(16 << 10, 16 << 20),
            margin: (volume / 32).min(64 << 20),
            shared_file,
            held_file: shared_file.min(memory).min(16 << 20),
            small_commit: 64 << 10,
            largest_commit: (memory / 4).min(shared_file / 2).min(4 << 20),
            // Such an extent keeps 1.3 times its size when its neighbours are punched. Kafka's default batch is just larger.
            smallest_extent: 14 << 10,
            entries: (memory / 4 / BYTES_PER_ENTRY).min(128 << 10) as usize,
            // Commits help with settling only at twice this number.
            slices: ((memory / 4).min(64 << 20) / BYTES_PER_SLICE) as usize,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffers_and_index_stay_within_the_memory_on_any_volume() {
        for memory in [1 << 20, 12 << 20, 1 << 30] {
            let sizes = Sizes::new(2 << 40, memory);
            let index = 2 * sizes.slices as u64 * BYTES_PER_SLICE + sizes.entries as u64 * BYTES_PER_ENTRY;
            assert!(index + sizes.largest_commit <= memory, "{sizes:?}");
        }
    }

    #[test]
    fn shared_files_grow_with_the_volume() {
        let mebibytes = |volume: u64| Sizes::new(volume << 20, 1 << 30).shared_file >> 20;
        assert_eq!(
            [128, 1024, 8192, 16_384, 1 << 21].map(mebibytes),
            [4, 32, 32, 64, 256]
        );
    }
}
