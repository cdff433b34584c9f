//! Says in the log that the volume refuses records, what holds its space, and how to free it.

use std::time::{Duration, Instant};

use felix_log::Space;

use crate::shards::streams::LiveStreams;

/// Minimum time between two warnings.
const INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct SpaceWarning {
    /// See [`felix_log::Volume::refusals`].
    refusals: u64,
    warned_at: Option<Instant>,
    /// The last refusal, until the end of the trouble has been logged.
    refused_at: Option<Instant>,
}

/// The space that one stream's logs take on this broker.
#[derive(Debug, Default)]
struct Usage {
    stream: String,
    bytes: u64,
    is_compacted: bool,
}

impl SpaceWarning {
    /// Call it once a second.
    pub(crate) fn check(&mut self, streams: &LiveStreams) {
        let Some(volume) = streams.storage().volume() else {
            return;
        };
        let refusals = volume.refusals();
        if refusals > self.refusals {
            self.refusals = refusals;
            self.refused_at = Some(Instant::now());
            if self.warned_at.is_none_or(|then| then.elapsed() >= INTERVAL) {
                self.warned_at = Some(Instant::now());
                warn(streams);
            }
        } else if self.refused_at.is_some_and(|then| then.elapsed() >= INTERVAL) {
            self.refused_at = None;
            tracing::info!("the volume has space again, and has refused no record for a minute");
        }
    }
}

fn warn(streams: &LiveStreams) {
    let mut usages = Vec::new();
    for stream in streams.durable() {
        let logs = stream.stored().into_iter();
        usages.push(Usage {
            stream: stream.name().to_string(),
            bytes: logs.map(|(_, status)| status.bytes).sum(),
            is_compacted: stream.is_compacted(),
        });
    }
    let log_bytes = usages.iter().map(|usage| usage.bytes).sum();
    let largest = usages.into_iter().max_by_key(|usage| usage.bytes);
    let largest = largest.unwrap_or_default();
    let space = streams.storage().space();
    tracing::warn!(
        largest_stream = %largest.stream,
        stream_bytes = largest.bytes,
        log_bytes,
        volume_bytes = space.size,
        free_bytes = space.free,
        kept_bytes = streams.storage().kept_bytes(space),
        "the volume is full, so streams refuse records; {}",
        advice(&largest, log_bytes, space)
    );
}

fn advice(largest: &Usage, log_bytes: u64, space: Space) -> String {
    let stream = &largest.stream;
    let used = space.size.saturating_sub(space.free);
    if log_bytes < used / 2 {
        "files other than the logs take most of it, so remove those or enlarge the volume".to_owned()
    } else if largest.is_compacted {
        format!(
            "enlarge the volume, or lower the retention of the stream {stream} and, if that frees too little, delete some of its keys"
        )
    } else {
        format!(
            "enlarge the volume, or lower the retention of the stream {stream}, or use `felix streams delete-records`"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_names_what_holds_the_space() {
        let advise = |bytes, is_compacted| {
            let largest = Usage {
                stream: "prices".to_owned(),
                bytes,
                is_compacted,
            };
            advice(&largest, bytes, Space { size: 100, free: 3 })
        };
        assert!(advise(10, true).starts_with("files other than the logs"));
        assert!(advise(90, false).ends_with("the stream prices, or use `felix streams delete-records`"));
        assert!(advise(90, true).ends_with("delete some of its keys"));
    }
}
