//! Writes large commits as the broker's log does: padded to blocks, and past the page cache where the file system allows that.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

const BLOCK_BYTES: usize = 4096;

/// Maximum size of one write.
const BUFFER_BYTES: usize = 1 << 20;

/// The space that a commit takes.
pub(crate) const fn padded(bytes: usize) -> usize {
    bytes.next_multiple_of(BLOCK_BYTES)
}

/// Creates a file for [`DirectWriter::write`].
pub(crate) fn create(path: &Path) -> io::Result<File> {
    let file = File::create(path)?;
    // If the file system refuses this, the log writes through the page cache too.
    #[cfg(target_os = "linux")]
    rustix::fs::fcntl_setfl(&file, rustix::fs::OFlags::DIRECT).ok();
    Ok(file)
}

/// The buffer of one thread.
pub(crate) struct DirectWriter(Vec<u8>);

impl DirectWriter {
    pub(crate) fn new() -> Self {
        Self(vec![0; BUFFER_BYTES + BLOCK_BYTES])
    }

    /// Writes from `position` on, which is a multiple of the block size.
    pub(crate) fn write(&mut self, file: &File, position: u64, data: &[u8]) -> io::Result<()> {
        let start = self.0.as_ptr().align_offset(BLOCK_BYTES);
        for (part, position) in data.chunks(BUFFER_BYTES).zip((position..).step_by(BUFFER_BYTES)) {
            let blocks = &mut self.0[start..start + padded(part.len())];
            blocks[..part.len()].copy_from_slice(part);
            blocks[part.len()..].fill(0);
            file.write_all_at(blocks, position)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_that_is_larger_than_the_buffer_is_written_whole_and_padded() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        let data = [vec![1; BUFFER_BYTES - 1], vec![2; 10]].concat();
        DirectWriter::new()
            .write(&create(&path).unwrap(), 4096, &data)
            .unwrap();
        let expected = [vec![0; 4096], data, vec![0; 4096 - 9]].concat();
        assert!(std::fs::read(path).unwrap() == expected);
    }
}
