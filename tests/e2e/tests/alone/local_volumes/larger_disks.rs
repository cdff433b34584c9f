//! The steps of "Larger disks" in `docs/src/storage.md`. `dev/kube` has no driver that expands volumes, so the scenario plays one: it
//! writes the claims' status, and frees space that it has taken before. Needs `kubectl-felix` on the PATH.

use anyhow::{Result, ensure};
use felix_client::Record;
use felix_e2e::{BrokerNode, SLOW, Space, await_object, cluster, plugin::expect, scenario_within};
use futures::future::try_join_all;
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim, Pod};
use kube::{
    Api, ResourceExt,
    api::{ListParams, Patch, PatchParams},
};
use serde_json::{Value, json};

use super::{
    CLUSTER, add_stream, change,
    nodes::kubectl,
    planned::{STREAMS, replace, scale, start_load},
    until_healthy,
};

const PODS: [&str; 3] = ["demo-broker-0", "demo-broker-1", "demo-broker-2"];

#[test]
#[ignore = "long"]
fn full_volumes_that_grow_only_at_a_restart_take_records_again() -> Result<()> {
    let _alone = crate::alone();
    scenario_within("grow-at-restart", SLOW * 3, async |space| {
        start(space).await?;
        allow_expansion(true).await?;
        let outcome = grow_at_restart(space).await;
        outcome.and(allow_expansion(false).await)
    })
}

#[test]
#[ignore = "long"]
fn volumes_that_cannot_grow_are_replaced_under_load() -> Result<()> {
    let _alone = crate::alone();
    scenario_within("new-volumes", SLOW * 3, async |space| {
        start(space).await?;
        let volumes = Api::<PersistentVolume>::all(space.client.clone());
        let mut spare = volumes.list(&ListParams::default()).await?.items;
        spare.retain(|volume| json!(volume.status)["phase"] == "Available");
        for volume in &spare {
            declare_capacity(volume, &json!({ "storage": "20Gi" })).await?;
        }
        let outcome = move_to_new_volumes(space).await;
        for volume in &spare {
            declare_capacity(volume, &json!(volume.spec)["capacity"]).await?;
        }
        outcome
    })
}

async fn start(space: &Space) -> Result<()> {
    space.install_operator(&[]).await?;
    let spec = json!({ "replicas": 3, "authentication": { "type": "Token" } });
    space.ready_cluster(&cluster("demo", &spec), &[]).await?;
    for (name, class) in STREAMS {
        add_stream(space, name, class).await?;
    }
    until_healthy(space).await
}

async fn grow_at_restart(space: &Space) -> Result<()> {
    const RECORDS: usize = 400;
    let client = space.client_of("demo").await?.delivery_timeout(SLOW * 2);
    let client = space.with_token(client, "demo").await?.connect().await?;
    let publisher = client.publisher("payments").open().await?;
    let mut drivers = Vec::new();
    for pod in PODS {
        let node = BrokerNode::of_pod(space, pod).await?;
        // The broker keeps a sixteenth of the volume free, so about half of the records fit.
        node.fill_volume(80 << 20).await?;
        drivers.push(expand_at_restart(space, pod, node));
    }
    let publishing = async {
        for _ in 0..RECORDS {
            publisher.send(Record::new(vec![7_u8; 100_000])).await?.await?;
        }
        anyhow::Ok(())
    };
    let enlarging = async {
        let message = await_reason(space, "StorageWritable", "False", "DiskFull").await?;
        ensure!(message.contains("its largest stream is payments"));
        change(space, json!({ "storage": { "size": "20Gi" } })).await?;
        await_reason(space, "StorageBound", "False", "RestartNeeded").await?;
        await_reason(space, "Ready", "True", "DiskFull").await?;
        expect(space, "restart --yes", 0, "").await?;
        await_reason(space, "Ready", "False", "DiskFull").await
    };
    tokio::try_join!(publishing, enlarging, try_join_all(drivers))?;
    await_reason(space, "StorageBound", "True", "Bound").await?;
    await_reason(space, "StorageWritable", "True", "Writable").await?;
    until_healthy(space).await
}

/// Plays the driver for the volume of one pod.
async fn expand_at_restart(space: &Space, pod: &str, node: BrokerNode<'_>) -> Result<()> {
    let claims = space.api::<PersistentVolumeClaim>();
    let pods = space.api::<Pod>();
    let name = format!("data-{pod}");
    let set_status = async |status: Value| {
        let patch = Patch::Merge(json!({ "status": status }));
        claims.patch_status(&name, &PatchParams::default(), &patch).await
    };
    let uid = pods.get(pod).await?.uid();
    await_object(&claims, &name, "a larger request", SLOW, |claim| {
        (json!(claim?.spec)["resources"]["requests"]["storage"] == "20Gi").then_some(())
    })
    .await?;
    let pending = json!({ "type": "FileSystemResizePending", "status": "True", "lastTransitionTime": "2020-01-01T00:00:00Z" });
    set_status(json!({ "conditions": [pending] })).await?;
    await_object(&pods, pod, "a restart", SLOW, |now| {
        now.is_none_or(|now| now.uid() != uid).then_some(())
    })
    .await?;
    node.free_volume().await?;
    set_status(json!({ "conditions": null, "capacity": { "storage": "20Gi" } })).await?;
    Ok(())
}

async fn move_to_new_volumes(space: &Space) -> Result<()> {
    let load = start_load(space).await?;
    change(space, json!({ "storage": { "size": "20Gi" } })).await?;
    await_reason(space, "StorageBound", "False", "CannotGrow").await?;
    await_reason(space, "Ready", "True", "CannotGrow").await?;
    scale(space, 4).await?;
    eprintln!("{}", replace(space, &PODS).await?);
    scale(space, 3).await?;
    await_reason(space, "StorageBound", "True", "Bound").await?;
    let records = load.finish().await?;
    eprintln!("new-volumes: all {records} acknowledged records are there, once and in order");
    Ok(())
}

/// Waits for a condition of the cluster, and prints and returns its message.
async fn await_reason(space: &Space, kind: &str, status: &str, reason: &str) -> Result<String> {
    let found = space
        .await_condition(CLUSTER, kind, (status, Some(reason)), SLOW)
        .await?;
    let conditions = found.data["status"]["conditions"]
        .as_array()
        .into_iter()
        .flatten();
    let message = String::from_iter(
        conditions
            .filter(|c| c["type"] == kind)
            .filter_map(|c| c["message"].as_str()),
    );
    eprintln!("{kind}={status} {reason}: {message}");
    Ok(message)
}

async fn allow_expansion(is_allowed: bool) -> Result<()> {
    let patch = json!({ "allowVolumeExpansion": is_allowed }).to_string();
    kubectl(&["patch", "storageclass", "felix-local", "--patch", &patch])
        .await
        .map(drop)
}

async fn declare_capacity(volume: &PersistentVolume, capacity: &Value) -> Result<()> {
    let patch = json!({ "spec": { "capacity": capacity } }).to_string();
    kubectl(&["patch", "pv", &volume.name_any(), "--patch", &patch])
        .await
        .map(drop)
}
