//! Finds what would certainly keep an admitted pod from getting a node. It writes nothing.
//!
//! An autoscaler may add a node of any size or label. So only claims count, and the node to which a volume is pinned.

use k8s_openapi::api::core::v1::{Node, PersistentVolume, PersistentVolumeClaim, PodSpec};
use kube::{Api, ResourceExt, api::ListParams};

use crate::{
    cluster::{
        diagnostics::has_awaited_consumer,
        volumes::{
            expansion::{Class, class},
            lost_volumes::pinned_host,
            storage::{is_bound, is_lost},
        },
    },
    k8s::{api_error::is_forbidden, nodes::HOST_NAME_LABEL, quota::thousandths},
    runtime::context::Context,
};

/// Says why no pod can use a claim at present.
pub(super) async fn unusable(
    context: &Context,
    claim: &PersistentVolumeClaim,
) -> Result<Option<String>, kube::Error> {
    let name = claim.name_any();
    if is_lost(claim) {
        return Ok(Some(format!("PersistentVolumeClaim {name} has lost its volume")));
    }
    if is_bound(claim) || awaits_consumer(context, claim).await? {
        return Ok(None);
    }
    Ok(Some(format!(
        "PersistentVolumeClaim {name} is not bound; its events say why"
    )))
}

/// Whether a claim gets its volume only once a pod uses it.
async fn awaits_consumer(context: &Context, claim: &PersistentVolumeClaim) -> Result<bool, kube::Error> {
    let name = claim
        .spec
        .as_ref()
        .and_then(|spec| spec.storage_class_name.as_deref());
    let Some(name) = name.filter(|name| !name.is_empty()) else {
        return Ok(false);
    };
    Ok(match class(context, name).await? {
        Class::Found(class) => class.volume_binding_mode.as_deref() == Some("WaitForFirstConsumer"),
        Class::Missing => false,
        Class::Hidden => has_awaited_consumer(context, claim).await?,
    })
}

/// Says which request of a pod exceeds the whole node to which the volume of its claim is pinned. It needs `rbac.readNodes`.
pub(super) async fn too_large(
    context: &Context,
    claim: &PersistentVolumeClaim,
    pod: &PodSpec,
) -> Result<Option<String>, kube::Error> {
    let nodes = match pinned_nodes(context, claim).await {
        Err(error) if is_forbidden(&error) => return Ok(None),
        result => result?,
    };
    let [node] = &nodes[..] else { return Ok(None) };
    let allocatable = node
        .status
        .as_ref()
        .and_then(|status| status.allocatable.as_ref());
    let mut requests = pod
        .containers
        .iter()
        .filter_map(|container| container.resources.as_ref()?.requests.as_ref())
        .flatten();
    Ok(requests.find_map(|(resource, request)| {
        let most = allocatable?.get(resource)?;
        (thousandths(request)? > thousandths(most)?).then(|| {
            format!(
                "spec.resources requests {} of {resource}, but node {}, which has the volume of claim {}, can allocate only {}",
                request.0,
                node.name_any(),
                claim.name_any(),
                most.0
            )
        })
    }))
}

/// The nodes with the host name to which the volume of a claim is pinned, if it is.
async fn pinned_nodes(context: &Context, claim: &PersistentVolumeClaim) -> Result<Vec<Node>, kube::Error> {
    let name = claim.spec.as_ref().and_then(|spec| spec.volume_name.as_deref());
    let Some(name) = name.filter(|name| !name.is_empty()) else {
        return Ok(Vec::new());
    };
    let volume = Api::<PersistentVolume>::all(context.client.clone())
        .get_opt(name)
        .await?;
    let Some(host) = volume.as_ref().and_then(|volume| pinned_host(volume, claim)) else {
        return Ok(Vec::new());
    };
    let selected = ListParams::default().labels(&format!("{HOST_NAME_LABEL}={host}"));
    Ok(Api::<Node>::all(context.client.clone())
        .list(&selected)
        .await?
        .items)
}
