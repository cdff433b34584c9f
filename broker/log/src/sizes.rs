//! The sizes that the logs of a volume work with.

use rustix::process::{Resource, getrlimit};

const MAX_OPEN_SEGMENTS: u64 = 480;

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
    /// Commits up to this size go through the journal; `docs/src/measurements.md` has the measurement.
    pub small_commit: u64,
    /// So many segments stay open between commits. Each thread that reads or writes may have one more.
    pub open_segments: usize,
}

impl Sizes {
    /// The sizes for a volume of `volume` bytes, if the journal may take `memory` bytes while it is emptied. `open_segments`
    /// follows the process's limit of open files.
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
            open_segments: open_segments(getrlimit(Resource::Nofile).current),
        }
    }
}

/// Half of the process's limit of open files is left for reads, moves and sockets.
fn open_segments(limit: Option<u64>) -> usize {
    limit.map_or(MAX_OPEN_SEGMENTS, |limit| (limit / 2).clamp(1, MAX_OPEN_SEGMENTS)) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_segments_take_at_most_half_of_the_limit() {
        let limits = [Some(0), Some(256), Some(1 << 20), None];
        assert_eq!(limits.map(open_segments), [1, 128, 480, 480]);
    }
}
