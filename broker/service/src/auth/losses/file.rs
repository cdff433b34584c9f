//! Keeps the table of losses across an orderly restart. Nothing else depends on the file, so no failure here stops the broker.

use std::{
    fs, io,
    path::Path,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use felix_admin::Loss;
use serde::{Deserialize, Serialize};

use super::LossTable;
use crate::base::files::{self, PRIVATE};

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Stored {
    /// In seconds since 1970. The ages of the losses count from then.
    written_at: u64,
    losses: Vec<Loss>,
}

/// An empty table unless the file can be read. Blocks.
pub(in crate::auth) fn read(path: &Path) -> LossTable {
    match fs::read(path).and_then(|bytes| decode(&bytes, wall_seconds(), Instant::now())) {
        Ok(table) => table,
        Err(error) => {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(path = %path.display(), %error, "the list of those who have lost records begins empty");
            }
            LossTable::default()
        }
    }
}

/// Blocks.
pub(super) fn write(path: &Path, losses: Vec<Loss>) {
    if losses.is_empty() {
        fs::remove_file(path).ok();
        return;
    }
    let stored = Stored {
        written_at: wall_seconds(),
        losses,
    };
    let bytes = serde_json::to_vec(&stored).map_err(io::Error::from);
    if let Err(error) = bytes.and_then(|bytes| files::write_atomic(path, &bytes, PRIVATE)) {
        tracing::warn!(path = %path.display(), %error, "the list of those who have lost records is not kept");
    }
}

fn decode(bytes: &[u8], wall_seconds: u64, now: Instant) -> io::Result<LossTable> {
    let stored: Stored = serde_json::from_slice(bytes)?;
    let age = Duration::from_secs(wall_seconds.saturating_sub(stored.written_at));
    Ok(LossTable::restored(stored.losses, age, now))
}

fn wall_seconds() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE: &[u8] = include_bytes!("../../../../../tests/released/losses-1/losses.json");
    const WRITTEN_AT: u64 = 1_800_000_000;

    #[test]
    fn the_sample_opens_whole_and_ages_while_the_broker_is_down() {
        let now = Instant::now();
        let mut expected = serde_json::from_slice::<Stored>(SAMPLE).unwrap().losses;
        for loss in &mut expected {
            loss.first_seconds_ago += 60;
            loss.last_seconds_ago += 60;
        }
        let mut table = decode(SAMPLE, WRITTEN_AT + 60, now).unwrap();
        let losses = table.list(now);
        assert_eq!(losses, expected);
        assert_eq!(
            (losses[0].group.as_deref(), losses[0].members.len()),
            (Some("billing"), 2)
        );
        assert_eq!(
            (losses[1].pod.as_deref(), losses[1].lost_records),
            (Some("ticker-0"), 25680)
        );
        assert_eq!(table.take_due(now, 9), [], "the former log has them");
        assert_eq!(decode(SAMPLE, WRITTEN_AT + 86_400, now).unwrap().list(now), []);
        assert!(decode(&SAMPLE[..99], WRITTEN_AT, now).is_err());
    }
}
