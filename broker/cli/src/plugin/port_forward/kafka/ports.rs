//! The local port of each broker. It stays the same when the broker restarts, and when the plugin restarts with the same
//! bootstrap port. Many clients never ask that port again.

use std::{cell::RefCell, collections::HashMap, io};

use tokio::{net::TcpListener, sync::mpsc};
use twox_hash::XxHash64;

use crate::plugin::{cluster::Cluster, port_forward::tunnel::LOOPBACK};

/// The brokers' ports are one of these blocks, which lie below the ports that systems give to outgoing connections. They do not
/// simply follow the bootstrap port, or the clients of port 9092 could reach a broker of another cluster at 9093.
const FIRST_PORT: u16 = 12_000;
const BLOCKS: u64 = 700;
const BLOCK_PORTS: u16 = 10;

/// Listeners that nobody serves yet, each with the ordinal of its pod.
pub(super) type NewPorts = mpsc::UnboundedReceiver<(TcpListener, u8)>;

pub(super) struct Ports {
    /// The port of the first pod, if it is free.
    first: u16,
    by_ordinal: RefCell<HashMap<u8, u16>>,
    new: mpsc::UnboundedSender<(TcpListener, u8)>,
}

impl Ports {
    /// Opens the ports of the cluster's present brokers.
    pub(super) fn new(cluster: &Cluster, bootstrap_port: u16) -> (Self, NewPorts) {
        let (new, receiver) = mpsc::unbounded_channel();
        let block = XxHash64::oneshot(bootstrap_port.into(), cluster.uid.as_bytes()) % BLOCKS;
        let ports = Self {
            first: FIRST_PORT + BLOCK_PORTS * block as u16,
            by_ordinal: RefCell::default(),
            new,
        };
        for ordinal in (0..=u8::MAX).take(cluster.replicas as usize) {
            // A failure is reported when a client needs the port.
            ports.open(ordinal).ok();
        }
        (ports, receiver)
    }

    /// The local port of the broker that advertises this host.
    pub(super) fn of(&self, cluster: &Cluster, host: &str) -> Result<u16, String> {
        let ordinal = ordinal(cluster, host)
            .ok_or_else(|| format!("a broker advertises {host}, which is no pod of {}", cluster.name))?;
        self.open(ordinal)
            .map_err(|error| format!("no local port for {host}: {error}"))
    }

    fn open(&self, ordinal: u8) -> io::Result<u16> {
        let mut ports = self.by_ordinal.borrow_mut();
        if let Some(port) = ports.get(&ordinal) {
            return Ok(*port);
        }
        let (listener, port) = listen(self.first + u16::from(ordinal)).or_else(|_| listen(0))?;
        ports.insert(ordinal, port);
        self.new.send((listener, ordinal)).ok();
        Ok(port)
    }
}

/// Returns the port too, because 0 asks for a free one.
pub(super) fn listen(port: u16) -> io::Result<(TcpListener, u16)> {
    let listener = std::net::TcpListener::bind((LOOPBACK, port))?;
    listener.set_nonblocking(true)?;
    let port = listener.local_addr()?.port();
    Ok((TcpListener::from_std(listener)?, port))
}

/// A single broker advertises the Service. Its port leads to its pod all the same, because the cluster may grow.
fn ordinal(cluster: &Cluster, host: &str) -> Option<u8> {
    if host == cluster.host() {
        return Some(0);
    }
    let Cluster { name, namespace, .. } = cluster;
    let pod = host.strip_suffix(&format!(".{name}-brokers.{namespace}.svc"))?;
    pod.strip_prefix(&format!("{name}-broker-"))?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_pods_of_this_cluster_get_a_port() {
        let cluster = Cluster {
            name: "demo".into(),
            namespace: "felix".into(),
            ..Cluster::default()
        };
        for (host, expected) in [
            ("demo.felix.svc", Some(0)),
            ("demo-broker-4.demo-brokers.felix.svc", Some(4)),
            ("demo-broker-4.demo-brokers.shop.svc", None),
            ("database-0.demo-brokers.felix.svc", None),
        ] {
            assert_eq!(ordinal(&cluster, host), expected, "{host}");
        }
    }
}
