//! Checks the settings of a broker with peers.

use std::net::SocketAddr;

use felix_catalogue::{NODE_GRAMMAR, ZONE_GRAMMAR, is_node, is_zone};
use rustls::pki_types::ServerName;

use super::{MIN_MEMORY_BUDGET, Settings, WrongSetting, wrong};

const MAX_JOIN: usize = 32;
const MAX_NAME_BYTES: usize = 253;

impl Settings {
    /// The entries of `join`.
    pub(crate) fn peers_to_join(&self) -> impl Iterator<Item = &str> {
        self.join.iter().flat_map(|list| list.split(',')).map(str::trim)
    }

    pub(super) fn check_peers(&self) -> Result<(), WrongSetting> {
        if self.join.is_none()
            && self.peer_ca.is_none()
            && self.peer_cert.is_none()
            && self.peer_key.is_none()
        {
            return Ok(());
        }
        if !self.peers_to_join().all(is_address) {
            return wrong(
                "join",
                "host:port of peers, with commas between them, such as a:5001,b:5001",
            );
        }
        if self.peers_to_join().count() > MAX_JOIN {
            return wrong("join", format!("at most {MAX_JOIN} addresses"));
        }
        let needed = "that of your cluster, because a broker with peers needs cluster_id, peer_ca, peer_cert and peer_key";
        for (name, is_set) in [
            ("peer_ca", self.peer_ca.is_some()),
            ("peer_cert", self.peer_cert.is_some()),
            ("peer_key", self.peer_key.is_some()),
            ("cluster_id", self.cluster_id.is_some()),
        ] {
            if !is_set {
                return wrong(name, needed);
            }
        }
        if self.join.is_none() {
            return wrong(
                "join",
                "the peer ports of all brokers of the cluster, such as a:5001,b:5001; an existing cluster keeps its data, and a new one waits for POST /api/v1/cluster/found",
            );
        }
        if self.advertised_host.is_none() && self.peer_bind.ip().is_unspecified() {
            return wrong(
                "advertised_host",
                "a host name or an IP address, because peer_bind does not say where others reach this broker",
            );
        }
        let host = "a host name or an IP address, without a port";
        if !self.advertised_host.as_deref().is_none_or(is_host) {
            return wrong("advertised_host", host);
        }
        if !self.advertised_tls_name.as_deref().is_none_or(is_host) {
            return wrong("advertised_tls_name", host);
        }
        if !self.broker_name.as_deref().is_none_or(is_name) {
            return wrong(
                "broker_name",
                "1 to 253 printable ASCII characters without spaces",
            );
        }
        if !self.zone.as_deref().is_none_or(is_zone) {
            return wrong("zone", ZONE_GRAMMAR);
        }
        if !self.node.as_deref().is_none_or(is_node) {
            return wrong("node", NODE_GRAMMAR);
        }
        if self
            .memory_budget
            .is_some_and(|budget| budget.0 < 2 * MIN_MEMORY_BUDGET)
        {
            return wrong("memory_budget", "64MiB or more for a broker with peers");
        }
        Ok(())
    }

    /// For a broker whose `quic_bind` nobody has set. Its peers would send clients to a port that only its own machine reaches.
    pub(super) fn check_default_quic_bind(&self) -> Result<(), WrongSetting> {
        if self.peer_ca.is_some() && !self.peer_bind.ip().to_canonical().is_loopback() {
            return wrong(
                "quic_bind",
                "an address such as 0.0.0.0:5000, because this broker has peers, and the default serves only its own machine; so do the defaults of admin_bind and metrics_bind",
            );
        }
        Ok(())
    }
}

fn is_name(name: &str) -> bool {
    (1..=MAX_NAME_BYTES).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_graphic())
}

pub(super) fn is_host(text: &str) -> bool {
    ServerName::try_from(text).is_ok()
}

pub(super) fn is_address(text: &str) -> bool {
    text.rsplit_once(':').is_some_and(|(host, port)| {
        port.parse::<u16>().is_ok_and(|port| port > 0)
            && (text.parse::<SocketAddr>().is_ok() || (is_host(host) && !host.contains(':')))
    })
}
