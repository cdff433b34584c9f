//! Brokers of the last release and of this version work in one cluster, and open each other's volumes.
//!
//! `make test` builds no released broker. `dev/check/last-release` runs the tests whose names begin with `last_release_`.

use std::{
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use felix_client::{Client, Start, Subscription};
use felix_load::Load;
use felix_released::LAST_RELEASE;
use hyper::Method;
use serde_json::json;

use super::{
    peer_transports::until_transports,
    records::{Stored, named, publisher, receive, send, shards_of},
    test_cluster::{TestCluster, until},
    upgrades::{CURRENT_RELEASE, finalized_release, until_finalized},
};
use crate::{
    groups::workers::{next_job, number_and_attempt, open},
    support::{STREAM, next_number, within},
};

/// A program of the last release, or `None` in a checkout without its commit. It is the broker, unless a flag of
/// `dev/check/older-broker` chooses another one.
pub(super) fn released_program(flags: &[&str]) -> Option<PathBuf> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../dev/check/older-broker");
    // The script says why a test is skipped, and its standard error is not captured.
    let output = Command::new(script)
        .args(flags)
        .stderr(Stdio::inherit())
        .output()
        .unwrap();
    if output.status.code() == Some(3) {
        return None;
    }
    assert!(output.status.success(), "the last release cannot be built");
    Some(str::from_utf8(&output.stdout).unwrap().trim().into())
}

/// Three brokers with a load on a durable and a quorum stream, a memory stream, named subscriptions and groups.
struct Busy {
    cluster: TestCluster,
    loads: [Load; 2],
    /// The records of each stream that its named subscription and the group `workers` have yet to read.
    unread: Vec<(&'static str, Stored)>,
    sent: u64,
}

impl Busy {
    async fn start(mut cluster: TestCluster, program: &Path) -> Self {
        cluster.program = program.to_owned();
        let cluster = cluster.with_three_brokers().await;
        let spec = |class| json!({"class": class, "shards": 3});
        let loads = [
            cluster.load(STREAM, spec("durable")).await,
            cluster.load("ledger", spec("quorum")).await,
        ];
        cluster.put_stream(0, "prices", spec("memory")).await;
        let mut unread = Vec::new();
        for class in ["durable", "quorum"] {
            cluster.put_stream(0, class, spec(class)).await;
            let mut billing = named(&cluster[0].client().await, class, "billing").await;
            within(billing.commit()).await.unwrap();
            unread.push((class, Stored::new()));
        }
        Self {
            cluster,
            loads,
            unread,
            sent: 0,
        }
    }

    /// Restarts a broker with a program. Only its memory shards may lose records, and their subscribers are told.
    async fn replace(&mut self, broker: u8, program: &Path) {
        let client = self.cluster[(broker + 1) % 3].client().await;
        let mut prices = within(client.subscribe("prices").open()).await.unwrap();
        let ending = shards_of(&self.cluster.current_leaders(broker, "prices").await, broker);
        until_may_stop(&self.cluster, broker).await;
        self.cluster.stop(broker).await;
        self.cluster.program = program.to_owned();
        self.cluster.start(broker).await;
        self.cluster.until_healthy().await;
        let later = send(&publisher(&client, "prices").await, self.sent..self.sent + 50, 8).await;
        assert_eq!(receive(&mut prices, later).await, ending);
        self.check(broker).await;
    }

    /// Every shard takes records, and the named subscriptions go on where they have committed.
    async fn check(&mut self, broker: u8) {
        for load in &self.loads {
            load.until_acks().await.unwrap();
        }
        let client = self.cluster[broker].client().await;
        for (stream, unread) in &mut self.unread {
            let publisher = publisher(&client, stream).await;
            unread.extend(send(&publisher, self.sent..self.sent + 25, 8).await);
            let mut billing = named(&client, stream, "billing").await;
            work_off(&client, stream, unread.clone()).await;
            // A kill may take the last commits back, so that records come again.
            receive_at_least(&mut billing, std::mem::take(unread)).await;
            within(billing.commit()).await.unwrap();
            *unread = send(&publisher, self.sent + 25..self.sent + 50, 8).await;
        }
        self.sent += 50;
    }

    /// Kills all brokers at once, and starts them with a program.
    async fn kill_all_and_start(&mut self, program: &Path) {
        for broker in 0..3 {
            self.cluster.kill(broker).await;
        }
        self.cluster.program = program.to_owned();
        for broker in 0..3 {
            self.cluster.start(broker).await;
        }
        self.cluster.until_healthy().await;
        self.check(0).await;
    }

    async fn finish(self, what: &str) -> TestCluster {
        let [durable, quorum] = self.loads;
        let durable = durable.finish().await.unwrap();
        let quorum = quorum.finish().await.unwrap();
        println!("{what}: {durable} durable and {quorum} quorum records, none lost");
        self.cluster
    }
}

/// Expects these records and no gap, and passes over earlier records.
async fn receive_at_least(subscription: &mut Subscription, mut expected: Stored) {
    while !expected.is_empty() {
        expected.remove(&next_number(subscription).await);
    }
}

/// The same as a member of a group.
async fn work_off(client: &Client, stream: &str, mut expected: Stored) {
    let member = open(client.subscribe(stream).start(Start::Earliest).group("workers")).await;
    while !expected.is_empty() {
        let job = next_job(&member).await;
        // Each record fails once, so that the stored state has more than a position.
        if job.attempt() == 1 {
            job.nack_after(Duration::ZERO);
        } else {
            expected.remove(&number_and_attempt(&job).0);
            job.ack();
        }
    }
    within(member.close()).await.unwrap();
}

/// Among three voters a yes needs the answers of both others, whatever their version.
async fn until_may_stop(cluster: &TestCluster, broker: u8) {
    until(
        async || cluster.get(broker, "cluster/may-stop").await,
        |response| response["mayStop"] == true,
    )
    .await;
}

#[tokio::test]
async fn last_release_rolls_forward_and_back_with_held_formats() {
    let Some(released) = released_program(&[]) else {
        return;
    };
    let mut cluster = TestCluster::new();
    cluster.flags.insert("hold-formats-at", LAST_RELEASE.to_owned());
    let current = cluster.program.clone();
    let mut busy = Busy::start(cluster, &released).await;
    for broker in 0..3 {
        busy.replace(broker, &current).await;
        if !busy.cluster.takes_tcp_ports {
            until_transports(&busy.cluster, 0, &[], &[1, 2]).await;
        }
    }
    assert_eq!(finalized_release(&busy.cluster[0]).await, LAST_RELEASE);
    for broker in 0..3 {
        busy.replace(broker, &released).await;
    }
    busy.finish("forward and back").await;
}

#[tokio::test]
async fn last_release_and_this_version_open_what_the_other_left_after_a_kill() {
    let Some(released) = released_program(&[]) else {
        return;
    };
    let cluster = TestCluster::new();
    let current = cluster.program.clone();
    let mut busy = Busy::start(cluster, &released).await;
    busy.check(0).await;
    busy.cluster
        .flags
        .insert("hold-formats-at", LAST_RELEASE.to_owned());
    busy.kill_all_and_start(&current).await;
    busy.cluster.flags.remove("hold-formats-at");
    busy.kill_all_and_start(&released).await;
    busy.finish("two kills").await;
}

#[tokio::test]
async fn last_release_without_a_hold_goes_back_in_the_middle_of_a_roll() {
    let Some(released) = released_program(&[]) else {
        return;
    };
    let cluster = TestCluster::new();
    let current = cluster.program.clone();
    let mut busy = Busy::start(cluster, &released).await;
    busy.check(0).await;
    assert_ne!(finalized_release(&busy.cluster[0]).await, LAST_RELEASE);
    for (broker, program) in [(2, &current), (1, &current), (1, &released), (0, &current)] {
        busy.replace(broker, program).await;
        for broker in 0..3 {
            assert_eq!(finalized_release(&busy.cluster[broker]).await, LAST_RELEASE);
        }
    }
    busy.replace(1, &current).await;
    until_finalized(&busy.cluster[0], CURRENT_RELEASE).await;
    busy.finish("back and forward").await;
}

/// A broker that holds its formats announces the level of that release, so these peers also stand for brokers of 0.6.0.
#[tokio::test]
async fn last_release_with_an_older_hold_stops_a_roll_and_only_a_stopped_cluster_is_raised() {
    let Some(released) = released_program(&[]) else {
        return;
    };
    let mut cluster = TestCluster::new();
    let current = std::mem::replace(&mut cluster.program, released.clone());
    cluster.flags.insert("hold-formats-at", "0.6.0".to_owned());
    let mut cluster = cluster.with_three_brokers().await;
    let load = cluster
        .load("ledger", json!({"class": "quorum", "shards": 3}))
        .await;
    let level_before = finalized_release(&cluster[0]).await;
    let restart = async |cluster: &mut TestCluster, broker, program: &Path, hold: &str| {
        cluster.kill(broker).await;
        cluster.program = program.to_owned();
        cluster.flags.insert("hold-formats-at", hold.to_owned());
        cluster.start(broker).await;
    };
    let refusal = "or holds its formats below that; give the upgraded broker its former release";

    restart(&mut cluster, 2, &current, LAST_RELEASE).await;
    cluster.until_problem(2, "starting", refusal).await;
    let problem = cluster.get(2, "cluster").await["problem"].take();
    assert!(problem.as_str().unwrap().starts_with("broker b"), "{problem}");
    load.until_acks().await.unwrap();
    restart(&mut cluster, 2, &released, "0.6.0").await;
    cluster.until_healthy().await;
    assert_eq!(finalized_release(&cluster[2]).await, level_before);

    // Two new brokers have a majority, but must not lock out the one that still runs.
    for broker in [2, 1] {
        restart(&mut cluster, broker, &current, LAST_RELEASE).await;
    }
    for broker in [1, 2] {
        cluster
            .until_view(broker, |view| view["leader"].is_string())
            .await;
        cluster.until_problem(broker, "starting", refusal).await;
    }
    cluster.kill(0).await;
    until_finalized(&cluster[1], LAST_RELEASE).await;
    cluster.start(0).await;
    cluster.until_healthy().await;
    load.until_acks().await.unwrap();
    println!(
        "an older hold: {} records, none lost",
        load.finish().await.unwrap()
    );
}

#[tokio::test]
async fn last_release_moves_shards_to_a_new_broker_and_takes_them_back() {
    let Some(released) = released_program(&[]) else {
        return;
    };
    let mut cluster = TestCluster::new();
    let current = std::mem::replace(&mut cluster.program, released);
    cluster = cluster.with_three_brokers().await;
    let spec = |class| json!({"class": class, "shards": 4});
    let loads = [
        cluster.load(STREAM, spec("durable")).await,
        cluster.load("ledger", spec("quorum")).await,
    ];
    cluster.program = current;
    cluster.start(3).await;
    cluster
        .until_view(0, |view| {
            let new = &view["brokers"][3];
            view["shardsMoving"] == 0 && new["durableShards"] == 1 && new["copies"] == 3
        })
        .await;
    let drain = format!("{}/drain", cluster.id(3).await);
    cluster
        .until_response(0, Method::PUT, &drain, "catalogueVersion")
        .await;
    cluster
        .until_view(0, |view| view["brokers"][3]["empty"] == true)
        .await;
    for load in loads {
        load.until_acks().await.unwrap();
        println!(
            "there and back: {} records, none lost",
            load.finish().await.unwrap()
        );
    }
}
