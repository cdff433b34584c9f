//! Checks the settings of a broker with peers.

use std::net::SocketAddr;

use felix_catalogue::{ZONE_GRAMMAR, is_zone};
use rustls::pki_types::ServerName;

use super::{MIN_MEMORY_BUDGET, Settings};

const MAX_JOIN: usize = 32;
const MAX_NAME_BYTES: usize = 253;

impl Settings {
    /// The entries of `join`.
    pub(crate) fn peers_to_join(&self) -> impl Iterator<Item = &str> {
        self.join.iter().flat_map(|list| list.split(',')).map(str::trim)
    }

    /// Gives the name of the first setting that is wrong, and what it is expected to be.
    pub(super) fn check_peers(&self) -> Result<(), (&'static str, String)> {
        if self.join.is_none()
            && self.peer_ca.is_none()
            && self.peer_cert.is_none()
            && self.peer_key.is_none()
        {
            return Ok(());
        }
        let needed =
            "to be set, because a broker with peers needs cluster_id, peer_ca, peer_cert and peer_key";
        let host = "a host name or an IP address, without a port";
        let is_name = |name: &str| {
            (1..=MAX_NAME_BYTES).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_graphic())
        };
        let checks = [
            (
                "join",
                self.peers_to_join().all(is_address),
                "host:port of peers, with commas between them, such as a:5001,b:5001",
            ),
            (
                "join",
                self.peers_to_join().count() <= MAX_JOIN,
                "at most 32 addresses",
            ),
            ("peer_ca", self.peer_ca.is_some(), needed),
            ("peer_cert", self.peer_cert.is_some(), needed),
            ("peer_key", self.peer_key.is_some(), needed),
            ("cluster_id", self.cluster_id.is_some(), needed),
            (
                "advertised_host",
                self.advertised_host.is_some() || !self.peer_bind.ip().is_unspecified(),
                "to be set, because peer_bind does not say where others reach this broker",
            ),
            (
                "advertised_host",
                self.advertised_host.as_deref().is_none_or(is_host),
                host,
            ),
            (
                "advertised_tls_name",
                self.advertised_tls_name.as_deref().is_none_or(is_host),
                host,
            ),
            (
                "broker_name",
                self.broker_name.as_deref().is_none_or(is_name),
                "1 to 253 printable ASCII characters without spaces",
            ),
            ("zone", self.zone.as_deref().is_none_or(is_zone), ZONE_GRAMMAR),
            (
                "memory_budget",
                self.memory_budget
                    .is_none_or(|budget| budget.0 >= 2 * MIN_MEMORY_BUDGET),
                "64MiB or more for a broker with peers",
            ),
        ];
        checks
            .into_iter()
            .find(|(_, holds, _)| !holds)
            .map_or(Ok(()), |(name, _, expected)| Err((name, expected.to_owned())))
    }
}

fn is_host(text: &str) -> bool {
    ServerName::try_from(text).is_ok()
}

pub(super) fn is_address(text: &str) -> bool {
    text.rsplit_once(':').is_some_and(|(host, port)| {
        port.parse::<u16>().is_ok_and(|port| port > 0)
            && (text.parse::<SocketAddr>().is_ok() || (is_host(host) && !host.contains(':')))
    })
}
