//! Route updates: the unsolicited frames that tell a client which brokers lead the shards of its streams.

mod placed;
mod quorum;

use std::sync::Arc;

use felix_wire::{FEATURE_LEADERS, FEATURE_ROUTES, Frame, StreamClass};

use crate::{cluster::Cluster, shards::streams::Stream};
use placed::PlaceNews;
use quorum::LeaderNews;

pub(super) struct RouteNews {
    places: PlaceNews,
    leaders: Option<LeaderNews>,
}

impl RouteNews {
    pub(super) fn new(cluster: Option<&Arc<Cluster>>, features: u64) -> Self {
        let with = |feature: u64| cluster.filter(|_| features & feature != 0);
        Self {
            places: PlaceNews::new(with(FEATURE_ROUTES).map(|cluster| cluster.watch())),
            leaders: with(FEATURE_LEADERS).map(LeaderNews::new),
        }
    }

    pub(super) fn add(&mut self, stream: &Arc<Stream>) {
        if stream.class() != StreamClass::Quorum {
            self.places.add(stream.name());
        } else if let Some(leaders) = &mut self.leaders {
            leaders.add(stream);
        }
    }

    /// Waits for updates. `None` if there will be none about the streams that were added so far. It is cancel safe.
    pub(super) async fn next(&mut self) -> Option<Vec<Frame>> {
        tokio::select! {
            Some(news) = self.places.next() => Some(news),
            Some(news) = async { self.leaders.as_mut()?.next().await } => Some(news),
            else => None,
        }
    }
}
