//! Sends what quinn-proto has built to the socket, as GSO batches: datagrams of one size that the kernel takes in one call.

use std::cell::Cell;

use felix_udp::{EcnCodepoint, Sender};
use quinn_proto::Transmit;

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

/// Sends a GSO batch, and returns `false` if the socket's send buffer is full.
pub(crate) fn send_gso_batch(sender: &Sender, transmit: &Transmit, bytes: &[u8]) -> bool {
    sender.try_send(&felix_udp::Transmit {
        destination: transmit.destination,
        ecn: transmit.ecn.and_then(|ecn| EcnCodepoint::from_bits(ecn as u8)),
        contents: &bytes[..transmit.size],
        segment_size: transmit.segment_size,
        src_ip: transmit.src_ip,
    })
}
