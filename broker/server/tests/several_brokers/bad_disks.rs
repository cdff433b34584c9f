//! Slow disks and busy processors cause no failover, and a slow follower delays nobody. A disk that hangs or fails gives up its
//! shards. With `LONG=1` the tests run longer and hold the brokers to the promised times.

use std::{
    env, hint,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use felix_load::{Load, Pace, Times};
use serde_json::json;

use super::test_cluster::{Syncs, TestCluster, until};
use crate::support::STREAM;

fn is_long() -> bool {
    env::var_os("LONG").is_some()
}

async fn three_brokers_under_load() -> (TestCluster, Load) {
    let cluster = TestCluster::new().with_faulty_disks().with_three_brokers().await;
    let shards = if is_long() { 24 } else { 3 };
    let load = cluster
        .load(STREAM, json!({"class": "quorum", "shards": shards}))
        .await;
    cluster.stable_leaders(STREAM).await;
    load.until_acks().await.unwrap();
    load.take_pauses();
    (cluster, load)
}

/// Lets the load run for at least this time.
async fn run_for(load: &Load, seconds: u64) {
    let began = Instant::now();
    while began.elapsed().as_secs() < seconds {
        load.until_acks().await.unwrap();
    }
}

pub(super) async fn changes_of_leader(cluster: &TestCluster) -> u64 {
    let mut changes = 0;
    for broker in 0..3 {
        changes += cluster.metric(broker, "felix_failovers_total").await;
        changes += cluster.metric(broker, "felix_handovers_total").await;
    }
    changes
}

/// Keeps each processor busy with this number of threads until the result is dropped.
fn fill_processors(threads: usize) -> Arc<()> {
    let goes_on = Arc::new(());
    for _ in 0..threads * thread::available_parallelism().unwrap().get() {
        let goes_on = Arc::downgrade(&goes_on);
        thread::spawn(move || {
            while goes_on.strong_count() > 0 {
                hint::black_box(());
            }
        });
    }
    goes_on
}

#[tokio::test]
async fn slow_test_full_processors_and_slow_syncs_cause_no_failover_and_prevent_none() {
    let (mut cluster, load) = three_brokers_under_load().await;
    let before = changes_of_leader(&cluster).await;
    (0..3).for_each(|broker| cluster.set_syncs(broker, Syncs::Slow(Duration::from_secs(1))));
    // Even the short form outlasts the 5 s after which a disk counts as hanging.
    let (threads, parts, seconds) = if is_long() { (4, 10, 60) } else { (1, 1, 7) };
    let busy = fill_processors(threads);
    for part in 1..=parts {
        run_for(&load, seconds).await;
        let changes = changes_of_leader(&cluster).await - before;
        println!(
            "{} s of full processors and syncs of 1 s: {changes} changes of leader; acks: {}",
            part * seconds,
            load.take_latencies()
        );
        assert_eq!(changes, 0);
    }
    drop(busy);
    cluster.kill(2).await;
    load.until_acks().await.unwrap();
    let pause = load.take_pauses().into_values().max().unwrap();
    println!("a broker killed while syncs take 1 s: {pause:.2?} without acks");
    (0..3).for_each(|broker| cluster.set_syncs(broker, Syncs::Normal));
    load.finish().await.unwrap();
    // The zeros above would also come from a counter that never counts.
    for series in [
        "felix_failovers_total",
        "felix_failover_seconds_count",
        "felix_catalogue_leader",
    ] {
        until(
            async || {
                (
                    series,
                    cluster.metric(0, series).await + cluster.metric(1, series).await,
                )
            },
            |(_, sum)| *sum > 0,
        )
        .await;
    }
}

async fn shards_leave_a_disk(syncs: Syncs) {
    let (mut cluster, load) = three_brokers_under_load().await;
    let mut pauses = Times::default();
    for round in 0..if is_long() { 6 } else { 1 } {
        let broker = round % 3;
        let other = (round + 1) % 3;
        cluster.set_syncs(broker, syncs);
        load.until_acks().await.unwrap();
        until(
            async || cluster.leaders(other, STREAM).await,
            |leaders| !leaders.contains(&broker),
        )
        .await;
        load.until_acks().await.unwrap();
        load.until_read().await.unwrap();
        cluster.set_syncs(broker, Syncs::Normal);
        if matches!(syncs, Syncs::Fail) {
            // Only a start finds out what a failed sync has left on the disk.
            cluster.kill(broker).await;
            cluster.start(broker).await;
        }
        cluster.until_balanced(STREAM).await;
        load.until_acks().await.unwrap();
        pauses.extend(load.take_pauses().into_values().max());
    }
    let records = load.finish().await.unwrap();
    println!("syncs of a leader: {syncs:?}; {records} records; the slowest shard without acks: {pauses}");
    assert!(!is_long() || pauses.percentile(100) < Duration::from_secs(8));
}

#[tokio::test]
async fn a_leader_whose_disk_hangs_transfers_leadership() {
    shards_leave_a_disk(Syncs::Hang).await;
}

#[tokio::test]
async fn a_leader_whose_sync_fails_transfers_leadership() {
    shards_leave_a_disk(Syncs::Fail).await;
}

#[tokio::test]
async fn a_slow_or_dead_follower_delays_nobody() {
    let mut cluster = TestCluster::new().with_faulty_disks().with_three_brokers().await;
    cluster.put_stream(0, STREAM, json!({"class": "quorum"})).await;
    let leader = cluster.stable_leaders(STREAM).await[0];
    let pace = Pace {
        interval: Duration::from_millis(if is_long() { 2 } else { 20 }),
        bytes: 256,
        ..Pace::default()
    };
    let load = Load::connect(&[cluster[leader].client_builder()], &[STREAM], pace)
        .await
        .unwrap();
    let (rounds, seconds) = if is_long() { (10, 3) } else { (1, 1) };
    let measure = async || {
        load.take_latencies();
        run_for(&load, seconds).await;
        load.take_latencies()
    };
    // The three cases alternate, so that a change of the machine's speed hits all alike.
    let [mut healthy, mut slow, mut dead] = <[Times; 3]>::default();
    for round in 0..rounds {
        let follower = (leader + 1 + round % 2) % 3;
        healthy.append(measure().await);
        cluster.set_syncs(follower, Syncs::Slow(Duration::from_millis(500)));
        slow.append(measure().await);
        // Acks that waited for this follower would now never come.
        cluster.set_syncs(follower, Syncs::Hang);
        load.until_acks().await.unwrap();
        cluster.kill(follower).await;
        dead.append(measure().await);
        cluster.set_syncs(follower, Syncs::Normal);
        cluster.start(follower).await;
        cluster.until_fully_replicated().await;
    }
    load.finish().await.unwrap();
    println!("acks with healthy followers: {healthy}");
    let ratios = [("syncs of 500 ms at a follower", slow), ("a dead follower", dead)].map(|(case, times)| {
        let ratio = times.percentile(99).div_duration_f64(healthy.percentile(99));
        println!("acks with {case}: {times}; p99 is {ratio:.2} times as long");
        ratio
    });
    assert!(!is_long() || ratios.iter().all(|ratio| *ratio <= 1.2));
}
