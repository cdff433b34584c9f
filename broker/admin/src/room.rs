//! What the brokers have free for a further load, such as a benchmark.

use serde::{Deserialize, Serialize};

/// The response of `GET /api/v1/room`: what each broker has free at least. Brokers also send their own to each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Room {
    /// The bytes that logs can still take on its volume.
    pub disk_bytes: u64,
    /// The bytes that further rings can take without evicting a record of a memory stream.
    pub ring_bytes: u64,
    /// How many more connections it accepts over TCP, which are fewer than over UDP.
    pub connections: u64,
}

impl Room {
    /// What both have.
    #[must_use]
    pub fn least(self, other: Self) -> Self {
        Self {
            disk_bytes: self.disk_bytes.min(other.disk_bytes),
            ring_bytes: self.ring_bytes.min(other.ring_bytes),
            connections: self.connections.min(other.connections),
        }
    }
}
