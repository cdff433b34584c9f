//! Each node is replaced on purpose, under load: its broker is marked, and moves before the node goes. Needs `kubectl-felix` on the
//! PATH.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use felix_e2e::{Kind, SLOW, Space, USUAL, await_object, cluster, run, scenario_within};
use felix_load::{Load, Pace};
use k8s_openapi::api::core::v1::Pod;
use kube::{ResourceExt, api::ListParams};
use serde_json::json;

use super::{CLUSTER, add_stream, change, claims, clean_up, ids_in, nodes::kubectl, until_healthy};
use crate::failover::{kube, until_nodes_take_pods};

pub(super) const STREAMS: [(&str, &str); 2] = [("payments", "quorum"), ("bills", "durable")];

#[test]
#[ignore = "long"]
fn three_marked_nodes_are_replaced_under_load_without_a_gap_in_any_durable_shard() -> Result<()> {
    let _alone = crate::alone();
    scenario_within("planned-nodes", SLOW * 5, async |space| {
        let outcome = replace_each_node(space).await;
        let uncordoned = kubectl(&["uncordon", "--selector", "kubernetes.io/hostname"]).await;
        let cleaned = clean_up(space, &outcome).await;
        outcome.and(uncordoned).and(cleaned)
    })
}

/// There is no fourth node, so brokers share nodes here.
async fn replace_each_node(space: &Space) -> Result<()> {
    until_nodes_take_pods(space).await?;
    space.install_operator(&[]).await?;
    let spec = json!({ "replicas": 3, "authentication": { "type": "Token" } });
    space.ready_cluster(&cluster("demo", &spec), &[]).await?;
    for (name, class) in STREAMS {
        add_stream(space, name, class).await?;
    }
    let load = start_load(space).await?;
    let first_claims = claims(space).await?;

    replace(space, &["demo-broker-0", "--no-wait"]).await?;
    space
        .await_condition(CLUSTER, "Replacing", ("False", Some("SpareBrokerNeeded")), USUAL)
        .await?;
    replace(space, &["--cancel"]).await?;
    scale(space, 4).await?;
    ensure!(
        claims(space).await?[..3] == first_claims[..],
        "a claim was replaced without a spare broker"
    );

    for number in ["1", "2", "3"] {
        let old = format!("node-{number}");
        let began = Instant::now();
        kubectl(&["cordon", &old]).await?;
        let pods = brokers_on(space, &old).await?;
        let progress = replace(space, &Vec::from_iter(pods.iter().map(String::as_str))).await;
        eprintln!("{}", progress.with_context(|| format!("{pods:?} on {old}"))?);
        let left = brokers_on(space, &old).await?;
        ensure!(left.is_empty(), "{left:?} are still on {old}");
        // The operator may run there.
        kubectl(&[
            "drain",
            &old,
            "--ignore-daemonsets",
            "--delete-emptydir-data",
            "--force",
            "--timeout=3m",
        ])
        .await?;
        kube(&["replace-node", number, &format!("{old}-b")]).await?;
        until_healthy(space).await?;
        load.until_acks().await?;
        load.until_read().await?;
        eprintln!(
            "planned-nodes: {old} with {pods:?} was replaced in {:.0?}",
            began.elapsed()
        );
    }
    scale(space, 3).await?;
    let now = claims(space).await?;
    ensure!(
        first_claims.iter().all(|claim| !now.contains(claim)),
        "the claims were {first_claims:?}, and are {now:?}"
    );
    let records = load.finish().await?;
    eprintln!("planned-nodes: all {records} acknowledged records are there, once and in order");
    Ok(())
}

/// The load fails at any gap, so a durable shard that begins anew fails the test.
pub(super) async fn start_load(space: &Space) -> Result<Load> {
    let connect = async || {
        let client = space.client_of("demo").await?.delivery_timeout(SLOW);
        anyhow::Ok(space.with_token(client, "demo").await?.connect().await?)
    };
    let pace = Pace {
        interval: std::time::Duration::from_millis(100),
        ..Pace::default()
    };
    Load::start(
        &[connect().await?, connect().await?],
        &STREAMS.map(|(name, _)| name),
        pace,
    )
    .await
}

pub(super) async fn replace(space: &Space, arguments: &[&str]) -> Result<String> {
    let command = [
        "felix",
        "replace",
        "--namespace",
        &space.name,
        "--yes",
        "--timeout=7m",
    ];
    run("kubectl", &[&command[..], arguments].concat()).await
}

async fn brokers_on(space: &Space, node: &str) -> Result<Vec<String>> {
    let selected = ListParams::default()
        .labels("app.kubernetes.io/component=broker")
        .fields(&format!("spec.nodeName={node}"));
    let pods = space.api::<Pod>().list(&selected).await?;
    Ok(pods.iter().map(ResourceExt::name_any).collect())
}

pub(super) async fn scale(space: &Space, brokers: usize) -> Result<()> {
    change(space, json!({ "replicas": brokers })).await?;
    await_object(
        &space.felix(Kind::Cluster),
        "demo",
        "as many brokers as asked for",
        SLOW,
        |cluster| {
            let cluster = &cluster?.data;
            (cluster["status"]["replicas"] == brokers && ids_in(cluster).len() == brokers).then_some(())
        },
    )
    .await?;
    until_healthy(space).await?;
    space.await_ready(Kind::Cluster, "demo").await.map(drop)
}
