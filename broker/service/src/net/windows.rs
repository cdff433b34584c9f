//! The flow-control limits of QUIC with which connections begin.

/// The window of a connection that carries only control frames, and the smallest window of any connection.
pub const FIRST_WINDOW: u32 = 8 << 10;
/// The window of one QUIC stream. It is enough for 1 GB/s at a round trip of 1 ms. A publisher that is not read can fill only this much of
/// its connection's window.
pub const STREAM_WINDOW: u32 = 1 << 20;
/// The same on a connection whose client has asked for large windows. One stream still cannot fill the largest window of a connection.
pub const LARGE_STREAM_WINDOW: u32 = 6 * STREAM_WINDOW;
/// Streams that a connection may have open at first. QUIC keeps memory for each of them, open or not, so there are more only when they
/// are used.
pub const FIRST_STREAMS: u32 = 64;
