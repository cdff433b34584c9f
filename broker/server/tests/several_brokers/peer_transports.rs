//! Records travel between brokers over TCP, and over UDP while that fails. Heartbeats and votes depend on UDP alone.

use std::time::{Duration, Instant};

use felix_load::Load;
use futures::{StreamExt, future::join_all, stream::FuturesUnordered};
use serde_json::json;

use super::{
    bad_disks::changes_of_leader,
    proxied::{Proxied, Tcp},
    records::{publisher, send},
    test_cluster::{PEER_PORT, TestCluster, until},
};
use crate::{
    bad_tcp_sockets::{bad_inputs, until_closed},
    support::{STREAM, metric, within},
};

const FALLBACKS: &str = "felix_peer_tcp_fallbacks_total";
const RECORD_BYTES: usize = 20_000;

/// Waits until a broker says, in its metrics and in its admin API, that it uses UDP for these peers and TCP for those.
pub(super) async fn until_transports(cluster: &TestCluster, number: u8, over_udp: &[u8], over_tcp: &[u8]) {
    for (transport, peers) in [("udp", over_udp), ("tcp", over_tcp)] {
        for peer in peers {
            let series = format!("felix_peer_transport{{peer=\"b{peer}\",transport=\"{transport}\"}}");
            let value = async || (&series, metric(&cluster[number].metrics_text().await, &series));
            until(value, |(_, value)| *value == Some(1)).await;
        }
    }
    let names: Vec<_> = over_udp.iter().map(|peer| format!("b{peer}")).collect();
    let names = json!((!names.is_empty()).then_some(names));
    until(
        async || cluster.get(number, "broker").await,
        |broker| broker["peersOverUdp"] == names,
    )
    .await;
}

async fn until_all_links(cluster: &TestCluster, use_tcp: bool) {
    for (number, peers) in [(0, [1, 2]), (1, [0, 2]), (2, [0, 1])] {
        let (over_udp, over_tcp) = peers.split_at(if use_tcp { 0 } else { 2 });
        until_transports(cluster, number, over_udp, over_tcp).await;
    }
}

async fn quorum_load(cluster: &TestCluster) -> Load {
    let load = cluster
        .load(STREAM, json!({"class": "quorum", "shards": 6}))
        .await;
    cluster.stable_leaders(STREAM).await;
    load.until_acks().await.unwrap();
    load.take_pauses();
    load
}

async fn longest_pause(load: &Load) -> Duration {
    load.until_acks().await.unwrap();
    load.until_read().await.unwrap();
    load.take_pauses().into_values().max().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_take_udp_without_an_election_while_tcp_stalls_or_is_closed() {
    let proxied = Proxied::with_three_brokers(Tcp::Passes).await;
    let cluster = &proxied.cluster;
    let load = quorum_load(cluster).await;
    let changes = changes_of_leader(cluster).await;
    for fault in [Tcp::Stalls, Tcp::IsClosed] {
        // A link may also fall back because the machine has stalled. So both links are seen on TCP after the counter is read.
        let fallbacks = cluster.metric(0, FALLBACKS).await;
        until_all_links(cluster, true).await;
        proxied.set_tcp(fault);
        let pause = longest_pause(&load).await;
        println!("TCP {fault:?}: {pause:.2?} without acks");
        assert!(
            pause < Duration::from_secs(4),
            "only QUIC's idle timeout has noticed"
        );
        until_all_links(cluster, false).await;
        assert!(cluster.metric(0, FALLBACKS).await >= fallbacks + 2);
        proxied.set_tcp(Tcp::Passes);
        until_all_links(cluster, true).await;
        println!("TCP is back: {:.2?} without acks", longest_pause(&load).await);
    }
    assert_eq!(changes_of_leader(cluster).await, changes);
    load.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_test_a_leader_without_udp_resigns_and_is_replaced_whether_tcp_works_or_not() {
    let proxied = Proxied::with_three_brokers(Tcp::Passes).await;
    let cluster = &proxied.cluster;
    let load = quorum_load(cluster).await;
    for tcp in [Tcp::Passes, Tcp::Stalls] {
        cluster.until_balanced(STREAM).await;
        until_all_links(cluster, true).await;
        load.take_pauses();
        proxied.set_tcp(tcp);
        proxied.cut_udp_of(Some(2));
        cluster.until_metric(2, "felix_quorum_leaders", 0).await;
        println!(
            "no UDP, TCP {tcp:?}: {:.2?} without acks",
            longest_pause(&load).await
        );
        assert!(!cluster.leaders(0, STREAM).await.contains(&2));
        proxied.cut_udp_of(None);
    }
    load.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn once_tcp_answers_it_carries_records_catching_up_and_moves() {
    let mut proxied = Proxied::with_three_brokers(Tcp::Stalls).await;
    for class in ["quorum", "durable"] {
        let spec = json!({"class": class, "shards": 4});
        proxied.cluster.put_stream(0, class, spec).await;
    }
    let client = proxied.cluster[0].client().await;
    let quorum = publisher(&client, "quorum").await;
    send(&quorum, 0..10, 8).await;
    until_all_links(&proxied.cluster, false).await;
    assert_eq!(proxied.cluster.metric(0, FALLBACKS).await, 0);
    proxied.set_tcp(Tcp::Passes);
    until_all_links(&proxied.cluster, true).await;

    let before = proxied.tcp_bytes();
    send(&quorum, 10..110, RECORD_BYTES).await;
    assert!(proxied.tcp_bytes() - before >= 100 * RECORD_BYTES);

    // The new broker gets a quarter of the durable stream, and three quarters of the other. Without either, TCP would carry too little.
    send(&publisher(&client, "durable").await, 0..400, RECORD_BYTES).await;
    let before = proxied.tcp_bytes();
    proxied.start(3).await;
    let has_its_shards = |view: &serde_json::Value| {
        let new = &view["brokers"][3];
        view["shardsMoving"] == 0 && new["durableShards"] == 1 && new["copies"] == 3
    };
    proxied.cluster.until_view(0, has_its_shards).await;
    let moved = proxied.tcp_bytes() - before;
    assert!(moved >= 170 * RECORD_BYTES, "{moved}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_test_the_responses_of_followers_take_tcp() {
    /// Those of about a hundred records. The pings of idle connections would take minutes for that.
    const RESPONSE_BYTES: usize = 30_000;
    let proxied = Proxied::with_three_brokers(Tcp::Passes).await;
    let cluster = &proxied.cluster;
    cluster.put_stream(0, STREAM, json!({"class": "quorum"})).await;
    let leader = cluster.stable_leaders(STREAM).await[0];
    let publisher = publisher(&cluster[leader].client().await, STREAM).await;
    until_all_links(cluster, true).await;
    let before = proxied.tcp_bytes_to(leader);
    let mut records = 0;
    while proxied.tcp_bytes_to(leader) - before < RESPONSE_BYTES {
        assert!(records < 1000, "the leader gets no responses over TCP");
        send(&publisher, records..records + 1, 8).await;
        records += 1;
    }
}

#[tokio::test]
async fn a_broker_whose_tcp_port_is_taken_gets_its_records_over_udp() {
    let mut cluster = TestCluster::new();
    cluster.takes_tcp_ports = false;
    cluster.take_tcp_port(2);
    let mut cluster = cluster.with_three_brokers().await;
    let load = quorum_load(&cluster).await;
    until_transports(&cluster, 0, &[2], &[1]).await;
    until_transports(&cluster, 2, &[], &[0, 1]).await;
    // Now each ack needs that broker.
    cluster.kill(1).await;
    load.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sockets_that_are_silent_slow_or_foreign_are_closed_and_lock_no_peer_out() {
    let mut cluster = TestCluster::new();
    cluster.takes_tcp_ports = false;
    let mut cluster = cluster.with_three_brokers().await;
    let port = cluster.address(0, PEER_PORT);
    within(join_all(bad_inputs().map(|input| until_closed(port, input)))).await;

    // All but 16 are displaced before any meets the timeout.
    let silent = || until_closed(port, Default::default());
    let began = Instant::now();
    let mut sockets: FuturesUnordered<_> = (0..100).map(|_| silent()).collect();
    within(sockets.by_ref().take(84).count()).await;
    assert!(began.elapsed() < Duration::from_secs(5));

    let flood = async {
        while sockets.next().await.is_some() {
            while sockets.len() < 16 {
                sockets.push(silent());
            }
        }
    };
    let rejoin = async {
        cluster.kill(1).await;
        cluster.start(1).await;
        until_transports(&cluster, 1, &[], &[0, 2]).await;
    };
    tokio::select! {
        () = flood => panic!("the flood has ended"),
        () = rejoin => {}
    }
}

/// The seconds of processor time of each thread that replicates.
#[cfg(target_os = "linux")]
fn thread_seconds(cluster: &TestCluster, number: u8) -> std::collections::BTreeMap<String, f64> {
    let threads = std::fs::read_dir(format!("/proc/{}/task", cluster[number].id())).unwrap();
    let seconds = |thread: std::fs::DirEntry| {
        let read = |file| std::fs::read_to_string(thread.path().join(file)).ok();
        let name = read("comm")?.trim().to_owned();
        let nanos: f64 = read("schedstat")?.split(' ').next()?.parse().ok()?;
        (name == "felix-peers" || name.starts_with("felix-records")).then_some((name, nanos / 1e9))
    };
    threads.flatten().filter_map(seconds).collect()
}

/// It prints the share of each thread. With `LONG=1` it publishes 1 GB.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn slow_test_with_16_busy_shards_no_thread_carries_most_of_the_replication() {
    let mut cluster = TestCluster::new();
    cluster.takes_tcp_ports = false;
    let cluster = cluster.with_three_brokers().await;
    cluster
        .put_stream(0, STREAM, json!({"class": "quorum", "shards": 16}))
        .await;
    cluster.stable_leaders(STREAM).await;
    until_all_links(&cluster, true).await;
    let publisher = publisher(&cluster[0].client().await, STREAM).await;
    let before = [0, 1, 2].map(|number| thread_seconds(&cluster, number));
    let records = if std::env::var_os("LONG").is_some() {
        50_000
    } else {
        2000
    };
    send(&publisher, 0..records, RECORD_BYTES).await;
    for (number, before) in (0..).zip(before) {
        let mut used = thread_seconds(&cluster, number);
        used.iter_mut()
            .for_each(|(name, seconds)| *seconds -= before[name]);
        let all: f64 = used.values().sum();
        for (name, seconds) in &used {
            println!(
                "broker {number}, {name}: {seconds:.2} s, {:.2} of its replication",
                seconds / all
            );
        }
        assert!(all > 0.0 && used.values().all(|seconds| *seconds <= 0.6 * all));
    }
}
