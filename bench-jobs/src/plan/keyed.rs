//! The parameters of the pattern `keyed`, and what follows from them. Pure.

use clap::{Args, value_parser};
use serde::{Deserialize, Serialize};

/// So many that each of 256 shards gets nearly the same share.
pub(crate) const KEYS: u32 = 100_000;

/// The subscribers remember a shard for each key.
pub(crate) const KEYS_MAX: i64 = 1_000_000;

/// The most shards of a stream.
pub(crate) const SHARDS_MAX: i64 = 256;

/// The subscribers remember which records of a backlog are still missing, which takes up to 8 bytes for each.
pub(crate) const BACKLOG_MIB_MAX: u64 = 64 << 10;

/// Bytes of values that publishers may be ahead. They are spread over all shards, so the usual limit would keep the batches small.
const IN_FLIGHT_BYTES: u64 = 32 << 20;

/// The same in records, each of which has an ack of its own in memory.
const IN_FLIGHT_RECORDS: u64 = 128 << 10;

/// Publishers wake at most once in this many ns. A timer for each record would take processor time from brokers on the same machine.
const TICK_NS: u64 = 500_000;

/// The flags of `--pattern keyed`.
#[derive(Clone, Copy, Debug, Args, Deserialize, Eq, PartialEq, Serialize)]
pub struct Keyed {
    /// With `--pattern keyed`: the shards of the stream.
    #[arg(long, value_name = "SHARDS", default_value_t = 1, value_parser = value_parser!(u32).range(1..=SHARDS_MAX))]
    pub shards: u32,
    /// With `--pattern keyed`: each record gets one of this many keys at random. With 1, one shard gets all records.
    #[arg(long, value_name = "KEYS", default_value_t = KEYS, value_parser = value_parser!(u32).range(1..=KEYS_MAX))]
    pub keys: u32,
    /// With `--pattern keyed` and --rate: after the window, the consumers stop until this many MiB have piled up. Then they catch up
    /// while the publishers go on.
    #[arg(long, value_name = "MIB", requires = "rate", value_parser = value_parser!(u64).range(1..=BACKLOG_MIB_MAX))]
    pub backlog_mib: Option<u64>,
}

impl Default for Keyed {
    fn default() -> Self {
        Self {
            shards: 1,
            keys: KEYS,
            backlog_mib: None,
        }
    }
}

impl Keyed {
    /// The shards that one of the consumers reads. Those beyond the number of shards get none.
    pub(crate) fn shards_of(self, consumer: usize, consumers: usize) -> impl Iterator<Item = u32> {
        (consumer as u32..self.shards).step_by(consumers)
    }

    /// Bytes of values that pile up; 0 without a backlog.
    pub(crate) fn backlog_bytes(self) -> u64 {
        self.backlog_mib.unwrap_or(0) << 20
    }

    /// What each shard keeps, if the whole stream is to keep `bytes`. No record may be deleted before it is read. The factor allows for
    /// the records' keys and framing, for uneven shards, and for those that are read last.
    pub(super) fn retained_by_shard(self, bytes: u64, in_flight_bytes: u64) -> u64 {
        let busy_shards = u64::from(self.shards.min(self.keys));
        (bytes.max(4 * self.backlog_bytes()) / busy_shards).max(2 * in_flight_bytes)
    }
}

/// The bytes that publishers of values of this size may be ahead.
pub(super) fn in_flight_bytes(value_bytes: usize) -> u64 {
    IN_FLIGHT_BYTES.min(IN_FLIGHT_RECORDS * value_bytes as u64)
}

/// The tick of publishers with this rate. At a low rate, each record leaves at its own time.
pub(super) const fn tick_ns(rate: u64) -> u64 {
    if rate * TICK_NS > 1_000_000_000 {
        TICK_NS
    } else {
        1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_shard_has_one_consumer() {
        for (shards, consumers) in [(100, 4), (7, 3), (1, 4), (5, 1)] {
            let keyed = Keyed {
                shards,
                ..Keyed::default()
            };
            let mut read = Vec::from_iter((0..consumers).flat_map(|one| keyed.shards_of(one, consumers)));
            read.sort_unstable();
            assert_eq!(read, Vec::from_iter(0..shards));
        }
    }

    #[test]
    fn a_hot_shard_keeps_the_whole_backlog_and_any_shard_what_is_in_flight() {
        let wide = Keyed {
            shards: 100,
            ..Keyed::default()
        };
        let hot = Keyed {
            keys: 1,
            backlog_mib: Some(4096),
            ..wide
        };
        assert!(hot.retained_by_shard(1 << 30, 0) > hot.backlog_bytes());
        assert_eq!(wide.retained_by_shard(1 << 30, IN_FLIGHT_BYTES), 64 << 20);
    }
}
