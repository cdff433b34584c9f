//! Route updates for memory and durable streams: tells a client when the catalogue moves their shards to another broker, and
//! where they are if it cannot be forwarded.

use std::{collections::VecDeque, sync::Arc};

use felix_broker_service::routing::as_owner;
use felix_catalogue::Catalogue;
use felix_wire::{Frame, Routes, ShardId, StreamName};
use tokio::sync::watch;

/// Maximum number of streams for which a client gets updates: those that it asked about last. For others it finds the new leader by
/// opening the shard again.
const MAX_STREAMS: usize = 32;

pub(super) struct PlacementUpdates {
    /// `None` for a client that gets no updates.
    catalogue: Option<watch::Receiver<Arc<Catalogue>>>,
    /// Each stream, with the version of the catalogue up to which the client is up to date.
    streams: VecDeque<(StreamName, u64)>,
}

impl PlacementUpdates {
    pub(super) const fn new(catalogue: Option<watch::Receiver<Arc<Catalogue>>>) -> Self {
        Self {
            catalogue,
            streams: VecDeque::new(),
        }
    }

    pub(super) fn add(&mut self, stream: &StreamName) {
        if let Some(catalogue) = &self.catalogue
            && self.streams.iter().all(|(known, _)| known != stream)
        {
            self.streams.truncate(MAX_STREAMS - 1);
            self.streams
                .push_front((stream.clone(), catalogue.borrow().version()));
        }
    }

    /// Waits for the next change of the catalogue, and returns the frames that announce it. `None` if there will be no more.
    pub(super) async fn next(&mut self) -> Option<Vec<Frame>> {
        if self.streams.is_empty() {
            return None;
        }
        let newest = self.catalogue.as_mut()?;
        newest.changed().await.ok()?;
        let catalogue = Arc::clone(&newest.borrow_and_update());
        let mut frames = Vec::new();
        self.streams.retain_mut(|(stream, sent_version)| {
            let placed_after = std::mem::replace(sent_version, catalogue.version());
            frames.extend(routes(&catalogue, stream, Some(placed_after)));
            catalogue.streams().contains_key(stream.as_str())
        });
        Some(frames)
    }

    /// The frames that name the leaders of all shards of these streams.
    pub(super) fn all_of(&self, streams: &[StreamName]) -> Vec<Frame> {
        let Some(newest) = &self.catalogue else {
            return Vec::new();
        };
        let catalogue = Arc::clone(&newest.borrow());
        let frames = streams.iter().flat_map(|stream| routes(&catalogue, stream, None));
        frames.collect()
    }
}

/// One frame for each broker that leads shards of the stream: of all, or of those that have moved after a version of the catalogue.
fn routes(catalogue: &Catalogue, stream: &StreamName, moved_after: Option<u64>) -> Vec<Frame> {
    let Some(entry) = catalogue.streams().get(stream.as_str()) else {
        return Vec::new();
    };
    let wanted: Vec<_> = (0..)
        .zip(&entry.shards)
        .filter(|(_, shard)| {
            moved_after.is_none_or(|version| shard.incarnation_version > 0 && shard.placed > version)
        })
        .collect();
    let mut frames = Vec::new();
    for (node_id, member) in catalogue.members() {
        let shards: Vec<_> = wanted
            .iter()
            .filter(|(_, shard)| shard.broker == *node_id)
            .map(|(number, _)| ShardId(*number))
            .collect();
        if !shards.is_empty() {
            frames.push(Frame::Routes(Routes {
                stream: stream.clone(),
                owner: as_owner(&member.contact),
                shards,
            }));
        }
    }
    frames
}
