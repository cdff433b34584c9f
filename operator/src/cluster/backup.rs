//! Applies, reads and deletes the CronJobs of `spec.backup`, the Job of `spec.recovery` and their ServiceAccounts. Users may
//! write the operator's Role by hand, so a cluster without `spec.backup` must work without the permission for CronJobs.

pub(super) mod recovery;
pub(super) mod run;
pub(super) mod stuck;

use felix_crds::NEVER;
use k8s_openapi::api::{
    batch::v1::{CronJob, Job},
    core::v1::{Pod, ServiceAccount},
};
use kube::api::{ListParams, PropagationPolicy};

use self::run::Run;
use super::{build::backup, validated::ValidatedCluster};
use crate::{
    k8s::{
        apply::{Desired, apply, delete_if_same_uid, delete_owned, get_owned},
        names::{BACKUP_JOBS, CLUSTER_LABEL},
    },
    runtime::{clock, context::Context, retry::ReconcileError},
};

/// The CronJobs and Jobs of a cluster that use an object store.
#[derive(Clone, Debug, Default)]
pub(crate) struct Backups {
    /// The CronJob that makes backups.
    pub(crate) cron_job: Option<CronJob>,
    /// The CronJob that verifies them.
    pub(crate) verification: Option<CronJob>,
    /// The Jobs of both, that of the recovery, and those of `kubectl felix`.
    pub(crate) runs: Vec<Run>,
}

/// The ServiceAccount is created first and deleted last, so it tells whether there may be a CronJob.
pub(super) async fn sync(context: &Context, cluster: &ValidatedCluster) -> Result<(), ReconcileError> {
    let names = &cluster.names;
    let client = &context.client;
    let cron_jobs = context.api::<CronJob>(names.namespace());
    if let Some(wanted) = &cluster.backup {
        let account = backup::service_account(cluster, names.backup(), &wanted.spec.store);
        apply(client, &Desired::new(&account)?).await?;
        apply(client, &Desired::new(&backup::backups(cluster, wanted))?).await?;
        if wanted.spec.verify_schedule.trim() == NEVER {
            delete_owned(&cron_jobs, &names.verification(), &cluster.owner).await?;
        } else {
            apply(client, &Desired::new(&backup::verifications(cluster, wanted))?).await?;
        }
        return Ok(());
    }
    let accounts = context.api::<ServiceAccount>(names.namespace());
    if get_owned(&accounts, &names.backup(), &cluster.owner)
        .await?
        .is_some()
    {
        delete_owned(&cron_jobs, &names.backup(), &cluster.owner).await?;
        delete_owned(&cron_jobs, &names.verification(), &cluster.owner).await?;
        delete_owned(&accounts, &names.backup(), &cluster.owner).await?;
    }
    Ok(())
}

/// Creates or deletes the ServiceAccount of the recovery. Removing `spec.recovery` cancels a Job that still runs.
pub(super) async fn sync_recovery(
    context: &Context,
    cluster: &ValidatedCluster,
) -> Result<(), ReconcileError> {
    let namespace = cluster.names.namespace();
    let name = cluster.names.recovery();
    if let Some(wanted) = &cluster.recovery {
        let account = backup::service_account(cluster, name, &wanted.spec.store);
        apply(&context.client, &Desired::new(&account)?).await?;
        return Ok(());
    }
    let accounts = context.api::<ServiceAccount>(namespace);
    if get_owned(&accounts, &name, &cluster.owner).await?.is_some() {
        delete_owned(&context.api::<Job>(namespace), &name, &cluster.owner).await?;
        delete_owned(&accounts, &name, &cluster.owner).await?;
    }
    Ok(())
}

pub(super) async fn observe(context: &Context, cluster: &ValidatedCluster) -> Result<Backups, kube::Error> {
    let names = &cluster.names;
    let mut found = Backups::default();
    if cluster.backup.is_some() {
        let cron_jobs = context.api(names.namespace());
        found.cron_job = get_owned(&cron_jobs, &names.backup(), &cluster.owner).await?;
        found.verification = get_owned(&cron_jobs, &names.verification(), &cluster.owner).await?;
    } else if cluster.recovery.is_none() {
        return Ok(found);
    }
    let selector =
        ListParams::default().labels(&format!("{BACKUP_JOBS},{CLUSTER_LABEL}={}", names.cluster()));
    // The Jobs come first, so that the pod of one that has ended says why.
    let jobs = context.api::<Job>(names.namespace()).list(&selector).await?;
    let pods = context.api::<Pod>(names.namespace()).list(&selector).await?;
    let now = clock::now();
    for job in jobs {
        found.runs.extend(Run::of(job, &pods.items, now));
    }
    Ok(found)
}

pub(super) async fn start_recovery(
    context: &Context,
    cluster: &ValidatedCluster,
) -> Result<(), ReconcileError> {
    if let Some(wanted) = &cluster.recovery {
        apply(
            &context.client,
            &Desired::new(&backup::recovery(cluster, wanted))?,
        )
        .await?;
    }
    Ok(())
}

/// Deletes a Job without waiting for its pod, which cannot end while its node is dead.
pub(super) async fn delete_job(
    context: &Context,
    cluster: &ValidatedCluster,
    job: &Job,
) -> Result<(), kube::Error> {
    let jobs = context.api::<Job>(cluster.names.namespace());
    delete_if_same_uid(&jobs, job, PropagationPolicy::Background).await
}
