//! Keeps shards balanced among the brokers. The catalogue's leader plans moves. Each broker reports the status of its replicas, and
//! removes the folders of shards that have moved away.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use felix_catalogue::{Catalogue, ShardEntry, StreamClass};
use tokio::{
    sync::watch,
    time::{self, Instant},
};

use super::{Cluster, full_targets::FullTargets};
use crate::{
    cluster::replica_status::broker_statuses,
    shards::{catalogue::CatalogueService, replicas::LocalReplicas},
};

/// The interval of planning. All that has happened within it goes into one change of the catalogue.
const ROUND: Duration = Duration::from_millis(250);
/// While nothing moves, the replicas are polled at this interval to find lost ones.
const IDLE_ROUND: Duration = Duration::from_secs(1);
/// A broker takes part in moves when it has served for this long, so that brokers which start together get their shards in one plan.
const MIN_UPTIME: Duration = Duration::from_secs(5);
/// The same for a broker whose node is not known yet, since a move could take a replica to the node of another one. It is ample
/// for the operator, and keeps a cluster without one from waiting for ever.
const MIN_UPTIME_WITHOUT_NODE: Duration = Duration::from_secs(60);
/// While replicas move, their targets are asked at this interval whether they have enough free space.
const FREE_SPACE_INTERVAL: Duration = Duration::from_secs(2);
/// The time between two tries to remove a folder.
const PAUSE: Duration = Duration::from_secs(30);

pub(crate) async fn run(cluster: &Cluster, service: &CatalogueService) {
    cluster.status.until_serving().await;
    let full = watch::Sender::default();
    tokio::join!(
        plan(cluster, service, full.subscribe()),
        find_full_targets(cluster, service, &full),
        report_replicas(cluster, service),
        remove_folders(cluster, service)
    );
}

async fn plan(cluster: &Cluster, service: &CatalogueService, full: watch::Receiver<BTreeSet<u64>>) {
    let mut serving_since = BTreeMap::new();
    let mut planned_for = None;
    loop {
        let catalogue = cluster.catalogue();
        let serving = cluster.serving();
        serving_since.retain(|node_id, _| serving.contains(node_id));
        let has_min_uptime = |node_id: &u64| {
            let uptime = serving_since
                .entry(*node_id)
                .or_insert_with(Instant::now)
                .elapsed();
            if catalogue.awaits_node(*node_id) {
                uptime >= MIN_UPTIME_WITHOUT_NODE
            } else {
                uptime >= MIN_UPTIME
            }
        };
        let up: BTreeSet<_> = serving.iter().copied().filter(has_min_uptime).collect();
        let full = full.borrow().clone();
        let inputs = Some((catalogue.version(), serving, up.clone(), full.clone()));
        let step = |next: &mut Catalogue| next.plan_moves_avoiding(&up, &full);
        if cluster.raft.status.borrow().leader == Some(cluster.node_id)
            && planned_for != inputs
            && service.update(step).await.is_ok()
        {
            planned_for = inputs;
        }
        time::sleep(ROUND).await;
    }
}

async fn find_full_targets(
    cluster: &Cluster,
    service: &CatalogueService,
    full: &watch::Sender<BTreeSet<u64>>,
) {
    let mut targets = FullTargets::default();
    loop {
        time::sleep(FREE_SPACE_INTERVAL).await;
        let catalogue = cluster.catalogue();
        let leads = cluster.raft.status.borrow().leader == Some(cluster.node_id);
        if leads
            && catalogue
                .shards_of(StreamClass::Quorum)
                .any(ShardEntry::is_moving)
        {
            for node_id in broker_statuses(cluster, service, &catalogue).await.full_targets() {
                if let Some(pause) = targets.record(node_id, cluster.status.started_at.elapsed())
                    && let Some(member) = catalogue.members().get(&node_id)
                {
                    tracing::warn!(
                        broker = member.contact.name,
                        ?pause,
                        "a replica of a quorum shard does not fit on the broker that it moves to; enlarge that volume, or shorten the retention of a stream"
                    );
                }
            }
        }
        full.send_replace(targets.at(cluster.status.started_at.elapsed()));
    }
}

async fn report_replicas(cluster: &Cluster, service: &CatalogueService) {
    loop {
        let catalogue = cluster.catalogue();
        let (round, replicas): (_, fn(&LocalReplicas) -> _) = if catalogue.moving_shards() > 0 {
            (ROUND, LocalReplicas::all)
        } else {
            // A lost replica is never quiescent, so the active ones are enough.
            (IDLE_ROUND, LocalReplicas::active)
        };
        let mut reports = service.streams().replica_statuses(replicas);
        reports.retain(|(at, report)| catalogue.is_new_status(at, report));
        let record = |next: &mut Catalogue| {
            reports
                .iter()
                .for_each(|(at, report)| next.record_replica_status(at, report))
        };
        if !reports.is_empty() {
            // The next round tries again.
            service.update(record).await.ok();
        }
        time::sleep(round).await;
    }
}

async fn remove_folders(cluster: &Cluster, service: &CatalogueService) {
    let mut newest = cluster.watch();
    let dropped = |catalogue: &Catalogue| {
        catalogue
            .members()
            .get(&cluster.node_id)
            .map(|own| own.dropped.clone())
            .unwrap_or_default()
    };
    while newest
        .wait_for(|catalogue| !dropped(catalogue).is_empty())
        .await
        .is_ok()
    {
        let catalogue = cluster.catalogue();
        if service.until_applied(catalogue.version()).await.is_none() {
            continue;
        }
        let mut gone = Vec::new();
        let mut pause = ROUND;
        for (incarnation, shard) in dropped(&catalogue) {
            match service
                .streams()
                .storage()
                .remove_shard(&incarnation, shard)
                .await
            {
                Ok(()) => gone.push((incarnation, shard)),
                Err(error) => {
                    tracing::warn!(%error, incarnation, shard, "the folder of a shard that has moved is not removed yet");
                    pause = PAUSE;
                }
            }
        }
        // Retry only the change, never the removal: an unconfirmed change may yet be committed, and the shard may then return to this
        // folder.
        let forget = |next: &mut Catalogue| {
            for folder in &gone {
                next.forget_dropped(cluster.node_id, folder);
            }
        };
        while service.update(forget).await.is_err() {
            time::sleep(ROUND).await;
        }
        time::sleep(pause).await;
    }
}
