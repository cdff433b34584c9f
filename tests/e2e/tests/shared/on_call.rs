//! On-call work with three brokers. The CA is replaced under load, and the dashboard's first row is right when all brokers serve,
//! when one is dead, and during a rolling restart. Needs `dev/kube` (FELIX_KUBE names it).

mod new_ca;

use std::ops::RangeInclusive;

use anyhow::{Context, Result, ensure};
use felix_client::Record;
use felix_e2e::{
    BrokerNode, Kind, Prometheus, QUICK, Space, USUAL, await_alert, cluster, overview, poll, scenario, stream,
};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, Patch, PatchParams};
use serde_json::{Value, json};

use crate::three_brokers::{allow_pods, let_pods_return};

/// Name, class and shards.
const STREAMS: [(&str, &str, u32); 4] = [
    ("payments", "quorum", 3),
    ("invoices", "durable", 3),
    ("orders", "memory", 3),
    ("ledger", "quorum", 1),
];
const QUORUM_SHARDS: f64 = 4.0;
/// Records of `ledger` that a named subscription has not read.
const UNREAD: u8 = 50;

#[test]
fn a_ca_is_replaced_under_load_and_the_first_row_of_the_dashboard_is_right() -> Result<()> {
    scenario("on-call", async |space| {
        let (prometheus, ()) = tokio::try_join!(Prometheus::install(space), space.install_operator(&[]))?;
        let streams = STREAMS.map(|(name, class, shards)| {
            let spec = json!({ "class": class, "shards": shards, "ringBytes": "1Mi", "slowSubscriber": { "windowBytes": "256Ki" } });
            stream(name, "demo", &spec)
        });
        let spec = json!({ "replicas": 3, "authentication": { "type": "Token" } });
        space.ready_cluster(&cluster("demo", &spec), &streams).await?;
        fall_behind(space).await?;
        first_row_shows(&prometheus, 0.0, 0.0)
            .await
            .context("three brokers")?;
        alerts_are_loaded(&prometheus).await?;

        new_ca::replace_under_load(space, &prometheus)
            .await
            .context("replacing the CA")?;

        with_one_dead(space, &prometheus).await.context("one is dead")?;
        during_a_roll(space, &prometheus).await.context("during a roll")
    })
}

async fn with_one_dead(space: &Space, prometheus: &Prometheus<'_>) -> Result<()> {
    // The quota prevents a new pod until the dashboard has been checked.
    allow_pods(space, "0").await?;
    let node = BrokerNode::of(space, "demo").await?;
    node.kill_container(&space.broker_container("demo").await?)
        .await?;
    let at_once = DeleteParams::default().grace_period(1);
    space.api::<Pod>().delete("demo-broker-0", &at_once).await?;
    first_row_shows(prometheus, 1.0, 0.0).await?;
    let_pods_return(space, "killed").await
}

/// A finalizer holds the rolling restart at its first pod. With a quota, the operator would rightly report a failure.
async fn during_a_roll(space: &Space, prometheus: &Prometheus<'_>) -> Result<()> {
    let hold = async |finalizers: Value| {
        let patch = Patch::Merge(json!({ "metadata": { "finalizers": finalizers } }));
        for pod in (0..3).map(|ordinal| format!("demo-broker-{ordinal}")) {
            space
                .api::<Pod>()
                .patch(&pod, &PatchParams::default(), &patch)
                .await?;
        }
        anyhow::Ok(())
    };
    let seen = async {
        hold(json!(["example.com/hold"])).await?;
        annotate(space, json!({ "felix.dev/restarted-at": "now" })).await?;
        first_row_shows(prometheus, 0.0, 1.0).await
    };
    seen.await.and(hold(Value::Null).await)
}

async fn annotate(space: &Space, annotations: Value) -> Result<()> {
    let patch = json!({ "metadata": { "annotations": annotations } });
    space.patch(Kind::Cluster, "demo", &patch).await?;
    Ok(())
}

async fn fall_behind(space: &Space) -> Result<()> {
    let client = space.connect_with_token("demo").await?;
    drop(client.subscribe("ledger").name("audit").open().await?);
    let publisher = client.publisher("ledger").open().await?;
    for number in 0..UNREAD {
        drop(publisher.send(Record::new(&[number])).await?);
    }
    publisher.flush().await?;
    client.close().await;
    Ok(())
}

async fn first_row_shows(prometheus: &Prometheus<'_>, missing: f64, restarting: f64) -> Result<()> {
    let away = missing + restarting;
    let exactly = |value: f64| value..=value;
    let expected: [(&str, RangeInclusive<f64>); 12] = [
        ("Clusters down: down", exactly(0.0)),
        ("Brokers: up", exactly(3.0 - away)),
        ("Brokers: of", exactly(3.0)),
        ("Brokers away: missing", exactly(missing)),
        ("Brokers away: restarting", exactly(restarting)),
        // Each broker has one shard of `invoices`.
        ("Shards offline: offline", exactly(away)),
        ("Data at risk: lack a replica", exactly(away * QUORUM_SHARDS)),
        ("Data at risk: damaged", exactly(0.0)),
        ("Fullest volume: used", 0.0..=1.0),
        // A replica that is away lacks what its leader has written since.
        ("Replica lag: records", 0.0..=away * f64::MAX),
        // An upper limit, which also counts the broker's own records, but not each replica.
        (
            "Subscriber lag: records",
            f64::from(UNREAD)..=f64::from(UNREAD) * 1.5,
        ),
        ("Streams: streams", exactly(STREAMS.len() as f64)),
    ];
    let shown = poll("the first row is right", USUAL, async || {
        let shown = overview(prometheus).await?;
        for (tile, range) in &expected {
            let is_right = shown.get(*tile).is_some_and(|value| range.contains(value));
            ensure!(is_right, "{tile} is not in {range:?}: {shown:?}");
        }
        Ok(Some(shown))
    });
    eprintln!("on-call: the first row shows {:?}", shown.await?);
    Ok(())
}

async fn alerts_are_loaded(prometheus: &Prometheus<'_>) -> Result<()> {
    poll("Prometheus evaluates all alerts", QUICK, async || {
        let rules = prometheus.alert_rules().await?;
        let all_work = rules.contains_key("FelixClusterDown") && rules.values().all(|health| health == "ok");
        ensure!(all_work, "{rules:?}");
        Ok(Some(()))
    })
    .await?;
    for alert in [
        "FelixClusterDown",
        "FelixAuthenticationNotApplied",
        "FelixCaChanging",
    ] {
        await_alert(prometheus, alert, false).await?;
    }
    Ok(())
}
