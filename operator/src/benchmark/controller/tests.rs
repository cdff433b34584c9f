//! Reconciles of runs, against a fake API server and a fake broker.

use kube::runtime::{reflector, watcher};
use serde_json::{Value, json};

use super::{super::summary::tests::document, *};
use crate::{
    k8s::names::ClusterNames,
    testing::{
        self,
        fake_api::FakeApi,
        fake_broker::{FakeBroker, in_secret},
        states::let_pass,
    },
};

pub(super) const PATH: &str = "/apis/felix.dev/v1alpha1/namespaces/ns/felixbenchmarks/b";
pub(super) const JOB: &str = "/apis/batch/v1/namespaces/ns/jobs/b-1";
pub(super) const RESULTS: &str = "/api/v1/namespaces/ns/configmaps/b-1";
/// The stream that the benchmark names.
pub(super) const ORIGINAL: &str = "/apis/felix.dev/v1alpha1/namespaces/ns/felixstreams/s";
const OWN_STREAM: &str = "/apis/felix.dev/v1alpha1/namespaces/ns/felixstreams/felix-bench-1";
const BROKER: &str = "/api/v1/namespaces/ns/pods/demo-broker-0";

pub(super) fn benchmark(uid: &str, status: &Value) -> Value {
    json!({
        "apiVersion": "felix.dev/v1alpha1", "kind": "FelixBenchmark",
        "metadata": { "name": "b", "namespace": "ns", "uid": uid, "generation": 1 },
        "spec": {
            "clusterRef": { "name": "demo" }, "streamRef": { "name": "s" },
            "latency": { "preset": "quick" }, "deadline": "5m",
        },
        "status": status,
    })
}

fn ready() -> Value {
    json!({
        "type": "Ready", "status": "True", "observedGeneration": 1, "reason": "Serving", "message": "",
        "lastTransitionTime": "2026-01-01T00:00:00Z",
    })
}

/// Stores a cluster and a stream that are ready.
pub(super) fn put_what_it_names(api: &FakeApi) {
    let buffer = json!({ "askedBytes": 1, "grantedBytes": 1 });
    let broker = json!({ "id": "a", "pod": "demo-broker-0", "version": "0.7.0", "udpBuffers": { "receive": buffer, "send": buffer } });
    for (kind, name) in [("FelixCluster", "demo"), ("FelixStream", "s")] {
        let object = json!({
            "apiVersion": "felix.dev/v1alpha1", "kind": kind,
            "metadata": { "name": name, "namespace": "ns", "generation": 1 },
            "spec": { "clusterRef": { "name": "demo" }, "storage": { "size": "1Gi" } },
            "status": { "class": "durable", "conditions": [ready()], "brokers": [broker] },
        });
        let plural = format!("{}s", kind.to_lowercase());
        api.put(
            &format!("/apis/felix.dev/v1alpha1/namespaces/ns/{plural}/{name}"),
            object,
        );
    }
}

/// Starts a broker of 0.7.0 on which the stream s has so many MiB.
pub(super) async fn start_broker(api: &FakeApi, mebibytes: u64) {
    start_broker_with(api, mebibytes, (404, json!({}))).await;
}

/// `room` is its response to the question what is free.
async fn start_broker_with(api: &FakeApi, mebibytes: u64, room: (u16, Value)) {
    testing::clock::hold();
    let broker = FakeBroker::start(move |asked| match asked.path {
        "/api/v1/room" => room.clone(),
        "/api/v1/clients" => (200, json!({ "total": 0, "wouldBeRefused": 0, "clients": [] })),
        "/api/v1/streams" => (
            200,
            json!({ "catalogueVersion": 1, "streams": [{ "name": "s", "spec": { "class": "durable" } }] }),
        ),
        "/api/v1/streams/s/shards" => (200, json!({ "shards": [{ "bytes": mebibytes << 20 }] })),
        _ => (500, json!({})),
    })
    .await;
    for (name, key, text) in [
        ("demo-tls", "ca.crt", broker.ca.as_str()),
        ("demo-admin-token", "token", "secret"),
    ] {
        let secret = json!({ "metadata": { "name": name }, "data": { key: in_secret(text) } });
        api.put(&format!("/api/v1/namespaces/ns/secrets/{name}"), secret);
    }
    let labels = ClusterNames::new("ns", "demo").selector();
    let port = json!({ "port": broker.address.port().to_string() });
    let pod = json!({
        "metadata": { "name": "demo-broker-0", "labels": labels, "annotations": port },
        "status": { "podIP": "127.0.0.1", "conditions": [{ "type": "Ready", "status": "True" }] },
    });
    api.put(BROKER, pod);
}

/// A cluster with an empty broker, and the new benchmark b.
async fn lab() -> FakeApi {
    let api = FakeApi::default();
    put_what_it_names(&api);
    start_broker(&api, 0).await;
    api.put(PATH, benchmark("1", &json!({})));
    api
}

pub(super) fn edit(api: &FakeApi, path: &str, change: impl FnOnce(&mut Value)) {
    let mut object = api.get(path).unwrap();
    change(&mut object);
    api.put(path, object);
}

/// Reconciles a benchmark, and returns its status.
async fn step(api: &FakeApi, path: &str) -> Value {
    reconcile(api, api.get(path).unwrap()).await.unwrap();
    api.get(path).unwrap()["status"].take()
}

/// Takes a benchmark as far as it gets, as if its stream became ready at once.
pub(super) async fn start(api: &FakeApi, path: &str) -> Value {
    step(api, path).await;
    make_streams_ready(api);
    step(api, path).await
}

pub(super) fn make_streams_ready(api: &FakeApi) {
    for path in own_streams(api) {
        edit(api, &path, |stream| {
            stream["metadata"]["generation"] = json!(1);
            stream["status"] = json!({ "conditions": [ready()] });
        });
    }
}

fn own_streams(api: &FakeApi) -> Vec<String> {
    let paths = api.paths().into_iter();
    paths
        .filter(|path| path.contains("/felixstreams/felix-bench-"))
        .collect()
}

/// Lets the Job of a benchmark end with this summary, and returns the status that follows.
async fn finish(api: &FakeApi, path: &str, summary: &str) -> Value {
    let name = api.get(path).unwrap()["status"]["jobName"]
        .as_str()
        .unwrap()
        .to_owned();
    edit(
        api,
        &format!("/api/v1/namespaces/ns/configmaps/{name}"),
        |results| {
            results["data"] = json!({ "summary.json": summary });
        },
    );
    edit(api, &format!("/apis/batch/v1/namespaces/ns/jobs/{name}"), |job| {
        job["status"] = json!({ "conditions": [{ "type": "Complete", "status": "True" }] });
    });
    step(api, path).await
}

fn has(status: &Value, reason: &str, words: &str) -> bool {
    status["reason"] == reason && status["message"].as_str().unwrap().contains(words)
}

/// What the operator writes when its cache holds `seen` and the API server `there`.
async fn writes(seen: Value, there: Option<Value>) -> Vec<String> {
    let api = FakeApi::default();
    if let Some(there) = there {
        api.put(PATH, there);
    }
    reconcile(&api, seen).await.unwrap();
    api.take_writes()
}

/// A new operator, whose cache has the benchmarks as they are now.
fn reconciler(api: &FakeApi) -> BenchmarkReconciler {
    let mut context = testing::context(api, "felix-operator run --operator-namespace=ns");
    if let Some(pod) = api.get(BROKER) {
        context.admin_port = pod["metadata"]["annotations"]["port"]
            .as_str()
            .unwrap()
            .parse()
            .unwrap();
    }
    let (store, mut writer) = reflector::store::<Guarded<FelixBenchmark>>();
    for object in api.all().into_values() {
        if object["kind"] == "FelixBenchmark" {
            writer.apply_watcher_event(&watcher::Event::Apply(serde_json::from_value(object).unwrap()));
        }
    }
    BenchmarkReconciler::new(Arc::new(context), store)
}

pub(super) async fn reconcile(api: &FakeApi, seen: Value) -> Result<Action, ReconcileError> {
    let seen = serde_json::from_value(seen).unwrap();
    reconciler(api).reconcile(Arc::new(seen)).await
}

/// The benchmarks b1, b2 and b3, which were applied together.
async fn three_benchmarks() -> (FakeApi, [String; 3]) {
    let api = lab().await;
    api.remove(PATH);
    let paths = [1, 2, 3].map(|number| {
        let path = format!("{PATH}{number}");
        let mut object = benchmark(&number.to_string(), &json!({}));
        object["metadata"]["name"] = json!(format!("b{number}"));
        api.put(&path, object);
        path
    });
    (api, paths)
}

fn jobs(api: &FakeApi) -> Vec<Value> {
    let jobs = api.all().into_values().filter(|job| job["kind"] == "Job");
    jobs.map(|job| job["metadata"]["name"].clone()).collect()
}

#[tokio::test]
async fn a_run_writes_only_to_its_own_stream_and_deletes_it_however_it_ends() {
    let api = lab().await;
    let original = api.get(ORIGINAL);
    assert_eq!(step(&api, PATH).await["reason"], "StreamNotReady");
    assert_eq!(step(&api, PATH).await["jobName"], Value::Null);
    start(&api, PATH).await;
    assert!(
        api.get(JOB)
            .unwrap()
            .to_string()
            .contains(r#""--stream=felix-bench-1""#)
    );
    assert_eq!(
        api.get(OWN_STREAM).unwrap()["spec"]["retention"]["bytes"],
        64 << 20
    );

    let [passed, failed, without_job, deleted] = [(); 4].map(|()| api.fork());
    let warned = document(true).replacen('{', r#"{"warnings":["never caught up"],"#, 1);
    let status = finish(&passed, PATH, &warned).await;
    assert!(
        has(&status, "ChecksPassed", "Warnings: never caught up"),
        "{status}"
    );
    assert_eq!(status["environment"]["brokerVersion"], "0.7.0");
    assert_eq!(
        finish(&failed, PATH, &document(false)).await["reason"],
        "ChecksFailed"
    );
    without_job.remove(JOB);
    assert_eq!(step(&without_job, PATH).await["reason"], "JobDeleted");
    deleted.remove(PATH);
    deleted.collect_garbage();
    for api in [passed, failed, without_job, deleted] {
        assert_eq!((api.get(OWN_STREAM), api.get(ORIGINAL)), (None, original.clone()));
    }
}

#[tokio::test]
async fn a_run_copies_the_stream_that_it_is_to_be_like() {
    let api = lab().await;
    edit(&api, ORIGINAL, |stream| stream["spec"]["shards"] = json!(2));
    edit(&api, PATH, |run| {
        run["spec"]["streamRef"] = Value::Null;
        run["spec"]["stream"] = json!({ "like": "s" });
    });
    step(&api, PATH).await;
    assert_eq!(api.get(OWN_STREAM).unwrap()["spec"]["shards"], 2);
}

#[tokio::test]
async fn a_run_that_does_not_fit_fails_before_it_has_a_stream() {
    let api = lab().await;
    start_broker(&api, 930).await;
    let status = step(&api, PATH).await;
    assert!(has(&status, "DoesNotFit", "a quarter of the 30 MiB"), "{status}");
    assert_eq!((&status["phase"], api.get(OWN_STREAM)), (&json!("Failed"), None));
}

#[tokio::test]
async fn a_run_takes_only_a_part_of_what_the_brokers_report_as_free() {
    for (field, free, words) in [
        ("diskBytes", 30 << 20, "the 30 MiB that the fullest volume"),
        ("ringBytes", 0, "free for rings"),
        ("connections", 15, "may take 10 of the 15"),
    ] {
        let api = lab().await;
        let mut room = json!({ "diskBytes": 1 << 30, "ringBytes": 1 << 30, "connections": 1000 });
        room[field] = json!(free);
        start_broker_with(&api, 0, (200, room)).await;
        let status = step(&api, PATH).await;
        assert!(has(&status, "DoesNotFit", words), "{status}");
    }
}

#[tokio::test]
async fn a_run_waits_while_a_broker_does_not_say_what_it_has_free() {
    let api = lab().await;
    let refusal = json!({ "code": "NotLeader", "message": "broker b does not say", "retry": "retry" });
    start_broker_with(&api, 0, (503, refusal)).await;
    reconcile(&api, api.get(PATH).unwrap()).await.unwrap_err();
    let status = api.get(PATH).unwrap()["status"].take();
    assert!(has(&status, "Failed", "broker b does not say"), "{status}");
    assert_eq!((&status["phase"], api.get(OWN_STREAM)), (&json!("Pending"), None));
}

#[tokio::test]
async fn a_cluster_that_is_being_deleted_is_left_no_stream_of_a_run() {
    for (steps, phase) in [(0, "Pending"), (1, "Failed"), (2, "Failed")] {
        let api = lab().await;
        for _ in 0..steps {
            step(&api, PATH).await;
            make_streams_ready(&api);
        }
        edit(
            &api,
            "/apis/felix.dev/v1alpha1/namespaces/ns/felixclusters/demo",
            |cluster| {
                cluster["metadata"]["deletionTimestamp"] = json!(clock::now());
            },
        );
        let status = step(&api, PATH).await;
        assert_eq!([&status["phase"], &status["reason"]], [phase, "ClusterMissing"]);
        assert_eq!((api.get(OWN_STREAM), api.get(JOB)), (None, None));
    }
}

#[tokio::test]
async fn a_stream_that_never_gets_ready_fails_its_run_and_goes() {
    for is_stalled in [true, false] {
        let api = lab().await;
        step(&api, PATH).await;
        make_streams_ready(&api);
        edit(&api, OWN_STREAM, |stream| {
            stream["metadata"]["creationTimestamp"] = json!(clock::now());
            stream["status"]["conditions"][0]["type"] = json!(if is_stalled { "Stalled" } else { "Other" });
        });
        let_pass(if is_stalled { 0 } else { 301 });
        let status = step(&api, PATH).await;
        assert_eq!(
            [&status["phase"], &status["reason"]],
            ["Failed", "StreamNotReady"]
        );
        assert_eq!(api.get(OWN_STREAM), None);
    }
}

#[tokio::test]
async fn a_run_neither_takes_nor_deletes_a_stream_that_it_has_not_made() {
    let api = lab().await;
    let mut foreign = api.get(ORIGINAL).unwrap();
    foreign["metadata"] = json!({ "name": "felix-bench-1", "namespace": "ns" });
    api.put(OWN_STREAM, foreign);
    let foreign = api.get(OWN_STREAM);
    reconcile(&api, api.get(PATH).unwrap()).await.unwrap_err();
    edit(&api, PATH, |run| run["status"]["phase"] = json!("Failed"));
    step(&api, PATH).await;
    assert_eq!((api.get(OWN_STREAM), api.get(JOB)), (foreign, None));
}

#[tokio::test]
async fn a_job_of_the_last_release_ends_as_it_is_unless_it_was_suspended() {
    let api = lab().await;
    api.put(
        JOB,
        json!({ "metadata": { "name": "b-1" }, "spec": { "suspend": false, "template": {} } }),
    );
    assert_eq!(step(&api, PATH).await["jobName"], "b-1");
    let suspended = api.fork();
    api.put(RESULTS, json!({ "metadata": { "name": "b-1" } }));
    assert_eq!(finish(&api, PATH, &document(true)).await["phase"], "Succeeded");

    edit(&suspended, JOB, |job| job["spec"]["suspend"] = json!(true));
    start(&suspended, PATH).await;
    start(&suspended, PATH).await;
    assert!(
        suspended
            .get(JOB)
            .unwrap()
            .to_string()
            .contains("--stream=felix-bench-1")
    );
}

#[tokio::test]
async fn of_benchmarks_that_are_reconciled_at_once_only_one_starts() {
    let (api, paths) = three_benchmarks().await;
    let reconciler = reconciler(&api);
    let seen = paths.map(|path| Arc::new(serde_json::from_value(api.get(&path).unwrap()).unwrap()));
    let all = seen.into_iter().map(|seen| Box::pin(reconciler.reconcile(seen)));
    futures::future::try_join_all(all).await.unwrap();
    assert_eq!(own_streams(&api).len(), 1);
}

#[tokio::test]
async fn benchmarks_take_turns_across_restarts_suspension_and_deletion() {
    let (api, [first, second, third]) = three_benchmarks().await;
    let waits_for = async |path: &str, other: &str| {
        has(
            &start(&api, path).await,
            "WaitingForTurn",
            &format!("FelixBenchmark {other},"),
        )
    };
    let suspend = |path: &str, value: bool| edit(&api, path, |run| run["spec"]["suspend"] = json!(value));
    // The operator has crashed between the Job and the status.
    let without_status = api.get(&first).unwrap();
    start(&api, &first).await;
    api.put(&first, without_status);
    for path in [&third, &second] {
        assert!(waits_for(path, "b1").await);
    }
    assert_eq!(jobs(&api), ["b1-1"]);

    suspend(&first, true);
    step(&api, &first).await;
    assert_eq!(own_streams(&api), [""; 0]);
    assert!(waits_for(&third, "b2").await);
    start(&api, &second).await;
    suspend(&first, false);
    assert!(waits_for(&first, "b2").await);
    assert_eq!(jobs(&api), ["b2-2"]);

    api.remove(&second);
    api.collect_garbage();
    assert!(waits_for(&third, "b1").await);
    start(&api, &first).await;
    assert_eq!(jobs(&api), ["b1-1"]);
}

#[tokio::test]
async fn what_the_api_server_refuses_to_make_is_reported_and_tried_again() {
    for object in [
        OWN_STREAM,
        JOB,
        "/apis/rbac.authorization.k8s.io/v1/namespaces/ns/roles/b-1",
        RESULTS,
    ] {
        let api = lab().await;
        if object != OWN_STREAM {
            step(&api, PATH).await;
            make_streams_ready(&api);
        }
        api.refuse(&format!("PATCH {object}"), 403, "exceeded quota: of-the-team");
        assert!(reconcile(&api, api.get(PATH).unwrap()).await.is_err(), "{object}");
        let status = api.get(PATH).unwrap()["status"].take();
        assert_eq!(status["phase"], "Pending");
        assert!(
            has(&status, "ApiRefused", "exceeded quota: of-the-team"),
            "{status:#}"
        );
        api.refuse_no_more();
        assert_eq!(start(&api, PATH).await["jobName"], "b-1", "{object}");
    }
}

#[tokio::test]
async fn a_refusal_during_a_run_is_reported_and_the_phase_stays() {
    for (method, phase) in [("DELETE", "Suspended"), ("GET", "Running")] {
        let api = FakeApi::default();
        api.put(PATH, benchmark("1", &json!({ "phase": "Running" })));
        api.put(
            JOB,
            json!({ "metadata": { "name": "b-1" }, "spec": { "template": {} } }),
        );
        if method == "DELETE" {
            step(&api, PATH).await;
            edit(&api, PATH, |run| run["spec"]["suspend"] = json!(true));
            step(&api, PATH).await;
        }
        api.refuse(&format!("{method} {JOB}"), 403, "the policy says no");
        reconcile(&api, api.get(PATH).unwrap()).await.unwrap_err();
        let status = api.get(PATH).unwrap()["status"].take();
        assert_eq!([&status["phase"], &status["reason"]], [phase, "ApiRefused"]);
        let warns = |event: &Value| event["type"] == "Warning" && event["note"] == status["message"];
        assert!(api.all().values().any(warns), "{method}");
    }
}

#[tokio::test]
async fn a_run_that_is_resumed_finds_nothing_of_the_attempt_before() {
    const POD: &str = "/api/v1/namespaces/ns/pods/b-1-0";
    let api = lab().await;
    start(&api, PATH).await;
    edit(&api, PATH, |run| run["spec"]["suspend"] = json!(true));
    start(&api, PATH).await;
    assert_eq!((api.get(JOB), api.get(OWN_STREAM)), (None, None));
    edit(&api, RESULTS, |results| {
        results["data"] = json!({ "summary.json": document(false) })
    });
    let labels = json!({ "batch.kubernetes.io/job-name": "b-1" });
    api.put(POD, json!({ "metadata": { "name": "b-1-0", "labels": labels } }));
    edit(&api, PATH, |run| run["spec"]["suspend"] = json!(false));
    assert_eq!(
        start(&api, PATH).await["reason"],
        "WaitingForDeletion",
        "its pod may write yet"
    );
    api.remove(POD);
    assert_eq!(start(&api, PATH).await["reason"], "JobCreated");
    assert!(api.get(RESULTS).unwrap()["data"].is_null());
}

/// The benchmark b, which runs each minute.
async fn scheduled() -> FakeApi {
    let api = lab().await;
    edit(&api, PATH, |benchmark| {
        benchmark["spec"]["streamRef"] = Value::Null;
        benchmark["spec"]["stream"] = json!({ "like": "s" });
        benchmark["spec"]["schedule"] = json!("* * * * *");
        benchmark["spec"]["historyLimit"] = json!(4);
        benchmark["spec"]["thresholds"] = json!({ "maxRegressionPercent": 20 });
    });
    step(&api, PATH).await;
    api
}

fn runs(api: &FakeApi) -> Vec<String> {
    let paths = api.paths().into_iter();
    paths
        .filter(|path| path.starts_with(&format!("{PATH}-")))
        .collect()
}

#[tokio::test]
async fn a_schedule_fails_a_slower_run_and_recovers_with_the_next() {
    let api = scheduled().await;
    for rate in ["100000", "101000", "99000", "90000", "10000", "100000"] {
        let_pass(60);
        step(&api, PATH).await;
        let run = runs(&api).pop().unwrap();
        edit(&api, &run, |run| {
            run["metadata"]["uid"] = json!(format!("u{}", clock::now().as_second()))
        });
        start(&api, &run).await;
        finish(
            &api,
            &run,
            &document(true).replace(":100000,", &format!(":{rate},")),
        )
        .await;
        let status = step(&api, PATH).await;
        let (reason, words) = match rate {
            "10000" => (
                "ThresholdMissed",
                "batch 1 has recordsPerSecond 10000, below the limit of 76577",
            ),
            _ => ("ChecksPassed", "has passed"),
        };
        assert!(has(&status, reason, words), "{status:#}");
        assert_eq!(
            [&status["phase"], &status["conditions"][0]["status"]],
            ["Scheduled", "True"]
        );
        assert_eq!(status["rows"][0]["deliveredPerSecond"].to_string(), rate);
    }
    assert_eq!(runs(&api).len(), 4 + 1);
}

#[tokio::test]
async fn a_schedule_starts_one_run_at_a_time_also_after_a_crash_or_a_pause() {
    let api = scheduled().await;
    assert_eq!(runs(&api).len(), 0);
    let_pass(3600);
    let before_crash = api.get(PATH).unwrap();
    step(&api, PATH).await;
    let first = runs(&api);
    api.put(PATH, before_crash);
    step(&api, PATH).await;
    let_pass(600);
    step(&api, PATH).await;
    assert_eq!((runs(&api), first.len()), (first.clone(), 1));

    edit(&api, &first[0], |run| {
        run["status"] = json!({ "phase": "Failed" })
    });
    step(&api, PATH).await;
    assert_eq!(runs(&api).len(), 2);
    edit(&api, PATH, |benchmark| benchmark["spec"]["suspend"] = json!(true));
    step(&api, PATH).await;
    let_pass(600);
    edit(&api, PATH, |benchmark| {
        benchmark["spec"]["suspend"] = json!(false)
    });
    step(&api, PATH).await;
    assert_eq!(runs(&api), first);

    edit(&api, PATH, |benchmark| {
        benchmark["spec"]["schedule"] = json!("nightly")
    });
    let status = step(&api, PATH).await;
    assert!(has(&status, "Invalid", "spec.schedule"), "{status:#}");
    assert_eq!(status["conditions"][1]["type"], "Stalled");
}

#[tokio::test]
async fn each_of_fifty_benchmarks_of_one_name_gets_a_status_of_its_own() {
    let api = lab().await;
    api.put(PATH, benchmark("0", &json!({})));
    for next in 1..=50 {
        start(&api, PATH).await;
        let replaced = api.get(PATH).unwrap();
        assert_eq!(replaced["status"]["jobName"], format!("b-{}", next - 1));
        api.remove(PATH);
        api.collect_garbage();
        api.put(PATH, benchmark(&next.to_string(), &json!({})));
        // The operator's cache still holds the previous benchmark, whose Job is gone.
        let error = reconcile(&api, replaced).await.unwrap_err();
        assert!(error.is_race(), "{error}");
        assert_eq!(api.get(PATH).unwrap()["status"], json!({}), "after {next}");
    }
}

#[tokio::test]
async fn what_the_cache_does_not_know_yet_is_not_begun_again() {
    let new = || benchmark("1", &json!({}));
    let written = writes(new(), Some(new())).await;
    assert!(
        !written.is_empty(),
        "a new one is told that its cluster is missing"
    );
    for there in [
        Some(benchmark("1", &json!({ "phase": "Running", "jobName": "j" }))),
        Some(benchmark("1", &json!({ "phase": "Failed" }))),
        Some(benchmark("2", &json!({}))),
        None,
    ] {
        assert_eq!(
            writes(new(), there.clone()).await,
            Vec::<String>::new(),
            "{there:?}"
        );
    }
}
