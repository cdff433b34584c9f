//! [`TransactionWait`]: why a reader gets no records although its shard is served.

use std::fmt;
use std::time::Duration;

/// A subscription, table or member waits for the end of a Kafka producer's transaction. It is displayed with the remedy.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct TransactionWait {
    /// The stream's name.
    pub stream: String,
    /// The shard in which the transaction is open.
    pub shard: u32,
    /// For how long it has been open there.
    pub open_for: Duration,
}

impl fmt::Display for TransactionWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "readers of shard {} of {} wait for a transaction that has been open for {:.1} s; `felix transactions` shows it, and can abort it",
            self.shard,
            self.stream,
            self.open_for.as_secs_f64()
        )
    }
}
