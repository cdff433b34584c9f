//! The way of a train from the protocol to the socket.

use std::cell::Cell;

use felix_udp::{EcnCodepoint, Sender};
use quinn_proto::Transmit;

/// A train that is built and waits to be sent.
pub(crate) type Unsent = (Transmit, Vec<u8>);

/// Lends the empty buffer in which this thread builds its trains.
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

/// Sends a train, and returns `false` if the socket has no room for it.
pub(crate) fn send_train(sender: &Sender, transmit: &Transmit, bytes: &[u8]) -> bool {
    sender.try_send(&felix_udp::Transmit {
        destination: transmit.destination,
        ecn: transmit.ecn.and_then(|ecn| EcnCodepoint::from_bits(ecn as u8)),
        contents: &bytes[..transmit.size],
        segment_size: transmit.segment_size,
        src_ip: transmit.src_ip,
    })
}
