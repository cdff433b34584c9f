//! A durable stream survives `kill -9`, a full volume and damage. Conditions and alerts report each of these, and also the loss
//! of the volume. Needs `dev/kube` (FELIX_KUBE names it).

use std::{cell::Cell, ops::Range};

use anyhow::{Context, Result, bail, ensure};
use felix_client::{Client, Delivery, Gap, GapReason, Record, Start};
use felix_e2e::{
    BrokerNode, Kind, Prometheus, QUICK, SLOW, Space, USUAL, alert_expression, await_alert, cluster, poll,
    resync_often, scenario, stream,
};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use serde_json::json;

const CLUSTER: (Kind, &str) = (Kind::Cluster, "demo");
const ORDERS: (Kind, &str) = (Kind::Stream, "orders");
/// The stream that runs into the full volume, and whose log is later unreadable.
const BULK: (Kind, &str) = (Kind::Stream, "bulk");
/// A compacted stream for whose first snapshot the full volume has no space.
const PRICES: (Kind, &str) = (Kind::Stream, "prices");
/// The number of records in `orders`.
const RECORDS: u64 = 200;
/// The record of `orders` that is damaged.
const DAMAGED: u64 = 50;
/// The last record of `bulk`.
const LAST_OF_BULK: &str = "the last record";

#[test]
fn a_durable_stream_keeps_its_records_and_each_fault_is_reported() -> Result<()> {
    scenario("durable", async |space| {
        let prometheus = Prometheus::install(space).await?;
        space.install_operator(&[]).await?;
        space.ready_cluster(&cluster("demo", &json!({})), &[]).await?;
        let spec = json!({ "class": "durable", "ringBytes": "1Mi", "retention": { "age": "1d12h", "bytes": "10Gi" } });
        for name in ["orders", "bulk"] {
            space.apply(Kind::Stream, &stream(name, "demo", &spec)).await?;
            space.await_ready(Kind::Stream, name).await?;
        }
        // The cluster learns of its first durable stream without a resync.
        await_reason(space, CLUSTER, "StorageWritable", ("True", "Writable")).await?;
        resync_often(space).await?;
        let node = BrokerNode::of(space, "demo").await?;

        killed(space, &node).await.context("kill -9")?;
        no_alert(&prometheus).await?;
        full(space, &node, &prometheus).await.context("a full volume")?;
        damaged(space, &node, &prometheus).await.context("damage")?;
        lost(space, &prometheus).await.context("a lost volume")
    })
}

async fn killed(space: &Space, node: &BrokerNode<'_>) -> Result<()> {
    publish(space, 0..RECORDS / 2).await?;
    node.kill_broker().await?;
    publish(space, RECORDS / 2..RECORDS).await?;
    let (numbers, gaps) = read(space).await?;
    eprintln!(
        "durable: after kill -9: {} records, {} gaps",
        numbers.len(),
        gaps.len()
    );
    ensure!(
        numbers.iter().copied().eq(0..RECORDS) && gaps.is_empty(),
        "{numbers:?} {gaps:?}"
    );
    await_reason(space, ORDERS, "Ready", ("True", "Serving")).await
}

async fn no_alert(prometheus: &Prometheus<'_>) -> Result<()> {
    // Without samples every alert is silent.
    for metric in ["felix_log_bytes", "felix_cluster_lost_streams"] {
        poll(metric, QUICK, async || Ok(prometheus.query(metric).await?.pop())).await?;
    }
    for alert in [
        "FelixVolumeNearlyFull",
        "FelixVolumeFull",
        "FelixStreamFillsVolume",
        "FelixCompactionFails",
        "FelixShardsStopped",
        "FelixLogsDamaged",
        "FelixStreamsLost",
    ] {
        await_alert(prometheus, alert, false).await?;
    }
    Ok(())
}

async fn full(space: &Space, node: &BrokerNode<'_>, prometheus: &Prometheus<'_>) -> Result<()> {
    publish_prices(space).await?;
    node.fill_volume(120 << 20).await?;
    await_alert(prometheus, "FelixVolumeNearlyFull", true).await?;
    let largest = format!(
        r#"({}) and on (stream) felix_log_bytes{{stream="prices"}}"#,
        alert_expression("FelixStreamFillsVolume")?
    );
    poll("an alert names the largest stream", QUICK, async || {
        Ok(prometheus.query(&largest).await?.pop())
    })
    .await?;
    await_alert(prometheus, "FelixVolumeFull", false).await?;

    node.fill_volume(4 << 20).await?;
    let client = Client::builder(&space.client_address("demo").await?)
        .ca_pem(space.ca_bundle("demo").await?)
        .server_name("demo")
        .delivery_timeout(SLOW)
        .connect()
        .await?;
    let publisher = client.publisher("bulk").open().await?;
    let was_full = Cell::new(false);
    // The client keeps retrying the refused record, and gets its ack once there is free space.
    let publishing = async {
        let large = vec![7; 256 << 10];
        while !was_full.get() {
            publisher.send(Record::new(large.as_slice())).await?.await?;
        }
        Ok(())
    };
    let watching = async {
        for object in [CLUSTER, BULK] {
            await_reason(space, object, "StorageWritable", ("False", "DiskFull")).await?;
        }
        await_alert(prometheus, "FelixVolumeFull", true).await?;
        await_alert(prometheus, "FelixCompactionFails", true).await?;
        ensure!(read(space).await?.1.is_empty(), "a reader got a gap");
        was_full.set(true);
        node.free_volume().await
    };
    tokio::try_join!(publishing, watching)?;

    await_reason(space, CLUSTER, "StorageWritable", ("True", "Writable")).await?;
    await_reason(space, BULK, "Ready", ("True", "Serving")).await?;
    let receipt = publisher.send(Record::new("there is room again")).await?.await?;
    eprintln!("durable: published again, at offset {}", receipt.offset);
    client.close().await;
    await_alert(prometheus, "FelixVolumeNearlyFull", false).await
}

/// Publishes too little for a round to be due. A full volume gets one earlier, as soon as the short retention has closed the segment.
async fn publish_prices(space: &Space) -> Result<()> {
    let spec = json!({ "class": "durable", "compacted": true, "retention": { "age": "1m" } });
    space
        .apply(Kind::Stream, &stream(PRICES.1, "demo", &spec))
        .await?;
    space.await_ready(Kind::Stream, PRICES.1).await?;
    let client = space.connect("demo").await?;
    let publisher = client.publisher(PRICES.1).open().await?;
    let value = vec![7; 100_000];
    for key in ["tea", "beer", "beer", "beer", "beer", "beer"] {
        publisher
            .send(Record::new(value.as_slice()).key(key))
            .await?
            .await?;
    }
    client.close().await;
    Ok(())
}

async fn damaged(space: &Space, node: &BrokerNode<'_>, prometheus: &Prometheus<'_>) -> Result<()> {
    // A start begins a new shared file. Without large records beside it, the next stop settles this one in a segment's file.
    while_stopped(space, async || Ok(())).await?;
    let client = space.connect("demo").await?;
    let publisher = client.publisher(BULK.1).open().await?;
    publisher.send(Record::new(LAST_OF_BULK)).await?.await?;
    client.close().await;
    // After a clean stop, neither the ring nor the journal has an intact copy of the record.
    while_stopped(space, async || {
        node.damage(&value(DAMAGED)).await?;
        node.make_unreadable(LAST_OF_BULK).await
    })
    .await?;
    let (numbers, gaps) = read(space).await?;
    let [gap] = gaps.as_slice() else {
        bail!("expected one gap: {gaps:?}")
    };
    eprintln!(
        "durable: after a changed byte: {} records, and {gap}",
        numbers.len()
    );
    ensure!(gap.reason == GapReason::Damaged, "{gap}");
    ensure!(
        numbers
            .iter()
            .copied()
            .eq((0..RECORDS).filter(|number| *number != DAMAGED)),
        "{numbers:?}"
    );
    for object in [CLUSTER, ORDERS] {
        await_reason(space, object, "LogsIntact", ("False", "Damaged")).await?;
    }
    for object in [CLUSTER, BULK] {
        await_reason(space, object, "StorageWritable", ("False", "LogUnreadable")).await?;
    }
    await_alert(prometheus, "FelixLogsDamaged", true).await?;
    await_alert(prometheus, "FelixShardsStopped", true).await
}

async fn lost(space: &Space, prometheus: &Prometheus<'_>) -> Result<()> {
    let claims = space.api::<PersistentVolumeClaim>();
    while_stopped(space, async || {
        space.delete_and_await(&claims, "data-demo-broker-0").await
    })
    .await?;
    await_alert(prometheus, "FelixStreamsLost", true).await?;
    for (kind, name) in [ORDERS, BULK, PRICES] {
        await_reason(space, (kind, name), "RecordsKept", ("False", "RecordsLost")).await?;
        let stream = space.felix(kind).get(name).await?;
        let accept = json!({ "felix.dev/accept-loss": stream.data["status"]["lostIncarnation"] });
        space
            .patch(kind, name, &json!({ "metadata": { "annotations": accept } }))
            .await?;
        await_reason(space, (kind, name), "Ready", ("True", "Serving")).await?;
    }
    await_alert(prometheus, "FelixStreamsLost", false).await
}

async fn await_reason(
    space: &Space,
    object: (Kind, &str),
    condition: &str,
    (status, reason): (&str, &str),
) -> Result<()> {
    space
        .await_condition(object, condition, (status, Some(reason)), USUAL)
        .await?;
    eprintln!("durable: {} has {condition}={status} ({reason})", object.1);
    Ok(())
}

async fn while_stopped(space: &Space, meanwhile: impl AsyncFnOnce() -> Result<()>) -> Result<()> {
    let scale = async |replicas: u32| {
        space
            .patch(
                Kind::Cluster,
                "demo",
                &json!({ "spec": { "replicas": replicas } }),
            )
            .await
    };
    scale(0).await?;
    await_reason(space, CLUSTER, "Ready", ("False", "Stopped")).await?;
    meanwhile().await?;
    scale(1).await?;
    space.await_ready(Kind::Cluster, "demo").await.map(drop)
}

fn value(number: u64) -> String {
    format!("order {number:04}")
}

/// Each record waits for its ack, and so is a batch of its own.
async fn publish(space: &Space, numbers: Range<u64>) -> Result<()> {
    let client = space.connect("demo").await?;
    let publisher = client.publisher("orders").open().await?;
    for number in numbers {
        publisher.send(Record::new(value(number).as_str())).await?.await?;
    }
    client.close().await;
    Ok(())
}

/// Reads `orders` from its beginning to its last record, and returns the numbers of the records, and the gaps.
async fn read(space: &Space) -> Result<(Vec<u64>, Vec<Gap>)> {
    let client = space.connect("demo").await?;
    let mut orders = client.subscribe("orders").start(Start::Earliest).open().await?;
    let mut numbers = Vec::new();
    let mut gaps = Vec::new();
    while numbers.last() != Some(&(RECORDS - 1)) {
        let next = tokio::time::timeout(QUICK, orders.next()).await;
        match next.with_context(|| format!("nothing follows {numbers:?} {gaps:?}"))?? {
            Some(Delivery::Record(record)) => numbers.push(
                str::from_utf8(&record.value)?
                    .trim_start_matches("order ")
                    .parse()?,
            ),
            Some(Delivery::Gap(gap)) => gaps.push(gap),
            None => bail!("the subscription ended"),
        }
    }
    client.close().await;
    Ok((numbers, gaps))
}
