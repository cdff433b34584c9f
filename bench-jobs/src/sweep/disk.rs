//! The system `disk`: appends and syncs with no broker, which is the least that a durable commit can cost. Like the log, it writes small
//! commits through the page cache, and large ones past it.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};
use std::{io, thread};

use anyhow::anyhow;
use rand::Rng;
use serde_json::json;

use crate::cli::DiskArgs;
use crate::host::direct_io::{self, DirectWriter};
use crate::host::disk::folder_in;

/// The log writes commits of up to this many bytes through the page cache.
const SMALL_COMMIT_BYTES: usize = 64 << 10;

/// The number of large commits in flight. The log has only one, but the disk may be faster with two.
const COMMITS_IN_FLIGHT: usize = 2;

/// Appending ends at this size of the file, in bytes.
const FILE_BYTES_MAX: u64 = 2 << 30;

/// What the writing threads share.
struct Commits {
    file: File,
    data: Vec<u8>,
    is_large: bool,
    /// The distance between two commits, in bytes.
    stride: u64,
    /// Where the next commit begins.
    end: AtomicU64,
}

/// Measures, and prints one JSON object.
pub(crate) fn run(args: &DiskArgs) -> anyhow::Result<()> {
    let commits = Commits::prepare(args)?;
    let threads = if commits.is_large { COMMITS_IN_FLIGHT } else { 1 };
    let began = Instant::now();
    let deadline = began + Duration::from_secs_f64(args.seconds);
    let mut synced = 0;
    thread::scope(|scope| {
        for thread in Vec::from_iter((0..threads).map(|_| scope.spawn(|| commits.append(deadline)))) {
            synced += thread.join().map_err(|_| anyhow!("a writer has panicked"))??;
        }
        anyhow::Ok(())
    })?;
    let rate = synced as f64 / began.elapsed().as_secs_f64();
    println!("{}", json!({"syncedBytesPerSecond": rate}));
    Ok(())
}

impl Commits {
    fn prepare(args: &DiskArgs) -> anyhow::Result<Self> {
        // The folder is removed on return and the file stays open, so nothing is left however the measurement ends.
        let folder = folder_in(&args.data_dir)?;
        let path = folder.path().join("commits");
        let is_large = args.write > SMALL_COMMIT_BYTES;
        let (file, stride) = if is_large {
            (direct_io::create(&path)?, direct_io::padded(args.write))
        } else {
            (File::create(&path)?, args.write)
        };
        // Some devices take zeros faster than data.
        let mut data = vec![0; args.write];
        rand::rng().fill_bytes(&mut data);
        file.sync_all()?;
        Ok(Self {
            file,
            data,
            is_large,
            stride: stride as u64,
            end: AtomicU64::new(0),
        })
    }

    /// Commits until the `deadline`, or until the file is full. Returns the bytes that it has synced.
    fn append(&self, deadline: Instant) -> io::Result<usize> {
        let mut writer = DirectWriter::new();
        let mut synced = 0;
        loop {
            let position = self.end.fetch_add(self.stride, Relaxed);
            if position + self.stride > FILE_BYTES_MAX {
                return Ok(synced);
            }
            if self.is_large {
                writer.write(&self.file, position, &self.data)?;
            } else {
                self.file.write_all_at(&self.data, position)?;
            }
            self.file.sync_data()?;
            synced += self.data.len();
            if Instant::now() >= deadline {
                return Ok(synced);
            }
        }
    }
}
