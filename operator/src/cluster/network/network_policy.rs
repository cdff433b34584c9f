//! Applies or deletes the NetworkPolicy of a cluster. Users may write the operator's Role by hand, so a cluster
//! without `spec.networkPolicy` must work without the permission for that kind.

use k8s_openapi::api::networking::v1::NetworkPolicy;

use crate::{
    cluster::{build, observed::Observed, validated::ValidatedCluster},
    k8s::{
        api_error::is_forbidden,
        apply::{Desired, apply, delete_owned},
    },
    runtime::{
        context::{Context, WatchTarget},
        controllers::check_access,
        retry::ReconcileError,
    },
};

/// Applies the policy that the spec asks for, or deletes the one that an earlier spec has asked for.
pub(crate) async fn sync(
    context: &Context,
    observed: &Observed,
    cluster: &ValidatedCluster,
) -> Result<(), ReconcileError> {
    let Some(spec) = &cluster.network_policy else {
        let policies = context.api::<NetworkPolicy>(cluster.names.namespace());
        return Ok(delete_owned(&policies, &cluster.names.broker(), &cluster.owner).await?);
    };
    // The Service exists only while the brokers require tokens.
    let external = observed.external_service.as_ref().and(cluster.external.as_ref());
    let policy = build::network_policy(cluster, spec, external, &context.operator_namespace);
    apply(&context.client, &Desired::new(&policy)?).await?;
    Ok(())
}

/// Whether to watch the policies of a target. A forbidden watch would fail forever, and raise an alert. If the permission comes
/// later, the resync repairs a changed policy.
pub(crate) async fn may_watch(context: &Context, target: &WatchTarget) -> bool {
    let listed = check_access::<NetworkPolicy>(context.api_in(target)).await;
    !listed.is_err_and(|error| is_forbidden(&error))
}
