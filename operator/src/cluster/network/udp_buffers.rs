//! Maintains the ConfigMap with the largest UDP buffers that any FelixCluster requests, which the node tuner reads. Without a
//! tuner it is not written, because two operators in one namespace would overwrite each other.
//!
//! It has its own watch of FelixClusters, because the deletion of a cluster causes no reconcile.

use std::sync::Arc;

use felix_crds::FelixCluster;
use futures::{Stream, StreamExt as _, stream::select_all};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::{
    Api,
    api::{ObjectMeta, PartialObjectMeta},
    runtime::{
        WatchStreamExt as _,
        reflector::{self, Store},
        watcher,
    },
};
use tokio_util::sync::CancellationToken;

use crate::{
    k8s::{
        api_error::is_forbidden,
        apply::{Desired, apply},
        names::{FIELD_MANAGER, MANAGED_BY_LABEL, UDP_BUFFERS_CONFIG_MAP, string_map},
        stores::Guarded,
    },
    runtime::context::Context,
};

/// The buffers to receive and to send, in bytes.
type Sizes = [i64; 2];

/// The wait after a failed write.
const RETRY: std::time::Duration = std::time::Duration::from_secs(5);

/// Updates the ConfigMap after each change of a FelixCluster, until `stop`. Without a node tuner it returns at once.
pub(crate) async fn sync(context: Arc<Context>, stop: CancellationToken) {
    let Some(namespace) = context.udp_buffers_namespace.as_deref() else {
        return;
    };
    let (stores, changes): (Vec<_>, Vec<_>) = context
        .apis::<Guarded<FelixCluster>>()
        .into_iter()
        .map(follow)
        .unzip();
    let mut changes = select_all(changes);
    let api: Api<PartialObjectMeta<ConfigMap>> = context.api(namespace);
    let this_one = watcher::Config::default().fields(&format!("metadata.name={UDP_BUFFERS_CONFIG_MAP}"));
    // Every event counts, because a list does not show a ConfigMap that was deleted before it.
    let mut touched = std::pin::pin!(watcher(api, this_one).default_backoff());
    // The maximum is unknown until every cache has its first list.
    let mut unseen = stores.len();
    loop {
        let written = if unseen == 0 {
            write(&context, namespace, largest(asked(&stores))).await
        } else {
            Ok(())
        };
        if let Err(error) = &written {
            tracing::warn!(%error, "the largest requested size of UDP buffers was not written");
        }
        let again = if written.is_ok() { context.resync } else { RETRY };
        tokio::select! {
            Some(change) = changes.next() => match change {
                Ok(Change::FirstList) => unseen -= 1,
                Ok(Change::Later) => {}
                Err(error) => tracing::warn!(%error, "the watch of FelixClusters failed and is tried again"),
            },
            Some(_) = touched.next() => {}
            () = tokio::time::sleep(again) => {}
            () = stop.cancelled() => return,
        }
    }
}

/// An event of a watch.
enum Change {
    /// The first list is complete, or refused.
    FirstList,
    /// A cluster was created, changed or deleted.
    Later,
}

type Changes = std::pin::Pin<Box<dyn Stream<Item = Result<Change, watcher::Error>> + Send>>;

/// The cache of the FelixClusters of a target, and its changes. The cache has a change before the stream yields it.
fn follow(api: Api<Guarded<FelixCluster>>) -> (Store<Guarded<FelixCluster>>, Changes) {
    let (store, writer) = reflector::store();
    let mut listed = false;
    let events = watcher(api, watcher::Config::default())
        .default_backoff()
        .reflect(writer);
    let changes = events.filter_map(move |event| {
        let change = match event {
            Ok(watcher::Event::Init | watcher::Event::InitApply(_)) => None,
            Ok(watcher::Event::InitDone) if !std::mem::replace(&mut listed, true) => {
                Some(Ok(Change::FirstList))
            }
            Ok(watcher::Event::InitDone | watcher::Event::Apply(_) | watcher::Event::Delete(_)) => {
                Some(Ok(Change::Later))
            }
            // A forbidden namespace must not block the others. It may have been deleted, with the operator's Role in it.
            Err(watcher::Error::InitialListFailed(error))
                if is_forbidden(&error) && !std::mem::replace(&mut listed, true) =>
            {
                tracing::warn!(%error, "some FelixClusters cannot be listed, so their UDP buffers are ignored");
                Some(Ok(Change::FirstList))
            }
            Err(error) => Some(Err(error)),
        };
        std::future::ready(change)
    });
    (store, changes.boxed())
}

/// The requests of all readable clusters. One that is being deleted counts, because its brokers may still run.
fn asked(stores: &[Store<Guarded<FelixCluster>>]) -> impl Iterator<Item = Sizes> {
    let clusters = stores.iter().flat_map(Store::state);
    clusters.filter_map(|cluster| {
        let buffers = cluster.0.as_ref().ok()?.spec.udp_buffers.clone();
        Some(buffers.unwrap_or_default().requested())
    })
}

async fn write(
    context: &Context,
    namespace: &str,
    buffers: Sizes,
) -> Result<(), crate::k8s::apply::ApplyError> {
    let desired = Desired::new(&config_map(namespace, buffers))?;
    apply(&context.client, &desired).await.map(drop)
}

/// The maximum for each direction, or 0 without a cluster.
fn largest(asked: impl Iterator<Item = Sizes>) -> Sizes {
    asked.fold([0, 0], |max, next| [max[0].max(next[0]), max[1].max(next[1])])
}

fn config_map(namespace: &str, [receive, send]: Sizes) -> ConfigMap {
    ConfigMap {
        metadata: ObjectMeta {
            name: Some(UDP_BUFFERS_CONFIG_MAP.to_owned()),
            namespace: Some(namespace.to_owned()),
            labels: Some(string_map([(MANAGED_BY_LABEL, FIELD_MANAGER)])),
            ..ObjectMeta::default()
        },
        data: Some(string_map([
            ("receiveBytes", receive.to_string().as_str()),
            ("sendBytes", send.to_string().as_str()),
        ])),
        ..ConfigMap::default()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::{self, fake_api::FakeApi};

    const CONFIG_MAP: &str = "/api/v1/namespaces/tuner/configmaps/felix-udp-buffers";

    fn cluster(namespace: &str, name: &str, bytes: i64) -> (String, Value) {
        let object = json!({
            "apiVersion": "felix.dev/v1alpha1", "kind": "FelixCluster",
            "metadata": { "name": name, "namespace": namespace },
            "spec": { "storage": { "size": "1Gi" }, "udpBuffers": { "receiveBytes": bytes, "sendBytes": bytes } },
        });
        let path = format!("/apis/felix.dev/v1alpha1/namespaces/{namespace}/felixclusters/{name}");
        (path, object)
    }

    fn context(api: &FakeApi, arguments: &str) -> Arc<Context> {
        Arc::new(testing::context(api, arguments))
    }

    #[tokio::test(start_paused = true)]
    async fn without_a_tuner_two_operators_in_one_namespace_write_nothing_against_each_other() {
        let api = FakeApi::default();
        for (namespace, bytes) in [("a", 1 << 20), ("b", 4 << 20)] {
            let (path, object) = cluster(namespace, "one", bytes);
            api.put(&path, object);
            let arguments =
                format!("felix-operator run --operator-namespace felix --watch-namespaces {namespace}");
            let keeping = sync(context(&api, &arguments), CancellationToken::new());
            let ended = tokio::time::timeout(std::time::Duration::from_secs(60), keeping).await;
            assert!(ended.is_ok(), "it keeps something");
        }
        assert_eq!(api.take_writes(), Vec::<String>::new());
    }

    #[tokio::test]
    async fn a_cluster_that_goes_is_followed_at_once_and_the_last_one_too() {
        let api = FakeApi::default();
        let small = cluster("a", "small", 1 << 20);
        let large = cluster("b", "large", 4 << 20);
        api.put(&small.0, small.1.clone());
        api.put(&large.0, large.1.clone());
        // The resync period is long, so only a watch can cause the updates in this test.
        let arguments =
            "felix-operator run --watch-namespaces a,b --udp-buffers-namespace tuner --resync-seconds 86400";
        let stop = CancellationToken::new();
        let keeping = tokio::spawn(sync(context(&api, arguments), stop.clone()));
        let holds = async |bytes: i64| {
            let text = bytes.to_string();
            api.until(CONFIG_MAP, |map| {
                map.is_some_and(|map| map["data"]["receiveBytes"] == text && map["data"]["sendBytes"] == text)
            })
            .await;
        };
        holds(4 << 20).await;
        api.remove(&large.0);
        holds(1 << 20).await;
        api.remove(&small.0);
        holds(0).await;
        api.remove(CONFIG_MAP);
        holds(0).await;
        api.put(&large.0, large.1.clone());
        holds(4 << 20).await;
        stop.cancel();
        keeping.await.unwrap();
    }

    #[test]
    fn the_largest_is_taken_direction_by_direction() {
        assert_eq!(largest([[1, 9], [5, 2]].into_iter()), [5, 9]);
        assert_eq!(largest(std::iter::empty()), [0, 0]);
        let data = config_map("felix", [5, 9]).data.unwrap();
        assert_eq!(data, string_map([("receiveBytes", "5"), ("sendBytes", "9")]));
    }
}
