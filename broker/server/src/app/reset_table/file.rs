//! The file of the stateless-reset table, `peers` in the data directory. It is written without a sync: what a killed process wrote
//! is in the page cache, and after a crash of the machine the clients time out anyway. All calls block.

use std::{
    fs::{File, OpenOptions},
    io::{self, BufReader, ErrorKind, Read},
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use felix_broker_service::settings::MAX_CONNECTIONS;

use super::{
    Changes,
    slots::{Damaged, Entry, SLOT_BYTES, Seal, Slot},
};

/// The file, and the key that authenticates its slots.
#[derive(Debug)]
pub(crate) struct ResetTableFile {
    path: PathBuf,
    seal: Seal,
    /// Open once the file has been cleared.
    file: Option<File>,
}

/// What a former process has left in the file.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Former {
    pub(crate) clients: Vec<Entry>,
    /// Number of slots that are neither a valid client nor free.
    pub(crate) damaged: usize,
}

impl ResetTableFile {
    /// `key` has to stay the same across restarts.
    pub(crate) fn new(path: PathBuf, key: &[u8]) -> Self {
        Self {
            path,
            seal: Seal::new(key),
            file: None,
        }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Reads the file, but at most [`MAX_CONNECTIONS`] slots.
    ///
    /// # Errors
    /// The file cannot be read. A missing file counts as empty.
    pub(crate) fn read(&self) -> io::Result<Former> {
        let mut former = Former::default();
        let file = match File::open(&self.path) {
            Ok(file) => file,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(former),
            Err(error) => return Err(error),
        };
        let mut rest = BufReader::new(file);
        for _ in 0..MAX_CONNECTIONS {
            let mut bytes = Vec::with_capacity(SLOT_BYTES);
            let read = rest.by_ref().take(SLOT_BYTES as u64).read_to_end(&mut bytes)?;
            if read == 0 {
                break;
            }
            let whole = Slot::try_from(bytes).map_err(|_| Damaged);
            match whole.and_then(|slot| self.seal.open(&slot)) {
                Ok(client) => former.clients.extend(client),
                Err(Damaged) => former.damaged += 1,
            }
        }
        Ok(former)
    }

    /// Writes the changed slots.
    ///
    /// # Errors
    /// The file cannot be written. Some of the changes may have been written.
    pub(crate) fn write(&mut self, changes: &Changes) -> io::Result<()> {
        if self.file.is_none() {
            self.clear()?;
        }
        let Some(file) = &self.file else { return Ok(()) };
        for (slot, client) in changes {
            let position = u64::from(*slot) * SLOT_BYTES as u64;
            file.write_all_at(&self.seal.seal(client.as_ref()), position)?;
        }
        Ok(())
    }

    /// Empties the file.
    ///
    /// # Errors
    /// The file cannot be created or truncated.
    pub(crate) fn clear(&mut self) -> io::Result<()> {
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        self.file = Some(options.open(&self.path)?);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use felix_quic::ConnectionId;

    use super::*;

    fn client(number: u8) -> Entry {
        Entry {
            id: ConnectionId::new(&[number; 8]),
            remote: ([10, 0, 0, number], 4000).into(),
            local: Some([10, 0, 0, 1].into()),
        }
    }

    fn table(directory: &tempfile::TempDir) -> ResetTableFile {
        ResetTableFile::new(directory.path().join("peers"), &[7; 64])
    }

    fn five(table: &mut ResetTableFile) {
        let changes = (0..5).map(|slot| (slot, Some(client(slot as u8)))).collect();
        table.write(&changes).unwrap();
    }

    #[test]
    fn another_process_reads_what_was_written_and_nothing_once_it_was_cleared() {
        let directory = tempfile::tempdir().unwrap();
        let mut first = table(&directory);
        assert_eq!(first.read().unwrap(), Former::default());
        five(&mut first);
        first.write(&[(1, None), (4, None)].into()).unwrap();
        let mut second = table(&directory);
        let former = second.read().unwrap();
        assert_eq!(former.clients, [client(0), client(2), client(3)]);
        assert_eq!(former.damaged, 0);
        second.clear().unwrap();
        assert_eq!(table(&directory).read().unwrap(), Former::default());
    }

    #[test]
    fn the_first_write_of_a_process_forgets_the_former() {
        let directory = tempfile::tempdir().unwrap();
        five(&mut table(&directory));
        let mut second = table(&directory);
        second.write(&[(1, Some(client(9)))].into()).unwrap();
        assert_eq!(second.read().unwrap().clients, [client(9)]);
    }

    #[test]
    fn what_is_damaged_or_cut_is_left_out_and_counted() {
        let directory = tempfile::tempdir().unwrap();
        let mut written = table(&directory);
        five(&mut written);
        let mut bytes = fs::read(written.path()).unwrap();
        bytes[SLOT_BYTES + 9] ^= 1;
        bytes.truncate(4 * SLOT_BYTES + 50);
        fs::write(written.path(), &bytes).unwrap();
        let former = written.read().unwrap();
        assert_eq!(former.clients, [client(0), client(2), client(3)]);
        assert_eq!(former.damaged, 2);
        fs::write(written.path(), "not a table at all").unwrap();
        let former = written.read().unwrap();
        assert_eq!((former.clients.len(), former.damaged), (0, 1));
    }

    #[test]
    fn a_path_that_cannot_be_written_is_an_error_and_is_tried_again() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("peers");
        fs::create_dir(&path).unwrap();
        let mut table = table(&directory);
        assert!(table.read().is_err());
        assert!(table.write(&[(0, Some(client(1)))].into()).is_err());
        fs::remove_dir(&path).unwrap();
        table.write(&[(0, Some(client(1)))].into()).unwrap();
        assert_eq!(table.read().unwrap().clients, [client(1)]);
    }
}
