//! Appends JSON lines to a result file, and mends a last line that a kill has cut.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;

use anyhow::Context;

/// How much of a file's end is searched for the start of its last line. A result line has a few kilobytes.
const TAIL_BYTES: u64 = 1 << 20;

/// Opens a result file for appending, and creates it if it is missing. Other writers wait until it is closed.
pub fn open_json_file(path: &Path) -> anyhow::Result<File> {
    let open = || {
        let file = OpenOptions::new().create(true).append(true).open(path)?;
        // A pipe or a terminal has no last line.
        if file.metadata()?.is_file() {
            // Without the lock, a line that another process is writing would look cut. Some file systems have no locks.
            let _ = file.lock();
            mend(&file, path)?;
        }
        io::Result::Ok(file)
    };
    open().with_context(|| format!("opening --json {}", path.display()))
}

/// Appends one line of JSON.
pub fn append(path: &Path, line: &str) -> anyhow::Result<()> {
    let written = open_json_file(path)?.write_all(format!("{line}\n").as_bytes());
    written.with_context(|| format!("writing --json {}", path.display()))
}

/// Whether the bytes are the beginning of a JSON object whose end is missing.
pub fn is_cut(line: &[u8]) -> bool {
    line.starts_with(b"{")
        && serde_json::from_slice::<serde_json::Value>(line).is_err_and(|error| error.is_eof())
}

/// Removes a last line that is cut. Any other last line without a line break gets one.
fn mend(mut file: &File, path: &Path) -> io::Result<()> {
    let length = file.metadata()?.len();
    let mut tail = vec![0; length.min(TAIL_BYTES) as usize];
    let tail_start = length - tail.len() as u64;
    File::open(path)?.read_exact_at(&mut tail, tail_start)?;
    let last = tail.rsplit(|byte| *byte == b'\n').next().unwrap_or_default();
    match last {
        [] => Ok(()),
        _ if is_cut(last) => file.set_len(length - last.len() as u64),
        _ => file.write_all(b"\n"),
    }
}
