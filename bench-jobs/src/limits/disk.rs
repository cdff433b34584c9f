//! The disk probe: the minimum cost of a durable group commit, which is one write and one sync.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

use felix_latency::clock::now_ns;
use felix_latency::engine::meter::latency_histogram;
use rand::Rng;

use super::probe::ProbeResult;
use crate::disk::folder_in;

/// Writes after which the file is used again from its beginning, unless it reaches its largest size before.
const WRITES_IN_FILE: usize = 4096;

/// Largest size of the file, in bytes.
const FILE_BYTES_MAX: usize = 128 << 20;

/// Appending ends at this size of the file, in bytes.
const APPENDED_MAX: usize = 2 << 30;

/// Writes and syncs `bytes` at a time, one write after the other, in a file below `data_dir`. Unless it `appends`, the blocks
/// were written before, which thin and virtual disks take much faster.
pub(super) fn syncs(
    data_dir: &Path,
    bytes: usize,
    appends: bool,
    time: Duration,
) -> anyhow::Result<ProbeResult> {
    // The folder is removed at once and the file stays open, so nothing is left however this process ends.
    let file = File::create(folder_in(data_dir)?.path().join("probe"))?;
    // Some devices take zeros faster than data.
    let mut data = vec![0; bytes];
    rand::rng().fill_bytes(&mut data);
    let position = |number: usize| (number * bytes) as u64;
    let positions: Box<dyn Iterator<Item = u64>> = if appends {
        Box::new((0..APPENDED_MAX / bytes).map(position))
    } else {
        let positions = (0..(FILE_BYTES_MAX / bytes).clamp(1, WRITES_IN_FILE)).map(position);
        positions
            .clone()
            .try_for_each(|position| file.write_all_at(&data, position))?;
        Box::new(positions.cycle())
    };
    file.sync_all()?;
    let (mut latency, began) = (latency_histogram(), Instant::now());
    for position in positions {
        let before = now_ns();
        file.write_all_at(&data, position)?;
        file.sync_data()?;
        latency.saturating_record(now_ns() - before);
        if began.elapsed() >= time {
            break;
        }
    }
    let per_second = latency.len() as f64 / began.elapsed().as_secs_f64();
    Ok(ProbeResult::Syncs {
        latency,
        per_second,
        bytes,
    })
}
