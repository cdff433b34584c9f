//! One team asks for too much, and then floods each kind of stream while a broker is killed. The other team keeps publishing.

use std::{
    cell::Cell,
    hash::{BuildHasher, RandomState},
    time::Duration,
};

use anyhow::{Result, ensure};
use felix_client::{Client, Record, Start};
use felix_e2e::{BrokerNode, Kind, Prometheus, USUAL, await_alert, check_dashboards, poll};
use futures::future::try_join_all;
use serde_json::json;

use super::{Platform, tenant::Tenant};

/// Free bytes on the volume of the first broker.
const FREE_BYTES: u64 = 152 << 20;
const RECORD_BYTES: usize = 256 << 10;
/// Twice this number of records is more than `FREE_BYTES`.
const HALF: u64 = 320;
/// The FelixStreams that refuse records at the team's default size.
const FILLING: [&str; 3] = ["quorum", "durable", "compacted"];
const TOPICS: [&str; 2] = ["topic", "changelog"];
const PUBLISH_INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn check(platform: &Platform<'_>) -> Result<()> {
    let Platform {
        home, shop, reports, ..
    } = platform;
    let prometheus = Prometheus::install(home).await?;
    reports
        .declare("steady", json!({ "class": "quorum", "shards": 3 }), "Serving")
        .await?;
    ask_for_too_much(shop).await?;
    create_each_kind(shop).await?;
    await_alert(&prometheus, "FelixShardNearlyFull", false).await?;
    let node = BrokerNode::of(home, "demo").await?;
    node.fill_volume(FREE_BYTES).await?;

    let is_over = Cell::new(false);
    let flooding = async {
        flood(shop, &node, &prometheus).await?;
        is_over.set(true);
        Ok(())
    };
    tokio::try_join!(flooding, publish_steadily(reports, &is_over))?;
    let full = prometheus.query("max_over_time(felix_volume_full[1h])").await?;
    ensure!(
        full.len() >= 3 && full.iter().all(|sample| sample.value == 0.0),
        "a volume was full: {full:?}"
    );
    home.await_condition((Kind::Cluster, "demo"), "StorageWritable", ("True", None), USUAL)
        .await?;
    await_alert(&prometheus, "FelixShardNearlyFull", true).await?;
    check_dashboards(&prometheus, |query| query.contains("$team")).await?;

    shop.declare(
        "quorum",
        json!({ "class": "quorum", "maxBytes": "16Mi" }),
        "Serving",
    )
    .await?;
    send(shop, "quorum", 1).await
}

async fn ask_for_too_much(shop: &Tenant<'_>) -> Result<()> {
    let quorum = |bytes| json!({ "class": "quorum", "retention": { "bytes": bytes } });
    shop.declare("large", quorum("500Gi"), "OverBudget").await?;
    shop.declare("large", quorum("2Gi"), "NoRoom").await?;
    shop.declare("wide", json!({ "class": "durable", "shards": 17 }), "OverBudget")
        .await?;
    shop.declare("ring", json!({ "ringBytes": "32Mi" }), "OverBudget")
        .await
        .map(drop)
}

async fn create_each_kind(shop: &Tenant<'_>) -> Result<()> {
    for (name, spec) in [
        ("quorum", json!({ "class": "quorum" })),
        ("durable", json!({ "class": "durable" })),
        ("compacted", json!({ "class": "quorum", "compacted": true })),
        (
            "retained",
            json!({ "class": "quorum", "shards": 3, "retention": { "bytes": "2Mi" } }),
        ),
        ("memory", json!({ "ringBytes": "8Mi" })),
    ] {
        shop.declare(name, spec, "Serving").await?;
    }
    shop.kafka(&[
        (format!("create {}", shop.prefixed("topic")), "ok"),
        (format!("create-compacted {}", shop.prefixed("changelog")), "ok"),
    ])
    .await
}

async fn flood(shop: &Tenant<'_>, node: &BrokerNode<'_>, prometheus: &Prometheus<'_>) -> Result<()> {
    let endless = FILLING
        .iter()
        .chain(&TOPICS)
        .map(|name| send_for_ever(shop, name));
    let rest = async {
        tokio::try_join!(send(shop, "retained", HALF), send(shop, "memory", HALF))?;
        node.kill_broker().await?;
        send(shop, "retained", HALF).await?;
        send(shop, "memory", HALF).await?;
        for name in FILLING {
            shop.await_reason(name, "ShardFull").await?;
        }
        poll("the topics are full too", USUAL, async || {
            let full = prometheus
                .query("max by (stream) (felix_log_max_bytes_used_ratio) >= 1 < 2")
                .await?;
            ensure!(full.len() == FILLING.len() + TOPICS.len(), "{full:?}");
            Ok(Some(()))
        })
        .await
    };
    tokio::select! {
        failed = try_join_all(endless) => failed.map(drop),
        done = rest => done,
    }
}

/// Begins again whenever a record has waited for room until its timeout.
async fn send_for_ever(shop: &Tenant<'_>, name: &str) -> Result<()> {
    loop {
        let client = shop.connect().await?;
        let ended = send_with(&client, &shop.prefixed(name), u64::MAX).await;
        eprintln!("teams: the flood of {name} begins again after {ended:?}");
    }
}

async fn send(shop: &Tenant<'_>, name: &str, records: u64) -> Result<()> {
    send_with(&shop.connect().await?, &shop.prefixed(name), records).await
}

async fn send_with(client: &Client, stream: &str, records: u64) -> Result<()> {
    let publisher = client.publisher(stream).open().await?;
    // Topics are compressed, so equal bytes would hardly fill them.
    let noise = RandomState::new();
    let value = Vec::from_iter((0..RECORD_BYTES / 8).flat_map(|word| noise.hash_one(word).to_le_bytes()));
    for number in 0..records {
        publisher
            .send(Record::new(value.as_slice()).key(number.to_string().as_str()))
            .await?
            .await?;
    }
    Ok(())
}

async fn publish_steadily(reports: &Tenant<'_>, is_over: &Cell<bool>) -> Result<()> {
    let stream = reports.prefixed("steady");
    let client = reports.connect().await?;
    let publisher = client.publisher(&stream).open().await?;
    let mut acked = 0_u64;
    while !is_over.get() {
        publisher
            .send(Record::new("x").key(acked.to_string().as_str()))
            .await?
            .await?;
        acked += 1;
        tokio::time::sleep(PUBLISH_INTERVAL).await;
    }
    let mut records = client
        .subscribe(&stream)
        .start(Start::Earliest)
        .until_end()
        .open()
        .await?;
    let mut read = 0;
    while records.next().await?.is_some() {
        read += 1;
    }
    eprintln!("teams: the other team has read {read} of its {acked} records");
    ensure!(read == acked);
    Ok(())
}
