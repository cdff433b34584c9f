//! The sizes that the logs of a volume work with.

/// Sizes in bytes, but for `open_segments`. Tests choose tiny ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sizes {
    /// A segment of a small log is closed at this size.
    pub smallest_segment: u64,
    /// A segment of a large log is closed at this size. It bounds what a start and a search for an offset read.
    pub largest_segment: u64,
    /// A quiet shard reserves so much space ahead.
    pub smallest_reservation: u64,
    /// A busy shard reserves so much space ahead.
    pub largest_reservation: u64,
    /// Records are refused rather than leave less space free. It is for state files, control batches and the catalogue.
    pub margin: u64,
    /// The length of each of the journal's two files. One at a time is read into memory, and batches of half that length
    /// may wait there for their segments.
    pub journal_file: u64,
    /// Commits up to this size go through the journal; `docs/src/figures.md` has the measurement.
    pub small_commit: u64,
    /// So many segments stay open between commits. Each thread that reads or writes may have one more.
    pub open_segments: usize,
}

impl Sizes {
    /// The sizes for a volume of `volume` bytes, if the journal may take `memory` bytes while it is emptied.
    pub fn new(volume: u64, memory: u64) -> Self {
        let (smallest_segment, smallest_reservation) = (1 << 20, 16 << 10);
        Self {
            smallest_segment,
            largest_segment: (volume / 16).clamp(smallest_segment, 64 << 20),
            smallest_reservation,
            largest_reservation: (volume / 256).clamp(smallest_reservation, 16 << 20),
            margin: (volume / 32).min(64 << 20),
            journal_file: (volume / 32).min(memory).min(16 << 20),
            small_commit: 64 << 10,
            open_segments: 480,
        }
    }
}
