//! The objects that a FelixBenchmark gets, and the specs that get none.

use felix_crds::{FelixBenchmark, FelixCluster, FelixStream, Reason};
use serde_json::json;

use super::{
    super::validate::{Defaults, Found, validate},
    *,
};

fn cluster() -> FelixCluster {
    serde_json::from_value(json!({
        "apiVersion": "felix.dev/v1alpha1", "kind": "FelixCluster",
        "metadata": { "name": "main", "namespace": "team-a", "generation": 1 },
        "spec": { "storage": { "size": "1Gi" }, "imagePullSecrets": [{ "name": "mirror" }],
            "commonLabels": { "cost-centre": "7" },
            "scheduling": { "nodeSelector": { "kubernetes.io/arch": "amd64" }, "priorityClassName": "high",
                "nodeAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": { "nodeSelectorTerms": [
                    { "matchExpressions": [{ "key": "cores", "operator": "Gt", "values": ["3"] }] },
                ] } } } },
        "status": { "conditions": [ready()] },
    }))
    .unwrap()
}

fn stream() -> FelixStream {
    serde_json::from_value(json!({
        "apiVersion": "felix.dev/v1alpha1", "kind": "FelixStream",
        "metadata": { "name": "orders", "namespace": "team-a", "generation": 1 },
        "spec": { "clusterRef": { "name": "main" } },
        "status": { "streamName": "Orders", "class": "memory", "conditions": [ready()] },
    }))
    .unwrap()
}

fn ready() -> serde_json::Value {
    json!({
        "type": "Ready", "status": "True", "observedGeneration": 1, "reason": "Serving", "message": "",
        "lastTransitionTime": "2026-01-01T00:00:00Z",
    })
}

fn benchmark(name: &str, latency: serde_json::Value) -> FelixBenchmark {
    serde_json::from_value(json!({
        "apiVersion": "felix.dev/v1alpha1", "kind": "FelixBenchmark",
        "metadata": { "name": name, "namespace": "team-a", "uid": "0b8b5b0e-7d5c-4c06-9c1a-0d6f3f5d4a11" },
        "spec": {
            "clusterRef": { "name": "main" }, "streamRef": { "name": "orders" }, "latency": latency,
            "deadline": "5m", "resources": { "limits": { "cpu": "0.5", "memory": "1.5Gi" } },
        },
    }))
    .unwrap()
}

const DEFAULTS: Defaults<'static> = Defaults {
    image: "registry.example.com/felix-bench:1",
    wildcard_address: std::net::IpAddr::V4(std::net::Ipv4Addr::UNSPECIFIED),
};

fn found() -> Found {
    Found {
        cluster: Some(cluster()),
        stream: Some(stream()),
        brokers: serde_json::from_value(json!([
            { "spec": { "containers": [], "nodeName": "node-a" } },
            { "spec": { "containers": [], "nodeName": "node-b" } },
        ]))
        .unwrap(),
    }
}

#[test]
fn several_pods_run_at_once_and_prefer_nodes_of_their_own() {
    let mut wide = benchmark("nightly", json!({ "preset": "quick" }));
    wide.spec.pods = 3;
    let job = json!(job(&validate(&wide, &found(), &DEFAULTS).unwrap()));
    assert_eq!([&job["spec"]["completions"], &job["spec"]["parallelism"]], [3, 3]);
    let template = &job["spec"]["template"];
    let apart = &template["spec"]["affinity"]["podAntiAffinity"];
    assert!(apart["requiredDuringSchedulingIgnoredDuringExecution"].is_null());
    let [brokers, load] = [0, 1].map(|term| &apart["preferredDuringSchedulingIgnoredDuringExecution"][term]);
    assert!(brokers["weight"].as_i64() > load["weight"].as_i64());
    assert_eq!(
        load["podAffinityTerm"]["labelSelector"]["matchLabels"],
        json!({ BENCHMARK_LABEL: template["metadata"]["labels"][BENCHMARK_LABEL] })
    );
}

#[test]
fn a_run_has_the_security_context_and_the_account_annotations_of_its_cluster() {
    let run = benchmark("nightly", json!({ "preset": "quick" }));
    let mut found = found();
    let spec = &mut found.cluster.as_mut().unwrap().spec;
    spec.pod_security_context = serde_json::from_value(json!({ "runAsUser": 1_000_660_000 })).unwrap();
    spec.service_account = serde_json::from_value(json!({ "annotations": { "owner": "a" } })).unwrap();
    let objects = build(&validate(&run, &found, &DEFAULTS).unwrap());
    assert_eq!(
        json!(objects.job)["spec"]["template"]["spec"]["securityContext"],
        json!({ "runAsUser": 1_000_660_000, "runAsNonRoot": true, "seccompProfile": { "type": "RuntimeDefault" } })
    );
    assert_eq!(
        json!(objects.account.metadata.annotations),
        json!({ "owner": "a" })
    );
}

#[test]
fn scheduling_of_its_own_replaces_that_of_the_brokers() {
    let term = json!({ "matchExpressions": [{ "key": "pool", "operator": "Exists" }] });
    let prefers =
        json!({ "preferredDuringSchedulingIgnoredDuringExecution": [{ "weight": 1, "preference": term }] });
    let scheduling = |selector: &str| {
        let spec = json!({ "nodeSelector": { selector: "yes" }, "nodeAffinity": prefers, "priorityClassName": "low" });
        serde_json::from_value(spec).unwrap()
    };
    let mut run = benchmark("nightly", json!({ "preset": "quick" }));
    let mut found = found();
    found.cluster.as_mut().unwrap().spec.scheduling = scheduling("brokers");
    let inherited = json!(pod(&validate(&run, &found, &DEFAULTS).unwrap()));
    assert_eq!(inherited["nodeSelector"]["brokers"], "yes");
    assert_eq!(inherited["affinity"]["nodeAffinity"], json!({}));

    run.spec.scheduling = scheduling("load");
    let own = json!(pod(&validate(&run, &found, &DEFAULTS).unwrap()));
    assert_eq!(
        own["nodeSelector"],
        json!({ "load": "yes", "kubernetes.io/os": "linux" })
    );
    assert_eq!(own["affinity"]["nodeAffinity"], prefers);
    assert_eq!(own["priorityClassName"], "low");
}

#[test]
fn the_sweep_of_requests_needs_a_memory_stream() {
    let mut requests = benchmark("nightly", json!(null));
    requests.spec.sweep = serde_json::from_value(json!({ "name": "requests" })).unwrap();
    let mut found = found();
    validate(&requests, &found, &DEFAULTS).unwrap();
    found.stream.as_mut().unwrap().spec.class = Some(felix_crds::StreamClass::Durable);
    let refusal = validate(&requests, &found, &DEFAULTS).unwrap_err();
    assert!(refusal.message.starts_with("spec.streamRef"), "{refusal:?}");
}

#[test]
fn the_objects_of_a_run_are_as_recorded() {
    let rows = json!({ "rows": [
        { "payloadBytes": 0, "fanout": 1, "batch": 1 },
        { "payloadBytes": 1024, "fanout": 10, "batch": 64, "records": 200_000, "warmupRecords": 0 },
    ] });
    let objects = build(&validate(&benchmark("nightly", rows), &found(), &DEFAULTS).unwrap());
    insta::assert_yaml_snapshot!("account", objects.account);
    insta::assert_yaml_snapshot!("role", objects.role);
    insta::assert_yaml_snapshot!("binding", objects.binding);
    insta::assert_yaml_snapshot!("results", objects.results);
    insta::assert_yaml_snapshot!("job", objects.job);
}

#[test]
fn a_run_has_a_token_and_the_only_right_to_a_stream_that_copies_what_affects_speed() {
    let mut found = found();
    found.stream.as_mut().unwrap().spec = serde_json::from_value(json!({
        "clusterRef": { "name": "main" }, "class": "memory", "shards": 2, "compression": "lz4", "ringBytes": "1Mi",
        "overload": "shed", "publishBytesPerSecond": "1Mi", "deduplicationWindow": 9, "access": [],
    }))
    .unwrap();
    found.cluster.as_mut().unwrap().spec.authentication =
        serde_json::from_value(json!({ "type": "Token" })).unwrap();
    let quick = benchmark("nightly", json!({ "preset": "quick" }));
    let run = validate(&quick, &found, &DEFAULTS).unwrap();
    let pod = json!(pod(&run));
    let token = &pod["volumes"][1]["projected"]["sources"][0]["serviceAccountToken"];
    assert_eq!(token["audience"], "main.team-a.svc");
    assert!(pod["containers"][0]["args"].to_string().contains("--token-file="));

    let stream = own_stream(
        &run,
        stream::fit(&quick.spec, &run.settings, &run.capacity).unwrap(),
    );
    felix_crds::check(&stream).unwrap();
    let expected = json!({
        "clusterRef": { "name": "main" }, "class": "memory", "shards": 2, "compression": "lz4", "ringBytes": 1 << 20,
        "overload": "pace", "slowSubscriber": { "policy": "drop_new", "windowBytes": 1 << 20, "allowBlock": true },
        "deletionPolicy": "Delete",
        "access": [{ "serviceAccount": "team-a/nightly-0b8b5b0e-7d5c-4c06-9c1a-0d6f3f5d4a11", "may": ["publish", "subscribe"] }],
    });
    assert_eq!(json!(stream.spec), expected);
}

#[test]
fn names_fit_a_host_name_and_carry_the_uid() {
    let long = format!("{}.b", "a".repeat(61));
    for name in ["nightly", "x", &long, "aaaaaaaaaaaaaaaaaaa-bbb"] {
        let run = validate(
            &benchmark(name, json!({ "preset": "quick" })),
            &found(),
            &DEFAULTS,
        )
        .unwrap();
        assert!(format!("{}-0", run.name).len() <= 63, "{}", run.name);
        assert!(run.name.ends_with("-0b8b5b0e-7d5c-4c06-9c1a-0d6f3f5d4a11") && !run.name.contains("--"));
        assert!(!run.name.contains('.'), "{}", run.name);
        assert_eq!(run.flags, ["--preset=quick"]);
    }
}

#[test]
fn what_may_still_come_is_waited_for_and_what_cannot_is_refused() {
    let quick = benchmark("nightly", json!({ "preset": "quick" }));
    let reason =
        |benchmark: &FelixBenchmark, found: Found| validate(benchmark, &found, &DEFAULTS).unwrap_err().reason;
    assert_eq!(
        reason(
            &quick,
            Found {
                cluster: None,
                ..found()
            }
        ),
        Reason::ClusterMissing
    );
    assert_eq!(
        reason(
            &quick,
            Found {
                stream: None,
                ..found()
            }
        ),
        Reason::StreamMissing
    );
    let mut young = cluster();
    young.status = None;
    assert_eq!(
        reason(
            &quick,
            Found {
                cluster: Some(young),
                ..found()
            }
        ),
        Reason::ClusterNotReady
    );
    let mut young = stream();
    young.status = None;
    assert_eq!(
        reason(
            &quick,
            Found {
                stream: Some(young),
                ..found()
            }
        ),
        Reason::StreamNotReady
    );
    let mut elsewhere = stream();
    elsewhere.spec.cluster_ref.name = "other".to_owned();
    assert_eq!(
        reason(
            &quick,
            Found {
                stream: Some(elsewhere),
                ..found()
            }
        ),
        Reason::Invalid
    );
    let mut hasty = quick.clone();
    hasty.spec.deadline = felix_crds::DurationText::new("0s");
    assert_eq!(reason(&hasty, found()), Reason::Invalid);
    assert_eq!(reason(&benchmark("nightly", json!({})), found()), Reason::Invalid);
}

#[test]
fn a_run_waits_until_what_it_measures_is_ready_as_it_is_written_now() {
    let quick = benchmark("nightly", json!({ "preset": "quick" }));
    let mut changed = found();
    changed.stream.as_mut().unwrap().metadata.generation = Some(2);
    let progress = validate(&quick, &changed, &DEFAULTS).unwrap_err();
    assert_eq!(progress.reason, Reason::StreamNotReady);
    changed.cluster.as_mut().unwrap().metadata.generation = Some(2);
    let progress = validate(&quick, &changed, &DEFAULTS).unwrap_err();
    assert_eq!(progress.reason, Reason::ClusterNotReady);
}
