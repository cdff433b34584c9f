//! Lists a folder of the local file system. The library's listing ends at the first foreign file that it cannot name or enter.

use std::{
    fs::{self, Metadata},
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use tokio::task::spawn_blocking;

/// The entries of `folder` whose names are wanted. No other entry is touched, so none can fail the listing.
pub(super) async fn entries(
    folder: PathBuf,
    is_wanted: impl Fn(&str) -> bool + Send + 'static,
) -> io::Result<Vec<(String, Metadata)>> {
    let listed = spawn_blocking(move || {
        read(&folder, is_wanted).map_err(|error| io::Error::other(format!("{}: {error}", folder.display())))
    });
    listed.await?
}

fn read(folder: &Path, is_wanted: impl Fn(&str) -> bool) -> io::Result<Vec<(String, Metadata)>> {
    let mut found = Vec::new();
    for entry in unless_missing(fs::read_dir(folder))?.into_iter().flatten() {
        if let Ok(name) = entry?.file_name().into_string()
            && is_wanted(&name)
            && let Some(metadata) = unless_missing(fs::metadata(folder.join(&name)))?
        {
            found.push((name, metadata));
        }
    }
    Ok(found)
}

/// A folder exists only while it has objects, and another run may prune at any time.
fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
