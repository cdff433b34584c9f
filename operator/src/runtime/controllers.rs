//! Runs a controller for any kind, with back-off, metrics, and the handling of objects that cannot be deserialized.

use std::{fmt::Debug, sync::Arc, time::Duration};

use futures::StreamExt as _;
use kube::{
    Api, Resource, ResourceExt,
    api::ListParams,
    core::{NamespaceResourceScope, PartialObjectMeta},
    runtime::{
        Controller,
        controller::{self, Action},
        reflector::ObjectRef,
        watcher,
    },
};
use serde::de::DeserializeOwned;
use tokio_util::sync::CancellationToken;

use crate::{
    config::CONCURRENCY,
    k8s::{
        names::{FIELD_MANAGER, MANAGED_BY_LABEL},
        stores::Guarded,
    },
    runtime::{
        context::Context,
        retry::{ReconcileError, Retries},
        status,
        watch_pause::WatchPause,
    },
};

/// Timeout for one reconcile. If it expires, the API server or a broker hangs.
pub(crate) const RECONCILE_TIMEOUT: Duration = Duration::from_secs(60);

/// The reconcile logic for one kind.
pub(crate) trait Reconciler: Send + Sync + 'static {
    /// The kind.
    type Object: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + Debug
        + DeserializeOwned
        + Send
        + Sync
        + 'static;
    /// Its name, for metrics and messages.
    const KIND: &'static str;

    /// Whether this controller reports on the unreadable objects of a namespace. Its watch may also see those of other controllers.
    fn covers(&self, _namespace: &str) -> bool {
        true
    }

    /// Brings one object to its desired state. Implementations use [`crate::runtime::failure::reporting`].
    fn reconcile(
        &self,
        object: Arc<Self::Object>,
    ) -> impl Future<Output = Result<Action, ReconcileError>> + Send;
}

/// Namespace and name of an object.
type Key = (Option<String>, String);

/// What a running controller shares between its reconciles.
struct Shared<R: Reconciler> {
    context: Arc<Context>,
    reconciler: R,
    retries: Arc<Retries<Key>>,
}

/// Runs a controller until `stop`.
pub(crate) async fn run<R: Reconciler>(
    controller: Controller<Guarded<R::Object>>,
    reconciler: R,
    context: Arc<Context>,
    stop: CancellationToken,
) {
    let metrics = context.metrics.clone();
    let retries = Arc::new(Retries::default());
    let shared = Arc::new(Shared {
        context,
        reconciler,
        retries: retries.clone(),
    });
    controller
        // No debounce: each event restarts it, so an object that keeps changing would never be reconciled.
        .with_config(controller::Config::default().concurrency(CONCURRENCY))
        .graceful_shutdown_on(stop.cancelled_owned())
        .trigger_backoff(WatchPause)
        .run(reconcile, error_policy, shared)
        .for_each(|result| {
            match result {
                Ok(_) | Err(controller::Error::ReconcilerFailed(..)) => {}
                // The retry of a failed object ends up here once the object is deleted. This drops its retry count.
                Err(controller::Error::ObjectNotFound(gone)) => {
                    retries.succeeded(&(gone.namespace, gone.name))
                }
                Err(controller::Error::QueueError(error)) => {
                    metrics.observe_watch_error(R::KIND);
                    tracing::warn!(kind = R::KIND, %error, "a watch failed and is tried again");
                }
                Err(error @ controller::Error::RunnerError(_)) => {
                    tracing::error!(kind = R::KIND, %error, "the controller ended");
                }
            }
            std::future::ready(())
        })
        .await;
}

async fn reconcile<R: Reconciler>(
    object: Arc<Guarded<R::Object>>,
    shared: Arc<Shared<R>>,
) -> Result<Action, ReconcileError> {
    let started = tokio::time::Instant::now();
    let result = match &object.0 {
        Ok(readable) => shared.reconciler.reconcile(Arc::new(readable.clone())).await,
        Err(_) if !shared.reconciler.covers(&object.namespace().unwrap_or_default()) => {
            Ok(Action::await_change())
        }
        Err(invalid) => {
            // If this write is refused too, only the log reports the error.
            if let Err(error) = status::write_unreadable(&shared.context, &object, &invalid.error).await {
                tracing::warn!(%error, object = %object.name_any(), "the status of an unreadable object was not written");
            }
            Err(ReconcileError::Unreadable(invalid.error.clone()))
        }
    };
    // A race with another writer is no failure: the object is reconciled again shortly.
    let is_fine = result.as_ref().err().is_none_or(ReconcileError::is_race);
    let outcome = if is_fine { "ok" } else { "error" };
    shared
        .context
        .metrics
        .observe_reconcile(R::KIND, outcome, started.elapsed());
    if result.is_ok() {
        shared.retries.succeeded(&(object.namespace(), object.name_any()));
    }
    result
}

/// Runs `work` with a timeout.
pub(crate) async fn with_timeout<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, ReconcileError>>,
) -> Result<T, ReconcileError> {
    let done = tokio::time::timeout(limit, work).await;
    done.unwrap_or(Err(ReconcileError::TimedOut(limit)))
}

fn error_policy<R: Reconciler>(
    object: Arc<Guarded<R::Object>>,
    error: &ReconcileError,
    shared: Arc<Shared<R>>,
) -> Action {
    let kind = R::KIND;
    let name = object.name_any();
    let namespace = object.namespace();
    if error.is_race() {
        tracing::info!(kind, object = name, namespace, %error, "something has changed meanwhile; reconciling again");
    } else {
        tracing::warn!(kind, object = name, namespace, %error, "reconcile failed");
    }
    shared
        .retries
        .failed((object.namespace(), object.name_any()), error)
}

/// The watch of owned objects: those with the operator's managed-by label.
pub(crate) fn ours() -> watcher::Config {
    watcher::Config::default().labels(&format!("{MANAGED_BY_LABEL}={FIELD_MANAGER}"))
}

/// Watches the metadata of owned objects. When one changes, the resource that `root` derives from it is reconciled.
pub(crate) fn watch<K, R>(
    controller: Controller<Guarded<R>>,
    api: Api<PartialObjectMeta<K>>,
    root: impl Fn(&PartialObjectMeta<K>) -> Option<ObjectRef<Guarded<R>>> + Send + Sync + 'static,
) -> Controller<Guarded<R>>
where
    K: Resource<DynamicType = ()> + Clone + Debug + Send + 'static,
    R: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
{
    controller.watches(api, ours(), move |child| root(&child))
}

/// Checks that the kind can be listed, so that a missing permission does not look like an empty list.
///
/// # Errors
/// The API server's error.
pub(crate) async fn check_access<K>(api: Api<K>) -> Result<(), kube::Error>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned,
{
    api.list_metadata(&ListParams::default().limit(1)).await.map(drop)
}

#[cfg(test)]
mod tests {
    use felix_crds::{FelixCluster, FelixClusterStatus, Finding, Reason};
    use serde_json::json;

    use super::*;
    use crate::testing::{self, fake_api::FakeApi};

    const CLUSTER: &str = "/apis/felix.dev/v1alpha1/namespaces/ns/felixclusters/odd";

    struct Never;

    impl Reconciler for Never {
        type Object = FelixCluster;
        const KIND: &'static str = "FelixCluster";

        async fn reconcile(&self, _: Arc<FelixCluster>) -> Result<Action, ReconcileError> {
            Err(ReconcileError::Internal(
                "an object that cannot be read was reconciled".to_owned(),
            ))
        }
    }

    struct StopAtFirstReconcile(CancellationToken);

    impl Reconciler for StopAtFirstReconcile {
        type Object = FelixCluster;
        const KIND: &'static str = "FelixCluster";

        async fn reconcile(&self, _: Arc<FelixCluster>) -> Result<Action, ReconcileError> {
            self.0.cancel();
            Ok(Action::await_change())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_object_that_keeps_changing_is_reconciled() {
        let api = FakeApi::default();
        let context = Arc::new(testing::context(&api, "felix-operator run"));
        let stop = CancellationToken::new();
        let controller = Controller::new(context.api("ns"), watcher::Config::default());
        let change = async {
            for tick in 0..1000 {
                let cluster = json!({
                    "apiVersion": "felix.dev/v1alpha1", "kind": "FelixCluster",
                    "metadata": { "name": "odd", "namespace": "ns", "uid": "u", "labels": { "tick": tick.to_string() } },
                    "spec": { "storage": { "size": "1Gi" } },
                });
                api.put(CLUSTER, cluster);
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::select! {
            () = run(controller, StopAtFirstReconcile(stop.clone()), context, stop) => {}
            () = change => panic!("no reconcile in 1,000 changes"),
        }
    }

    #[tokio::test]
    async fn an_object_that_cannot_be_read_gets_a_condition_and_waits_for_a_change() {
        let api = FakeApi::default();
        let mut odd = json!({
            "apiVersion": "felix.dev/v1alpha1", "kind": "FelixCluster",
            "metadata": { "name": "odd", "namespace": "ns", "uid": "u", "generation": 3 },
            "spec": { "storage": { "size": "1Gi" } },
        });
        api.put(CLUSTER, odd.clone());
        let context = Arc::new(testing::context(&api, "felix-operator run"));
        let readable: FelixCluster = serde_json::from_value(odd.clone()).unwrap();
        let findings = [
            Finding::yes("Ready", Reason::Serving, ""),
            Finding::yes("StorageBound", Reason::Bound, ""),
        ];
        let known = FelixClusterStatus {
            default_image: Some("felix-broker:of-then".to_owned()),
            cluster_id: Some("id".to_owned()),
            conditions: felix_crds::merge(&[], &findings, 3, "2026-01-01T00:00:00Z"),
            ..FelixClusterStatus::default()
        };
        status::write(&context.api("ns"), &readable, None, &known)
            .await
            .unwrap();
        odd["metadata"]["generation"] = json!(4);
        odd["spec"]["storage"] = json!("a lot");
        odd["status"] = api.get(CLUSTER).unwrap()["status"].clone();
        api.put(CLUSTER, odd.clone());
        let shared = Arc::new(Shared {
            context,
            reconciler: Never,
            retries: Arc::default(),
        });
        let object: Arc<Guarded<FelixCluster>> = Arc::new(serde_json::from_value(odd.clone()).unwrap());
        let error = reconcile(object.clone(), shared.clone()).await.unwrap_err();
        assert!(matches!(error, ReconcileError::Unreadable(_)), "{error}");
        assert_eq!(
            error_policy(object.clone(), &error, shared.clone()),
            Action::await_change()
        );
        let status = api.get(CLUSTER).unwrap()["status"].clone();
        let ready = &status["conditions"][0];
        assert_eq!(
            (&ready["type"], &ready["status"], &ready["reason"]),
            (&json!("Ready"), &json!("False"), &json!("Unreadable"))
        );
        assert_eq!(status["observedGeneration"], 4);
        assert_eq!(status["conditions"][1], odd["status"]["conditions"][1]);
        for kept in ["defaultImage", "clusterID"] {
            assert_eq!(status[kept], odd["status"][kept], "{kept}");
        }
        // A second reconcile writes nothing, because the status is unchanged.
        let _ = reconcile(object, shared).await;
        assert_eq!(api.get(CLUSTER).unwrap()["status"], status);
    }
}
