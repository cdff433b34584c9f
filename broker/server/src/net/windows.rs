//! The flow-control limits of QUIC with which connections begin.

/// The window of a connection that has nothing to send or to receive but control frames, and the least of any other: it is
/// filled again as it is read.
pub(crate) const FIRST_WINDOW: u32 = 8 << 10;
/// Window of one stream, of which a connection's window is a multiple where memory allows: a publisher that is not read
/// takes no more of it. Enough for 1 GB/s at a round trip of 1 ms.
pub(crate) const STREAM_WINDOW: u32 = 1 << 20;
/// Streams that a connection may have open at first. QUIC keeps memory for each of them, open or not, so there are more only when they
/// are used.
pub(crate) const FIRST_STREAMS: u32 = 64;
