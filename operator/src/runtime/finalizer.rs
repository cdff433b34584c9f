//! Adds the operator's finalizer to objects whose deletion needs cleanup, and removes it when their namespace is being deleted.

use std::fmt::Debug;

use felix_crds::{FelixCluster, FelixStream};
use k8s_openapi::api::core::v1::Namespace;
use kube::{Api, Client, Resource, ResourceExt, api::ListParams, core::NamespaceResourceScope};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::{
    k8s::{
        api_error::{is_forbidden, is_not_found},
        apply::merge_patch,
        names::FINALIZER,
        stores::Guarded,
    },
    runtime::context::{Context, WatchTarget},
};

/// Whether an object has the finalizer.
pub(crate) fn is_present<K: Resource>(object: &K) -> bool {
    object.finalizers().iter().any(|finalizer| finalizer == FINALIZER)
}

/// Adds or removes the finalizer if needed, and updates `object` to the stored version. It is not added in a terminating
/// namespace, because an operator in that namespace would be deleted before the object.
///
/// # Errors
/// If the API server refuses, for example because the object has changed since it was read. That check protects other finalizers.
pub(crate) async fn set<K>(context: &Context, object: &mut K, wanted: bool) -> Result<(), kube::Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    let namespace = object.namespace().unwrap_or_default();
    if wanted == is_present(object) || (wanted && is_namespace_terminating(context, &namespace).await?) {
        return Ok(());
    }
    write(&context.client, object, wanted).await
}

/// Like [`set`], but it always writes.
pub(crate) async fn write<K>(client: &Client, object: &mut K, wanted: bool) -> Result<(), kube::Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    let others = object
        .finalizers()
        .iter()
        .filter(|finalizer| *finalizer != FINALIZER);
    let mut finalizers: Vec<&str> = others.map(String::as_str).collect();
    if wanted {
        finalizers.push(FINALIZER);
    }
    let body = json!({ "metadata": {
        "uid": object.uid(), "resourceVersion": object.resource_version(), "finalizers": finalizers,
    } });

    let api: Api<K> = Api::namespaced(client.clone(), &object.namespace().unwrap_or_default());
    match merge_patch(&api, &object.name_any(), &body).await {
        Ok(changed) => *object = changed,
        Err(error) if !wanted && is_not_found(&error) => {}
        Err(error) => return Err(error),
    }
    Ok(())
}

/// Whether a namespace is being deleted.
pub(crate) async fn is_namespace_terminating(
    context: &Context,
    namespace: &str,
) -> Result<bool, kube::Error> {
    let namespaces: Api<Namespace> = Api::all(context.client.clone());
    let found = namespaces.get_opt(namespace).await?;
    Ok(found.is_none_or(|namespace| namespace.metadata.deletion_timestamp.is_some()))
}

/// If the namespace is being deleted, removes the finalizers in it and returns true. All that they protect is deleted anyway, and
/// the operator's Role there may be deleted before the objects. Without permission to read the namespace, this returns false.
pub(crate) async fn remove_if_namespace_terminates(
    context: &Context,
    namespace: &str,
) -> Result<bool, kube::Error> {
    match is_namespace_terminating(context, namespace).await {
        Ok(true) => remove_in_namespace(context, namespace).await.map(|()| true),
        Err(error) if !is_forbidden(&error) => Err(error),
        Ok(false) | Err(_) => Ok(false),
    }
}

/// On shutdown: if the operator's own namespace is being deleted, removes the finalizers there. Its pod is deleted before the
/// other objects, so nobody could remove them later.
pub(crate) async fn remove_if_own_namespace_terminates(context: &Context) -> Result<(), kube::Error> {
    let namespace = &context.operator_namespace;
    if is_namespace_terminating(context, namespace).await? {
        remove_in_namespace(context, namespace).await?;
    }
    Ok(())
}

async fn remove_in_namespace(context: &Context, namespace: &str) -> Result<(), kube::Error> {
    let streams = remove_from_all::<FelixStream>(context, namespace).await;
    let clusters = remove_from_all::<FelixCluster>(context, namespace).await;
    let of_teams = remove_from_teams(context, namespace).await;
    streams.and(clusters).and(of_teams)
}

/// Frees the teams' FelixStreams whose cluster or operator ends with this namespace. Their own namespaces could not be deleted
/// otherwise.
async fn remove_from_teams(context: &Context, namespace: &str) -> Result<(), kube::Error> {
    if context.team_clusters.is_empty() {
        return Ok(());
    }
    let api: Api<Guarded<FelixStream>> = context.api_in(&WatchTarget::Everywhere);
    let all = api.list(&ListParams::default()).await?;
    let mut result = Ok(());
    for mut stream in all.into_iter().filter_map(|stream| stream.0.ok()) {
        let of_cluster = stream.cluster_namespace();
        let loses_operator = namespace == context.operator_namespace && context.watches(of_cluster);
        if stream.team().is_some() && (of_cluster == namespace || loses_operator) {
            result = result.and(set(context, &mut stream, false).await);
        }
    }
    result
}

/// Removes the finalizer from all objects of a kind, and continues after a failure.
async fn remove_from_all<K>(context: &Context, namespace: &str) -> Result<(), kube::Error>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    let mut result = Ok(());
    for mut object in context
        .api::<Guarded<K>>(namespace)
        .list(&ListParams::default())
        .await?
    {
        if is_present(&object) {
            tracing::info!(object = %object.name_any(), namespace, "removing the finalizer in a terminating namespace");
            result = result.and(set(context, &mut object, false).await);
        }
    }
    result
}
