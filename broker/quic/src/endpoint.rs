//! The public handle of a QUIC endpoint: connects, accepts and closes.

mod incoming;
mod router;

use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Instant;
use std::{fmt, io};

use bytes::Bytes;
use felix_udp::Socket;
use quinn_proto::{ClientConfig, ConnectError, EndpointConfig, ServerConfig, VarInt};

use crate::Connecting;
use crate::driver::Driver;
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
        let router = Arc::new(Router::new(protocol, Arc::downgrade(socket.sender())));
        tokio::spawn(Driver::new(socket, Arc::clone(&router))?);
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
        let begun = routes.protocol.connect(Instant::now(), config, peer, name)?;
        Ok(router.add(&mut routes, begun))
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
