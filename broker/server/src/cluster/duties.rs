//! The changes of the catalogue that brokers make by themselves: to join, to note their start, and to give up on a silent peer.

use std::time::Duration;

use felix_group::Distrust;
use felix_store::Store as _;
use felix_wire::ErrorCode;
use tokio::time;

use super::{
    Cluster, Standing,
    protocol::{PATIENTLY, Request},
};
use crate::process::broker::Broker;

const ROUND: Duration = Duration::from_millis(500);
/// After so many rounds of silence, 10 s, a broker's memory shards go to others. A false alarm costs all their records.
const SILENT_ROUNDS: u32 = 20;
/// Without a leader the silence may be this broker's own. So it counts only so far, and the others have time to be heard again.
const DOUBTFUL_ROUNDS: u32 = 12;
/// A round that takes so long was a pause of this broker, in which it may have been replaced.
const LONG_ROUND: Duration = Duration::from_secs(3);
/// For so long the only voter waits after its start until it has met a peer.
const WAIT_FOR_PEERS: Duration = Duration::from_secs(10);
/// The log says at this interval what a broker waits for.
const REMINDER: Duration = Duration::from_secs(10);

/// Sees to it that the catalogue lists this process as running.
pub(super) async fn keep_own_entry(cluster: &Cluster, broker: &Broker) {
    let (mut newest, mut reminded) = (cluster.watch(), time::Instant::now());
    loop {
        // The standing is read first, so that the catalogue is at least as new.
        let has_served = cluster.standing() == Standing::Serving;
        let own = newest
            .borrow_and_update()
            .members()
            .get(&cluster.key)
            .map(|own| (own.run, own.silent));
        match own {
            Some((run, false)) if run == cluster.started.run => {}
            Some((run, _)) if has_served && ![0, cluster.started.run].contains(&run) => {
                return cluster.refuse(Distrust::Twin.to_string());
            }
            Some(_) => note_running(cluster, broker, has_served).await,
            None if cluster.catalogue().has_removed(cluster.key) => {
                return cluster.refuse(super::peers::REMOVED.to_owned());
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
    for answer in cluster.peers.ask_all::<()>(&Request::Join, PATIENTLY).await {
        match answer {
            Ok(()) => cluster.note_hindrance(format!(
                "it is let in, and its peers have to reach it at {}; check advertised_host",
                cluster.contact.peer_address
            )),
            Err(refused) if refused.refusal.code == ErrorCode::Forbidden => {
                cluster.note_hindrance(refused.message)
            }
            Err(_) => {}
        }
    }
}

async fn note_running(cluster: &Cluster, broker: &Broker, has_served: bool) {
    let (key, run) = (cluster.key, cluster.started.run);
    // The only voter needs nobody's consent. Its peers still get the time to tell it that its disk is an old one.
    if cluster.started.syncs > 0 && cluster.keeper.status.borrow().voters == [key] {
        while !cluster.join.is_empty()
            && cluster.peers.addresses().is_empty()
            && cluster.started_at.elapsed() < WAIT_FOR_PEERS
        {
            time::sleep(ROUND).await;
        }
        time::sleep(super::LOOK_AROUND).await;
    }
    let noted = broker.catalogue.change(|next| {
        if !has_served
            || next
                .members()
                .get(&key)
                .is_some_and(|own| [0, run].contains(&own.run))
        {
            next.note_running(key, run, &cluster.contact);
        }
        Ok(())
    });
    // The next round tries again.
    noted.await.ok();
}

/// Counts how long peers are silent. The leader acts on it.
pub(super) async fn watch_others(cluster: &Cluster, broker: &Broker) {
    let (mut had_leader, mut round_at, mut rounds_awake) = (false, time::Instant::now(), SILENT_ROUNDS);
    loop {
        time::sleep(ROUND).await;
        let was_paused = std::mem::replace(&mut round_at, time::Instant::now()).elapsed() >= LONG_ROUND;
        rounds_awake = if was_paused {
            0
        } else {
            SILENT_ROUNDS.min(rounds_awake + 1)
        };
        let (catalogue, leader) = (cluster.catalogue(), cluster.keeper.status.borrow().leader);
        if std::mem::replace(&mut had_leader, leader.is_some()) && leader.is_none() {
            tracing::warn!(
                "the catalogue has no leader; shards are served as before, and nothing can be changed"
            );
            // After a pause it has been cut off for longer, and what it has taken since may be abandoned too.
            if rounds_awake == SILENT_ROUNDS {
                broker.catalogue.streams().note_cut_off();
            }
        }
        let silences = cluster
            .peers
            .count_round(&catalogue, if had_leader { u32::MAX } else { DOUBTFUL_ROUNDS });
        if leader != Some(cluster.key) {
            continue;
        }
        let mut silent = Vec::new();
        for (key, member) in catalogue.members() {
            if *key != cluster.key && !member.silent && silences.get(key) > Some(&SILENT_ROUNDS) {
                tracing::warn!(
                    peer = member.contact.name,
                    "a peer is silent; its memory shards begin a new life elsewhere"
                );
                silent.push((*key, member.run));
            }
        }
        if !silent.is_empty() {
            let noted = broker.catalogue.change(|next| {
                next.note_silent(&silent);
                Ok(())
            });
            // The next round tries again.
            noted.await.ok();
        }
    }
}
