//! The settings of QUIC that broker and client share.

use std::sync::Arc;
use std::time::Duration;

use quinn_proto::congestion::{ControllerFactory, CubicConfig};

/// Datagrams that a connection may send before the first acknowledgement. Peers acknowledge each 20th packet or after 2 ms,
/// so with fewer a new connection stands still for 2 ms after each handful of records. Chromium's QUIC begins with 32 as well
/// (`kInitialCongestionWindow`).
const FIRST_DATAGRAMS: u64 = 32;

/// Silence after which a peer is given up, counted by QUIC from the last packet that came from it, or from the first ping after
/// that. A broker pings after 20 s, so it gives up a client that vanished 50 s after its last packet.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Round trip that a new connection expects of its path, until it has measured one: three of them pass until a lost first
/// packet is sent again. quinn's own figure of 333 ms is meant for all of the internet.
pub const fn first_round_trip(loopback: bool) -> Duration {
    Duration::from_millis(if loopback { 5 } else { 50 })
}

/// Congestion control of a connection whose first datagrams have so many bytes. quinn's own first window, 12,000 bytes, is
/// less than two datagrams of 6,500, with which a handshake can stand still for good.
pub fn congestion_control(datagram_bytes: u16) -> Arc<dyn ControllerFactory + Send + Sync> {
    let mut cubic = CubicConfig::default();
    cubic.initial_window(FIRST_DATAGRAMS * u64::from(datagram_bytes));
    Arc::new(cubic)
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn a_new_connection_may_send_more_than_peers_wait_for_to_acknowledge() {
        for bytes in [1200, 6500] {
            let window = congestion_control(bytes).build(Instant::now(), bytes).window();
            assert!(window > 20 * u64::from(bytes), "{window}");
        }
    }
}
