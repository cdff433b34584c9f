//! The changes of the catalogue that keep shards where they belong. The catalogue's leader plans moves. Each broker tells what has
//! become of its copies, and removes the folders of those that have left.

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

/// What happens within this time goes into one change.
const ROUND: Duration = Duration::from_millis(250);
/// While nothing moves, the copies are asked at this interval whether one is lost.
const IDLE_ROUND: Duration = Duration::from_secs(1);
/// A broker takes part in moves when it has served for so long. So brokers that start together get their parts in one go.
const STEADY: Duration = Duration::from_secs(5);
/// While copies of quorum shards move, their brokers are asked at this interval whether they fit.
const SPACE_ROUND: Duration = Duration::from_secs(2);
/// The time between two tries to remove a folder.
const PAUSE: Duration = Duration::from_secs(30);

pub(crate) async fn run(cluster: &Cluster, service: &CatalogueService) {
    cluster.status.until_serving().await;
    let full = watch::Sender::default();
    tokio::join!(
        plan(cluster, service, full.subscribe()),
        find_full_targets(cluster, service, &full),
        tell_of_copies(cluster, service),
        remove_folders(cluster, service)
    );
}

/// Says whether the change is known to be made.
async fn change(service: &CatalogueService, change: impl Fn(&mut Catalogue)) -> bool {
    let changed = service.change(|next| {
        change(next);
        Ok(())
    });
    changed.await.is_ok()
}

async fn plan(cluster: &Cluster, service: &CatalogueService, full: watch::Receiver<BTreeSet<u64>>) {
    let (mut serving_since, mut planned_for) = (BTreeMap::new(), None);
    loop {
        let (catalogue, serving) = (cluster.catalogue(), cluster.serving());
        serving_since.retain(|key, _| serving.contains(key));
        let is_steady =
            |key: &u64| serving_since.entry(*key).or_insert_with(Instant::now).elapsed() >= STEADY;
        let up: BTreeSet<_> = serving.iter().copied().filter(is_steady).collect();
        let full = full.borrow().clone();
        let inputs = Some((catalogue.version(), serving, up.clone(), full.clone()));
        let step = |next: &mut Catalogue| {
            raise_level(cluster, next, &[]);
            next.plan_moves_avoiding(&up, &full);
        };
        if cluster.keeper.status.borrow().leader == Some(cluster.node_id)
            && planned_for != inputs
            && change(service, step).await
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
        time::sleep(SPACE_ROUND).await;
        let catalogue = cluster.catalogue();
        let leads = cluster.keeper.status.borrow().leader == Some(cluster.node_id);
        if leads
            && catalogue
                .shards_of(StreamClass::Quorum)
                .any(ShardEntry::is_moving)
        {
            for key in broker_statuses(cluster, service, &catalogue).await.full_targets() {
                if let Some(pause) = targets.note(key, cluster.status.started_at.elapsed())
                    && let Some(member) = catalogue.members().get(&key)
                {
                    tracing::warn!(
                        broker = member.contact.name,
                        ?pause,
                        "a copy of a quorum shard does not fit on the broker that it moves to; enlarge that volume, or shorten the retention of a stream"
                    );
                }
            }
        }
        full.send_replace(targets.at(cluster.status.started_at.elapsed()));
    }
}

async fn tell_of_copies(cluster: &Cluster, service: &CatalogueService) {
    loop {
        let catalogue = cluster.catalogue();
        let (round, replicas): (_, fn(&LocalReplicas) -> _) = if catalogue.moving_shards() > 0 {
            (ROUND, LocalReplicas::all)
        } else {
            // A lost copy does not rest.
            (IDLE_ROUND, LocalReplicas::active)
        };
        let mut reports = service.streams().replica_statuses(replicas);
        reports.retain(|(at, report)| catalogue.is_new_status(at, report));
        let note = |next: &mut Catalogue| {
            reports
                .iter()
                .for_each(|(at, report)| next.record_replica_status(at, report))
        };
        if !reports.is_empty() {
            // The next round tries again.
            change(service, note).await;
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
        let (mut gone, mut pause) = (Vec::new(), ROUND);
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
        // A change that is not confirmed may yet be made, and the shard may then return. So no folder is removed a second time.
        while !change(service, |next| {
            gone.iter()
                .for_each(|folder| next.forget_dropped(cluster.node_id, folder))
        })
        .await
        {
            time::sleep(ROUND).await;
        }
        time::sleep(pause).await;
    }
}

/// Raises the catalogue's level to the lowest one of all brokers, apart from those that the same change removes. All have to run.
pub(crate) fn raise_level(cluster: &Cluster, next: &mut Catalogue, removed: &[u64]) {
    let lowest = next
        .members()
        .iter()
        .filter(|(key, _)| **key != cluster.node_id && !removed.contains(key))
        .try_fold(cluster.level, |lowest, (key, member)| {
            let link = cluster
                .peers
                .link(*key)
                .filter(|link| link.boot_id == member.boot_id)?;
            Some(lowest.min(link.level))
        });
    if let Some(level) = lowest {
        next.raise_level(level);
    }
}
