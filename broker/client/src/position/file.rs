//! Saves positions to files atomically, so that a file stays intact if the program or the machine crashes.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::Path;

use super::Position;

impl Position {
    /// Reads what [`save`](Self::save) has written; `None` if there is no such file, as before the first run.
    pub fn load(path: impl AsRef<Path>) -> io::Result<Option<Self>> {
        let path = path.as_ref();
        let bytes = match fs::read(path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(named(path, error)),
        };
        let (text, ..) = encoding_rs::UTF_8.decode(&bytes);
        let position = text.parse().map_err(|_| {
            let reason = "the file holds no position; delete it to start over";
            named(path, io::Error::new(ErrorKind::InvalidData, reason))
        })?;
        Ok(Some(position))
    }

    /// Writes the position to a file. If the program is killed or the machine loses power meanwhile, the file holds either this
    /// position or the previous one. Nothing else may write the temporary file `PATH.new`.
    ///
    /// This waits for the disk, so save when all buffered records are handled, and not after each record:
    ///
    /// ```no_run
    /// # use felix_client::{Client, Delivery, Position, Start};
    /// # async fn example(client: Client, handle: fn(Delivery)) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut orders = client.subscribe("orders").start(Start::Earliest); // where the first run begins
    /// if let Some(saved) = Position::load("orders.position")? {
    ///     orders = orders.resume(saved);
    /// }
    /// let mut orders = orders.open().await?;
    /// while let Some(delivery) = orders.next().await? {
    ///     handle(delivery);
    ///     while let Some(delivery) = orders.next_buffered() {
    ///         handle(delivery);
    ///     }
    ///     orders.position().save("orders.position")?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn save(&self, path: impl AsRef<Path>) -> io::Result<()> {
        let path = path.as_ref();
        let mut new = OsString::from(path);
        new.push(".new");
        let written = File::create(&new).and_then(|mut file| {
            writeln!(file, "{self}")?;
            // Sync before the rename, or the new name might reach the disk before the contents.
            file.sync_data()
        });
        written.map_err(|error| named(Path::new(&new), error))?;
        fs::rename(&new, path)
            .and_then(|()| sync_folder_of(path))
            .map_err(|error| named(path, error))
    }
}

/// Syncs the folder of a file, which makes a rename durable.
#[cfg(unix)]
fn sync_folder_of(path: &Path) -> io::Result<()> {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    File::open(folder.unwrap_or_else(|| Path::new(".")))?.sync_all()
}

/// Other systems cannot open folders, and make renames durable by themselves.
#[cfg(not(unix))]
fn sync_folder_of(_: &Path) -> io::Result<()> {
    Ok(())
}

/// Adds the file's path to an error.
fn named(path: &Path, error: io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_saved_is_loaded_and_anything_else_is_named() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("orders.position");
        assert_eq!(Position::load(&path).unwrap(), None);
        let texts = [
            "000000000000000000000000000000ab:17",
            "000000000000000000000000000000ab:1",
        ];
        for text in texts {
            let position: Position = text.parse().unwrap();
            position.save(&path).unwrap();
            assert_eq!(Position::load(&path).unwrap(), Some(position));
        }
        fs::write(&path, format!("\u{feff}\r\n{}\r\n\r\n", texts[0])).unwrap();
        assert_eq!(Position::load(&path).unwrap(), texts[0].parse().ok());
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
        fs::write(&path, "").unwrap();
        let error = Position::load(&path).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidData);
        assert!(error.to_string().contains("orders.position"), "{error}");
        let nowhere = folder.path().join("missing/orders.position");
        assert!(texts[0].parse::<Position>().unwrap().save(&nowhere).is_err());
    }
}
