//! Brokers on local volumes whose nodes are rebooted, removed and replaced. The long forms need `dev/kube` (FELIX_KUBE names it), and run
//! with `--ignored`.

mod backup;
mod example;
mod larger_disks;
mod nodes;
mod planned;
mod scaling;
mod unmounted;

use anyhow::{Result, ensure};
use felix_e2e::{
    Kind, SLOW, Space, USUAL, chart_dir, cluster, helm, poll, scenario, scenario_within, stream,
};
use felix_load::{Load, Pace};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::{ResourceExt, api::ListParams};
use serde_json::{Value, json};

use self::nodes::kubectl;
use super::failover::{kube, until_nodes_take_pods};

const CLUSTER: (Kind, &str) = (Kind::Cluster, "demo");
/// The shortest time that `replaceLostVolumes.after` takes.
const AFTER_SECONDS: i64 = 10;
const OPERATOR_ON_NODE_1: &str = r"operator.nodeSelector.kubernetes\.io/hostname=node-1";

#[test]
fn the_operator_reads_nodes_only_with_the_optional_role() -> Result<()> {
    let _alone = super::alone();
    scenario("read-nodes", async |space| {
        start(space, &[]).await?;
        await_replaceable(space, "False", "Forbidden").await?;
        allow_reading_nodes(space, true).await?;
        await_replaceable(space, "True", "NodesPresent").await?;
        uninstall(space).await
    })
}

#[test]
#[ignore = "long"]
fn nothing_is_deleted_without_the_role_a_free_node_or_a_pinned_volume_or_with_two_nodes_gone() -> Result<()> {
    let _alone = super::alone();
    scenario_within("kept-volumes", SLOW * 4, async |space| {
        let outcome = keeps_all_claims(space).await;
        let cleaned = clean_up(space, &outcome).await;
        outcome.and(cleaned)
    })
}

async fn keeps_all_claims(space: &Space) -> Result<()> {
    // The volumes of node 2 are pinned to its zone, like network disks.
    nodes::pin_to_zone(2).await?;
    start(space, &[OPERATOR_ON_NODE_1]).await?;
    add_stream(space, "payments", "quorum").await?;
    let load = start_load(space).await?;
    let before = claims(space).await?;
    let is_kept = async |reason: &str, lost_pods: usize| {
        await_replaceable(space, "False", reason).await?;
        until_overdue(space, lost_pods).await?;
        await_replaceable(space, "False", reason).await?;
        let now = claims(space).await?;
        ensure!(
            now == before,
            "{reason}: the claims were {before:?}, and are {now:?}"
        );
        eprintln!("kept-volumes: {reason}: nothing is deleted");
        Ok(())
    };

    kube(&["remove-node", "3"]).await?;
    is_kept("Forbidden", 1).await?;
    allow_reading_nodes(space, true).await?;
    is_kept("NoFreeVolume", 1).await?;
    return_nodes(space, &load, &["3"]).await?;

    kube(&["remove-node", "2"]).await?;
    is_kept("NotPinned", 1).await?;
    return_nodes(space, &load, &["2"]).await?;

    // The operator moves to the node that stays.
    set_value(space, r"operator.nodeSelector.kubernetes\.io/hostname=node-2").await?;
    kube(&["remove-node", "1"]).await?;
    kube(&["remove-node", "3"]).await?;
    is_kept("SeveralVolumesLost", 2).await?;
    // The time of the node that returns second starts when the first is back, and it may need more than the shortest one.
    change(
        space,
        json!({ "storage": { "replaceLostVolumes": { "after": "10m" } } }),
    )
    .await?;
    return_nodes(space, &load, &["1", "3"]).await?;

    let records = load.finish().await?;
    eprintln!("kept-volumes: all {records} acknowledged records are there, once and in order");
    Ok(())
}

/// Installs the operator with these values, and starts three brokers on three nodes.
async fn start(space: &Space, values: &[&str]) -> Result<()> {
    until_nodes_take_pods(space).await?;
    space.install_operator(values).await?;
    let spec = json!({
        "replicas": 3,
        "authentication": { "type": "Token" },
        "storage": { "replaceLostVolumes": { "after": format!("{AFTER_SECONDS}s") } },
        "scheduling": { "spread": { "nodes": "Required" } },
    });
    space.ready_cluster(&cluster("demo", &spec), &[]).await.map(drop)
}

async fn add_stream(space: &Space, name: &str, class: &str) -> Result<()> {
    let spec = json!({ "class": class, "shards": 3 });
    space.apply(Kind::Stream, &stream(name, "demo", &spec)).await?;
    space.await_ready(Kind::Stream, name).await.map(drop)
}

/// The IDs of the brokers that run.
async fn broker_ids(space: &Space) -> Result<Vec<Value>> {
    Ok(ids_in(&space.felix(Kind::Cluster).get("demo").await?.data))
}

fn ids_in(cluster: &Value) -> Vec<Value> {
    let brokers = cluster["status"]["brokers"].as_array().into_iter().flatten();
    brokers.map(|broker| broker["id"].clone()).collect()
}

async fn start_load(space: &Space) -> Result<Load> {
    let connect = async || {
        let client = space.client_of("demo").await?.delivery_timeout(SLOW);
        anyhow::Ok(space.with_token(client, "demo").await?.connect().await?)
    };
    let pace = Pace {
        interval: std::time::Duration::from_millis(100),
        ..Pace::default()
    };
    Load::start(&[connect().await?, connect().await?], &["payments"], pace).await
}

async fn return_nodes(space: &Space, load: &Load, numbers: &[&str]) -> Result<()> {
    for number in numbers {
        kube(&["start-node", number]).await?;
    }
    until_healthy(space).await?;
    load.until_acks().await
}

async fn until_healthy(space: &Space) -> Result<()> {
    let healthy = space.await_condition(CLUSTER, "Available", ("True", Some("Healthy")), SLOW);
    healthy.await.map(drop)
}

async fn await_replaceable(space: &Space, status: &str, reason: &str) -> Result<()> {
    let found = space.await_condition(CLUSTER, "VolumesReplaceable", (status, Some(reason)), USUAL);
    found.await.map(drop)
}

/// Waits until so many pods have been unscheduled for twice the time that the operator waits, and then for a reconcile.
async fn until_overdue(space: &Space, count: usize) -> Result<()> {
    let is_overdue = |pod: &&Pod| {
        let age = pod
            .creation_timestamp()
            .map(|created| jiff::Timestamp::now().duration_since(created.0));
        pod.spec.as_ref().is_some_and(|spec| spec.node_name.is_none())
            && age.is_some_and(|age| age.as_secs() >= 2 * AFTER_SECONDS)
    };
    poll("the pods of the removed nodes are overdue", USUAL, async || {
        let brokers = ListParams::default().labels("app.kubernetes.io/component=broker");
        let pods = space.api::<Pod>().list(&brokers).await?;
        let overdue = pods.iter().filter(is_overdue).count();
        ensure!(overdue == count, "{overdue} of {count} are");
        Ok(Some(()))
    })
    .await?;
    reconcile_again(space).await
}

/// Changes the spec in a way that restarts nothing. Conditions of the new generation are from a reconcile after this call.
async fn reconcile_again(space: &Space) -> Result<()> {
    let labels = json!({ "changed": jiff::Timestamp::now().as_millisecond().to_string() });
    change(space, json!({ "clientService": { "labels": labels } })).await
}

async fn change(space: &Space, spec: Value) -> Result<()> {
    space
        .patch(Kind::Cluster, "demo", &json!({ "spec": spec }))
        .await?;
    Ok(())
}

/// Name and uid of each claim that is not being deleted.
async fn claims(space: &Space) -> Result<Vec<(String, Option<String>)>> {
    let claims = space
        .api::<PersistentVolumeClaim>()
        .list(&ListParams::default())
        .await?;
    let staying = claims
        .iter()
        .filter(|claim| claim.metadata.deletion_timestamp.is_none());
    Ok(staying.map(|claim| (claim.name_any(), claim.uid())).collect())
}

/// No watch tells the operator of a new permission, and it looks by itself only once a minute.
async fn allow_reading_nodes(space: &Space, allowed: bool) -> Result<()> {
    set_value(space, &format!("rbac.readNodes={allowed}")).await?;
    let account = format!("--as=system:serviceaccount:{}:felix-operator", space.name);
    poll("the API server knows the operator's role", USUAL, async || {
        let may_read = kubectl(&["auth", "can-i", "list", "nodes", &account])
            .await
            .is_ok();
        Ok((may_read == allowed).then_some(()))
    })
    .await?;
    reconcile_again(space).await
}

async fn set_value(space: &Space, value: &str) -> Result<()> {
    let chart = chart_dir().display().to_string();
    let release = ["upgrade", "felix", &chart, "--namespace", &space.name];
    helm(&[&release[..], &["--reuse-values", "--wait", "--set", value]].concat())
        .await
        .map(drop)
}

/// Leaves three working nodes with free volumes behind. After a failure it first shows what it is about to remove.
async fn clean_up(space: &Space, outcome: &Result<()>) -> Result<()> {
    if outcome.is_err() {
        let objects = ["get", "nodes,pv,pvc,pods,events", "--namespace", &space.name];
        eprintln!("{}", kubectl(&objects).await?);
    }
    nodes::start_nodes().await?;
    let uninstalled = uninstall(space).await;
    kubectl(&["delete", "pvc", "--all", "--namespace", &space.name]).await?;
    nodes::restore_nodes().await?;
    uninstalled
}

/// The release has cluster-scoped objects, which would outlive the namespace. Its operator must remove the finalizers first.
async fn uninstall(space: &Space) -> Result<()> {
    let streams = space.felix(Kind::Stream);
    for stream in streams.list(&ListParams::default()).await? {
        space.delete_and_await(&streams, &stream.name_any()).await?;
    }
    space
        .delete_and_await(&space.felix(Kind::Cluster), "demo")
        .await?;
    helm(&["uninstall", "felix", "--namespace", &space.name, "--wait"])
        .await
        .map(drop)
}
