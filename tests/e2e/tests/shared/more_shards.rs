//! Under a load that checks the order of each key, three brokers become five, a FelixStream gets more shards, and a broker is killed
//! meanwhile. Needs `dev/kube` (FELIX_KUBE names it).

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use felix_e2e::{BrokerNode, Kind, SLOW, Space, USUAL, await_object, cluster, poll, scenario_within, stream};
use felix_load::KeyedLoad;
use kube::api::DynamicObject;
use serde_json::json;

use crate::three_brokers::settled;

const BROKERS: usize = 5;
const SHARDS: u32 = 12;
/// The time between two records of a key. Five brokers of a debug build miss their heartbeats under a heavier load.
const INTERVAL: Duration = Duration::from_millis(250);

#[test]
fn a_stream_grows_onto_new_brokers_and_keeps_each_key_in_order() -> Result<()> {
    scenario_within("more-shards", Duration::from_secs(25 * 60), async |space| {
        space.install_operator(&[]).await?;
        let orders = json!({ "class": "quorum", "shards": 3 });
        let three = cluster("demo", &json!({ "replicas": 3 }));
        space
            .ready_cluster(&three, &[stream("orders", "demo", &orders)])
            .await?;
        settled(space).await?;
        let load = KeyedLoad::start(space.client_of("demo").await?, "orders", SHARDS, INTERVAL).await?;
        a_wrong_count_can_be_taken_back(space).await?;

        grow_while_a_broker_dies(space).await?;
        let used = load.until_records_flow().await?;
        ensure!(used == SHARDS as usize, "the publisher uses {used} shards");
        let led = await_leaders(space).await?;
        let records = load.finish().await?;
        eprintln!(
            "more-shards: all {records} records are there, once and in the order of their keys; the brokers lead {led:?} shards"
        );

        let refusal = set_shards(space, "orders", 3).await.err();
        let refusal = refusal.context("fewer shards were accepted")?;
        ensure!(refusal.to_string().contains("status.shards"), "{refusal}");
        a_memory_stream_needs_consent(space).await
    })
}

async fn a_wrong_count_can_be_taken_back(space: &Space) -> Result<()> {
    set_shards(space, "orders", 10).await?;
    await_not_ready(space, "orders", "GrowthRefused").await?;
    set_shards(space, "orders", 3).await?;
    await_shards(space, "orders", 3).await
}

async fn grow_while_a_broker_dies(space: &Space) -> Result<()> {
    let node = BrokerNode::of(space, "demo").await?;
    let five = json!({ "spec": { "replicas": BROKERS } });
    space.patch(Kind::Cluster, "demo", &five).await?;
    set_shards(space, "orders", SHARDS).await?;
    // The growth begins when the new brokers have joined. The kill then meets the cuts, the first elections, or the moves.
    await_object(
        &space.felix(Kind::Stream),
        "orders",
        "the growth has begun",
        SLOW,
        |stream| (stream?.data["status"]["shards"] == SHARDS).then_some(()),
    )
    .await?;
    node.kill_broker().await?;
    await_shards(space, "orders", SHARDS).await
}

/// Waits until each broker leads shards of the stream, and returns how many.
async fn await_leaders(space: &Space) -> Result<Vec<f64>> {
    settled(space).await?;
    poll("each broker leads shards of the stream", USUAL, async || {
        let led = shards_led(space).await?;
        let are_all_led = led.iter().sum::<f64>() == f64::from(SHARDS);
        ensure!(are_all_led && !led.contains(&0.0), "they lead {led:?}");
        Ok(Some(led))
    })
    .await
}

async fn a_memory_stream_needs_consent(space: &Space) -> Result<()> {
    let prices = stream("prices", "demo", &json!({ "ringBytes": "8Mi" }));
    space.apply(Kind::Stream, &prices).await?;
    await_shards(space, "prices", 1).await?;
    set_shards(space, "prices", 2).await?;
    await_not_ready(space, "prices", "ConsentRequired").await?;
    let consent = json!({ "metadata": { "annotations": { "felix.dev/discard-records-for-shards": "2" } } });
    space.patch(Kind::Stream, "prices", &consent).await?;
    await_shards(space, "prices", 2).await
}

async fn set_shards(space: &Space, stream: &str, shards: u32) -> kube::Result<DynamicObject> {
    space
        .patch(Kind::Stream, stream, &json!({ "spec": { "shards": shards } }))
        .await
}

async fn await_shards(space: &Space, stream: &str, shards: u32) -> Result<()> {
    let ready = space.await_ready(Kind::Stream, stream).await?;
    let status = &ready.data["status"];
    ensure!(status["shards"] == shards, "{stream} is ready with {status}");
    Ok(())
}

async fn await_not_ready(space: &Space, stream: &str, reason: &str) -> Result<()> {
    let refused = ("False", Some(reason));
    space
        .await_condition((Kind::Stream, stream), "Ready", refused, USUAL)
        .await
        .map(drop)
}

async fn shards_led(space: &Space) -> Result<Vec<f64>> {
    let mut counts = Vec::new();
    for pod in (0..BROKERS).map(|ordinal| format!("demo-broker-{ordinal}")) {
        let samples = space.scrape(&pod, 8080).await?;
        let count = samples.value("felix_stream_shards_led", &[("stream", "orders")]);
        counts.push(count.with_context(|| format!("{pod} does not know the stream"))?);
    }
    Ok(counts)
}
