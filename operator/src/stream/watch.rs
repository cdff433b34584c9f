//! The watches that trigger the reconcile of a FelixStream, and the watch that releases the streams of deleted ones.

use std::sync::Arc;

use felix_crds::{FelixCluster, FelixStream};
use futures::{StreamExt as _, future::ready};
use kube::{
    ResourceExt,
    runtime::{
        Controller, WatchStreamExt as _,
        reflector::{ObjectRef, Store},
        watcher,
    },
};
use tokio_util::sync::CancellationToken;

use super::{
    controller::{MAX_CONFLICTS, StreamReconciler},
    deletion,
    responsibility::StreamsOfTarget,
};
use crate::{
    k8s::{names::ClusterNames, stores::Guarded},
    runtime::{
        context::{Context, WatchTarget},
        controllers::{self, RECONCILE_TIMEOUT, with_timeout},
        retry::ReconcileError,
    },
};

/// Maximum number of concurrent releases.
const MAX_RELEASES: usize = 4;

/// Checks that FelixStreams can be listed in the target.
pub(crate) async fn check_access(context: &Context, target: &WatchTarget) -> Result<(), kube::Error> {
    controllers::check_access(context.streams_for_target(target)).await
}

/// Reconciles the FelixStreams of a target's clusters until `stop`.
pub(crate) async fn run(context: Arc<Context>, target: &WatchTarget, stop: CancellationToken) {
    let controller = Controller::new(context.streams_for_target(target), watcher::Config::default());
    let store = controller.store();
    let own = target.clone();
    context
        .metrics
        .ready
        .streams
        .add_part(store.clone(), move |stream| {
            stream
                .0
                .as_ref()
                .is_ok_and(|stream| own.covers(stream.cluster_namespace()))
        });
    let clusters = context.api_in::<Guarded<FelixCluster>>(target);
    let brokers = context.clone();
    let controller = controller.watches(clusters, watcher::Config::default(), move |cluster| {
        let namespace = cluster.namespace().unwrap_or_default();
        brokers
            .brokers
            .forget(&ClusterNames::new(namespace, cluster.name_any()));
        of_cluster(&store, &cluster)
    });
    let reconciler = StreamsOfTarget {
        target: target.clone(),
        reconciler: StreamReconciler {
            context: context.clone(),
        },
    };
    tokio::join!(
        controllers::run(controller, reconciler, context.clone(), stop.clone()),
        release_deleted(context, target, stop),
    );
}

/// Releases the stream of each FelixStream whose deletion it sees. One that it misses is released when another FelixStream wants
/// the name.
async fn release_deleted(context: Arc<Context>, target: &WatchTarget, stop: CancellationToken) {
    let deleted = watcher(context.streams_for_target(target), watcher::Config::default())
        .default_backoff()
        .filter_map(|event| {
            ready(match event {
                Ok(watcher::Event::Delete(Guarded { 0: Ok(stream) })) => Some(stream),
                Ok(_) | Err(_) => None,
            })
        })
        .filter(|stream| ready(target.covers(stream.cluster_namespace())))
        .take_until(stop.cancelled_owned());
    deleted
        .for_each_concurrent(MAX_RELEASES, |stream| {
            let context = context.clone();
            async move {
                if let Err(error) = release(&context, &stream).await {
                    tracing::warn!(stream = %stream.name_any(), %error, "a deleted stream was not released");
                }
            }
        })
        .await;
}

/// Releases one stream. It has a timeout, because other releases wait for it.
pub(crate) async fn release(context: &Context, gone: &FelixStream) -> Result<(), ReconcileError> {
    with_timeout(RECONCILE_TIMEOUT, release_with_retries(context, gone)).await
}

/// One command may delete many FelixStreams, whose releases then conflict with each other.
async fn release_with_retries(context: &Context, gone: &FelixStream) -> Result<(), ReconcileError> {
    for _ in 0..MAX_CONFLICTS {
        match deletion::release_what_it_owned(context, gone).await {
            Err(ReconcileError::Broker(error)) if error.code() == Some("VersionConflict") => {}
            result => return result,
        }
    }
    deletion::release_what_it_owned(context, gone).await
}

/// The streams that name this cluster.
fn of_cluster(
    store: &Store<Guarded<FelixStream>>,
    cluster: &Guarded<FelixCluster>,
) -> Vec<ObjectRef<Guarded<FelixStream>>> {
    let names = ClusterNames::new(cluster.namespace().unwrap_or_default(), cluster.name_any());
    let names_it = |stream: &FelixStream| ClusterNames::of_stream(stream) == names;
    let objects = store.state().into_iter();
    objects
        .filter(|object| object.0.as_ref().is_ok_and(names_it))
        .map(|object| ObjectRef::from_obj(&*object))
        .collect()
}
