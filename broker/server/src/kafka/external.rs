//! The external port, for Kafka's clients behind one load balancer. Each broker has a name in one DNS domain. The server name in a
//! client's TLS hello says which broker it wants, and any other broker relays its bytes to that one.

mod hello;
mod introduction;
mod relay;

use std::net::SocketAddr;

use rustls::server::Accepted;
use tokio::{io::AsyncReadExt, net::TcpStream};

use super::{closed::Closed, context::KafkaContext};
use crate::{
    base::{limiter::Limiter, settings::BOOTSTRAP_LABEL},
    cluster::Cluster,
    peers::protocol::KafkaExternal,
};
use hello::Hello;
use relay::Relay;

/// What the connections of the external port share.
pub(crate) struct External {
    /// This broker's port, as its peers know it.
    pub(super) own: KafkaExternal,
    relays: Limiter,
}

/// Which broker serves a connection.
pub(super) enum Route {
    Here {
        hello: Box<Accepted>,
        /// The address of the client, if another broker relays it.
        relayed: Option<SocketAddr>,
    },
    Elsewhere(Relay),
}

impl External {
    /// `sockets` is the broker's limit of TCP sockets. Relays get at most half of them, because a relay cannot see whether its client
    /// has authenticated. Behind a load balancer that spreads clients evenly, they need less than half.
    pub(crate) fn new(own: KafkaExternal, sockets: usize) -> Self {
        Self {
            own,
            relays: Limiter::new(sockets.div_ceil(2)),
        }
    }

    /// Reads the TLS hello of a new connection, and connects to another broker if the hello names one.
    pub(super) async fn route(
        &self,
        context: &KafkaContext,
        stream: &mut TcpStream,
        address: SocketAddr,
    ) -> Result<Route, Closed> {
        let mut first = [0; hello::RECORD_HEADER_BYTES];
        stream.read_exact(&mut first).await?;
        let mut relayed = None;
        if first == introduction::MAGIC {
            relayed = Some(introduction::receive(stream, &self.own.key).await?);
            stream.read_exact(&mut first).await?;
        }
        let Hello { accepted, bytes } = hello::read(stream, first).await?;
        let asked = accepted.client_hello().server_name().map(str::to_owned);
        let other = asked
            .as_deref()
            .and_then(|asked| other_broker(&self.own.host, asked));
        let Some((host, cluster)) = other.zip(context.broker.cluster.as_ref()) else {
            let hello = Box::new(accepted);
            return Ok(Route::Here { hello, relayed });
        };
        // A connection is relayed at most once, so that no wrong address can make a loop.
        let relay = match relayed {
            None => self.relay(cluster, host, address, &bytes).await,
            Some(_) => Err(Closed::UnknownBroker(host.to_owned())),
        };
        if relay.is_err() {
            // Clients try again after a reset. franz-go takes an orderly end within the handshake for a wrong setting, and gives up.
            stream.set_zero_linger().ok();
        }
        relay.map(Route::Elsewhere)
    }

    async fn relay(
        &self,
        cluster: &Cluster,
        host: &str,
        client: SocketAddr,
        hello: &[u8],
    ) -> Result<Relay, Closed> {
        let found = cluster
            .catalogue()
            .members()
            .keys()
            .filter_map(|id| cluster.peers.kafka_external(*id))
            .find(|(port, _)| port.host == host);
        let (port, link) = found.ok_or_else(|| Closed::UnknownBroker(host.to_owned()))?;
        let permit = self.relays.try_acquire().ok_or(Closed::TooManyRelays)?;
        let relay = Relay::connect(&port, link, client, hello, permit).await;
        relay.map_err(|error| Closed::Unreachable(port.host, error))
    }
}

/// The name that a client has asked for, if that is the name of another broker than `own`. Any broker serves all other names.
///
/// A broker must not stand in for one that is down. The client would keep that connection, and never reach the other broker again.
fn other_broker<'a>(own: &str, asked: &'a str) -> Option<&'a str> {
    let asked = asked.trim_end_matches('.');
    let (label, domain) = asked.split_once('.')?;
    let (own_label, own_domain) = own.split_once('.')?;
    (domain == own_domain && label != own_label && label != BOOTSTRAP_LABEL).then_some(asked)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_other_names_directly_in_the_domain_are_those_of_other_brokers() {
        let other = |asked| other_broker("b0.kafka.test", asked);
        assert_eq!(other("b1.kafka.test"), Some("b1.kafka.test"));
        assert_eq!(other("b1.kafka.test."), Some("b1.kafka.test"));
        for asked in [
            "b0.kafka.test",
            "bootstrap.kafka.test",
            "kafka.test",
            "b1.mykafka.test",
            "a.b1.kafka.test",
            "localhost",
        ] {
            assert_eq!(other(asked), None, "{asked}");
        }
    }
}
