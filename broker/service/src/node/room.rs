//! What the brokers have free for a further load.

use felix_admin::Room;
use felix_core::Shard;
use felix_wire::{ErrorCode, StreamClass};
use futures::future::try_join_all;
use tokio::time;

use super::{FrontEnds, Node};
use crate::{
    base::request_error::RequestError, peers::requests::RoomQuery, service::peers::PEER_TIMEOUT,
    shards::streams::LiveStreams,
};

impl Node {
    /// What each broker has free at least. Fails if one does not respond, because it may be the fullest.
    pub async fn least_room(&self, front_ends: &dyn FrontEnds) -> Result<Room, RequestError> {
        let own = self.own_room(front_ends);
        let Some(cluster) = &self.context.cluster else {
            return Ok(own);
        };
        let catalogue = self.context.catalogue.current();
        let peers = catalogue
            .members()
            .iter()
            .filter(|(id, _)| **id != cluster.node_id);
        let rooms = peers.map(|(id, member)| async move {
            let response = time::timeout(PEER_TIMEOUT, cluster.peers.request(*id, &RoomQuery)).await;
            response.ok().flatten().unwrap_or_else(|| {
                let message = format!(
                    "broker {} does not say what it has free; try again when it is up, and newer than 0.7.0",
                    member.contact.name
                );
                Err(RequestError::new(ErrorCode::NotLeader, message))
            })
        });
        Ok(try_join_all(rooms).await?.into_iter().fold(own, Room::least))
    }

    pub(super) fn own_room(&self, front_ends: &dyn FrontEnds) -> Room {
        let streams = self.context.catalogue.streams();
        let storage = streams.storage();
        let space = storage.space();
        Room {
            disk_bytes: space.free.saturating_sub(storage.kept_bytes(space)),
            ring_bytes: free_ring_bytes(streams),
            connections: front_ends.free_connections() as u64,
        }
    }
}

/// The rings of logs are only caches, and fill the share of every busy broker. But they are free only while no memory stream has a
/// record, because a full broker shrinks the rings of idle streams first, whatever their class.
fn free_ring_bytes(streams: &LiveStreams) -> u64 {
    let mut cached = 0;
    let mut irreplaceable = 0;
    for stream in streams.all() {
        let shards = stream.shards().into_iter();
        let bytes: u64 = shards.map(|(_, shard)| shard.read_core(Shard::ring_bytes)).sum();
        if stream.class() == StreamClass::Memory {
            irreplaceable += bytes;
        } else {
            cached += bytes;
        }
    }
    let memory = streams.memory();
    let reclaimable = if irreplaceable == 0 { cached } else { 0 };
    memory
        .budget()
        .saturating_sub(memory.used().saturating_sub(reclaimable))
}
