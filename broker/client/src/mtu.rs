//! Chooses the datagram sizes (UDP payload in bytes) of a connection, from the MTUs of this machine's interfaces and QUIC's
//! limits.

use std::fs;
#[cfg(target_os = "linux")]
use std::net::UdpSocket;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// The size that every QUIC path must support.
const SAFE: u16 = 1200;

/// The largest size, for brokers too. A GSO batch of ten such datagrams stays within the maximum size of a UDP datagram.
pub(crate) const LARGEST: u16 = 6500;
const _: () = assert!(10 * LARGEST as u32 <= 65_507);

/// The size of the IPv6 and UDP headers.
const OVERHEAD: u32 = 48;

/// The MTU of Ethernet, which is used if no interface reports one.
const USUAL_PACKET: u32 = 1500;

/// The datagram sizes for one peer.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Sizes {
    /// The size that a connection begins with.
    pub(crate) first: u16,
    /// The largest size that MTU discovery may try.
    pub(crate) largest: u16,
}

/// The datagram sizes for a peer. If the path supports less, QUIC detects that and falls back.
pub(crate) fn sizes(peer: SocketAddr) -> Sizes {
    let route = route(peer).map_or(LARGEST, payload);
    if peer.ip().to_canonical().is_loopback() {
        return Sizes {
            first: route,
            largest: route,
        };
    }
    elsewhere(route)
}

/// The sizes for a peer on another machine. `route` is the largest payload on the system's route to it.
fn elsewhere(route: u16) -> Sizes {
    // The MTU of the path is unknown, so begin with the smallest MTU of the local interfaces.
    let others = || packets(|name| name != "lo");
    let size = |packet: Option<u32>| payload(packet.unwrap_or(USUAL_PACKET)).min(route);
    Sizes {
        first: size(others().min()),
        largest: size(others().max()),
    }
}

/// The MTU of the system's route to a peer; `None` if the system does not report it. Nothing is sent.
fn route(peer: SocketAddr) -> Option<u32> {
    #[cfg(target_os = "linux")]
    {
        use rustix::net::sockopt;
        let socket = UdpSocket::bind(any(peer.ip())).ok()?;
        socket.connect(peer).ok()?;
        let packet = match peer {
            SocketAddr::V4(_) => sockopt::ip_mtu(&socket),
            SocketAddr::V6(_) => sockopt::ipv6_mtu(&socket),
        };
        packet.ok()
    }
    #[cfg(not(target_os = "linux"))]
    {
        let _ = peer;
        None
    }
}

/// The wildcard address of the peer's address family, to bind a socket to.
pub(crate) fn any(peer: IpAddr) -> SocketAddr {
    match peer {
        IpAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        IpAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    }
}

/// The MTUs of the interfaces for whose names `wanted` holds; empty if the system does not report them.
fn packets(wanted: impl Fn(&str) -> bool) -> impl Iterator<Item = u32> {
    let entries = fs::read_dir("/sys/class/net").into_iter().flatten().flatten();
    entries
        .filter(move |entry| entry.file_name().to_str().is_some_and(&wanted))
        .filter_map(|entry| {
            fs::read_to_string(entry.path().join("mtu"))
                .ok()?
                .trim()
                .parse()
                .ok()
        })
}

fn payload(packet: u32) -> u16 {
    let payload = u16::try_from(packet.saturating_sub(OVERHEAD)).unwrap_or(u16::MAX);
    payload.clamp(SAFE, LARGEST)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn payloads_are_within_what_quic_can_use() {
        assert_eq!(payload(1500), 1452);
        assert_eq!(payload(65_536), LARGEST);
        assert_eq!(payload(576), SAFE);
        let near = ["127.0.0.1:5000", "[::1]:5000"].map(|peer| sizes(peer.parse().unwrap()));
        for Sizes { first, largest } in near.into_iter().chain([elsewhere(LARGEST)]) {
            assert!(SAFE <= first && first <= largest && largest <= LARGEST);
        }
        assert_eq!(
            elsewhere(SAFE),
            Sizes {
                first: SAFE,
                largest: SAFE
            }
        );
    }
}
