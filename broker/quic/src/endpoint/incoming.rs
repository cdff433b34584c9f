//! An incoming connection attempt, and the four responses to it: accept, retry, refuse and ignore.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use quinn_proto::{ConnectionError, ServerConfig};

use super::Endpoint;
use super::router::{Router, Routes};
use crate::{Connecting, Purpose};

/// A peer that wants to connect. Dropping this refuses it.
pub struct Incoming {
    endpoint: Endpoint,
    peer: SocketAddr,
    /// `None` after the response.
    first_packet: Option<quinn_proto::Incoming>,
}

impl Incoming {
    pub(super) fn new(endpoint: Endpoint, first_packet: quinn_proto::Incoming) -> Self {
        Self {
            endpoint,
            peer: first_packet.remote_address(),
            first_packet: Some(first_packet),
        }
    }

    /// The address that the packet names as its sender.
    pub const fn remote_address(&self) -> SocketAddr {
        self.peer
    }

    /// Whether the peer has proved that it receives at its address.
    pub fn remote_address_validated(&self) -> bool {
        self.first_packet
            .as_ref()
            .is_some_and(quinn_proto::Incoming::remote_address_validated)
    }

    /// What the peer says that this connection is for. A Retry preserves that.
    pub fn purpose(&self) -> Purpose {
        self.first_packet
            .as_ref()
            .map_or(Purpose::Ordinary, |packet| Purpose::of(packet.orig_dst_cid()))
    }

    /// Begins the handshake, with the endpoint's configuration unless another one is given.
    ///
    /// # Errors
    /// The first packet is not valid, or the endpoint is closed.
    pub fn accept(mut self, config: Option<Arc<ServerConfig>>) -> Result<Connecting, ConnectionError> {
        let accepted = self.respond(|router, routes, packet| {
            if routes.is_closed {
                routes.refuse(packet);
                return Err(ConnectionError::LocallyClosed);
            }
            let mut bytes = Vec::new();
            match routes.protocol.accept(packet, Instant::now(), &mut bytes, config) {
                Ok((handle, protocol)) => Ok(router.add(routes, handle, protocol)),
                Err(error) => {
                    if let Some(transmit) = error.response {
                        routes.reply(transmit, bytes);
                    }
                    Err(error.cause)
                }
            }
        });
        accepted.unwrap_or(Err(ConnectionError::LocallyClosed))
    }

    /// Sends a QUIC Retry, so that the peer proves its address. A peer that has done so already is refused.
    pub fn retry(mut self) {
        self.respond(|_, routes, packet| {
            let mut bytes = Vec::new();
            match routes.protocol.retry(packet, &mut bytes) {
                Ok(transmit) => routes.reply(transmit, bytes),
                Err(error) => routes.refuse(error.into_incoming()),
            }
        });
    }

    /// Refuses the connection.
    pub fn refuse(self) {
        drop(self);
    }

    /// Drops the packet without a response.
    pub fn ignore(mut self) {
        self.respond(|_, routes, packet| routes.protocol.ignore(packet));
    }

    fn respond<T>(
        &mut self,
        respond: impl FnOnce(&Router, &mut Routes, quinn_proto::Incoming) -> T,
    ) -> Option<T> {
        let packet = self.first_packet.take()?;
        let router = &self.endpoint.0.router;
        Some(router.change(|routes| respond(router, routes, packet)))
    }
}

impl Drop for Incoming {
    fn drop(&mut self) {
        self.respond(|_, routes, packet| routes.refuse(packet));
    }
}
