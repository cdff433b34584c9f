//! Converts what a spec adds to the brokers' pods into Kubernetes' types, which have the same shape. Pure.

use felix_crds::{ByteQuantity, FelixClusterSpec};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::json;

use super::InvalidCluster;
use crate::{cluster::validated::Additions, k8s::names::ClusterNames};

/// Checks and converts the additions.
pub(super) fn additions(spec: &FelixClusterSpec, names: &ClusterNames) -> Result<Additions, InvalidCluster> {
    check_references(spec, names)?;
    let mut volumes = spec.volumes.clone();
    for limit in volumes
        .iter_mut()
        .filter_map(|volume| volume.empty_dir.as_mut()?.size_limit.as_mut())
    {
        let field = "spec.volumes[].emptyDir.sizeLimit";
        let canonical = limit
            .canonical()
            .map_err(|error| InvalidCluster::Quantity { field, error })?;
        *limit = ByteQuantity::new(canonical);
    }
    let anti_affinity = spec
        .scheduling
        .as_ref()
        .and_then(|scheduling| scheduling.pod_anti_affinity.as_ref());
    Ok(Additions {
        variables: convert(&spec.env, "env")?,
        volumes: convert(&volumes, "volumes")?,
        mounts: convert(&spec.volume_mounts, "volumeMounts")?,
        anti_affinity: convert(&anti_affinity, "scheduling.podAntiAffinity")?,
    })
}

/// No broker may have the CA's key, which signs the certificates of peers, or the data of another broker.
fn check_references(spec: &FelixClusterSpec, names: &ClusterNames) -> Result<(), InvalidCluster> {
    let in_variables = spec
        .env
        .iter()
        .filter_map(|variable| variable.value_from.as_ref()?.secret_key_ref.as_ref());
    let in_volumes = spec.volumes.iter().filter_map(|volume| volume.secret.as_ref());
    let mut secrets = in_variables
        .map(|key| &key.name)
        .chain(in_volumes.map(|secret| &secret.secret_name));
    if let Some(name) = secrets.find(|name| **name == names.ca()) {
        return Err(InvalidCluster::Addition(format!(
            "spec.env and spec.volumes: Secret {name} has the CA's key; use the ConfigMap {name} for its certificate"
        )));
    }
    let mut claims = spec
        .volumes
        .iter()
        .filter_map(|volume| volume.persistent_volume_claim.as_ref());
    match claims.find(|claim| names.is_claim(&claim.claim_name)) {
        Some(claim) => Err(InvalidCluster::Addition(format!(
            "spec.volumes: claim {} has the data of a broker; choose another one",
            claim.claim_name
        ))),
        None => Ok(()),
    }
}

fn convert<T: DeserializeOwned>(value: &impl Serialize, field: &str) -> Result<T, InvalidCluster> {
    serde_json::from_value(json!(value))
        .map_err(|error| InvalidCluster::Addition(format!("spec.{field}: {error}")))
}
