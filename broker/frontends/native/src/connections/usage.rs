//! Sums up what all connections use, for the metrics and for the admission of new ones.

use felix_broker_service::{BrokerContext, metrics::ConnectionUsage};

use super::Connections;

impl Connections {
    /// How near the broker is to any of its limits of connections and open shards, from 0 to 1.
    pub fn used_ratio(&self, context: &BrokerContext) -> f64 {
        self.permits.used_ratio().max(context.open_shards_ratio())
    }

    /// What the metrics show of the connections.
    pub fn usage(&self, context: &BrokerContext) -> ConnectionUsage {
        let share = context.connection_share();
        let totals = self.totals();
        let (send, receive) = self.windows();
        ConnectionUsage {
            quic: totals.quic,
            lanes: totals.lanes,
            limit: self.permits.limit(),
            used_ratio: self.used_ratio(context),
            send,
            receive,
            memory: share.used() as u64,
            sockets: self.permits.small_sockets.count() as u64,
            large_buffers: self.permits.buffers.used(),
        }
    }
}
