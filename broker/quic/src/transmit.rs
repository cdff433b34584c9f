//! Sends what quinn-proto has built to the socket, as GSO batches: datagrams of one size that the kernel takes in one call.

use std::cell::Cell;
use std::sync::Arc;

use felix_udp::{EcnCodepoint, MAX_GSO_BYTES};
use quinn_proto::Transmit;

use crate::tcp;

/// A GSO batch that is built and waits to be sent.
pub(crate) type Unsent = (Transmit, Vec<u8>);

/// Lends the empty buffer in which this thread builds its GSO batches.
pub(crate) fn with_buffer<T>(work: impl FnOnce(&mut Vec<u8>) -> T) -> T {
    thread_local! {
        static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
    }
    // A thread that ends may have dropped its buffer already.
    let mut buffer = BUFFER.try_with(Cell::take).unwrap_or_default();
    buffer.clear();
    let result = work(&mut buffer);
    BUFFER.try_with(|kept| kept.set(buffer)).ok();
    result
}

/// The sending half of an endpoint's socket, which any thread may use.
pub(crate) enum Sender {
    Udp(Arc<felix_udp::Sender>),
    Tcp(tcp::Writer),
}

impl Sender {
    /// How many datagrams of this size one call of [`Self::send`] may have.
    pub(crate) fn max_datagrams(&self, datagram_bytes: u16) -> usize {
        match self {
            Self::Udp(udp) => (MAX_GSO_BYTES / usize::from(datagram_bytes)).clamp(1, udp.max_datagrams()),
            Self::Tcp(_) => 1,
        }
    }

    /// Whether a TCP socket is full, so that no packet should be built. A UDP socket shows that only by refusing a batch.
    pub(crate) fn is_full(&self) -> bool {
        matches!(self, Self::Tcp(tcp) if tcp.is_full())
    }

    /// Sends a GSO batch. Returns `false` if a UDP socket's send buffer is full, and the caller has to try again.
    pub(crate) fn send(&self, transmit: &Transmit, bytes: &[u8]) -> bool {
        let contents = &bytes[..transmit.size];
        match self {
            Self::Udp(udp) => udp.try_send(&felix_udp::Transmit {
                destination: transmit.destination,
                ecn: transmit.ecn.and_then(|ecn| EcnCodepoint::from_bits(ecn as u8)),
                contents,
                segment_size: transmit.segment_size,
                src_ip: transmit.src_ip,
            }),
            Self::Tcp(tcp) => {
                tcp.send(contents);
                true
            }
        }
    }
}
