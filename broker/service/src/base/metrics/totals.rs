//! Sums that streams and connections keep themselves, and report when the metrics are read.

use felix_catalogue::SlowSubscriberPolicy;

/// Records dropped for one stream and policy since the broker started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Dropped {
    pub(crate) stream: String,
    pub(crate) policy: SlowSubscriberPolicy,
    pub(crate) records: u64,
}

/// The memory that the connections of clients use at present.
pub struct ConnectionUsage {
    /// Bytes of the shares `send` and `receive`.
    pub send: u64,
    pub receive: u64,
    /// Bytes that TCP sockets were charged beside the budget at their admission, and for large buffers.
    pub sockets: u64,
    pub large_buffers: u64,
}
