//! The reserve: a file that only occupies space, and is deleted when the volume is full. Streams can then still be deleted or
//! given a shorter retention, and the broker can start, whatever has filled the volume.

use std::{
    fs::{self, OpenOptions},
    io::{self, Read},
    path::Path,
};

/// The name of the file in the data directory.
pub const RESERVE_FILE: &str = "reserve";
/// Bytes in addition to those for one catalogue: for its growth, and for the small files that are written at startup.
const SPARE_BYTES: u64 = 256 << 10;

/// Makes the reserve large enough for one more catalogue of this length, as far as there is space.
pub fn refill_reserve(directory: &Path, catalogue_bytes: usize) {
    let append = || {
        let mut file = OpenOptions::new()
            .append(true)
            .create(true)
            .open(directory.join(RESERVE_FILE))?;
        let wanted = (catalogue_bytes as u64).next_multiple_of(SPARE_BYTES) + SPARE_BYTES;
        let missing = wanted.saturating_sub(file.metadata()?.len());
        if missing > 0 {
            io::copy(&mut io::repeat(0).take(missing), &mut file)?;
            file.sync_all()?;
        }
        io::Result::Ok(())
    };
    // An error is ignored: the next change of the catalogue tries again.
    append().ok();
}

/// Calls `write`. If that fails, it deletes the reserve in `directory` and calls `write` once more. The next change of the
/// catalogue creates a new reserve.
pub fn with_reserve<T, E>(directory: &Path, write: impl Fn() -> Result<T, E>) -> Result<T, E> {
    write().or_else(|error| match fs::remove_file(directory.join(RESERVE_FILE)) {
        Ok(()) => write(),
        Err(_) => Err(error),
    })
}
