//! Keeps the catalogue's list of members up to date: a broker joins and registers each start, and the leader marks peers that are down.

use std::time::Duration;

use felix_catalogue_raft::UntrustedDisk;
use felix_wire::ErrorCode;
use tokio::time;

use super::{
    Cluster, MemberState,
    isolation::{Isolated, LeaderWatch},
    upgrade,
};
use crate::{
    peers::{join_error::Source, liveness::ROUND, protocol::REQUEST_TIMEOUT, requests::Join},
    shards::catalogue::CatalogueService,
};

/// Timeout for the only voter to meet a peer after its start.
const PEERS_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval at which a broker logs what it waits for.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Makes sure that the catalogue lists this process as running.
pub(crate) async fn keep_registered(cluster: &Cluster, service: &CatalogueService) {
    let mut newest = cluster.watch();
    let mut reminded = time::Instant::now();
    loop {
        // The state is read first, so that the catalogue is at least as new.
        let has_served = cluster.state() == MemberState::Serving;
        let own = newest
            .borrow_and_update()
            .members()
            .get(&cluster.node_id)
            .map(|own| (own.boot_id, own.silent));
        match own {
            Some((boot_id, false)) if boot_id == cluster.started.boot_id => {}
            Some((boot_id, _)) if has_served && ![0, cluster.started.boot_id].contains(&boot_id) => {
                return cluster.status.refuse(&UntrustedDisk::Duplicate.into());
            }
            Some(_) if upgrade::delays_start(cluster) => {}
            Some(_) => record_running(cluster, service, has_served).await,
            None if cluster.catalogue().has_removed(cluster.node_id) => {
                return cluster
                    .status
                    .refuse(&crate::peers::rejection::PeerRejection::removed());
            }
            None => join_cluster(cluster).await,
        }
        if let Some(problem) = cluster.problem()
            && reminded.elapsed() >= LOG_INTERVAL
        {
            tracing::warn!(problem, "the broker does not serve yet");
            reminded = time::Instant::now();
        }
        tokio::select! {
            Ok(()) = newest.changed() => {}
            () = cluster.peers.changed.notified() => {}
            () = time::sleep(ROUND) => {}
        }
    }
}

async fn join_cluster(cluster: &Cluster) {
    // A catalogue from the time without peers would be lost by joining.
    if cluster.catalogue().version() > 1 {
        return;
    }
    for response in cluster.peers.request_all(&Join, REQUEST_TIMEOUT).await {
        match response {
            Ok(()) => cluster.status.record_join_error(
                Source::Response,
                format!(
                    "it is let in, and its peers have to reach it at {}; check advertised_host",
                    cluster.contact.peer_address
                ),
            ),
            Err(refused) if refused.refusal.code == ErrorCode::Forbidden => cluster
                .status
                .record_join_error(Source::Response, refused.message),
            Err(_) => {}
        }
    }
}

async fn record_running(cluster: &Cluster, service: &CatalogueService, has_served: bool) {
    let node_id = cluster.node_id;
    let boot_id = cluster.started.boot_id;
    // The only voter needs no majority. It still gives its peers the time to report that its disk was rolled back.
    if cluster.started.syncs > 0 && cluster.raft.status.borrow().voters == [node_id] {
        while cluster.peers.addresses().is_empty() && cluster.status.started_at.elapsed() < PEERS_TIMEOUT {
            time::sleep(ROUND).await;
        }
        time::sleep(super::DISCOVERY_TIME).await;
    }
    let storage = service.streams().storage();
    let changed = service.update(|next| {
        // The raise and the offset jumps are part of the change that registers the start, because no log is opened before that.
        next.raise_to_previous();
        if next
            .members()
            .get(&node_id)
            .is_some_and(|own| own.boot_id != boot_id)
        {
            storage.count_offset_jumps(next, node_id);
        }
        if !has_served
            || next
                .members()
                .get(&node_id)
                .is_some_and(|own| [0, boot_id].contains(&own.boot_id))
        {
            next.record_running(node_id, boot_id, &cluster.contact);
        }
    });
    // The next round tries again.
    changed.await.ok();
}

/// Counts the rounds for which peers are silent. The catalogue's leader marks those that are down.
pub(crate) async fn watch_peers(cluster: &Cluster, service: &CatalogueService) {
    let mut watch = LeaderWatch::default();
    let mut round_at = time::Instant::now();
    loop {
        time::sleep(ROUND).await;
        let took = std::mem::replace(&mut round_at, time::Instant::now()).elapsed();
        let catalogue = cluster.catalogue();
        let leader = cluster.raft.status.borrow().leader;
        if let Some(isolation) = watch.count_round(took, leader.is_some()) {
            tracing::warn!(
                "the catalogue has no leader; shards are served as before, and nothing can be changed"
            );
            if isolation == Isolated::JustNow {
                service.streams().record_isolation();
            }
        }
        let down = cluster.peers.count_round(&catalogue, leader.is_some());
        if leader != Some(cluster.node_id) {
            continue;
        }
        let mut silent = Vec::new();
        for (node_id, member) in catalogue.members() {
            if *node_id != cluster.node_id && !member.silent && down.contains(node_id) {
                tracing::warn!(
                    peer = member.contact.name,
                    "a peer is silent; its memory shards get a new incarnation on another broker"
                );
                silent.push((*node_id, member.boot_id));
            }
        }
        if !silent.is_empty() {
            // The next round tries again.
            service.update(|next| next.record_silent(&silent)).await.ok();
        }
    }
}
