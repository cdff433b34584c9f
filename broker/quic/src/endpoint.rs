//! The public handle of a QUIC endpoint: connects, accepts and closes.

mod incoming;
mod router;

use std::convert::identity;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Instant;
use std::{fmt, io};

use bytes::Bytes;
use felix_udp::Socket;
use quinn_proto::{ClientConfig, ConnectError, ConnectionError, EndpointConfig, ServerConfig, VarInt};
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedWriteHalf;

use crate::driver::{Driver, Receiver};
use crate::transmit::Sender;
use crate::{Connecting, tcp, wake_affinity};
pub use incoming::Incoming;
pub(crate) use router::Router;

/// A socket with its connections. The socket is closed when the last clone of this is dropped and the last connection is gone.
#[derive(Clone)]
pub struct Endpoint(Arc<Held>);

struct Held {
    router: Arc<Router>,
    address: SocketAddr,
}

impl Drop for Held {
    fn drop(&mut self) {
        self.router.change(|routes| routes.is_held = false);
    }
}

impl Endpoint {
    /// Starts an endpoint on the current runtime. It accepts connections if it has a `server` configuration.
    ///
    /// # Errors
    /// The system refuses an operation on the socket.
    pub fn new(config: EndpointConfig, server: Option<ServerConfig>, socket: UdpSocket) -> io::Result<Self> {
        let address = socket.local_addr()?;
        let socket = Socket::new(socket)?;
        let protocol = quinn_proto::Endpoint::new(
            Arc::new(config),
            server.map(Arc::new),
            !socket.sender().may_fragment(),
            None,
        );
        let sender = Sender::Udp(Arc::clone(socket.sender()));
        Self::start(protocol, Receiver::Udp(socket), sender, address)
    }

    /// Starts an endpoint for one connection to the peer of a TCP socket, on the current runtime. The caller has to
    /// [connect](Self::connect_with) to that peer at once, with settings from [`tcp::configure`]. The endpoint ends with either
    /// connection.
    ///
    /// # Errors
    /// The system refuses an operation on the socket.
    pub fn tcp_client(stream: TcpStream) -> io::Result<Self> {
        Self::over_tcp(stream, &[], None, identity)
    }

    /// Like [`Self::tcp_client`], for the side that [accepts](Self::accept) the connection.
    ///
    /// # Errors
    /// The system refuses an operation on the socket.
    pub fn tcp_server(greeting: tcp::Greeting, config: Arc<ServerConfig>) -> io::Result<Self> {
        Self::tcp_server_with(greeting, config, identity)
    }

    /// Like [`Self::tcp_server`], with a sending half of the caller's own.
    ///
    /// # Errors
    /// The system refuses an operation on the socket.
    pub fn tcp_server_with<S: tcp::SendHalf + 'static>(
        greeting: tcp::Greeting,
        config: Arc<ServerConfig>,
        wrap: impl FnOnce(OwnedWriteHalf) -> S,
    ) -> io::Result<Self> {
        let stream = TcpStream::from_std(greeting.stream)?;
        Self::over_tcp(stream, &greeting.bytes, Some(config), wrap)
    }

    fn over_tcp<S: tcp::SendHalf + 'static>(
        stream: TcpStream,
        received: &[u8],
        server: Option<Arc<ServerConfig>>,
        wrap: impl FnOnce(OwnedWriteHalf) -> S,
    ) -> io::Result<Self> {
        let address = stream.local_addr()?;
        let (reader, writer) = tcp::split(stream, received, wrap)?;
        // The key for stateless resets is random. With a shared one, a peer could ask here for the reset of another connection.
        let mut config = EndpointConfig::default();
        config
            .max_udp_payload_size(tcp::MAX_DATAGRAM_BYTES)
            .map_err(io::Error::other)?;
        let protocol = quinn_proto::Endpoint::new(Arc::new(config), server, false, None);
        Self::start(protocol, Receiver::Tcp(reader), Sender::Tcp(writer), address)
    }

    fn start(
        protocol: quinn_proto::Endpoint,
        receiver: Receiver,
        sender: Sender,
        address: SocketAddr,
    ) -> io::Result<Self> {
        let sender = Arc::new(sender);
        let router = Arc::new(Router::new(protocol, &sender));
        let driver = Driver::new(receiver, sender, Arc::clone(&router))?;
        tokio::spawn(wake_affinity::lend(Box::pin(driver)));
        Ok(Self(Arc::new(Held { router, address })))
    }

    /// The address of the socket.
    pub fn local_addr(&self) -> SocketAddr {
        self.0.address
    }

    /// Begins a connection to an address of the socket's family. The peer's certificate must be valid for `name`.
    ///
    /// # Errors
    /// The address or the name cannot be used, or the endpoint is closed.
    pub fn connect_with(
        &self,
        config: ClientConfig,
        peer: SocketAddr,
        name: &str,
    ) -> Result<Connecting, ConnectError> {
        let router = &self.0.router;
        let mut routes = router.lock();
        if routes.is_closed {
            return Err(ConnectError::EndpointStopping);
        }
        let (handle, protocol) = routes.protocol.connect(Instant::now(), config, peer, name)?;
        Ok(router.add(&mut routes, handle, protocol))
    }

    /// Waits for the next peer that wants to connect. Returns `None` once the endpoint is closed or its driver has ended.
    pub async fn accept(&self) -> Option<Incoming> {
        loop {
            let changed = self.0.router.changed.notified();
            {
                let mut routes = self.0.router.lock();
                if let Some(first_packet) = routes.incoming.pop_front() {
                    return Some(Incoming::new(self.clone(), first_packet));
                }
                if routes.is_closed {
                    return None;
                }
            }
            changed.await;
        }
    }

    /// Closes all connections and takes no new ones.
    pub fn close(&self, code: VarInt, reason: &[u8]) {
        self.0.router.close(code, &Bytes::copy_from_slice(reason));
    }

    /// Closes the present connections, also those whose handshake is under way. New ones are still made and accepted.
    pub fn close_connections(&self, code: VarInt, reason: &[u8]) {
        let reason = Bytes::copy_from_slice(reason);
        self.0.router.change(|routes| {
            for connection in routes.connections.values() {
                connection.close(code, reason.clone());
            }
        });
    }

    /// Closes the socket without waiting for peers. A connection that was closed before still tries once to tell its peer.
    pub fn disconnect(&self) {
        self.0.router.disconnect(&ConnectionError::LocallyClosed);
    }

    /// Waits until all connections have ended and their peers have had time to learn of that.
    pub async fn wait_idle(&self) {
        loop {
            let changed = self.0.router.changed.notified();
            if self.0.router.lock().connections.is_empty() {
                return;
            }
            changed.await;
        }
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Endpoint").field(&self.0.address).finish()
    }
}
