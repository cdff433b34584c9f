//! Brokers that join and leave: scaling, and a volume that is deleted.

use std::{collections::BTreeMap, time::Instant};

use anyhow::{Context, Result, ensure};
use felix_e2e::{Kind, Space, USUAL, await_list, poll};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use serde_json::json;

use super::{PODS, QUORUM_SHARDS, await_reason, of_each, settled};

pub(super) async fn one_broker_is_refused(space: &Space) -> Result<()> {
    let one = Patch::Merge(json!({ "spec": { "replicas": 1 } }));
    let scaled = space
        .felix(Kind::Cluster)
        .patch_scale("demo", &PatchParams::default(), &one)
        .await;
    let refusal = scaled.err().context("scaling to 1 was accepted")?;
    ensure!(refusal.to_string().contains("keep at least 3"), "{refusal}");
    Ok(())
}

pub(super) async fn to_five_and_back(space: &Space) -> Result<()> {
    for replicas in [5, 3] {
        let begun = Instant::now();
        space
            .change(Kind::Cluster, "demo", json!({ "replicas": replicas }))
            .await?;
        await_list(
            &space.api::<Pod>(),
            "felix.dev/cluster=demo,app.kubernetes.io/component=broker",
            "as many pods as asked for",
            USUAL,
            |pods| (pods.len() == replicas).then_some(()),
        )
        .await?;
        let counts = spread_over(space, replicas).await?;
        eprintln!(
            "three-brokers: scaled to {replicas} in {:.0?}; replicas {counts:?}",
            begun.elapsed()
        );
    }
    let claims = space
        .api::<PersistentVolumeClaim>()
        .list(&ListParams::default())
        .await?
        .items;
    ensure!(claims.len() == 5, "{} of five claims are left", claims.len());
    Ok(())
}

pub(super) async fn delete_volume(space: &Space) -> Result<()> {
    let begun = Instant::now();
    let claims = space.api::<PersistentVolumeClaim>();
    claims
        .delete(&format!("data-{}", PODS[1]), &DeleteParams::default())
        .await?;
    space
        .api::<Pod>()
        .delete(PODS[1], &DeleteParams::default().grace_period(1))
        .await?;
    await_reason(space, (Kind::Stream, "spread"), "RecordsKept", "RecordsLost").await?;
    let counts = spread_over(space, 3).await?;
    space.await_ready(Kind::Stream, "spread").await?;
    eprintln!(
        "three-brokers: a deleted volume was replaced in {:.0?}; replicas {counts:?}",
        begun.elapsed()
    );
    Ok(())
}

/// Waits until the quorum replicas are shared among the nodes, and evenly among the brokers of each. Returns the counts.
async fn spread_over(space: &Space, brokers: usize) -> Result<Vec<f64>> {
    let shards = f64::from(QUORUM_SHARDS);
    let counts = poll("each broker has its share of the replicas", USUAL, async || {
        let counts = of_each(space, brokers, "felix_quorum_copies").await?;
        let mut by_node = BTreeMap::<_, Vec<f64>>::new();
        for (ordinal, count) in counts.iter().enumerate() {
            let pod = space.api::<Pod>().get(&format!("demo-broker-{ordinal}")).await?;
            let node = pod.spec.and_then(|spec| spec.node_name);
            by_node.entry(node).or_default().push(*count);
        }
        // Three nodes have one replica of each shard. With fewer, a node has at least that.
        let has_its_share = |there: &Vec<f64>| {
            let sum: f64 = there.iter().sum();
            let is_even = there.iter().all(|count| *count >= sum / there.len() as f64 - 2.0);
            is_even
                && if by_node.len() > 3 {
                    sum <= shards
                } else {
                    sum >= shards
                }
        };
        ensure!(
            by_node.values().all(has_its_share) && counts.iter().sum::<f64>() == 3.0 * shards,
            "they have {by_node:?}"
        );
        Ok(Some(counts))
    });
    let counts = counts.await?;
    settled(space).await?;
    Ok(counts)
}
