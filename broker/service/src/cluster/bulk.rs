//! Bulk transfers between brokers, for moves, repairs and restores. Each has a connection of its own, so that it delays neither
//! replication nor another transfer.

use std::{io, net::SocketAddr};

use anyhow::{Context, ensure};
use felix_catalogue_raft::SyncCounter;
use felix_quic::{Connection, RecvStream, SendStream};
use tokio::{task::spawn_blocking, time};

use super::{Cluster, MemberState, moves, repair};
use crate::{
    net::windows::STREAM_WINDOW,
    peers::protocol::{self, BulkOpening, Opening, PeerStream, REQUEST_TIMEOUT, Transfer},
    shards::{catalogue::CatalogueService, rate_limiter::RateLimiter},
};

/// Maximum number of transfers that a broker serves at once.
pub(crate) const MAX_TRANSFERS: usize = 8;
/// The number of bytes of a log that a transfer holds in memory at a time, plus up to one batch.
pub(crate) const PIECE_BYTES: usize = 256 << 10;

/// Runs `work` on a thread that may wait for the disk, and gives `tool` back.
pub(crate) async fn on_disk<T: Send + 'static, R: Send + 'static>(
    mut tool: T,
    work: impl FnOnce(&mut T) -> io::Result<R> + Send + 'static,
) -> io::Result<(T, R)> {
    spawn_blocking(move || work(&mut tool).map(|done| (tool, done))).await?
}

/// Begins a transfer. Dropping both halves aborts it, so it should end with a response from the peer.
pub(crate) async fn open_bulk(
    cluster: &Cluster,
    peer: u64,
    transfer: Transfer,
) -> anyhow::Result<(SendStream, RecvStream)> {
    ensure!(
        cluster.state() == MemberState::Serving,
        "this broker does not serve"
    );
    let link = cluster
        .peers
        .wait_for_link(peer)
        .await
        .context("the peer does not answer")?;
    let connection = connect(cluster, peer, link.connection.remote_address()).await?;
    let (mut send, recv) = connection.open_bi().await?;
    let opening = BulkOpening {
        from: cluster.node_id,
        to: peer,
        boot_id: cluster.started.boot_id,
        syncs: cluster.peers.own_syncs(),
        transfer,
    };
    protocol::write(&mut send, &Opening::Bulk(opening)).await?;
    Ok((send, recv))
}

/// Connects over TCP if that carries the records to this peer and takes another connection, and else over UDP.
async fn connect(cluster: &Cluster, peer: u64, address: SocketAddr) -> anyhow::Result<Connection> {
    if cluster.replication.is_over_tcp(peer)
        && let Ok(Ok(connection)) =
            time::timeout(REQUEST_TIMEOUT, cluster.port.tcp.connect(address, rand::random())).await
    {
        return Ok(connection);
    }
    // A QUIC stream gets a quarter of its connection's window.
    cluster.port.connect(address, 4 * STREAM_WINDOW).await
}

/// The parts of the broker that serve a transfer.
#[derive(Clone, Copy)]
pub(crate) struct BulkContext<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) service: &'a CatalogueService,
    pub(crate) pace: &'a RateLimiter,
}

/// Serves a transfer if it comes from the process whose hello was accepted.
pub(crate) async fn serve_bulk(
    context: BulkContext<'_>,
    connection: &Connection,
    opening: BulkOpening,
    stream: PeerStream,
) -> anyhow::Result<()> {
    let cluster = context.cluster;
    let BulkOpening {
        from,
        to,
        boot_id,
        syncs,
        transfer,
    } = opening;
    ensure!(
        to == cluster.node_id && cluster.state() == MemberState::Serving,
        "this broker does not serve the transfer"
    );
    ensure!(
        !cluster.catalogue().has_removed(from)
            && cluster.peers.record_message(from, SyncCounter { boot_id, syncs }),
        "the sender is not known"
    );
    connection.set_receive_window(STREAM_WINDOW.into());
    connection.set_send_window(STREAM_WINDOW.into());
    let served = match transfer {
        Transfer::Move { id, bytes } => moves::receive(context, from, &id, bytes, stream).await,
        Transfer::Repair { incarnation, shard } => {
            repair::serve_repair(context, &incarnation, shard, stream).await
        }
        Transfer::Upload { at, upload } => super::upload::receive(context.service, &at, upload, stream).await,
    };
    match served {
        // Wait for the peer to close, because the last bytes are still in flight.
        Ok(()) => drop(time::timeout(REQUEST_TIMEOUT, connection.closed()).await),
        Err(error) => connection.close(felix_quic::VarInt::default(), format!("{error:#}").as_bytes()),
    }
    Ok(())
}
