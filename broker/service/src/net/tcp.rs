//! Binds the TCP listeners for clients and for peers, each at the address and port of their UDP sockets, and accepts on all TCP ports.

use std::{
    io,
    net::{SocketAddr, TcpListener, UdpSocket},
    time::Duration,
};

use socket2::{Domain, Protocol, Socket, Type};
use tokio::{net::TcpStream, task, time};

use crate::{
    base::settings::Settings,
    net::{
        lanes, tcp_buffers,
        udp::{self, BindError},
    },
};

/// Maximum number of connections that the kernel holds until they are accepted.
const BACKLOG: i32 = 1024;
/// How many ports are tried if the system chooses one. It knows only that the port is free for UDP.
const PORT_ATTEMPTS: usize = 16;
/// Pause after `accept` has failed. The usual cause is a lack of file descriptors, which lasts for a while.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The next connection. After each failure it calls `on_error`, pauses and tries again. Dropping the future loses no connection.
pub async fn accept(
    listener: &tokio::net::TcpListener,
    on_error: impl Fn(io::Error),
) -> (TcpStream, SocketAddr) {
    // A burst of sockets must not keep the thread from its other work, or displace each other before they are read.
    task::yield_now().await;
    loop {
        match listener.accept().await {
            Ok(accepted) => return accepted,
            Err(error) => on_error(error),
        }
        time::sleep(ACCEPT_PAUSE).await;
    }
}

/// Adds the TCP listener to the lanes' UDP sockets, as the setting `listen_tcp` says. If the system has chosen their port and it is
/// taken for TCP, they are replaced.
pub fn bind_beside(
    sockets: Vec<UdpSocket>,
    settings: &Settings,
) -> Result<(Vec<UdpSocket>, Option<TcpListener>), BindError> {
    if settings.listen_tcp == Some(false) {
        return Ok((sockets, None));
    }
    let address = settings.quic_bind;
    let lanes = lanes::bounded(sockets.len());
    let (sockets, listener) = listen_at_same_port(
        address,
        sockets,
        |sockets| {
            sockets
                .first()
                .map(|first| listen_for_clients(first.local_addr()?))
                .transpose()
        },
        || udp::bind(address, lanes),
    )?;
    match listener.map_err(|error| BindError::new("quic_bind (TCP)", address, error)) {
        Ok(listener) => Ok((sockets, listener)),
        Err(error) if settings.listen_tcp == Some(true) => Err(error),
        Err(error) => {
            tracing::warn!(%error, "clients can only connect over UDP; set listen_tcp to false if that is intended");
            Ok((sockets, None))
        }
    }
}

/// Binds the port for peers. It has no listener if it is taken for TCP.
pub(crate) fn bind_for_peers(address: SocketAddr) -> Result<(UdpSocket, Option<TcpListener>), BindError> {
    let bind = || udp::bind_alone("peer_bind", address);
    let (socket, listener) = listen_at_same_port(address, bind()?, listen_beside, bind)?;
    let listener = listener.map_err(|error| {
        let error = BindError::new("peer_bind (TCP)", address, error);
        tracing::warn!(%error, "peers can only send records to this broker over UDP, which costs more processor time; free the port and restart this broker");
    });
    Ok((socket, listener.ok()))
}

/// Returns the UDP sockets and the last result of `listen`. If `address` leaves the port to the system, a failure is answered with
/// sockets on another port.
fn listen_at_same_port<Sockets, Listener>(
    address: SocketAddr,
    mut sockets: Sockets,
    listen: impl Fn(&Sockets) -> io::Result<Listener>,
    bind_again: impl Fn() -> Result<Sockets, BindError>,
) -> Result<(Sockets, io::Result<Listener>), BindError> {
    let mut attempts = 1;
    loop {
        let listener = listen(&sockets);
        if listener.is_ok() || address.port() != 0 || attempts == PORT_ATTEMPTS {
            return Ok((sockets, listener));
        }
        attempts += 1;
        sockets = bind_again()?;
    }
}

fn listen_beside(socket: &UdpSocket) -> io::Result<TcpListener> {
    listen(socket.local_addr()?, |_| {})
}

/// A listener whose sockets are to begin with small buffers.
pub fn listen_for_clients(address: SocketAddr) -> io::Result<TcpListener> {
    listen(address, tcp_buffers::offer_small_window)
}

fn listen(address: SocketAddr, prepare: impl FnOnce(&Socket)) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    // The connections of a former process may still be in TIME_WAIT.
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    prepare(&socket);
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}
