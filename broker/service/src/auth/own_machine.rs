//! Tells clients on the broker's own machine from those of other machines.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
};

/// Whether a client at this address runs on this machine. In a container, that means in the container's network.
pub(super) fn is_on_own_machine(mut client: SocketAddr) -> bool {
    client.set_ip(client.ip().to_canonical());
    client.ip().is_loopback() || source_address_for(client).is_ok_and(|source| source == client.ip())
}

/// Asks the routing table, and sends nothing. A test with `bind` would accept every address where `ip_nonlocal_bind` is set.
fn source_address_for(destination: SocketAddr) -> io::Result<IpAddr> {
    let any: IpAddr = match destination {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(destination)?;
    Ok(socket.local_addr()?.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_of_loopback_is_the_own_machine() {
        for client in ["127.0.0.1:1", "127.9.9.9:1", "[::1]:1", "[::ffff:127.0.0.2]:1"] {
            assert!(is_on_own_machine(client.parse().unwrap()), "{client}");
        }
    }
}
