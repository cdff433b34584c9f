//! Connections over which brokers copy files. Each transfer has its own, so that it holds up neither replication nor another one.

use std::{io, sync::Arc};

use anyhow::{Context, ensure};
use felix_catalogue_raft::SyncCounter;
use felix_quic::{Connection, RecvStream, SendStream};
use serde::{Deserialize, Serialize};
use tokio::{task::spawn_blocking, time};

use super::{
    Cluster, Standing,
    moves::{self, MoveId},
    repair,
};
use crate::{
    app::broker::Broker,
    clients::connections::STREAM_WINDOW,
    peers::protocol::{self, Opening, PATIENTLY},
};

/// A broker serves so many transfers at once.
pub(crate) const MAX_TRANSFERS: usize = 8;
/// A transfer holds so many bytes of a log at a time, and up to one batch more.
pub(crate) const PIECE_BYTES: usize = 256 << 10;

/// What a transfer is for.
#[derive(Serialize, Deserialize)]
pub(crate) enum Transfer {
    /// The sender gives away a durable shard, whose log has about so many bytes.
    Move { id: MoveId, bytes: u64 },
    /// The sender asks for batches that its copy of a quorum shard has lost.
    Repair { incarnation: String, shard: u32 },
}

async fn dispatch(
    broker: &Arc<Broker>,
    from: u64,
    transfer: Transfer,
    send: SendStream,
    recv: RecvStream,
) -> anyhow::Result<()> {
    match transfer {
        Transfer::Move { id, bytes } => moves::receive(broker, from, &id, bytes, (send, recv)).await,
        Transfer::Repair { incarnation, shard } => {
            repair::donate(broker, &incarnation, shard, (send, recv)).await
        }
    }
}

/// Lends `tool` to a thread that may wait for the disk.
pub(crate) async fn on_disk<T: Send + 'static, R: Send + 'static>(
    mut tool: T,
    work: impl FnOnce(&mut T) -> io::Result<R> + Send + 'static,
) -> io::Result<(T, R)> {
    spawn_blocking(move || work(&mut tool).map(|done| (tool, done))).await?
}

/// The first frame of a transfer.
#[derive(Serialize, Deserialize)]
pub(crate) struct BulkOpening {
    from: u64,
    to: u64,
    run: u64,
    syncs: u64,
    transfer: Transfer,
}

impl Cluster {
    /// Begins a transfer. It is broken off when both halves are dropped, so it should end with an answer of the peer.
    pub(crate) async fn open_bulk(
        &self,
        peer: u64,
        transfer: Transfer,
    ) -> anyhow::Result<(SendStream, RecvStream)> {
        ensure!(self.standing() == Standing::Serving, "this broker does not serve");
        let link = self
            .peers
            .wait_for_link(peer)
            .await
            .context("the peer does not answer")?;
        ensure!(
            link.level >= felix_catalogue::REPLICATION_LEVEL,
            "the peer runs an older version; upgrade it"
        );
        // A stream gets a quarter of its connection's window.
        let connection = self
            .port
            .connect(link.connection.remote_address(), 4 * STREAM_WINDOW)
            .await?;
        let (mut send, recv) = connection.open_bi().await?;
        let opening = BulkOpening {
            from: self.key,
            to: peer,
            run: self.started.boot_id,
            syncs: self.peers.own_syncs(),
            transfer,
        };
        protocol::write(&mut send, &Opening::Bulk(opening)).await?;
        Ok((send, recv))
    }

    /// Serves a transfer if it comes from the process whose greeting was accepted.
    pub(crate) async fn serve_bulk(
        &self,
        broker: &Arc<Broker>,
        connection: &Connection,
        opening: BulkOpening,
        (send, recv): (SendStream, RecvStream),
    ) -> anyhow::Result<()> {
        let BulkOpening {
            from,
            to,
            run,
            syncs,
            transfer,
        } = opening;
        ensure!(
            to == self.key && self.standing() == Standing::Serving,
            "this broker does not serve the transfer"
        );
        ensure!(
            !self.catalogue().has_removed(from) && self.peers.hear(from, SyncCounter { boot_id: run, syncs }),
            "the sender is not known"
        );
        connection.set_receive_window(STREAM_WINDOW.into());
        connection.set_send_window(STREAM_WINDOW.into());
        match dispatch(broker, from, transfer, send, recv).await {
            // The last bytes are still on their way.
            Ok(()) => drop(time::timeout(PATIENTLY, connection.closed()).await),
            Err(error) => connection.close(felix_quic::VarInt::default(), format!("{error:#}").as_bytes()),
        }
        Ok(())
    }
}
