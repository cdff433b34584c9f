//! Sums that connections keep themselves, and report when the metrics are read.

/// The memory that the connections of clients use at present.
pub struct ConnectionUsage {
    /// Bytes of the shares `send` and `receive`.
    pub send: u64,
    pub receive: u64,
    /// Bytes that TCP sockets were charged beside the budget at their admission, and for large buffers.
    pub sockets: u64,
    pub large_buffers: u64,
}
