//! Finds the objects of a cluster that may be in other namespaces: the FelixStreams of teams, and the operator's pods.

use serde_json::Value;

use super::{
    cluster::Cluster,
    kubectl::Kubectl,
    object::{cluster_namespace, namespace},
    streams::STREAMS,
};
use crate::{
    exit::Failure,
    json::{items, text},
};

#[derive(Default)]
pub(super) struct Found {
    pub(super) objects: Vec<Value>,
    /// Whether the user's rights allowed a search only in the cluster's namespace.
    pub(super) is_partial: bool,
}

pub(super) async fn list_everywhere(kubectl: &Kubectl, what: &[&str]) -> Result<Found, Failure> {
    let (objects, is_partial) = match kubectl.list(&[what, &["--all-namespaces"]].concat()).await {
        Ok(objects) => (objects, false),
        Err(failure) if failure.message.contains("(Forbidden)") => (kubectl.list(what).await?, true),
        Err(failure) => return Err(failure),
    };
    Ok(Found { objects, is_partial })
}

pub(super) async fn streams(kubectl: &Kubectl, cluster: &Cluster) -> Result<Found, Failure> {
    let mut found = list_everywhere(kubectl, &[STREAMS]).await?;
    found.objects.retain(|stream| refers_to(stream, cluster));
    Ok(found)
}

pub(super) fn refers_to(resource: &Value, cluster: &Cluster) -> bool {
    resource["spec"]["clusterRef"]["name"] == cluster.name && cluster_namespace(resource) == cluster.namespace
}

/// The pods of the operators that watch the cluster's namespace.
pub(super) async fn operators(kubectl: &Kubectl, cluster: &Cluster) -> Result<Found, Failure> {
    let mut found = list_everywhere(
        kubectl,
        &["pods", "--selector=app.kubernetes.io/name=felix-operator"],
    )
    .await?;
    found.objects.retain(|pod| watches(pod, &cluster.namespace));
    Ok(found)
}

fn watches(operator: &Value, wanted: &str) -> bool {
    let containers = items(&operator["spec"]["containers"]).iter();
    let mut variables = containers.flat_map(|container| items(&container["env"]));
    match variables.find(|variable| variable["name"] == "FELIX_OPERATOR_WATCH_NAMESPACES") {
        Some(list) => text(&list["value"])
            .split(',')
            .any(|name| name == wanted || name == "all"),
        None => namespace(operator) == wanted,
    }
}
