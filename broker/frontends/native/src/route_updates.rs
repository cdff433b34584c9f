//! Route updates: the unsolicited frames that tell a client which brokers lead the shards of its streams.

mod placement;
mod quorum;
mod redirects;

use std::sync::Arc;

use felix_broker_service::{routing::Cluster, streams::Stream};
use felix_wire::{FEATURE_LEADERS, FEATURE_ROUTES, Frame, StreamClass};

use placement::PlacementUpdates;
use quorum::LeaderUpdates;

pub(crate) use redirects::Redirects;

pub(super) struct RouteUpdates {
    placements: PlacementUpdates,
    leaders: Option<LeaderUpdates>,
    /// `None` for a client that does not take `routes`.
    pub(super) redirects: Option<Arc<Redirects>>,
}

impl RouteUpdates {
    pub(super) fn new(cluster: Option<&Arc<Cluster>>, features: u64) -> Self {
        let with = |feature: u64| if features & feature != 0 { cluster } else { None };
        Self {
            placements: PlacementUpdates::new(with(FEATURE_ROUTES).map(|cluster| cluster.watch())),
            leaders: with(FEATURE_LEADERS).map(LeaderUpdates::new),
            redirects: with(FEATURE_ROUTES).map(|_| Arc::default()),
        }
    }

    pub(super) fn add(&mut self, stream: &Arc<Stream>) {
        if stream.class() != StreamClass::Quorum {
            self.placements.add(stream.name());
        }
        match (&mut self.leaders, stream.class()) {
            (Some(leaders), StreamClass::Quorum) => leaders.add(stream),
            (Some(leaders), StreamClass::Memory) => leaders.report_brokers(),
            _ => {}
        }
    }

    /// Waits for updates. `None` if there will be none about the streams that were added so far. It is cancel safe.
    pub(super) async fn next(&mut self) -> Option<Vec<Frame>> {
        tokio::select! {
            Some(updates) = self.placements.next() => Some(updates),
            Some(updates) = async { self.leaders.as_mut()?.next().await } => Some(updates),
            Some(streams) = async { Some(self.redirects.as_ref()?.take().await) } => Some(self.placements.all_of(&streams)),
            else => None,
        }
    }
}
