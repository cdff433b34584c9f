//! The changes of the catalogue that brokers make by themselves: to join, to note their start, and to give up on a silent peer.

use std::time::Duration;

use felix_catalogue_raft::UntrustedDisk;
use felix_wire::ErrorCode;
use tokio::time;

use super::{
    Cluster, MemberState,
    cut_off::{CutOff, LeaderWatch},
};
use crate::{
    peers::{
        join_error::Source,
        liveness::ROUND,
        protocol::{REQUEST_TIMEOUT, Request},
    },
    shards::catalogue::CatalogueService,
};

/// For so long the only voter waits after its start until it has met a peer.
const WAIT_FOR_PEERS: Duration = Duration::from_secs(10);
/// The log says at this interval what a broker waits for.
const REMINDER: Duration = Duration::from_secs(10);

/// Sees to it that the catalogue lists this process as running.
pub(crate) async fn keep_own_entry(cluster: &Cluster, service: &CatalogueService) {
    let (mut newest, mut reminded) = (cluster.watch(), time::Instant::now());
    loop {
        // The standing is read first, so that the catalogue is at least as new.
        let has_served = cluster.state() == MemberState::Serving;
        let own = newest
            .borrow_and_update()
            .members()
            .get(&cluster.node_id)
            .map(|own| (own.boot_id, own.silent));
        match own {
            Some((run, false)) if run == cluster.started.boot_id => {}
            Some((run, _)) if has_served && ![0, cluster.started.boot_id].contains(&run) => {
                return cluster.status.refuse(&UntrustedDisk::Duplicate.into());
            }
            Some(_) => record_running(cluster, service, has_served).await,
            None if cluster.catalogue().has_removed(cluster.node_id) => {
                return cluster
                    .status
                    .refuse(&crate::peers::rejection::PeerRejection::removed());
            }
            None => enter(cluster).await,
        }
        if let Some(problem) = cluster.problem().filter(|_| reminded.elapsed() >= REMINDER) {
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

async fn enter(cluster: &Cluster) {
    if cluster.join.is_empty() && cluster.found().await.is_ok() {
        return;
    }
    // A catalogue from the time without peers would be lost by joining.
    if cluster.catalogue().version() > 1 {
        return;
    }
    for answer in cluster
        .peers
        .request_all::<()>(&Request::Join, REQUEST_TIMEOUT)
        .await
    {
        match answer {
            Ok(()) => cluster.status.note_hindrance(
                Source::Answer,
                format!(
                    "it is let in, and its peers have to reach it at {}; check advertised_host",
                    cluster.contact.peer_address
                ),
            ),
            Err(refused) if refused.refusal.code == ErrorCode::Forbidden => {
                cluster.status.note_hindrance(Source::Answer, refused.message)
            }
            Err(_) => {}
        }
    }
}

async fn record_running(cluster: &Cluster, service: &CatalogueService, has_served: bool) {
    let (key, run) = (cluster.node_id, cluster.started.boot_id);
    // The only voter needs nobody's consent. Its peers still get the time to tell it that its disk is an old one.
    if cluster.started.syncs > 0 && cluster.keeper.status.borrow().voters == [key] {
        while !cluster.join.is_empty()
            && cluster.peers.addresses().is_empty()
            && cluster.status.started_at.elapsed() < WAIT_FOR_PEERS
        {
            time::sleep(ROUND).await;
        }
        time::sleep(super::LOOK_AROUND).await;
    }
    let storage = service.streams().storage();
    let noted = service.change(|next| {
        // In the same change as the start, before which no log is opened.
        if next.members().get(&key).is_some_and(|own| own.boot_id != run) {
            storage.count_restore(next, key);
        }
        if !has_served
            || next
                .members()
                .get(&key)
                .is_some_and(|own| [0, run].contains(&own.boot_id))
        {
            next.record_running(key, run, &cluster.contact);
        }
        Ok(())
    });
    // The next round tries again.
    noted.await.ok();
}

/// Counts how long peers are silent. The leader acts on it.
pub(crate) async fn watch_others(cluster: &Cluster, service: &CatalogueService) {
    let (mut watch, mut round_at) = (LeaderWatch::default(), time::Instant::now());
    loop {
        time::sleep(ROUND).await;
        let took = std::mem::replace(&mut round_at, time::Instant::now()).elapsed();
        let (catalogue, leader) = (cluster.catalogue(), cluster.keeper.status.borrow().leader);
        if let Some(cut_off) = watch.count_round(took, leader.is_some()) {
            tracing::warn!(
                "the catalogue has no leader; shards are served as before, and nothing can be changed"
            );
            if cut_off == CutOff::JustNow {
                service.streams().record_isolation();
            }
        }
        let down = cluster.peers.count_round(&catalogue, leader.is_some());
        if leader != Some(cluster.node_id) {
            continue;
        }
        let mut silent = Vec::new();
        for (key, member) in catalogue.members() {
            if *key != cluster.node_id && !member.silent && down.contains(key) {
                tracing::warn!(
                    peer = member.contact.name,
                    "a peer is silent; its memory shards begin a new life elsewhere"
                );
                silent.push((*key, member.boot_id));
            }
        }
        if !silent.is_empty() {
            let noted = service.change(|next| {
                next.record_silent(&silent);
                Ok(())
            });
            // The next round tries again.
            noted.await.ok();
        }
    }
}
