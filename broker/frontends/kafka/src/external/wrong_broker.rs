//! Explains in the log why an external client never reaches a leader. If its TLS hello does not name the broker that it wants, it gets
//! NOT_LEADER or NOT_COORDINATOR for ever, and Kafka's protocol cannot say more.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::split_name;
use crate::client::Client;

/// A client that reaches the broker it wants follows a new leader well within this time.
const PATIENCE: Duration = Duration::from_secs(20);
/// Clients retry faster than this. A refusal after a longer pause has a new cause.
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(10);

/// The first and the last of a connection's latest series of requests that were meant for another broker.
#[derive(Default)]
pub(crate) struct WrongBrokerRequests(Mutex<Option<(Instant, Instant)>>);

impl WrongBrokerRequests {
    /// Records such a request, and returns whether the client is stuck. A client that has named this broker may only have old metadata.
    fn record(&self, names_this_broker: bool, now: Instant) -> bool {
        let mut series = self.0.lock();
        let continued = series.filter(|(_, last)| now - *last < MAX_RETRY_PAUSE);
        let first = continued.map_or(now, |(first, _)| first);
        *series = Some((first, now));
        !names_this_broker || now - first >= PATIENCE
    }
}

/// Notes that a client has asked this broker for a partition or group of another one.
pub(crate) fn note(client: &Client) {
    let (Some(external), Some(_)) = (&client.peer.external, client.broker.cluster()) else {
        return;
    };
    let (asked, _) = &client.peer.connected_to;
    let (own_label, domain) = split_name(&external.own.host);
    let names_this_broker = split_name(asked).0 == own_label;
    if client.wrong_broker.record(names_this_broker, Instant::now()) {
        let address = client.peer.socket.address;
        client.context.warn(
            "server_name",
            format_args!(
                "the Kafka client at {address} has connected to {asked}, and asks for partitions or groups of another broker; it must send each broker's own name in {domain} as its TLS server name (SNI), so remove any fixed server name from its settings and proxies"
            ),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_that_names_this_broker_is_stuck_only_if_it_keeps_asking() {
        let start = Instant::now();
        assert!(WrongBrokerRequests::default().record(false, start));
        let wrong_broker = WrongBrokerRequests::default();
        let is_stuck = |second| wrong_broker.record(true, start + Duration::from_secs(second));
        assert_eq!([0, 1, 60, 69, 78].map(is_stuck), [false; 5]);
        assert!(is_stuck(80));
    }
}
