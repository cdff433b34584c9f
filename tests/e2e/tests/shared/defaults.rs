//! Manifests and programs without any option lose no job, and admit no stranger.

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail, ensure};
use felix_client::{GroupEvent, Record};
use felix_e2e::{BrokerNode, ClientPod, Kind, SLOW, Space, USUAL, await_list, cluster, scenario, stream};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use serde_json::json;

const JOBS: u8 = 100;

#[test]
fn each_job_is_done_and_another_namespace_is_refused() -> Result<()> {
    scenario("defaults", async |space| {
        space.install_operator(&[]).await?;
        let demo = cluster(
            "demo",
            &json!({ "replicas": 3, "authentication": null, "resources": null }),
        );
        let orders = stream("orders", "demo", &json!({ "class": null }));
        space.ready_cluster(&demo, &[orders]).await?;
        let status = &space.felix(Kind::Stream).get("orders").await?.data["status"];
        ensure!(status["class"] == "quorum", "{status}");

        publish(space).await?;
        let other = space.another("stranger").await?;
        refuse(space, &other).await.and(other.end().await)?;
        restart_all(space).await?;
        BrokerNode::of(space, "demo").await?.kill_broker().await?;
        work(space).await
    })
}

async fn publish(space: &Space) -> Result<()> {
    let client = space.connect_with_token("demo").await?;
    let publisher = client.publisher("orders").open().await?;
    for number in 0..JOBS {
        drop(publisher.send(Record::new(&[number])).await?);
    }
    publisher.flush().await?;
    client.close().await;
    Ok(())
}

async fn refuse(space: &Space, other: &Space) -> Result<()> {
    space.copy_ca_to(other).await?;
    let pod = ClientPod::new(space).start(other).await?;
    let refusal = pod.fails_with(&format!("{}/default", other.name)).await?;
    eprintln!("defaults: another namespace: {refusal}");
    Ok(())
}

async fn restart_all(space: &Space) -> Result<()> {
    const RESTARTED_AT: &str = "felix.dev/restarted-at";
    let restart = json!({ "metadata": { "annotations": { RESTARTED_AT: "now" } } });
    space.patch(Kind::Cluster, "demo", &restart).await?;
    let brokers = "felix.dev/cluster=demo";
    await_list(
        &space.api::<Pod>(),
        brokers,
        "all brokers restart",
        SLOW,
        |pods| {
            let restarted = pods
                .iter()
                .filter(|pod| pod.annotations().contains_key(RESTARTED_AT));
            (restarted.count() == 3).then_some(())
        },
    )
    .await?;
    space.await_ready(Kind::Cluster, "demo").await.map(drop)
}

async fn work(space: &Space) -> Result<()> {
    let client = space.connect_with_token("demo").await?;
    let worker = client.subscribe("orders").group("workers").open().await?;
    let mut waiting = BTreeSet::from_iter(0..JOBS);
    while !waiting.is_empty() {
        let next = tokio::time::timeout(USUAL, worker.next()).await;
        match next.with_context(|| format!("{} jobs are not done", waiting.len()))?? {
            Some(GroupEvent::Job(job)) => {
                waiting.remove(&job.record().value[0]);
                job.ack();
            }
            other => bail!("the worker got {other:?}"),
        }
    }
    Ok(())
}
