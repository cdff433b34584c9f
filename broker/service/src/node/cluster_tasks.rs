//! Runs the loops that keep a broker with peers in its cluster, and leaves the cluster when they end.

use std::sync::Arc;

use felix_wire::ErrorCode;
use tokio_util::sync::CancellationToken;

use super::{FrontEnds, Node};
use crate::{
    base::{fatal, request_error::close_code},
    cluster::{Cluster, dial, membership, moves, own_location, rebalancer, repair},
    node::peer_listener,
    peers::{protocol::SHORT_TIMEOUT, rejection::PeerRejection, requests::Ping},
    shards::catalogue::Follower,
};

/// Takes part in the cluster until `stop`, or until this broker is refused.
pub(crate) async fn run(
    cluster: Arc<Cluster>,
    node: Arc<Node>,
    front_ends: Arc<dyn FrontEnds>,
    follower: Follower,
    stop: CancellationToken,
) {
    let service = &node.context.catalogue;
    let metrics = &node.context.metrics.cluster;
    let work = async {
        tokio::join!(
            async {
                peer_listener::run(&cluster, &node, &front_ends).await;
                fatal::abort("its endpoint for peers has ended")
            },
            dial::run(&cluster),
            cluster.port.run(fatal::essential(
                "heartbeats",
                Arc::clone(&cluster.replication).run_heartbeats()
            )),
            follower.run(),
            moves::run(&cluster, service, &node.pace),
            repair::run(&cluster, service, metrics),
            membership::keep_registered(&cluster, service),
            membership::watch_peers(&cluster, service),
            own_location::store(&cluster, service),
            rebalancer::run(&cluster, service),
        )
    };
    tokio::select! {
        _ = work => {}
        () = cluster.status.refused.cancelled() => {}
        reason = cluster.raft.halted() => cluster.status.refuse(&PeerRejection::permanent(&reason)),
        () = async {
            stop.cancelled().await;
            cluster.raft.stop().await;
            // Peers learn this disk's final sync counter, so that they detect a rollback to an earlier volume snapshot.
            cluster.peers.request_all(&Ping, SHORT_TIMEOUT).await;
        } => {}
    }
    front_ends.close_connections(
        close_code(ErrorCode::ShuttingDown),
        "the broker has left its cluster",
    );
    cluster.raft.stop().await;
    cluster.port.close().await;
}
