//! Warns while other machines can reach the broker, and it asks nobody for a token.

use std::{net::SocketAddr, time::Duration};

use felix_access::Mode;
use tokio::time;

use super::broker::Broker;

/// How often the authentication is checked.
const INTERVAL: Duration = Duration::from_secs(1);

/// Warns once at the start, and again whenever the broker stops asking for tokens.
pub(super) async fn warn(broker: &Broker) {
    let Some(address) = first_beyond_loopback(&broker.client_ports) else {
        return;
    };
    let mut was_open = false;

    loop {
        // A broker that has not joined its cluster yet does not know the authentication.
        if broker.node.readiness().may_serve() {
            let is_open = broker.context.catalogue().current().mode() != Mode::Token;
            if is_open && !was_open {
                tracing::warn!(
                    %address,
                    "everybody who can reach this address may use every stream without a token; set the type of authentication to token, or bind quic_bind and kafka_bind to 127.0.0.1"
                );
            }
            was_open = is_open;
        }
        time::sleep(INTERVAL).await;
    }
}

fn first_beyond_loopback(ports: &[SocketAddr]) -> Option<SocketAddr> {
    let mut ports = ports.iter().copied();
    ports.find(|address| !address.ip().to_canonical().is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_keeps_other_machines_out() {
        let local = "127.0.0.1:5000".parse().unwrap();
        for (other, is_reachable) in [
            ("[::1]:9092", false),
            ("[::ffff:127.0.0.1]:9092", false),
            ("0.0.0.0:9092", true),
            ("[::]:9092", true),
            ("192.0.2.7:9092", true),
        ] {
            let found = first_beyond_loopback(&[local, other.parse().unwrap()]);
            assert_eq!(found.is_some(), is_reachable, "{other}");
        }
    }
}
