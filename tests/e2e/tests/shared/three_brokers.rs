//! One broker grows to three under load. Then a client that knows one address finds the owners of 64 shards, brokers are killed,
//! and all are restarted. No record of a durable stream is lost. Needs `dev/kube` (FELIX_KUBE names it).

use std::{
    cell::Cell,
    collections::BTreeSet,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use felix_client::{Client, Delivery, Record, Start, Subscription};
use felix_e2e::{
    BrokerNode, Kind, Prometheus, QUICK, SLOW, Space, USUAL, await_alert, await_list, await_object, cluster,
    poll, scenario, stream,
};
use k8s_openapi::api::core::v1::{Pod, ResourceQuota};
use kube::{
    ResourceExt,
    api::{DeleteParams, Patch, PatchParams},
};
use serde_json::json;

const CLUSTER: (Kind, &str) = (Kind::Cluster, "demo");
const PODS: [&str; 3] = ["demo-broker-0", "demo-broker-1", "demo-broker-2"];
/// Number of records that are on their way together. Their keys reach each of 64 shards.
const BURST: u64 = 1000;

#[test]
fn one_broker_grows_to_three_which_live_through_kills_and_restarts() -> Result<()> {
    scenario("three-brokers", async |space| {
        let (prometheus, ()) = tokio::try_join!(Prometheus::install(space), space.install_operator(&[]))?;
        let closed = json!({ "authentication": { "type": "Token" } });
        space.ready_cluster(&cluster("demo", &closed), &[]).await?;
        make_stream(space, "ledger", "durable", 4).await?;
        let grow = async |_: &Cell<u64>| {
            space
                .change(Kind::Cluster, "demo", json!({ "replicas": 3 }))
                .await
        };
        let records = under_load(space, "ledger", grow).await.context("growing")?;
        read_again(space, "ledger", records).await?;
        lowering_is_refused(space).await?;

        make_stream(space, "wide", "memory", 64).await?;
        under_load(space, "wide", async |read| goes_direct(space, read).await).await?;

        make_stream(space, "spread", "durable", 6).await?;
        let records = under_load(space, "spread", async |read| {
            killed(space, &prometheus).await.context("killed brokers")?;
            goes_on(read).await?;
            restarted(space).await.context("restarts")
        })
        .await?;
        read_again(space, "spread", records).await
    })
}

async fn lowering_is_refused(space: &Space) -> Result<()> {
    let one = Patch::Merge(json!({ "spec": { "replicas": 1 } }));
    let scaled = space
        .felix(Kind::Cluster)
        .patch_scale("demo", &PatchParams::default(), &one)
        .await;
    let refusal = scaled.err().context("scaling to 1 was accepted")?;
    ensure!(refusal.to_string().contains("minReplicas"), "{refusal}");
    Ok(())
}

async fn goes_direct(space: &Space, read: &Cell<u64>) -> Result<()> {
    poll("nothing is passed on while records flow", QUICK, async || {
        let before = of_each(space, "felix_forwarded_bytes_total").await?;
        goes_on(read).await?;
        let open = of_each(space, "felix_forwarded_streams_open").await?;
        let after = of_each(space, "felix_forwarded_bytes_total").await?;
        ensure!(
            after == before && open == [0.0; 3],
            "{open:?} streams are passed on"
        );
        Ok(Some(()))
    })
    .await?;
    let led = of_each(space, "felix_shards_led").await?;
    let passed = of_each(space, "felix_forwarded_streams_total").await?;
    ensure!(
        led.iter().all(|shards| *shards >= 20.0),
        "the brokers lead {led:?} shards"
    );
    ensure!(passed.iter().sum::<f64>() > 0.0, "the counter has never counted");
    eprintln!(
        "three-brokers: they lead {led:?} shards, passed on {passed:?} streams at first, and now no byte"
    );
    Ok(())
}

async fn killed(space: &Space, prometheus: &Prometheus<'_>) -> Result<()> {
    let pods = space.api::<Pod>();
    let at_once = DeleteParams::default().grace_period(1);
    allow_pods(space, "0").await?;
    let node = BrokerNode::of(space, "demo").await?;
    node.kill_container(&space.broker_container("demo").await?)
        .await?;
    pods.delete(PODS[0], &at_once).await?;
    told(space, CLUSTER, "BrokersConnected", "BrokerAway").await?;
    told(space, (Kind::Stream, "spread"), "Ready", "ShardsWaiting").await?;
    make_stream(space, "meanwhile", "durable", 2).await?;
    await_alert(prometheus, "FelixShardsWaiting", true).await?;
    await_alert(prometheus, "FelixNoMajority", false).await?;
    // Its shards on the killed broker begin anew on the others.
    under_load(space, "wide", async |_| Ok(())).await?;

    pods.delete(PODS[1], &at_once).await?;
    told(space, CLUSTER, "BrokersConnected", "NoMajority").await?;
    await_alert(prometheus, "FelixNoMajority", true).await?;

    allow_pods(space, "20").await?;
    // The operator notes a new generation on the StatefulSet, which ends the back-off of its controller.
    space
        .change(Kind::Cluster, "demo", json!({ "clientService": {} }))
        .await?;
    space.await_ready(Kind::Stream, "spread").await?;
    await_alert(prometheus, "FelixShardsWaiting", false).await?;
    await_alert(prometheus, "FelixNoMajority", false).await
}

async fn restarted(space: &Space) -> Result<()> {
    let pods = space.api::<Pod>();
    let mut fewest = PODS.len();
    let watching = await_list(
        &pods,
        "felix.dev/cluster=demo",
        "three new pods serve",
        SLOW,
        |pods| {
            let serving = || pods.iter().filter(|pod| serves(pod));
            fewest = fewest.min(serving().count());
            (serving().filter(|pod| pod.labels().contains_key("new")).count() == PODS.len()).then_some(())
        },
    );
    let change = space.change(Kind::Cluster, "demo", json!({ "podLabels": { "new": "yes" } }));
    tokio::try_join!(watching, change)?;
    ensure!(fewest == 2, "at one time {fewest} brokers served");
    eprintln!("three-brokers: all were restarted, and never fewer than {fewest} served");
    Ok(())
}

fn serves(pod: &Pod) -> bool {
    let mut containers = pod
        .status
        .iter()
        .flat_map(|status| status.container_statuses.iter().flatten());
    pod.metadata.deletion_timestamp.is_none() && containers.any(|container| container.ready)
}

/// Sets the quota of the namespace, which keeps deleted pods away without touching the nodes of other scenarios.
async fn allow_pods(space: &Space, count: &str) -> Result<()> {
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

async fn told(space: &Space, object: (Kind, &str), condition: &str, reason: &str) -> Result<()> {
    space
        .await_condition(object, condition, ("False", Some(reason)), USUAL)
        .await?;
    eprintln!("three-brokers: {} has {condition}=False ({reason})", object.1);
    Ok(())
}

async fn of_each(space: &Space, metric: &str) -> Result<Vec<f64>> {
    let mut values = Vec::new();
    for pod in PODS {
        let value = space.scrape(pod, 8080).await?.value(metric, &[]);
        values.push(value.with_context(|| format!("{pod} has no {metric}"))?);
    }
    Ok(values)
}

/// A client that knows only the address of the Service.
async fn connect(space: &Space) -> Result<Client> {
    let client = space.client_of("demo").await?.delivery_timeout(SLOW);
    Ok(space.with_token(client, "demo").await?.connect().await?)
}

/// Publishes numbers and reads them back before, during and after `deed`, which sees their count. Returns that count.
async fn under_load(
    space: &Space,
    stream: &str,
    deed: impl AsyncFnOnce(&Cell<u64>) -> Result<()>,
) -> Result<u64> {
    let client = connect(space).await?;
    let (read, is_done) = (Cell::new(0), Cell::new(false));
    let (mut shards, mut pause) = (BTreeSet::new(), Duration::ZERO);
    let load = async {
        let mut numbers = client.subscribe(stream).open().await?;
        let publisher = client.publisher(stream).open().await?;
        while !is_done.get() {
            let (burst, begun) = (read.get()..read.get() + BURST, Instant::now());
            for number in burst.clone().map(u64::to_be_bytes) {
                drop(publisher.send(Record::new(&number).key(&number)).await?);
            }
            publisher.flush().await?;
            shards.extend(read_each_once(&mut numbers, burst.collect()).await?);
            pause = pause.max(begun.elapsed());
            read.set(read.get() + BURST);
            // The other scenarios need the processors, too.
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        anyhow::Ok(())
    };
    tokio::try_join!(load, async {
        goes_on(&read).await?;
        deed(&read).await?;
        goes_on(&read).await.map(|()| is_done.set(true))
    })?;
    client.close().await;
    eprintln!(
        "three-brokers: {stream}: {} records in {} shards, each once, no gap; longest pause {pause:.1?}",
        read.get(),
        shards.len()
    );
    Ok(read.get())
}

/// Awaits that a whole burst has been published and read from now on.
async fn goes_on(read: &Cell<u64>) -> Result<()> {
    let enough = read.get() + 2 * BURST;
    poll("the load goes on", USUAL, async || {
        Ok((read.get() >= enough).then_some(()))
    })
    .await
}

async fn read_again(space: &Space, stream: &str, records: u64) -> Result<()> {
    let client = connect(space).await?;
    let mut numbers = client.subscribe(stream).start(Start::Earliest).open().await?;
    read_each_once(&mut numbers, (0..records).collect()).await?;
    eprintln!("three-brokers: {stream}: a new client reads all {records} records");
    client.close().await;
    Ok(())
}

/// Returns the shards that the numbers came from.
async fn read_each_once(numbers: &mut Subscription, mut missing: BTreeSet<u64>) -> Result<BTreeSet<u32>> {
    let mut shards = BTreeSet::new();
    while !missing.is_empty() {
        let next = tokio::time::timeout(SLOW, numbers.next()).await;
        let next = next.with_context(|| format!("{} records do not come", missing.len()))??;
        let Some(Delivery::Record(record)) = next else {
            bail!("the subscription got {next:?}")
        };
        let number = u64::from_be_bytes(record.value[..].try_into()?);
        ensure!(missing.remove(&number), "record {number} came twice");
        shards.insert(record.shard);
    }
    Ok(shards)
}
