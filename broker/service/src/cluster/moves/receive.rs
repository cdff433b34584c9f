//! Receives the log of a durable shard that moves here. It is opened like any other once the catalogue assigns the shard to this broker.

use anyhow::{Context, ensure};
use felix_log::ShardKey;
use felix_wire::ShardId;

use crate::{
    cluster::bulk::{BulkContext, on_disk},
    peers::protocol::{self, MoveId, PeerStream},
    shards::storage,
};

/// Receives a log of about `bytes` from the broker `from`.
pub(crate) async fn receive(
    BulkContext { cluster, service, .. }: BulkContext<'_>,
    from: u64,
    id: &MoveId,
    bytes: u64,
    PeerStream { mut send, mut recv }: PeerStream,
) -> anyhow::Result<()> {
    service
        .until_applied(id.since)
        .await
        .context("the target does not know the move yet")?;
    let key = ShardKey {
        incarnation: storage::parse(&id.at.incarnation)?,
        shard: ShardId(id.at.shard),
    };
    // This comes before reading the catalogue, so that if the move is cancelled later, the removal of the folder waits for the last write.
    let arrival = service
        .streams()
        .storage()
        .begin_arrival(key)
        .context("the target gets this log already")?;
    let catalogue = cluster.catalogue();
    let is_from_leader = catalogue.shard(&id.at).is_some_and(|shard| shard.broker == from);
    let is_wanted = id
        .find(&catalogue)
        .is_some_and(|moving| moving.to == cluster.node_id && !moving.sealed);
    ensure!(is_from_leader && is_wanted, "the target expects no such log");
    let take_all = async {
        let mut arriving = on_disk(arrival, move |arrival| arrival.begin(bytes)).await?;
        loop {
            let piece = protocol::read_frame(&mut recv, protocol::MAX_FRAME_BYTES).await?;
            if !piece.is_empty() {
                (arriving, ()) = on_disk(arriving, move |(_, import)| import.take(&piece)).await?;
            } else if arriving.1.is_complete() {
                return protocol::write(&mut send, &true).await;
            } else {
                (arriving, ()) = on_disk(arriving, |(_, import)| import.sync()).await?;
                protocol::write(&mut send, &false).await?;
            }
        }
    };
    let taken = id.unless_ended(cluster, take_all).await;
    taken.inspect_err(|error| tracing::warn!(shard = %id.at, error = format!("{error:#}"), "a durable shard could not be moved here"))
}
