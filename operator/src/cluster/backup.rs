//! Applies, reads or deletes the CronJob of `spec.backup`. Roles that were written for 0.3.0 have no rule for that kind, so a cluster
//! without the field must work without the permission.

use k8s_openapi::api::{batch::v1::CronJob, core::v1::ServiceAccount};

use super::{build::backup, validated::ValidatedCluster};
use crate::{
    k8s::apply::{Desired, apply, delete_owned, get_owned},
    runtime::{context::Context, retry::ReconcileError},
};

/// The ServiceAccount is created first and deleted last, so it tells whether there may be a CronJob.
pub(super) async fn sync(context: &Context, cluster: &ValidatedCluster) -> Result<(), ReconcileError> {
    let (namespace, name) = (cluster.names.namespace(), cluster.names.backup());
    if let Some(spec) = &cluster.backup {
        apply(
            &context.client,
            &Desired::new(&backup::service_account(cluster, spec))?,
        )
        .await?;
        apply(&context.client, &Desired::new(&backup::cron_job(cluster, spec))?).await?;
        return Ok(());
    }
    let accounts = context.api::<ServiceAccount>(namespace);
    if get_owned(&accounts, &name, &cluster.owner).await?.is_some() {
        delete_owned(&context.api::<CronJob>(namespace), &name, &cluster.owner).await?;
        delete_owned(&accounts, &name, &cluster.owner).await?;
    }
    Ok(())
}

pub(super) async fn observe(
    context: &Context,
    cluster: &ValidatedCluster,
) -> Result<Option<CronJob>, kube::Error> {
    if cluster.backup.is_none() {
        return Ok(None);
    }
    get_owned(
        &context.api(cluster.names.namespace()),
        &cluster.names.backup(),
        &cluster.owner,
    )
    .await
}
