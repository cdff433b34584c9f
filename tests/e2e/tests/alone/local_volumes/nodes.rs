//! Does to the nodes and volumes of `dev/kube` what a cloud's node pool and a provisioner would do, and undoes it.

use anyhow::Result;
use felix_e2e::run;
use serde_json::{Value, json};

use crate::failover::kube;

pub(super) async fn kubectl(arguments: &[&str]) -> Result<String> {
    run("kubectl", arguments).await
}

/// Gives a node the example's label and taint, and offers its first volume as a disk of the example's class.
pub(super) async fn dedicate(node: &str) -> Result<()> {
    let disk = json!({ "spec": { "storageClassName": "local-nvme", "capacity": { "storage": "375Gi" } } });
    let volume = format!("{node}-volume-1");
    kubectl(&["patch", "pv", &volume, "--patch", &disk.to_string()]).await?;
    kubectl(&["taint", "--overwrite", "node", node, "dedicated=felix:NoSchedule"]).await?;
    kubectl(&["label", "--overwrite", "node", node, "dedicated=felix"])
        .await
        .map(drop)
}

/// Creates the volumes of a node again with an affinity to its zone, because an affinity cannot be changed.
pub(super) async fn pin_to_zone(number: u8) -> Result<()> {
    for name in volumes_of(number).await? {
        let mut spec =
            serde_json::from_str::<Value>(&kubectl(&["get", "pv", &name, "-o", "json"]).await?)?["spec"]
                .take();
        spec["claimRef"] = Value::Null;
        spec["nodeAffinity"]["required"]["nodeSelectorTerms"][0]["matchExpressions"][0] = json!({ "key": "topology.kubernetes.io/zone", "operator": "In", "values": [format!("zone-{number}")] });
        let volume = json!({ "apiVersion": "v1", "kind": "PersistentVolume", "metadata": { "name": name }, "spec": spec });
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(&file, volume.to_string())?;
        kubectl(&["delete", "pv", &name]).await?;
        kubectl(&["create", "--filename", &file.path().display().to_string()]).await?;
    }
    Ok(())
}

async fn volumes_of(number: u8) -> Result<Vec<String>> {
    let prefix = format!("node-{number}-volume-");
    let all = kubectl(&["get", "pv", "-o", "jsonpath={.items[*].metadata.name}"]).await?;
    let names = all.split_whitespace().filter(|name| name.starts_with(&prefix));
    Ok(names.map(str::to_owned).collect())
}

/// Replaces all nodes by ones with the usual names and volumes, and without labels and taints. The claims must be gone.
pub(super) async fn restore_nodes() -> Result<()> {
    for number in 1..=3 {
        for volume in volumes_of(number).await? {
            kubectl(&["delete", "pv", &volume, "--ignore-not-found"]).await?;
        }
        kube(&["replace-node", &number.to_string(), &format!("node-{number}")]).await?;
    }
    Ok(())
}

/// Starts the nodes that are removed, so that their pods can end.
pub(super) async fn start_nodes() -> Result<()> {
    for number in ["1", "2", "3"] {
        kube(&["start-node", number]).await?;
    }
    Ok(())
}
