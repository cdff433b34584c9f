//! One broker grows to three, and a client that knows one address finds the leaders of 64 shards. Then, under a load whose
//! history is checked, their TCP port is blocked, brokers are killed, evicted, upgraded and scaled, and one loses its volume. The
//! workers of a consumer group are scaled and rolled before the upgrade, and work on through it. Needs `dev/kube` (FELIX_KUBE names it).
//!
//! `IMAGE_CHANGES=10` asks for the long form, which must run alone: it limits the pauses, drains a node, and scales a second time.

mod members;
mod restarts;
mod transport;
mod workers;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use felix_client::{Client, Record};
use felix_e2e::{
    BrokerNode, Kind, Prometheus, ProxiedOperator, QUICK, SLOW, Space, USUAL, await_alert, await_object,
    cluster, poll, run, scenario_within, stream,
};
use felix_load::{Load, Pace};
use k8s_openapi::api::core::v1::{Pod, ResourceQuota};
use kube::api::{DeleteParams, Patch, PatchParams};
use serde_json::json;

pub(super) use self::restarts::eviction_is_refused;
use self::workers::Workers;

const CLUSTER: (Kind, &str) = (Kind::Cluster, "demo");
const PODS: [&str; 3] = ["demo-broker-0", "demo-broker-1", "demo-broker-2"];
const QUORUM_SHARDS: u32 = 12;
/// The interval of a load that measures nothing. The other scenarios need the processors, too.
const LIGHT: Duration = Duration::from_millis(200);

#[test]
fn one_broker_grows_to_three_which_lose_no_ack_in_restarts_and_scaling() -> Result<()> {
    let rounds = std::env::var("IMAGE_CHANGES")
        .ok()
        .map(|rounds| rounds.parse())
        .transpose();
    let rounds = rounds.context("IMAGE_CHANGES must be a number")?;
    scenario_within("three-brokers", Duration::from_secs(25 * 60), async |space| {
        let (prometheus, mut operator) =
            tokio::try_join!(Prometheus::install(space), ProxiedOperator::start(space))?;
        let whole = async {
            grow(space).await.context("growing")?;
            goes_direct(space).await?;
            command_line_shows_the_cluster(space).await?;
            maintain(space, &prometheus, &mut operator, rounds).await
        };
        whole.await.inspect_err(|_| eprintln!("{}", operator.log()))
    })
}

async fn grow(space: &Space) -> Result<()> {
    let closed = json!({ "authentication": { "type": "Token" } });
    space.ready_cluster(&cluster("demo", &closed), &[]).await?;
    make_stream(space, "ledger", "durable", 4).await?;
    let quorum = json!({ "class": "quorum", "shards": QUORUM_SHARDS });
    space
        .apply(Kind::Stream, &stream("payments", "demo", &quorum))
        .await?;
    await_reason(space, (Kind::Stream, "payments"), "Ready", "TooFewBrokers").await?;
    let load = start_load(space, "ledger", LIGHT).await?;
    space
        .change(Kind::Cluster, "demo", json!({ "replicas": 3 }))
        .await?;
    space.await_ready(Kind::Stream, "payments").await?;
    finish(load, "ledger").await?;
    members::one_broker_is_refused(space).await
}

async fn maintain(
    space: &Space,
    prometheus: &Prometheus<'_>,
    operator: &mut ProxiedOperator,
    rounds: Option<usize>,
) -> Result<()> {
    make_stream(space, "spread", "durable", 6).await?;
    let durable = start_load(space, "spread", LIGHT).await?;
    let quorum = start_load(
        space,
        "payments",
        rounds.map_or(LIGHT, |_| Pace::default().interval),
    )
    .await?;
    transport::uses_tcp(space, prometheus, &quorum).await?;
    transport::falls_back(space, prometheus, &quorum, rounds.is_some())
        .await
        .context("a blocked TCP port")?;
    killed(space, prometheus, &quorum)
        .await
        .context("killed brokers")?;
    transport::uses_tcp(space, prometheus, &quorum)
        .await
        .context("new pods")?;
    let mut pauses = None;
    if let Some(rounds) = rounds {
        pauses = Some(restarts::measure_image_changes(space, &quorum, rounds).await?);
        restarts::drain_node(space, &quorum).await?;
        members::to_five_and_back(space).await?;
    } else {
        restarts::evict(space, &quorum).await?;
    }
    let mut workers = Workers::new(space, "payments");
    workers.scale_and_roll().await.context("workers")?;
    let procedures = async {
        restarts::change_image(space, &quorum, 0).await?;
        workers.finish(&quorum).await.context("workers")?;
        members::to_five_and_back(space).await?;
        finish(durable, "spread").await?;
        members::delete_volume(space).await
    };
    let kills = operator.killed_between_calls(procedures).await?;
    eprintln!("three-brokers: the operator was killed {kills} times from image change-0 on");
    takes_records(space, "spread").await?;
    finish(quorum, "payments").await?;
    pauses.iter().try_for_each(restarts::check_pauses)
}

async fn goes_direct(space: &Space) -> Result<()> {
    make_stream(space, "wide", "memory", 64).await?;
    let load = start_load(space, "wide", LIGHT).await?;
    poll("nothing is passed on while records flow", QUICK, async || {
        let before = of_each(space, 3, "felix_forwarded_bytes_total").await?;
        load.until_acks().await?;
        load.until_read().await?;
        let open = of_each(space, 3, "felix_forwarded_streams_open").await?;
        let after = of_each(space, 3, "felix_forwarded_bytes_total").await?;
        ensure!(
            after == before && open == [0.0; 3],
            "{open:?} streams are passed on"
        );
        Ok(Some(()))
    })
    .await?;
    let led = of_each(space, 3, "felix_shards_led").await?;
    let passed = of_each(space, 3, "felix_forwarded_streams_total").await?;
    ensure!(
        led.iter().all(|shards| *shards >= 20.0),
        "the brokers lead {led:?} shards"
    );
    ensure!(passed.iter().sum::<f64>() > 0.0, "the counter has never counted");
    eprintln!(
        "three-brokers: they lead {led:?} shards, passed on {passed:?} streams at first, and now no byte"
    );
    finish(load, "wide").await
}

async fn command_line_shows_the_cluster(space: &Space) -> Result<()> {
    let expected = [
        // The number of replicas and leaders on a broker.
        ("brokers", format!(" {QUORUM_SHARDS} {} ", QUORUM_SHARDS / 3)),
        // The number of replicas of a stream, and its leaders on the first broker.
        ("streams", format!(" 3 demo-broker-0={},", QUORUM_SHARDS / 3)),
    ];
    for (command, cells) in expected {
        poll("kubectl felix shows replicas and leaders", QUICK, async || {
            let table = run("kubectl", &["felix", "--namespace", &space.name, command]).await?;
            let words = Vec::from_iter(table.split_whitespace()).join(" ");
            ensure!(words.contains(&cells), "'{cells}' is not in\n{table}");
            Ok(Some(()))
        })
        .await?;
    }
    Ok(())
}

async fn killed(space: &Space, prometheus: &Prometheus<'_>, quorum: &Load) -> Result<()> {
    let pods = space.api::<Pod>();
    let at_once = DeleteParams::default().grace_period(1);
    allow_pods(space, "0").await?;
    let node = BrokerNode::of(space, "demo").await?;
    node.kill_container(&space.broker_container("demo").await?)
        .await?;
    pods.delete(PODS[0], &at_once).await?;
    quorum.until_acks().await?;
    await_reason(space, CLUSTER, "BrokersConnected", "BrokerAway").await?;
    await_reason(space, (Kind::Stream, "spread"), "Ready", "ShardsWaiting").await?;
    make_stream(space, "meanwhile", "durable", 2).await?;
    await_alerts(prometheus, &["FelixShardsWaiting", "FelixTooFewCopies"]).await?;
    // Its shards on the killed broker restart empty on the others.
    takes_records(space, "wide").await?;

    pods.delete(PODS[1], &at_once).await?;
    await_reason(space, CLUSTER, "BrokersConnected", "NoMajority").await?;
    await_reason(space, CLUSTER, "ShardsReplicated", "NoLeader").await?;
    await_alerts(
        prometheus,
        &[
            "FelixShardsWaiting",
            "FelixNoMajority",
            "FelixShardsWithoutLeader",
        ],
    )
    .await?;

    let_pods_return(space, "killed").await?;
    space.await_ready(Kind::Stream, "spread").await?;
    quorum.until_acks().await?;
    await_alerts(prometheus, &[]).await
}

/// Waits until these alerts about several brokers are active, and the others silent.
async fn await_alerts(prometheus: &Prometheus<'_>, active: &[&str]) -> Result<()> {
    for alert in [
        "FelixShardsWaiting",
        "FelixTooFewCopies",
        "FelixNoMajority",
        "FelixShardsWithoutLeader",
    ] {
        await_alert(prometheus, alert, active.contains(&alert)).await?;
    }
    Ok(())
}

pub(crate) async fn let_pods_return(space: &Space, after: &str) -> Result<()> {
    allow_pods(space, "20").await?;
    // The operator writes the new generation to the StatefulSet, which ends the back-off of the StatefulSet controller.
    space
        .change(
            Kind::Cluster,
            "demo",
            json!({ "clientService": { "labels": { "after": after } } }),
        )
        .await?;
    settled(space).await
}

pub(super) async fn settled(space: &Space) -> Result<()> {
    space
        .await_condition(CLUSTER, "ShardsReplicated", ("True", None), USUAL)
        .await?;
    space
        .await_condition(CLUSTER, "Progressing", ("False", Some("Settled")), USUAL)
        .await
        .map(drop)
}

/// Sets the quota of the namespace, which keeps deleted pods away without touching the nodes of other scenarios.
pub(crate) async fn allow_pods(space: &Space, count: &str) -> Result<()> {
    let quotas = space.api::<ResourceQuota>();
    let patch = Patch::Merge(json!({ "spec": { "hard": { "pods": count } } }));
    quotas.patch("quota", &PatchParams::default(), &patch).await?;
    await_object(&quotas, "quota", "the quota holds", QUICK, |quota| {
        (quota?.status.as_ref()?.hard.as_ref()?.get("pods")?.0 == count).then_some(())
    })
    .await
}

async fn make_stream(space: &Space, name: &str, class: &str, shards: u32) -> Result<()> {
    let spec = json!({ "class": class, "shards": shards, "ringBytes": "1Mi", "slowSubscriber": { "windowBytes": "256Ki" } });
    space.apply(Kind::Stream, &stream(name, "demo", &spec)).await?;
    space.await_ready(Kind::Stream, name).await.map(drop)
}

async fn await_reason(space: &Space, object: (Kind, &str), condition: &str, reason: &str) -> Result<()> {
    space
        .await_condition(object, condition, ("False", Some(reason)), USUAL)
        .await?;
    eprintln!("three-brokers: {} has {condition}=False ({reason})", object.1);
    Ok(())
}

async fn of_each(space: &Space, brokers: usize, metric: &str) -> Result<Vec<f64>> {
    let mut values = Vec::new();
    for pod in (0..brokers).map(|ordinal| format!("demo-broker-{ordinal}")) {
        let value = space.scrape(&pod, 8080).await?.value(metric, &[]);
        values.push(value.with_context(|| format!("{pod} has no {metric}"))?);
    }
    Ok(values)
}

/// A client that knows only the address of the Service.
async fn connect(space: &Space) -> Result<Client> {
    let client = space.client_of("demo").await?.delivery_timeout(SLOW);
    Ok(space.with_token(client, "demo").await?.connect().await?)
}

async fn start_load(space: &Space, stream: &str, interval: Duration) -> Result<Load> {
    let clients = [connect(space).await?, connect(space).await?];
    Load::start(
        &clients,
        &[stream],
        Pace {
            interval,
            ..Pace::default()
        },
    )
    .await
}

async fn finish(load: Load, stream: &str) -> Result<()> {
    let records = load
        .finish()
        .await
        .with_context(|| format!("the history of {stream}"))?;
    eprintln!("three-brokers: {stream}: all {records} acknowledged records are there, once and in order");
    Ok(())
}

/// Publishes with enough keys to reach every shard.
async fn takes_records(space: &Space, stream: &str) -> Result<()> {
    let client = connect(space).await?;
    let publisher = client.publisher(stream).open().await?;
    for key in (0..1000).map(u64::to_be_bytes) {
        drop(publisher.send(Record::new(&key).key(&key)).await?);
    }
    publisher.flush().await?;
    client.close().await;
    Ok(())
}
