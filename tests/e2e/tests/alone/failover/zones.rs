//! Six brokers in three zones, under load: each zone is cut off in turn, every quorum shard goes on, the catalogue keeps a leader,
//! and nothing is lost. Each node of `dev/kube` is a zone. This is a long form.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use felix_client::Client;
use felix_e2e::{Kind, SLOW, Space, USUAL, cluster, poll, scenario_within, stream};
use felix_load::{Load, Pace};
use k8s_openapi::api::core::v1::Pod;
use serde_json::json;

use super::{
    brokers::{kube, scrape},
    until_nodes_take_pods,
};

const BROKERS: usize = 6;

struct Broker {
    node: String,
    address: String,
}

#[test]
#[ignore = "long"]
fn every_quorum_shard_goes_on_while_a_zone_is_cut_off() -> Result<()> {
    let _alone = crate::alone();
    scenario_within("zones", SLOW * 3, async |space| {
        let (brokers, load) = start(space).await?;
        for number in ["1", "2", "3"] {
            until_settled(space, &brokers).await?;
            kube(&["cut-node", number]).await?;
            let node = format!("node-{number}");
            let outcome = goes_on_without(&node, &brokers, &load).await;
            kube(&["join-node", number]).await?;
            outcome.with_context(|| format!("without {node}"))?;
        }
        until_settled(space, &brokers).await?;
        let records = load.finish().await?;
        eprintln!("zones: each of {records} records is there once, at its offset and in order");
        until_nodes_take_pods(space).await
    })
}

async fn start(space: &Space) -> Result<(Vec<Broker>, Load)> {
    until_nodes_take_pods(space).await?;
    space.install_operator(&["rbac.readNodes=true"]).await?;
    let six = json!({
        "replicas": BROKERS, "storage": { "size": "1Gi" }, "resources": { "limits": { "memory": "768Mi" } },
        "scheduling": { "spread": { "zones": "Required" } },
    });
    let orders = stream(
        "orders",
        "demo",
        &json!({ "class": "quorum", "shards": 24, "ringBytes": "1Mi" }),
    );
    space.ready_cluster(&cluster("demo", &six), &[orders]).await?;
    let mut brokers = Vec::new();
    for ordinal in 0..BROKERS {
        let pod = space.api::<Pod>().get(&format!("demo-broker-{ordinal}")).await?;
        let node = pod
            .spec
            .and_then(|spec| spec.node_name)
            .context("a pod has no node")?;
        let address = pod
            .status
            .and_then(|status| status.pod_ip)
            .context("a pod has no address")?;
        brokers.push(Broker { node, address });
    }
    brokers.sort_by_key(|broker| broker.node.clone());
    let nodes = Vec::from_iter(brokers.iter().map(|broker| broker.node.as_str())).join(" ");
    ensure!(
        nodes == "node-1 node-1 node-2 node-2 node-3 node-3",
        "the brokers are on {nodes}"
    );
    until_settled(space, &brokers).await?;
    // This machine reaches Services through one node, so the clients begin at pods, each in another zone.
    let mut clients = Vec::new();
    for broker in brokers.iter().step_by(3) {
        let client = Client::builder(&format!("{}:5000", broker.address)).server_name("demo");
        clients.push(client.ca_pem(space.ca_bundle("demo").await?).connect().await?);
    }
    let pace = Pace {
        interval: Duration::from_millis(400),
        bytes: 16,
        ..Pace::default()
    };
    Ok((brokers, Load::start(&clients, &["orders"], pace).await?))
}

/// Waits until the operator reports the spread, and every broker has all its peers and replicas.
async fn until_settled(space: &Space, brokers: &[Broker]) -> Result<()> {
    space
        .await_condition((Kind::Cluster, "demo"), "Spread", ("True", Some("Zones")), USUAL)
        .await?;
    poll("all brokers serve, and no shard moves", USUAL, async || {
        for Broker { address, .. } in brokers {
            let samples = scrape(address).await?;
            for (metric, wanted) in [
                ("felix_ready", 1.0),
                ("felix_cluster_brokers_up", BROKERS as f64),
                ("felix_shards_moving", 0.0),
                ("felix_quorum_shards_short_of_copies", 0.0),
            ] {
                let value = samples.value(metric, &[]);
                ensure!(value == Some(wanted), "{metric} is {value:?} at {address}");
            }
        }
        Ok(Some(()))
    })
    .await
}

async fn goes_on_without(node: &str, brokers: &[Broker], load: &Load) -> Result<()> {
    load.count_pauses_from_now();
    load.until_acks().await?;
    load.until_read().await?;
    let longest = load.take_pauses().into_values().max().unwrap_or_default();
    eprintln!("zones: without {node}, the longest time without acks was {longest:.1?}");
    // A leader without a majority steps down long before its peers count as down.
    poll("the other zones have the catalogue's leader", USUAL, async || {
        let mut leaders = 0.0;
        for Broker { address, .. } in brokers.iter().filter(|broker| broker.node != node) {
            let samples = scrape(address).await?;
            let up = samples.value("felix_cluster_brokers_up", &[]);
            ensure!(up == Some(4.0), "{up:?} brokers are up for {address}");
            leaders += samples.sum("felix_catalogue_leader");
        }
        ensure!(leaders > 0.0, "none of them leads");
        Ok(Some(()))
    })
    .await?;
    load.until_acks().await?;
    load.until_read().await
}
