//! Reconciles of many streams of one cluster, against a fake API server and a fake broker that count their requests.

mod access;
mod class;
mod compaction;
mod compression;
mod durable;
mod groups;
mod growth;
mod ids;
mod limits;
mod old_brokers;
mod partitioner;
mod recovery;
mod several_brokers;
mod sync_interval;
mod teams;
mod waiting;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use felix_crds::FelixStream;
use futures::{FutureExt as _, StreamExt as _, stream};
use k8s_openapi::api::core::v1::Secret;
use kube::core::PartialObjectMeta;
use serde_json::{Value, json};
use tokio::time::{Duration, Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::{controller::StreamReconciler, lookup::find, watch::release};
use crate::{
    brokers::CachePolicy,
    cluster::{delete_requested_streams, reached_through},
    runtime::{
        context::{Context, WatchTarget},
        controllers::Reconciler as _,
        retry::ReconcileError,
    },
    testing::{
        self,
        fake_api::FakeApi,
        fake_broker::{AdminRequest, FakeBroker, broker_info, certificates, in_secret},
    },
};

const STREAMS: usize = 50;
/// The number of concurrent reconciles of a controller.
const AT_ONCE: usize = 8;
/// The simulated time of a reconcile. The next one must see that its lookups lie in the past.
const RECONCILE_TIME: Duration = Duration::from_micros(1);
const CLUSTER: &str = "/apis/felix.dev/v1alpha1/namespaces/ns/felixclusters/demo";
const CA: &str = "/api/v1/namespaces/ns/secrets/demo-tls";
const TOKEN: &str = "/api/v1/namespaces/ns/secrets/demo-admin-token";
const POD: &str = "/api/v1/namespaces/ns/pods/demo-broker-0";
const NO_CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----\nbm9uZQ==\n-----END CERTIFICATE-----\n";

/// The broker's streams by name, and its admin token.
#[derive(Clone)]
struct Held(Arc<Mutex<BTreeMap<String, Value>>>, Arc<Mutex<String>>);

impl Held {
    fn answer(&self, asked: AdminRequest<'_>) -> (u16, Value) {
        if asked.token != format!("Bearer {}", self.1.lock().unwrap()) {
            return (401, json!({ "code": "Unauthenticated", "message": "who?" }));
        }
        let mut held = self.0.lock().unwrap();
        let name = asked.path.strip_prefix("/api/v1/streams/").map(str::to_owned);
        let released = name.as_ref().and_then(|name| name.split_once("/owner?"));
        if let ("DELETE", Some((name, _))) = (asked.method, released) {
            held.get_mut(name).unwrap()["owner"] = Value::Null;
            return (200, json!({ "catalogueVersion": 2 }));
        }
        if let Some(name) = name.as_ref().and_then(|name| name.strip_suffix("/groups")) {
            held.get_mut(name).unwrap()["groups"] = groups::stored(&asked.body["groups"]);
            return (200, json!({ "catalogueVersion": 2, "stream": held[name] }));
        }
        match (asked.method, name) {
            ("GET", None) if asked.path == "/api/v1/broker" => (200, broker_info(&json!("none"))),
            ("GET", None) => (
                200,
                json!({ "catalogueVersion": 1, "streams": held.values().collect::<Vec<_>>() }),
            ),
            ("GET", Some(name)) => held.get(&name).map_or_else(
                || (404, json!({ "code": "NotFound", "message": "none" })),
                |stream| (200, json!({ "catalogueVersion": 1, "stream": stream })),
            ),
            ("DELETE", Some(name)) => {
                held.remove(name.split_once('?').unwrap().0);
                (200, json!({ "catalogueVersion": 2 }))
            }
            ("PUT", Some(name))
                if held.get(&name).is_some_and(|held| {
                    held["spec"]["shards"].as_u64() > asked.body["spec"]["shards"].as_u64()
                }) =>
            {
                (
                    409,
                    json!({ "code": "Immutable", "message": "delete the stream", "field": "spec.shards" }),
                )
            }
            ("PUT", Some(name)) => {
                let name = name.split('?').next().unwrap().to_owned();
                let kept = held.get(&name).and_then(|held| held.get("groups").cloned());
                let stream = json!({
                    "name": name, "incarnation": format!("life of {name}"),
                    "groups": kept.unwrap_or_else(|| groups::stored(&asked.body["groups"])),
                    "owner": asked.body["owner"], "spec": asked.body["spec"],
                });
                held.insert(name, stream.clone());
                (200, json!({ "catalogueVersion": 1, "stream": stream }))
            }
            _ => (500, json!({})),
        }
    }
}

struct Lab {
    api: FakeApi,
    broker: FakeBroker,
    held: Held,
    context: Arc<Context>,
    streams: usize,
}

fn path(name: &str) -> String {
    format!("/apis/felix.dev/v1alpha1/namespaces/ns/felixstreams/{name}")
}

fn name(number: usize) -> String {
    format!("stream-{number}")
}

/// A cluster with a ready broker, and streams that do not exist there yet.
async fn lab(streams: usize) -> Lab {
    lab_with(streams, |_| None).await
}

/// The same, with a broker that sends the response of `first` if that returns one.
async fn lab_with(
    streams: usize,
    first: impl Fn(&AdminRequest<'_>) -> Option<(u16, Value)> + Send + Sync + 'static,
) -> Lab {
    testing::clock::hold();
    let held = Held(Arc::default(), Arc::new(Mutex::new("secret".to_owned())));
    let answers = held.clone();
    let broker = FakeBroker::start(move |asked| first(&asked).unwrap_or_else(|| answers.answer(asked))).await;
    let api = FakeApi::default();
    let cluster = json!({
        "apiVersion": "felix.dev/v1alpha1", "kind": "FelixCluster",
        "metadata": { "name": "demo", "namespace": "ns" },
        "spec": { "storage": { "size": "1Gi" }, "authentication": { "type": "None" } },
    });
    api.put(CLUSTER, cluster);
    api.put("/api/v1/namespaces/ns", json!({ "metadata": { "name": "ns" } }));
    api.put(
        CA,
        json!({ "metadata": { "name": "demo-tls" }, "data": { "ca.crt": in_secret(&broker.ca) } }),
    );
    // "secret" in base64.
    api.put(
        TOKEN,
        json!({ "metadata": { "name": "demo-admin-token" }, "data": { "token": "c2VjcmV0" } }),
    );
    let labels = crate::k8s::names::ClusterNames::new("ns", "demo").selector();
    let pod = json!({
        "metadata": { "name": "demo-broker-0", "namespace": "ns", "labels": labels },
        "status": { "podIP": "127.0.0.1", "conditions": [{ "type": "Ready", "status": "True" }] },
    });
    api.put(POD, pod);
    for number in 0..streams {
        let stream = json!({
            "apiVersion": "felix.dev/v1alpha1", "kind": "FelixStream",
            "metadata": {
                "name": name(number), "namespace": "ns", "generation": 1, "deletionTimestamp": null, "finalizers": [],
            },
            "spec": { "clusterRef": { "name": "demo" }, "class": "memory", "slowSubscriber": {}, "deletionPolicy": "Retain" },
        });
        api.put(&path(&name(number)), stream);
    }
    let mut context = testing::context(&api, "felix-operator run --operator-namespace ns");
    context.admin_port = broker.address.port();
    Lab {
        api,
        broker,
        held,
        context: Arc::new(context),
        streams,
    }
}

impl Lab {
    fn stream(&self, name: &str) -> FelixStream {
        serde_json::from_value(self.api.get(&path(name)).unwrap()).unwrap()
    }

    async fn reconcile(&self, name: &str) {
        let stream = Arc::new(self.stream(name));
        let context = self.context.clone();
        StreamReconciler { context }.reconcile(stream).await.unwrap();
        pass(RECONCILE_TIME).await;
    }

    async fn reconcile_all(&self) {
        stream::iter(0..self.streams)
            .for_each_concurrent(
                AT_ONCE,
                |number| async move { self.reconcile(&name(number)).await },
            )
            .await;
    }

    /// Simulates the watch event of the cluster's controller for a changed object.
    fn watch_reports(&self, path: &str) {
        let mut object = self.api.get(path).unwrap();
        object["metadata"]["namespace"] = json!("ns");
        object["metadata"]["labels"] = json!({ "felix.dev/cluster": "demo" });
        let child: PartialObjectMeta<Secret> = serde_json::from_value(object).unwrap();
        assert!(reached_through(&self.context)(&child).is_some());
    }

    /// Resets the request counts.
    fn count_from_here(&self) {
        self.api.take_requests();
        self.broker.take_requests();
        self.broker.take_connections();
    }

    fn edit(&self, path: &str, pointer: &str, value: Value) {
        let mut object = self.api.get(path).unwrap();
        *object.pointer_mut(pointer).unwrap() = value;
        self.api.put(path, object);
    }

    fn edit_held(&self, name: &str, pointer: &str, value: Value) {
        let mut held = self.held.0.lock().unwrap();
        *held.get_mut(name).unwrap().pointer_mut(pointer).unwrap() = value;
    }

    /// The reason of the condition Ready.
    fn ready(&self, name: &str) -> String {
        self.reported(name, "reason")
    }

    /// The message of the condition Ready.
    fn message(&self, name: &str) -> String {
        self.reported(name, "message")
    }

    fn reported(&self, name: &str, field: &str) -> String {
        let status = self.api.get(&path(name)).unwrap()["status"].clone();
        status["conditions"][0][field].as_str().unwrap().to_owned()
    }
}

/// Advances the clock without waiting for sockets.
async fn pass(time: Duration) {
    tokio::time::advance(time).await;
}

#[tokio::test]
async fn a_resync_of_fifty_streams_asks_no_more_than_one_of_one() {
    let lab = lab(STREAMS).await;
    lab.reconcile_all().await;
    assert_eq!(lab.held.0.lock().unwrap().len(), STREAMS);
    for _ in 0..2 {
        pass(Duration::from_secs(60)).await;
        lab.count_from_here();
        lab.reconcile_all().await;
        let asked = lab.api.take_requests();
        assert!(asked.len() <= 4, "cluster, CA, token and pods: {asked:#?}");
        assert_eq!(lab.broker.take_requests(), ["GET /api/v1/streams"]);
        assert!(lab.broker.take_connections() <= 1);
    }
}

#[tokio::test]
async fn fifty_streams_that_are_reconciled_one_by_one_over_a_minute_ask_a_few_times() {
    let lab = lab(STREAMS).await;
    lab.reconcile_all().await;
    pass(Duration::from_secs(60)).await;
    lab.count_from_here();
    for number in 0..STREAMS {
        lab.reconcile(&name(number)).await;
        pass(Duration::from_secs(1)).await;
    }
    let asked = lab.api.take_requests();
    assert!(asked.len() <= 4, "{asked:#?}");
    assert_eq!(
        lab.broker.take_requests(),
        ["GET /api/v1/streams"; 4],
        "every 15 s"
    );
    assert!(lab.broker.take_connections() <= 1);
}

#[tokio::test]
async fn streams_that_wait_for_a_broker_ask_once_for_all() {
    let lab = lab(STREAMS).await;
    lab.edit(POD, "/status/conditions/0/status", json!("False"));
    lab.reconcile_all().await;
    for _ in 0..3 {
        pass(Duration::from_secs(5)).await;
        lab.count_from_here();
        lab.reconcile_all().await;
        assert_eq!(lab.ready("stream-0"), "ClusterNotReady");
        let asked = lab.api.take_requests();
        assert!(asked.len() <= 4, "{asked:#?}");
    }
    lab.edit(POD, "/status/conditions/0/status", json!("True"));
    pass(Duration::from_secs(5)).await;
    lab.reconcile("stream-0").await;
    assert_eq!(lab.ready("stream-0"), "Serving");
}

#[tokio::test]
async fn what_has_drifted_is_seen_in_the_list_and_mended() {
    let lab = lab(3).await;
    lab.reconcile_all().await;
    let wanted = lab.held.0.lock().unwrap().clone();
    lab.edit_held("stream-0", "/spec/ringBytes", json!(1));
    lab.edit_held("stream-1", "/owner", json!(null));
    lab.held.0.lock().unwrap().remove("stream-2");
    pass(Duration::from_secs(60)).await;
    lab.reconcile_all().await;
    assert_eq!(*lab.held.0.lock().unwrap(), wanted);
    lab.edit_held("stream-0", "/incarnation", json!("the next life"));
    pass(Duration::from_secs(60)).await;
    lab.reconcile_all().await;
    let status = lab.api.get(&path("stream-0")).unwrap()["status"].clone();
    assert_eq!(status["incarnation"], "the next life");
}

#[tokio::test]
async fn another_spec_is_not_compared_with_an_old_list() {
    let lab = lab(1).await;
    let stream = path("stream-0");
    lab.reconcile("stream-0").await;
    lab.reconcile("stream-0").await;
    let first = lab.held.0.lock().unwrap().clone();
    for (generation, policy) in [(2, "drop_old"), (3, "drop_new")] {
        lab.edit(&stream, "/metadata/generation", json!(generation));
        lab.edit(&stream, "/spec/slowSubscriber", json!({ "policy": policy }));
        lab.reconcile("stream-0").await;
        let held = lab.held.0.lock().unwrap()["stream-0"].clone();
        assert_eq!(held["spec"]["slowSubscriber"]["policy"], policy);
    }
    assert_eq!(*lab.held.0.lock().unwrap(), first);
}

#[tokio::test]
async fn an_old_list_does_not_bring_an_old_incarnation_back_into_the_status() {
    let lab = lab(1).await;
    for _ in 0..2 {
        lab.reconcile("stream-0").await;
    }
    lab.edit_held("stream-0", "/incarnation", json!("the next life"));
    lab.edit(&path("stream-0"), "/status/incarnation", json!("the next life"));
    lab.reconcile("stream-0").await;
    let status = lab.api.get(&path("stream-0")).unwrap()["status"].clone();
    assert_eq!(status["incarnation"], "the next life");
}

#[tokio::test]
async fn another_token_and_another_ca_are_used_at_once_whether_a_watch_has_reported_or_not() {
    let lab = lab(1).await;
    lab.reconcile("stream-0").await;
    // "other" in base64.
    for (reported, token, text) in [(false, "other", "b3RoZXI="), (true, "secret", "c2VjcmV0")] {
        lab.count_from_here();
        *lab.held.1.lock().unwrap() = token.to_owned();
        lab.edit(TOKEN, "/data/token", json!(text));
        if reported {
            lab.watch_reports(TOKEN);
        }
        lab.reconcile("stream-0").await;
        assert_eq!(lab.ready("stream-0"), "Serving");
        assert_eq!(
            lab.broker.take_connections(),
            1,
            "none that was made with another token is used on"
        );
    }
    let (other_ca, ..) = certificates();
    lab.edit(CA, "/data/ca.crt", in_secret(&other_ca));
    lab.watch_reports(CA);
    lab.reconcile("stream-0").await;
    assert_eq!(lab.ready("stream-0"), "ClusterNotReady");
    lab.edit(CA, "/data/ca.crt", in_secret(&lab.broker.ca));
    lab.reconcile("stream-0").await;
    assert_eq!(lab.ready("stream-0"), "Serving");
}

#[tokio::test]
async fn a_broker_that_is_where_it_was_and_does_not_answer_is_asked_once() {
    let lab = lab(1).await;
    lab.reconcile("stream-0").await;
    lab.broker.fall_silent();
    // A new generation bypasses the cached list.
    lab.edit(&path("stream-0"), "/metadata/generation", json!(2));
    // All tasks are idle, so the paused clock jumps to the request's timeout.
    testing::clock::skip_waits();
    let begun = Instant::now();
    lab.reconcile("stream-0").await;
    assert_eq!(lab.ready("stream-0"), "ClusterNotReady");
    assert_eq!(begun.elapsed().as_secs(), 5, "as long as one request may take");
}

#[tokio::test]
async fn a_broker_that_does_not_answer_holds_up_its_fifty_streams_once_and_not_each() {
    let lab = lab(STREAMS).await;
    lab.reconcile_all().await;
    lab.broker.fall_silent();
    // All tasks are idle, so the paused clock jumps to the request's timeout.
    testing::clock::skip_waits();
    // The first round also requests the list, and in the last round all streams are being deleted.
    for (wait, seconds, leaves) in [(60, 10, false), (5, 5, false), (5, 5, true)] {
        tokio::time::advance(Duration::from_secs(wait)).await;
        let leaving = if leaves { STREAMS } else { 0 };
        for number in 0..leaving {
            let stream = path(&name(number));
            lab.edit(&stream, "/metadata/finalizers", json!(["felix.dev/operator"]));
            lab.edit(
                &stream,
                "/metadata/deletionTimestamp",
                json!("2026-01-01T00:00:00Z"),
            );
        }
        lab.count_from_here();
        let begun = Instant::now();
        lab.reconcile_all().await;
        assert_eq!(begun.elapsed().as_secs(), seconds);
        let asked = lab.api.take_requests();
        let lookups = asked.iter().filter(|asked| asked.ends_with(CLUSTER)).count();
        assert!(lookups <= 2, "{lookups}");
        for number in 0..STREAMS {
            let reason = if leaves { "Leaving" } else { "ClusterNotReady" };
            assert_eq!(lab.ready(&name(number)), reason);
            assert_eq!(lab.message(&name(number)), lab.message("stream-0"));
        }
    }
}

#[tokio::test]
async fn a_lookup_without_a_response_times_out_before_the_streams_that_wait_for_it() {
    let lab = lab(1).await;
    let asked = format!("GET {CLUSTER}");
    lab.api.leave_unanswered(Some(&asked));
    testing::clock::skip_waits();
    let begun = Instant::now();
    let stream = lab.stream("stream-0");
    let lookup = find(&lab.context, &stream, CachePolicy::Shared).map(|found| found.map(drop));
    let result = timeout(Duration::from_secs(3600), lookup).await;
    assert!(
        matches!(result, Ok(Err(ReconcileError::TimedOut(_)))),
        "{result:?}"
    );
    assert_eq!(begun.elapsed().as_secs(), 20, "a reconcile may take 60");
    testing::clock::hold();
    lab.api.leave_unanswered(None);
    lab.reconcile("stream-0").await;
    assert_eq!(lab.ready("stream-0"), "Serving");
}

#[tokio::test]
async fn a_release_without_a_response_times_out() {
    let lab = lab(1).await;
    lab.reconcile("stream-0").await;
    let context = lab.context.clone();
    let gone = lab.stream("stream-0");
    let asked = format!("GET {}", path("stream-0"));
    lab.count_from_here();
    lab.api.leave_unanswered(Some(&asked));
    let release = tokio::spawn(async move { release(&context, &gone).await });
    // This request comes after the lookup of the cluster, which has its own timeout.
    lab.api.until_asked(&asked).await;
    testing::clock::skip_waits();
    let result = timeout(Duration::from_secs(3600), release).await;
    assert!(
        matches!(result, Ok(Ok(Err(ReconcileError::TimedOut(_))))),
        "{result:?}"
    );
}

#[tokio::test]
async fn a_ca_bundle_that_cannot_be_used_is_reported_and_read_once_for_all() {
    let lab = lab(3).await;
    lab.reconcile_all().await;
    lab.edit(CA, "/data/ca.crt", in_secret(NO_CERTIFICATE));
    lab.watch_reports(CA);
    lab.count_from_here();
    lab.reconcile_all().await;
    for number in 0..lab.streams {
        assert_eq!(lab.ready(&name(number)), "ClusterNotReady");
    }
    assert!(lab.message("stream-0").contains("CA bundle"));
    let asked = lab.api.take_requests();
    let lookups = asked.iter().filter(|asked| asked.ends_with(CLUSTER)).count();
    assert_eq!(lookups, 1, "{asked:#?}");
    lab.edit(CA, "/data/ca.crt", in_secret(&lab.broker.ca));
    pass(Duration::from_secs(5)).await;
    lab.reconcile("stream-0").await;
    assert_eq!(lab.ready("stream-0"), "Serving");
}

#[tokio::test]
async fn a_stream_that_goes_says_that_the_ca_bundle_cannot_be_used_and_ends_with_its_namespace() {
    let lab = lab(1).await;
    let stream = path("stream-0");
    lab.edit(&stream, "/spec/deletionPolicy", json!("Delete"));
    lab.reconcile("stream-0").await;
    lab.edit(CA, "/data/ca.crt", in_secret(NO_CERTIFICATE));
    lab.edit(
        &stream,
        "/metadata/deletionTimestamp",
        json!("2026-01-01T00:00:00Z"),
    );
    lab.reconcile("stream-0").await;
    assert_eq!(lab.ready("stream-0"), "Leaving");
    assert!(lab.message("stream-0").contains("CA bundle"));
    let namespace = json!({ "metadata": { "name": "ns", "deletionTimestamp": "2026-01-01T00:00:00Z" } });
    lab.api.put("/api/v1/namespaces/ns", namespace);
    // The operator's Role is deleted with the namespace, and some permissions end before others.
    lab.api.refuse(&format!("GET {CLUSTER}"), 403, "Forbidden");
    lab.reconcile("stream-0").await;
    assert_eq!(lab.api.get(&stream).unwrap()["metadata"]["finalizers"], json!([]));
}

#[tokio::test]
async fn a_name_is_released_only_if_its_owner_has_no_use_for_it() {
    let lab = lab(2).await;
    let owner = || lab.held.0.lock().unwrap()["stream-0"]["owner"].clone();
    for (spec, keeps) in [
        (
            json!({ "clusterRef": { "name": "demo" }, "streamName": "stream-0" }),
            true,
        ),
        (
            json!({ "clusterRef": { "name": "other" }, "streamName": "stream-0" }),
            false,
        ),
        (json!({ "clusterRef": { "name": "demo" } }), false),
    ] {
        // The stream was created by stream-1, which now has this spec.
        lab.held.0.lock().unwrap().clear();
        lab.reconcile("stream-0").await;
        lab.edit_held("stream-0", "/owner", json!("FelixStream/ns/stream-1"));
        lab.edit(&path("stream-1"), "/spec", spec.clone());
        pass(Duration::from_secs(60)).await;
        lab.reconcile("stream-0").await;
        assert_eq!(lab.ready("stream-0"), "NameTaken");
        lab.reconcile("stream-0").await;
        assert_eq!(owner() == "FelixStream/ns/stream-1", keeps, "{spec}");
        assert_eq!(lab.ready("stream-0") == "NameTaken", keeps, "{spec}");
    }
}

#[tokio::test]
async fn a_cluster_that_was_moved_here_serves_the_streams_that_were_moved_with_it() {
    let lab = lab(1).await;
    lab.reconcile("stream-0").await;
    lab.edit_held("stream-0", "/owner", json!("FelixStream/other/stream-0"));
    // A FelixStream of that name in another namespace is irrelevant for this cluster.
    let elsewhere = path("stream-0").replace("/ns/", "/other/");
    lab.api.put(&elsewhere, lab.api.get(&path("stream-0")).unwrap());
    pass(Duration::from_secs(60)).await;
    lab.reconcile("stream-0").await;
    lab.reconcile("stream-0").await;
    assert_eq!(lab.ready("stream-0"), "Serving");
    let held = lab.held.0.lock().unwrap()["stream-0"].clone();
    assert_eq!(held["owner"], "FelixStream/ns/stream-0");
}

#[tokio::test]
async fn a_stream_that_outlives_its_object_is_listed_until_another_object_takes_it() {
    let lab = lab(2).await;
    let mut cluster = lab.api.get(CLUSTER).unwrap();
    cluster["status"] = json!({});
    lab.api.put(CLUSTER, cluster);
    lab.reconcile_all().await;
    let gone = lab.stream("stream-0");
    let object = lab.api.remove(&path("stream-0")).unwrap();
    release(&lab.context, &gone).await.unwrap();
    let status = || lab.api.get(CLUSTER).unwrap()["status"].clone();
    assert_eq!(
        (&status()["keptStreams"], &status()["keptStreamCount"]),
        (&json!(["stream-0"]), &json!(1))
    );
    let reported = |event: &Value| {
        event["reason"] == "StreamsKept" && event["note"].to_string().contains("delete-streams=stream-0")
    };
    assert!(lab.api.all().values().any(reported));
    lab.api.put(&path("stream-0"), object);
    lab.reconcile("stream-0").await;
    assert_eq!(lab.ready("stream-0"), "Serving");
    assert_eq!(
        (&status()["keptStreams"], &status()["keptStreamCount"]),
        (&Value::Null, &Value::Null)
    );
}

#[tokio::test]
async fn one_command_deletes_the_stream_that_is_in_the_way_of_fewer_shards() {
    // The operator has either seen the deletion, or the object was recreated at once.
    for seen in [true, false] {
        let lab = lab(2).await;
        lab.reconcile_all().await;
        let stream = path("stream-0");
        let gone = lab.stream("stream-0");
        let mut applied = lab.api.remove(&stream).unwrap();
        if seen {
            release(&lab.context, &gone).await.unwrap();
        }
        lab.edit_held("stream-0", "/spec/shards", json!(4));
        applied["spec"]["shards"] = json!(2);
        applied["status"] = Value::Null;
        lab.api.put(&stream, applied);
        lab.reconcile("stream-0").await;
        assert_eq!(lab.ready("stream-0"), "Refused");
        let reported = lab.message("stream-0");
        assert!(reported.contains("with shards: 4"), "{reported}");
        let (_, annotation) = reported
            .split_once("kubectl annotate felixcluster demo --namespace ns --overwrite ")
            .unwrap_or_else(|| panic!("{reported}"));
        let (key, value) = annotation.split_once('=').unwrap();
        let mut cluster = lab.api.get(CLUSTER).unwrap();
        // A stream that is in use stays.
        cluster["metadata"]["annotations"] = json!({ key: format!("{value}, stream-1") });
        lab.api.put(CLUSTER, cluster.clone());
        let mut cluster = serde_json::from_value(lab.api.get(CLUSTER).unwrap()).unwrap();
        delete_requested_streams(&lab.context, &mut cluster)
            .await
            .unwrap();
        assert_eq!(
            lab.api.get(CLUSTER).unwrap()["metadata"]["annotations"],
            json!({})
        );
        lab.reconcile("stream-0").await;
        assert_eq!(lab.ready("stream-0"), "Serving");
        assert_eq!(lab.held.0.lock().unwrap()["stream-0"]["spec"]["shards"], 2);
        assert!(lab.held.0.lock().unwrap().contains_key("stream-1"));
    }
}

#[tokio::test]
async fn a_stream_that_is_deleted_together_with_its_cluster_goes_although_the_volume_stays() {
    let lab = lab(2).await;
    let stream = path("stream-0");
    lab.edit(&stream, "/spec/deletionPolicy", json!("Delete"));
    lab.reconcile_all().await;
    assert_eq!(
        lab.api.get(CLUSTER).unwrap()["metadata"]["finalizers"],
        json!(["felix.dev/operator"]),
        "the cluster waits for its stream"
    );
    let mut cluster = lab.api.get(CLUSTER).unwrap();
    cluster["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
    lab.api.put(CLUSTER, cluster);
    lab.edit(
        &stream,
        "/metadata/deletionTimestamp",
        json!("2026-01-01T00:00:00Z"),
    );
    lab.reconcile("stream-0").await;
    assert_eq!(lab.api.get(&stream).unwrap()["metadata"]["finalizers"], json!([]));
    let held: Vec<String> = lab.held.0.lock().unwrap().keys().cloned().collect();
    assert_eq!(held, ["stream-1"]);
    pass(Duration::from_secs(60)).await;
    lab.held.0.lock().unwrap().clear();
    lab.reconcile("stream-1").await;
    assert_eq!(
        lab.ready("stream-1"),
        "ClusterMissing",
        "none is made there any more"
    );
}

#[tokio::test]
async fn a_stream_that_no_broker_can_hold_is_served_and_says_so() {
    let lab = lab(1).await;
    let stream = path("stream-0");
    lab.edit(
        &stream,
        "/spec",
        json!({ "clusterRef": { "name": "demo" }, "class": "memory", "shards": 16, "ringBytes": "64Gi" }),
    );
    lab.reconcile("stream-0").await;
    assert_eq!(lab.ready("stream-0"), "Serving");
    let conditions = lab.api.get(&stream).unwrap()["status"]["conditions"].clone();
    assert_eq!(
        (&conditions[1]["type"], &conditions[1]["status"]),
        (&json!("FitsMemory"), &json!("False"))
    );
    // Half of the default limit of 1 GiB, for 16 shards.
    for part in ["spec.ringBytes to at most 33554432", "resources.limits.memory"] {
        assert!(
            conditions[1]["message"].as_str().unwrap().contains(part),
            "{conditions}"
        );
    }
    lab.edit(&stream, "/spec/ringBytes", json!("32Mi"));
    lab.edit(&stream, "/metadata/generation", json!(2));
    lab.reconcile("stream-0").await;
    assert_eq!(
        lab.api.get(&stream).unwrap()["status"]["conditions"]
            .as_array()
            .unwrap()
            .len(),
        1
    );
}

#[tokio::test]
async fn a_stream_that_goes_is_judged_by_a_fresh_lookup_of_its_cluster() {
    let lab = lab(1).await;
    let stream = path("stream-0");
    lab.edit(&stream, "/spec/deletionPolicy", json!("Delete"));
    lab.reconcile("stream-0").await;
    assert_eq!(
        lab.api.get(&stream).unwrap()["metadata"]["finalizers"],
        json!(["felix.dev/operator"])
    );
    // No watch has reported the deletion.
    lab.api.remove(CLUSTER);
    lab.edit(
        &stream,
        "/metadata/deletionTimestamp",
        json!("2026-01-01T00:00:00Z"),
    );
    lab.count_from_here();
    lab.reconcile("stream-0").await;
    assert_eq!(lab.api.get(&stream).unwrap()["metadata"]["finalizers"], json!([]));
    assert_eq!(
        lab.broker.take_requests(),
        [""; 0],
        "the stream stays in the catalogue"
    );
    assert!(lab.context.brokers.is_empty(), "it went with its cluster");
}

#[tokio::test]
async fn a_cluster_that_goes_is_reported_at_once_and_nothing_of_it_is_kept() {
    let lab = lab(2).await;
    // A controller schedules its reconciles with timers, and repeats those that time out.
    tokio::time::resume();
    let stop = CancellationToken::new();
    let context = lab.context.clone();
    let until = stop.clone();
    let place = WatchTarget::Namespace("ns".to_owned());
    let keeping = tokio::spawn(async move { super::run(context, &place, until).await });
    let until = async |reason: &str| {
        for number in 0..2 {
            let is_so = |stream: Option<&Value>| {
                stream.is_some_and(|stream| stream["status"]["conditions"][0]["reason"] == reason)
            };
            lab.api.until(&path(&name(number)), is_so).await;
        }
    };
    until("Serving").await;
    assert!(!lab.context.brokers.is_empty());
    lab.api.remove(CLUSTER);
    until("ClusterMissing").await;
    assert!(lab.context.brokers.is_empty());
    stop.cancel();
    keeping.await.unwrap();
}

#[tokio::test]
async fn a_cluster_that_is_not_used_any_more_is_forgotten() {
    let lab = lab(1).await;
    lab.reconcile("stream-0").await;
    pass(Duration::from_secs(300)).await;
    lab.edit(&path("stream-0"), "/spec/clusterRef/name", json!("other"));
    lab.reconcile("stream-0").await;
    assert!(lab.context.brokers.is_empty());
}
