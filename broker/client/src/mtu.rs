//! How large datagrams may be, in bytes of UDP payload: what the interfaces of this machine carry, within what QUIC can use.

use std::fs;
use std::net::SocketAddr;
#[cfg(target_os = "linux")]
use std::net::UdpSocket;

#[cfg(target_os = "linux")]
use crate::connect::any;

/// Every path of QUIC carries this.
const SAFE: u16 = 1200;

/// The largest size, for brokers too. Brokers of 0.1.0 send trains of ten datagrams, and where these do not fit into the largest
/// datagram that UDP has, delivery stalls for good.
pub(crate) const LARGEST: u16 = 6500;
const _: () = assert!(10 * LARGEST as u32 <= 65_507);

/// Headers of IPv6 and UDP.
const OVERHEAD: u32 = 48;

/// Where no interface says more: what Ethernet carries.
const USUAL_PACKET: u32 = 1500;

/// Sizes of datagrams to one peer.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Sizes {
    /// What a connection begins with.
    pub(crate) first: u16,
    /// The largest that discovery may try.
    pub(crate) largest: u16,
}

/// What connections to a peer begin with and may reach. Whatever the sizes, a path that carries less is found out and works.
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

/// The sizes for another machine, which the system would send `route` to.
fn elsewhere(route: u16) -> Sizes {
    // What is on the way to other machines is not known, so connections begin with what all interfaces here carry.
    let others = || packets(|name| name != "lo");
    let size = |packet: Option<u32>| payload(packet.unwrap_or(USUAL_PACKET)).min(route);
    Sizes {
        first: size(others().min()),
        largest: size(others().max()),
    }
}

/// The largest packet that the system would send to a peer; `None` where it does not say. Nothing is sent.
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

/// The packets of the interfaces with such names; none where the system does not say.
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
