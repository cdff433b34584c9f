//! The watches that trigger the reconcile of a FelixStream, and the watch that releases the streams of deleted ones.

use std::sync::Arc;

use felix_crds::{FelixCluster, FelixStream};
use futures::{StreamExt as _, future::ready};
use kube::{
    Api, ResourceExt,
    runtime::{
        Controller, WatchStreamExt as _,
        reflector::{ObjectRef, Store},
        watcher,
    },
};
use tokio_util::sync::CancellationToken;

use super::{controller::StreamReconciler, deletion};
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
    controllers::check_access::<FelixStream>(context.api_in(target)).await
}

/// Reconciles the FelixStreams of a target until `stop`.
pub(crate) async fn run(context: Arc<Context>, target: &WatchTarget, stop: CancellationToken) {
    let controller = Controller::new(context.api_in(target), watcher::Config::default());
    let store = controller.store();
    context.metrics.ready.streams.add(store.clone());
    let clusters = context.api_in::<Guarded<FelixCluster>>(target);
    let brokers = context.clone();
    let controller = controller.watches(clusters, watcher::Config::default(), move |cluster| {
        let namespace = cluster.namespace().unwrap_or_default();
        brokers
            .brokers
            .forget(&ClusterNames::new(namespace, cluster.name_any()));
        of_cluster(&store, &cluster)
    });
    let reconciler = StreamReconciler {
        context: context.clone(),
    };
    let streams = context.api_in::<Guarded<FelixStream>>(target);
    tokio::join!(
        controllers::run(controller, reconciler, context.clone(), stop.clone()),
        release_deleted(context, streams, stop),
    );
}

/// Releases the stream of each FelixStream whose deletion it sees. One that it misses is released when another FelixStream wants
/// the name.
async fn release_deleted(context: Arc<Context>, streams: Api<Guarded<FelixStream>>, stop: CancellationToken) {
    let deleted = watcher(streams, watcher::Config::default())
        .default_backoff()
        .filter_map(|event| {
            ready(match event {
                Ok(watcher::Event::Delete(Guarded { 0: Ok(stream) })) => Some(stream),
                Ok(_) | Err(_) => None,
            })
        })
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
    with_timeout(RECONCILE_TIMEOUT, deletion::release_what_it_owned(context, gone)).await
}

/// The streams that name this cluster.
fn of_cluster(
    store: &Store<Guarded<FelixStream>>,
    cluster: &Guarded<FelixCluster>,
) -> Vec<ObjectRef<Guarded<FelixStream>>> {
    let names_it = |stream: &FelixStream| {
        stream.namespace() == cluster.namespace() && stream.spec.cluster_ref.name == cluster.name_any()
    };
    let objects = store.state().into_iter();
    objects
        .filter(|object| object.0.as_ref().is_ok_and(names_it))
        .map(|object| ObjectRef::from_obj(&*object))
        .collect()
}
