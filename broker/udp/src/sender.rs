//! The sending half of a socket, which any thread may use.

use std::io;
use std::net::UdpSocket;
use std::sync::Arc;

use quinn_udp::{Transmit, UdpSocketState};

/// Maximum size of a GSO batch. The kernel handles it as one UDP datagram before it segments it.
pub const MAX_GSO_BYTES: usize = 65_507;

/// Sends GSO batches without waiting. The socket stays open while this is held.
#[derive(Debug)]
pub struct Sender {
    pub(crate) socket: Arc<UdpSocket>,
    pub(crate) state: UdpSocketState,
}

impl Sender {
    pub(crate) fn new(socket: UdpSocket) -> io::Result<Self> {
        Ok(Self {
            state: UdpSocketState::new((&socket).into())?,
            socket: socket.into(),
        })
    }

    /// Whether the system may split datagrams that are too large for a path, so that their size cannot be probed.
    pub fn may_fragment(&self) -> bool {
        self.state.may_fragment()
    }

    /// Maximum number of datagrams in a GSO batch. It falls to 1 when the network device turns out not to support GSO.
    pub fn max_datagrams(&self) -> usize {
        self.state.max_gso_segments()
    }

    /// Sends a GSO batch, and returns `false` if the send buffer is full. Other errors are logged, and count as packet loss.
    pub fn try_send(&self, gso_batch: &Transmit<'_>) -> bool {
        self.state.send((&*self.socket).into(), gso_batch).is_ok()
    }
}
