//! The external port, for Kafka's clients behind one load balancer. Each broker has a name in one DNS domain. The server name in a
//! client's TLS hello says which broker it wants, and any other broker relays its bytes to that one.

mod hello;
mod introduction;
mod relay;
pub(super) mod wrong_broker;

use std::net::{IpAddr, SocketAddr};

use felix_broker_service::{
    access::{Admission, RelayedLogins},
    memory::Pool,
    routing::{Cluster, KafkaExternal},
    settings::BOOTSTRAP_LABEL,
};
use rustls::server::Accepted;
use tokio::{io::AsyncReadExt, net::TcpStream};

use super::{closed::Closed, context::KafkaContext};
use hello::Hello;
use relay::Relay;

/// What the connections of the external port share.
pub struct External {
    /// This broker's port, as its peers know it.
    pub(super) own: KafkaExternal,
    relays: Pool,
    relayed_logins: RelayedLogins,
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
    pub fn new(own: KafkaExternal, sockets: usize) -> Self {
        Self {
            own,
            relays: Pool::new(sockets.div_ceil(2)),
            relayed_logins: RelayedLogins::default(),
        }
    }

    /// Counts a relayed client among those that have to log in. Only the serving broker sees a login, so it keeps their number low:
    /// those of all brokers together hold at most half of one broker's relays.
    pub(super) fn expect_login(&self, context: &KafkaContext, admission: &mut Admission, client: IpAddr) {
        let brokers = context.broker.catalogue().current().members().len();
        let others = brokers.saturating_sub(1).max(1);
        let limit = self.relays.limit() / 2 / others;
        admission.move_to(&self.relayed_logins, limit, client);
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
        let other = asked.as_deref().zip(context.broker.cluster());
        let other = other.filter(|(asked, cluster)| {
            let catalogue = cluster.catalogue();
            let members = catalogue.members().values();
            let names = members.map(|member| member.contact.name.as_str());
            is_other_broker(&self.own.host, asked, names)
        });
        let Some((host, cluster)) = other else {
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
            .filter_map(|id| cluster.kafka_external(*id))
            .find(|(port, _)| split_name(&port.host).0 == split_name(host).0);
        let (port, link) = found.ok_or_else(|| Closed::UnknownBroker(host.to_owned()))?;
        let permit = self.relays.try_acquire().ok_or(Closed::TooManyRelays)?;
        let relay = Relay::connect(&port, link, client, hello, permit).await;
        relay.map_err(|error| Closed::Unreachable(port.host, error))
    }
}

/// Whether a client asks for another broker than `own`. Any broker serves the names that are no broker's.
///
/// A broker must not stand in for another one. The client would keep that connection, and never reach the other broker again. A member's
/// name counts in any domain, because brokers have different domains while a rolling restart changes it.
fn is_other_broker<'a>(own: &str, asked: &str, mut members: impl Iterator<Item = &'a str>) -> bool {
    let (label, domain) = split_name(asked);
    let (own_label, own_domain) = split_name(own);
    if label == own_label || label == BOOTSTRAP_LABEL || asked.trim_end_matches('.') == own_domain {
        return false;
    }
    domain == own_domain || members.any(|member| member.eq_ignore_ascii_case(label))
}

/// The first label of a DNS name, and the domain after it.
fn split_name(name: &str) -> (&str, &str) {
    let name = name.trim_end_matches('.');
    name.split_once('.').unwrap_or((name, ""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_brokers_have_a_name_in_the_domain_or_that_of_a_member() {
        let is_other = |asked| is_other_broker("b0.kafka.test", asked, ["B0", "B1", "kafka"].into_iter());
        for asked in ["b1.kafka.test", "b7.kafka.test.", "b1.new.test"] {
            assert!(is_other(asked), "{asked}");
        }
        for asked in [
            "b0.kafka.test",
            "b0.new.test",
            "bootstrap.kafka.test",
            "kafka.test",
            "b7.mykafka.test",
            "a.b1.kafka.test",
            "localhost",
        ] {
            assert!(!is_other(asked), "{asked}");
        }
    }
}
