//! The controller of FelixClusters, with its watches. `reconcile.rs` has the order of the steps.

mod admin;
mod backup;
mod build;
mod certificates;
mod deletion;
mod diagnostics;
mod network;
mod objects;
mod observed;
mod reconcile;
mod restarts;
mod state;
mod status;
mod teams;
#[cfg(test)]
mod test_support;
mod validate;
mod validated;
mod volumes;

use std::sync::Arc;

use felix_crds::{FelixCluster, FelixStream, StreamClass};
use k8s_openapi::api::{
    apps::v1::StatefulSet,
    batch::v1::Job,
    core::v1::{ConfigMap, Namespace, PersistentVolumeClaim, Pod, Secret, Service, ServiceAccount},
    networking::v1::NetworkPolicy,
    policy::v1::PodDisruptionBudget,
    rbac::v1::{Role, RoleBinding},
};
use kube::{
    Api, Resource, ResourceExt,
    core::PartialObjectMeta,
    runtime::{
        Controller,
        controller::Action,
        reflector::{ObjectRef, Store},
        watcher,
    },
};
use tokio_util::sync::CancellationToken;

#[cfg(test)]
pub(crate) use self::admin::kept_streams::delete_requested as delete_requested_streams;
pub(crate) use self::{
    admin::{
        admin_connection::any_broker,
        kept_streams::{how_to_delete as how_to_delete_streams, refresh as refresh_kept_streams},
        membership::single_broker::recorded_single_broker,
    },
    backup::recovery::holds_streams as recovery_holds_streams,
    network::udp_buffers::sync as sync_udp_buffers,
    status::is_planned,
    teams::{TEAMS_APPLIED, collector::AbandonedGroups, consent as team_consent},
    volumes::expansion::capacity as claim_capacity,
};
use crate::{
    k8s::{
        names::{BACKUP_JOBS, CLUSTER_LABEL, ClusterNames},
        stores::Guarded,
    },
    runtime::{
        context::{Context, WatchTarget},
        controllers::{self, Reconciler, watch},
        retry::ReconcileError,
    },
};

/// Reconciles FelixClusters.
struct Clusters {
    context: Arc<Context>,
}

impl Reconciler for Clusters {
    type Object = FelixCluster;
    const KIND: &'static str = "FelixCluster";

    async fn reconcile(&self, object: Arc<FelixCluster>) -> Result<Action, ReconcileError> {
        reconcile::reconcile(&self.context, &object).await
    }
}

/// Checks that every kind that a cluster consists of can be listed in the target.
pub(crate) async fn check_access(context: &Context, target: &WatchTarget) -> Result<(), kube::Error> {
    controllers::check_access::<FelixCluster>(context.api_in(target)).await?;
    if !context.team_clusters.is_empty() {
        controllers::check_access::<Namespace>(Api::all(context.client.clone())).await?;
    }
    controllers::check_access::<StatefulSet>(context.api_in(target)).await?;
    controllers::check_access::<Job>(context.api_in(target)).await?;
    controllers::check_access::<Pod>(context.api_in(target)).await?;
    controllers::check_access::<PersistentVolumeClaim>(context.api_in(target)).await?;
    controllers::check_access::<Secret>(context.api_in(target)).await?;
    controllers::check_access::<ConfigMap>(context.api_in(target)).await?;
    controllers::check_access::<Service>(context.api_in(target)).await?;
    controllers::check_access::<ServiceAccount>(context.api_in(target)).await?;
    controllers::check_access::<Role>(context.api_in(target)).await?;
    controllers::check_access::<RoleBinding>(context.api_in(target)).await?;
    controllers::check_access::<PodDisruptionBudget>(context.api_in(target)).await
}

/// Reconciles the FelixClusters of a target until `stop`.
pub(crate) async fn run(context: Arc<Context>, target: &WatchTarget, stop: CancellationToken) {
    let clusters = Clusters {
        context: context.clone(),
    };
    let mut controller = controller(&context, target);
    context.metrics.ready.clusters.add(controller.store());
    if stop
        .run_until_cancelled(network::network_policy::may_watch(&context, target))
        .await
        == Some(true)
    {
        controller = watch(controller, context.api_in(target), cluster_of::<NetworkPolicy>);
    }
    let groups = teams::groups::run(&context, target, controller.store());
    tokio::join!(
        controllers::run(controller, clusters, context.clone(), stop.clone()),
        stop.run_until_cancelled(groups),
    );
}

/// Watches clusters and everything that belongs to them.
fn controller(context: &Arc<Context>, target: &WatchTarget) -> Controller<Guarded<FelixCluster>> {
    let roots = Controller::new(context.api_in(target), watcher::Config::default());
    let clusters = roots.store();
    let streams = context.streams_for_target(target);
    let mut roots = roots.watches(streams, watcher::Config::default(), move |stream| {
        let stream = stream.0.ok()?;
        with_first_log(&clusters, &stream).or_else(|| charging(&clusters, &stream))
    });
    if !context.team_clusters.is_empty() {
        let clusters = roots.store();
        let namespaces = Api::<PartialObjectMeta<Namespace>>::all(context.client.clone());
        roots = roots.watches(namespaces, watcher::Config::default(), move |_| {
            with_teams(&clusters)
        });
    }
    // Secrets of other types are only polled, so that the operator is not woken for every Secret of a namespace.
    let tls_secrets = watcher::Config::default().fields("type=kubernetes.io/tls");
    let clusters = roots.store();
    let secrets = context.api_in::<PartialObjectMeta<Secret>>(target);
    let roots = roots.watches(secrets, tls_secrets, move |secret| {
        naming_secret(&clusters, &secret)
    });
    // The Jobs of `kubectl felix` count too, and they are not the operator's.
    let jobs = context.api_in(target);
    let of_backups = watcher::Config::default().labels(BACKUP_JOBS);
    let roots = roots.watches(jobs, of_backups, |job: PartialObjectMeta<Job>| cluster_of(&job));
    let roots = watch(roots, context.api_in(target), cluster_of::<StatefulSet>);
    let roots = watch(roots, context.api_in(target), reached_through::<Pod>(context));
    let roots = watch(roots, context.api_in(target), cluster_of::<PersistentVolumeClaim>);
    let roots = watch(roots, context.api_in(target), reached_through::<Secret>(context));
    let roots = watch(
        roots,
        context.api_in(target),
        reached_through::<ConfigMap>(context),
    );
    let roots = watch(roots, context.api_in(target), cluster_of::<Service>);
    let roots = watch(roots, context.api_in(target), cluster_of::<ServiceAccount>);
    let roots = watch(roots, context.api_in(target), cluster_of::<Role>);
    let roots = watch(roots, context.api_in(target), cluster_of::<RoleBinding>);
    watch(roots, context.api_in(target), cluster_of::<PodDisruptionBudget>)
}

/// The cluster to reconcile when it gets its first durable or quorum stream. From then on it polls its brokers by itself.
fn with_first_log(
    clusters: &Store<Guarded<FelixCluster>>,
    stream: &FelixStream,
) -> Option<ObjectRef<Guarded<FelixCluster>>> {
    let class = stream.class()?;
    let has_log = class != StreamClass::Memory && stream.status.as_ref()?.incarnation.is_some();
    let name = ObjectRef::new(&stream.spec.cluster_ref.name).within(stream.cluster_namespace());
    let cluster = clusters.get(&name)?;
    let knows = cluster
        .0
        .as_ref()
        .ok()?
        .status
        .as_ref()
        .is_some_and(|known| match class {
            StreamClass::Memory | StreamClass::Durable => status::has_log_conditions(known),
            StreamClass::Quorum => known
                .conditions
                .iter()
                .any(|c| c.kind == status::SHARDS_REPLICATED),
        });
    (has_log && !knows).then_some(name)
}

/// The cluster that charges a stream to a team. Its status shows the sum.
fn charging(
    clusters: &Store<Guarded<FelixCluster>>,
    stream: &FelixStream,
) -> Option<ObjectRef<Guarded<FelixCluster>>> {
    let is_charged = stream.status.as_ref()?.charge.is_some();
    let name = ObjectRef::new(&stream.spec.cluster_ref.name).within(stream.cluster_namespace());
    (is_charged && clusters.get(&name).is_some()).then_some(name)
}

/// The clusters that select namespaces.
fn with_teams(clusters: &Store<Guarded<FelixCluster>>) -> Vec<ObjectRef<Guarded<FelixCluster>>> {
    let all = clusters.state().into_iter();
    all.filter(|cluster| {
        cluster
            .0
            .as_ref()
            .is_ok_and(|cluster| !cluster.spec.teams.is_empty())
    })
    .map(|cluster| ObjectRef::from_obj(&*cluster))
    .collect()
}

/// The clusters whose `tls.secretName` names this Secret.
fn naming_secret(
    clusters: &Store<Guarded<FelixCluster>>,
    secret: &PartialObjectMeta<Secret>,
) -> Vec<ObjectRef<Guarded<FelixCluster>>> {
    let names_it = |cluster: &FelixCluster| {
        cluster.metadata.namespace == secret.metadata.namespace
            && cluster.spec.tls.secret_name == secret.metadata.name
    };
    let all = clusters.state().into_iter();
    all.filter(|cluster| cluster.0.as_ref().is_ok_and(names_it))
        .map(|cluster| ObjectRef::from_obj(&*cluster))
        .collect()
}

/// Maps a changed pod, Secret or ConfigMap to its cluster, and drops the cached broker connection, which may depend on it.
pub(crate) fn reached_through<K: Resource<DynamicType = ()>>(
    context: &Arc<Context>,
) -> impl Fn(&PartialObjectMeta<K>) -> Option<ObjectRef<Guarded<FelixCluster>>> + use<K> {
    let context = context.clone();
    move |child| {
        let cluster = cluster_of(child)?;
        let namespace = cluster.namespace.clone().unwrap_or_default();
        context
            .brokers
            .forget(&ClusterNames::new(namespace, cluster.name.as_str()));
        Some(cluster)
    }
}

/// Uses the label and not the owner reference, which objects that outlive a cluster lack.
fn cluster_of<K: Resource<DynamicType = ()>>(
    child: &PartialObjectMeta<K>,
) -> Option<ObjectRef<Guarded<FelixCluster>>> {
    let cluster = child.labels().get(CLUSTER_LABEL)?;
    Some(ObjectRef::new(cluster).within(&child.namespace()?))
}
