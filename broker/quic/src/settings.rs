//! The settings of QUIC that broker and client share.

use std::sync::Arc;
use std::time::Duration;

use quinn_proto::AckFrequencyConfig;
use quinn_proto::congestion::{ControllerFactory, CubicConfig};

use crate::link_window::Measuring;

/// The initial congestion window, in datagrams. Peers acknowledge every 20th packet or after 2 ms, so with a smaller window a new
/// connection stalls for 2 ms after each handful of records. Chromium's QUIC begins with 32 as well (`kInitialCongestionWindow`).
const INITIAL_WINDOW_DATAGRAMS: u64 = 32;

/// QUIC's idle timeout, counted from the last packet of the peer, or from the first ping after that. A broker pings after 20 s, so
/// it drops a vanished client 50 s after its last packet.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum delay of an acknowledgement.
const MAX_ACK_DELAY: Duration = Duration::from_millis(2);

/// Asks the peer to acknowledge after a short delay, and at once when it has received more than `threshold` packets.
pub fn ack_frequency(threshold: u32) -> AckFrequencyConfig {
    let mut acks = AckFrequencyConfig::default();
    acks.ack_eliciting_threshold(threshold.into())
        .max_ack_delay(Some(MAX_ACK_DELAY));
    acks
}

/// The round-trip time that a new connection assumes until it has measured one. A lost first packet is sent again after three times
/// this. quinn's default of 333 ms is meant for the whole internet.
pub const fn first_round_trip(loopback: bool) -> Duration {
    Duration::from_millis(if loopback { 5 } else { 50 })
}

/// Congestion control for a connection whose first datagrams have `datagram_bytes`. quinn's initial window of 12,000 bytes is less
/// than two datagrams of 6,500, with which a handshake can stall for ever.
pub fn congestion_control(datagram_bytes: u16) -> Arc<dyn ControllerFactory + Send + Sync> {
    let mut cubic = CubicConfig::default();
    cubic.initial_window(INITIAL_WINDOW_DATAGRAMS * u64::from(datagram_bytes));
    Arc::new(Measuring(Arc::new(cubic)))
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
