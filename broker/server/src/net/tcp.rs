//! Binds the TCP listeners for clients and for peers, each at the address and port of their UDP sockets.

use std::{
    io,
    net::{SocketAddr, TcpListener, UdpSocket},
};

use socket2::{Domain, Protocol, Socket, Type};

use crate::{
    base::settings::Settings,
    net::{
        lanes,
        udp::{self, BindError},
    },
};

/// Maximum number of connections that the kernel holds until they are accepted.
const BACKLOG: i32 = 1024;
/// How many ports are tried if the system chooses one. It knows only that the port is free for UDP.
const PORT_ATTEMPTS: usize = 16;

/// Adds the TCP listener to the lanes' UDP sockets, as the setting `listen_tcp` says. If the system has chosen their port and it is
/// taken for TCP, they are replaced.
pub(crate) fn bind_beside(
    mut sockets: Vec<UdpSocket>,
    settings: &Settings,
) -> Result<(Vec<UdpSocket>, Option<TcpListener>), BindError> {
    let mut attempts = 1;
    loop {
        let first = sockets.first().filter(|_| settings.listen_tcp != Some(false));
        let error = match first.map(|socket| listen(socket.local_addr()?)).transpose() {
            Ok(listener) => return Ok((sockets, listener)),
            Err(error) => error,
        };
        if settings.quic_bind.port() == 0 && attempts < PORT_ATTEMPTS {
            attempts += 1;
            sockets = udp::bind(settings.quic_bind, lanes::bounded(sockets.len()))?;
            continue;
        }
        let error = BindError::new("quic_bind (TCP)", settings.quic_bind, error);
        if settings.listen_tcp == Some(true) {
            return Err(error);
        }
        tracing::warn!(%error, "clients can only connect over UDP; set listen_tcp to false if that is intended");
        return Ok((sockets, None));
    }
}

/// Binds the port for peers. It has no listener if it is taken for TCP.
pub(crate) fn bind_for_peers(address: SocketAddr) -> Result<(UdpSocket, Option<TcpListener>), BindError> {
    let mut attempts = 1;
    loop {
        let socket = udp::bind_alone("peer_bind", address)?;
        match socket.local_addr().and_then(listen) {
            Ok(listener) => return Ok((socket, Some(listener))),
            Err(_) if address.port() == 0 && attempts < PORT_ATTEMPTS => attempts += 1,
            Err(error) => {
                let error = BindError::new("peer_bind (TCP)", address, error);
                tracing::warn!(%error, "peers can only send records to this broker over UDP, which is slower; free the port and restart this broker");
                return Ok((socket, None));
            }
        }
    }
}

fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    // The connections of a former process may still be in TIME_WAIT.
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}
