//! A quorum stream under load while one, two or all brokers are killed, paused, cut off or lose power, and while a disk is full.
//! `QUORUM_ROUNDS` is the number of random rounds, and `SEED` repeats the faults of an earlier run. The codec changes before each round.

use std::{collections::BTreeMap, env, fs, mem, time::Duration};

use felix_client::{Client, Publisher};
use felix_load::{Load, Pace, Times};
use rand::{prelude::*, rngs::StdRng};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::{
    bulk::{BULK, Bulk},
    full::{FOREIGN, keep_full},
    image::Image,
    machines::{Fault, Machines},
    support::{STREAM, within},
    test_cluster::{CODECS, TestCluster, until},
};

/// Faults are dealt from this deck, so that even the short form has each of them.
const DECK: [Fault; 14] = [
    Fault::Kill,
    Fault::Kill,
    Fault::Pause,
    Fault::PowerLoss,
    Fault::PowerLoss,
    Fault::PowerLoss,
    Fault::CutFromAll,
    Fault::CutFromPeers,
    Fault::UdpCutFromPeers,
    Fault::TcpCutFromPeers,
    Fault::CutFromOnePeer,
    Fault::ReceivesFromNoPeer,
    Fault::ReachesNoPeer,
    Fault::DoesNotReachOnePeer,
];
/// A cluster is checked and replaced after this number of rounds, before its disks are full.
const ROUNDS_PER_CLUSTER: usize = 50;
/// Records of the stream `bulk` that begin with each fault.
const BULK_RECORDS: u64 = 24;

#[derive(Debug)]
struct Round {
    faults: Vec<(u8, Fault)>,
    lasts: Duration,
    /// Whether records have to go through after that time, before the faults end. Otherwise they may end within an election.
    needs_acks: bool,
    /// Whether the round waits until leaders are balanced. Otherwise the next faults come while replicas still catch up.
    waits_for_balance: bool,
}

impl Round {
    fn draw(fault: Fault, random: &mut StdRng) -> Self {
        let mut faults = vec![(0, fault), (1, fault), (2, fault)];
        faults.shuffle(random);
        if random.random_bool(0.3) {
            faults[1].1 = *DECK.choose(random).unwrap();
        }
        faults.truncate(*[1, 1, 2, 3].choose(random).unwrap());
        Self {
            needs_acks: faults.len() == 1 && random.random_bool(0.75),
            faults,
            lasts: Duration::from_millis(random.random_range(0..2400)),
            waits_for_balance: random.random_bool(0.5),
        }
    }

    /// Returns the longest time for which a shard gave no acks.
    async fn play(&self, machines: &mut Machines, load: &Load) -> Duration {
        machines.hit(&self.faults).await;
        sleep(self.lasts).await;
        if self.needs_acks {
            load.until_acks().await.unwrap();
            load.until_read().await.unwrap();
        }
        machines.heal(&self.faults).await;
        if self.waits_for_balance {
            machines.cluster.until_balanced(STREAM).await;
        }
        load.until_acks().await.unwrap();
        load.take_pauses().into_values().max().unwrap()
    }
}

async fn start_load(cluster: &TestCluster, spec: &Value) -> Load {
    cluster.set_codec(STREAM, spec, "zstd").await;
    let clients = [cluster[0].client_builder(), cluster[1].client_builder()];
    let pace = Pace {
        has_long_values: true,
        ..Pace::default()
    };
    Load::connect(&clients, &[STREAM], pace).await.unwrap()
}

/// Creates the stream `bulk`, and publishes until each broker has closed a shared file.
async fn start_bulk(cluster: &TestCluster, disks: &[Image]) -> (Bulk, Client, Publisher) {
    cluster.put_stream(0, BULK, Bulk::spec("quorum")).await;
    let mut bulk = Bulk::default();
    let client = cluster[0].client().await;
    let publisher = within(client.publisher(BULK).open()).await.unwrap();
    bulk.until_next_file(&publisher, disks).await;
    (bulk, client, publisher)
}

fn number(variable: &str) -> Option<u64> {
    let text = env::var(variable).ok()?;
    Some(
        text.parse()
            .unwrap_or_else(|_| panic!("{variable} is '{text}'; set it to a number")),
    )
}

#[tokio::test]
async fn random_faults_take_back_nothing_that_clients_observed() {
    let seed = number("SEED").unwrap_or_else(rand::random);
    let count = number("QUORUM_ROUNDS").map_or(DECK.len(), |count| count as usize);
    println!("SEED={seed}");
    let mut random = StdRng::seed_from_u64(seed);
    let mut deck = DECK;
    let mut rounds = Vec::new();
    while rounds.len() < count {
        deck.shuffle(&mut random);
        rounds.extend(deck.map(|fault| Round::draw(fault, &mut random)));
    }
    let (mut played, mut records, mut pauses) = (0, 0, BTreeMap::<_, Times>::new());
    for rounds in rounds[..count].chunks(ROUNDS_PER_CLUSTER) {
        let mut machines = Machines::start(128 << 20).await;
        let spec = json!({"class": "quorum", "shards": 9});
        let load = start_load(&machines.cluster, &spec).await;
        let (mut bulk, client, publisher) = start_bulk(&machines.cluster, &machines.disks).await;
        let mut was_healthy = true;
        for round in rounds {
            played += 1;
            println!("round {played}: {round:?}");
            let codec = CODECS[played % CODECS.len()];
            machines.cluster.set_codec(STREAM, &spec, codec).await;
            let publishing = bulk.publish(&publisher, BULK_RECORDS);
            bulk.until_next_ack().await;
            let pause = round.play(&mut machines, &load).await;
            within(publishing).await.unwrap().unwrap();
            bulk.check(&client).await;
            machines.cluster.until_compressed(STREAM, codec).await;
            println!("round {played}: {pause:.2?} without acks");
            if mem::replace(&mut was_healthy, round.waits_for_balance) && round.needs_acks {
                pauses.entry(round.faults[0].1).or_default().extend([pause]);
            }
        }
        machines.cluster.until_balanced(STREAM).await;
        records += load.finish().await.unwrap();
        println!("{played} rounds: each of {records} records is there once, at its offset and in order");
    }
    for (fault, times) in pauses {
        println!("{fault:?} of one broker in a whole cluster, the slowest shard without acks: {times}");
    }
}

#[tokio::test]
async fn a_leader_whose_disk_is_full_transfers_leadership_and_catches_up_later() {
    let mut machines = Machines::start(96 << 20).await;
    let cluster = &mut machines.cluster;
    let disk = &machines.disks[0];
    cluster
        .put_stream(0, STREAM, json!({"class": "quorum", "shards": 3}))
        .await;
    let clients = [cluster[0].client_builder(), cluster[1].client_builder()];
    let load = Load::connect(
        &clients,
        &[STREAM],
        Pace {
            bytes: 2000,
            ..Pace::default()
        },
    )
    .await
    .unwrap();
    let (mut bulk, client, publisher) = start_bulk(cluster, &machines.disks).await;
    cluster.until_balanced(STREAM).await;

    Bulk::until_retention_has_run(&cluster[0]).await;
    keep_full(disk, &cluster[0]).await;
    within(bulk.publish(&publisher, BULK_RECORDS))
        .await
        .unwrap()
        .unwrap();
    until(
        async || cluster.leaders(1, STREAM).await,
        |leaders| !leaders.contains(&0),
    )
    .await;
    load.until_acks().await.unwrap();
    load.until_read().await.unwrap();
    let pause = load.take_pauses().into_values().max().unwrap();
    println!("the disk of a leader is full: {pause:.2?} without acks");

    fs::remove_file(disk.top().join(FOREIGN)).unwrap();
    cluster.until_balanced(STREAM).await;
    // Now each ack needs the disk that was full.
    cluster.kill(2).await;
    within(bulk.publish(&publisher, BULK_RECORDS))
        .await
        .unwrap()
        .unwrap();
    bulk.check(&client).await;
    load.finish().await.unwrap();
}
