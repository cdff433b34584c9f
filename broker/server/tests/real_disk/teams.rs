//! One team floods each kind of stream on small volumes, while a broker is killed and comes back. Another team is never refused.

use std::{
    future::ready,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::UNIX_EPOCH,
};

use felix_access::testing::TestKey;
use felix_client::{Client, Publisher, Record};
use futures::future::join_all;
use hyper::Method;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::{
    machines::Machines,
    support::{metric, numbered, publish_with, within},
    test_cluster::{TestCluster, until},
};

const KEY: TestKey = TestKey("teams");
const VOLUME_BYTES: u64 = 384 << 20;
const LIMIT: u64 = 8 << 20;
const VALUE_BYTES: usize = 128 << 10;
/// In each phase, the stream with a retention takes more than it is charged.
const RECORDS_PER_PHASE: u64 = 256;

fn flooded_streams() -> [(&'static str, Value); 7] {
    let retention = json!({"bytes": LIMIT});
    [
        (
            "noisy.retained",
            json!({"class": "quorum", "retention": retention}),
        ),
        ("noisy.endless", json!({"class": "quorum"})),
        (
            "noisy.history",
            json!({"class": "quorum", "compaction": {}, "retention": {"ageSeconds": 3600}}),
        ),
        (
            "noisy.table",
            json!({"class": "quorum", "compaction": {}, "retention": {"bytes": 1 << 20}}),
        ),
        (
            "noisy.durable-retained",
            json!({"class": "durable", "retention": retention}),
        ),
        ("noisy.durable-endless", json!({"class": "durable"})),
        ("noisy.memory", json!({"ringBytes": LIMIT})),
    ]
}

async fn put(cluster: &TestCluster, path: &str, body: Value) -> Value {
    cluster.change(0, Method::PUT, path, Some(body)).await.1
}

async fn add_teams(cluster: &TestCluster) {
    let kubernetes = json!({"issuer": "https://kubernetes.test", "audience": "felix", "keys": [KEY.jwk()]});
    put(
        cluster,
        "authentication",
        json!({"spec": {"type": "token", "kubernetes": kubernetes}}),
    )
    .await;
    let budget = json!({"diskBytes": 1_u64 << 40, "memoryBytes": LIMIT, "shards": 16});
    let team = json!({"budget": budget, "defaultMaxBytes": LIMIT});
    put(
        cluster,
        "teams",
        json!({"spec": {"teams": {"noisy": team, "calm": team}}}),
    )
    .await;
}

async fn client_of(cluster: &TestCluster, broker: u8, team: &str) -> Client {
    let subject = format!("system:serviceaccount:{team}:app");
    let expiry = UNIX_EPOCH.elapsed().unwrap().as_secs() + 3600;
    let token =
        KEY.sign(&json!({"iss": "https://kubernetes.test", "aud": ["felix"], "sub": subject, "exp": expiry}));
    let builder = cluster[broker]
        .client_builder()
        .token_from(move || ready(Ok::<_, String>(token.clone())));
    within(builder.connect()).await.unwrap()
}

/// Publishes new keys without end, and counts those that are stored.
async fn flood(publisher: Publisher, stored: Arc<AtomicU64>) {
    for round in 0..u64::MAX {
        let mut acks = Vec::new();
        for number in 32 * round..32 * (round + 1) {
            let record = Record::new(numbered(number, VALUE_BYTES)).key(numbered(number, 8));
            acks.extend(publisher.send(record).await);
        }
        stored.fetch_add(join_all(acks).await.iter().flatten().count() as u64, Relaxed);
        tokio::task::yield_now().await;
    }
}

/// The calm team publishes until the flood has gone on for a phase. Meanwhile no volume is full, and no log outgrows its charge.
async fn watch(cluster: &TestCluster, brokers: &[u8], calm: &Publisher, stored: &AtomicU64) {
    let check = async || {
        publish_with(calm, 0..4, 10_000).await;
        for broker in brokers {
            let text = cluster[*broker].metrics_text().await;
            assert_eq!(metric(&text, "felix_volume_full"), Some(0));
            for (name, spec) in flooded_streams() {
                let bytes = metric(&text, &format!(r#"felix_log_bytes{{stream="{name}"}}"#)).unwrap_or(0);
                let logs = if spec["compaction"].is_null() { 1 } else { 2 };
                assert!(
                    bytes <= logs * felix_admin::log_charge(LIMIT),
                    "{name} has {bytes} bytes at broker {broker}"
                );
            }
        }
        stored.load(Relaxed)
    };
    let goal = stored.load(Relaxed) + RECORDS_PER_PHASE;
    while stored.load(Relaxed) < goal {
        let before = stored.load(Relaxed);
        until(&check, |now| *now > before).await;
    }
    for name in ["noisy.endless", "noisy.history", "noisy.table"] {
        let path = format!("streams/{name}");
        until(
            async || cluster.get(brokers[0], &path).await,
            |found| found["stream"]["storage"]["fullShards"] == json!([0]),
        )
        .await;
    }
    check().await;
}

#[tokio::test]
async fn a_team_that_floods_through_a_failover_harms_only_itself() {
    let mut machines = Machines::start(VOLUME_BYTES).await;
    let cluster = &mut machines.cluster;
    add_teams(cluster).await;
    let retained =
        |team: &str, bytes: u64| json!({"class": "quorum", "team": team, "retention": {"bytes": bytes}});
    cluster
        .put_stream(0, "calm.orders", retained("calm", LIMIT))
        .await;
    for (name, mut spec) in flooded_streams() {
        spec["team"] = json!("noisy");
        cluster.put_stream(0, name, spec).await;
    }
    let large = json!({"owner": "test", "spec": retained("noisy", machines.disks[0].bytes() / 2)});
    assert_eq!(put(cluster, "streams/noisy.large", large).await["code"], "NoRoom");

    let killed = cluster.leaders(0, "noisy.table").await[0];
    let others = [(killed + 1) % 3, (killed + 2) % 3];
    let noisy = client_of(cluster, others[0], "noisy").await;
    let calm = client_of(cluster, others[1], "calm").await;
    let orders = within(calm.publisher("calm.orders").open()).await.unwrap();
    let stored = flooded_streams().map(|_| Arc::new(AtomicU64::new(0)));
    let mut floods = JoinSet::new();
    for ((name, _), stored) in flooded_streams().into_iter().zip(&stored) {
        floods.spawn(flood(
            within(noisy.publisher(name).open()).await.unwrap(),
            Arc::clone(stored),
        ));
    }
    watch(cluster, &[0, 1, 2], &orders, &stored[0]).await;
    cluster.kill(killed).await;
    watch(cluster, &others, &orders, &stored[0]).await;
    cluster.start(killed).await;
    watch(cluster, &[0, 1, 2], &orders, &stored[0]).await;
    println!("records stored in each flooded stream: {stored:?}");
}
