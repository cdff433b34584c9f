//! The conditions of a FelixCluster, case by case.

use felix_crds::{
    BrokerStatus, BufferStatus, Condition, ConditionStatus, FelixClusterStatus, Reason, UdpBufferStatus,
};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use serde_json::{Value, json};

use super::{ClusterState, Obstacle, refused, status};
use crate::cluster::{
    admin::reports::Reports,
    diagnostics::Explanations,
    observed::Workload,
    restarts::restart::RestartStep,
    test_support::{defaults, observed, stateful_set},
    validate::validate,
    volumes::expansion::Refusal,
};

const NOW: &str = "2026-01-01T00:00:00Z";

fn pod(status: Value) -> Pod {
    serde_json::from_value(json!({ "metadata": { "name": "demo-broker-0", "uid": "u" }, "status": status }))
        .unwrap()
}

fn ready_pod() -> Pod {
    pod(json!({ "conditions": [{ "type": "Ready", "status": "True" }] }))
}

fn claim(phase: &str, class: &str) -> PersistentVolumeClaim {
    serde_json::from_value(json!({
        "metadata": { "name": "data-demo-broker-0" },
        "spec": { "storageClassName": class },
        "status": { "phase": phase, "capacity": { "storage": "1Gi" } },
    }))
    .unwrap()
}

fn broker(receive: (i64, i64), send: (i64, i64)) -> BrokerStatus {
    let buffer = |(asked_bytes, granted_bytes)| BufferStatus {
        asked_bytes,
        granted_bytes,
    };
    BrokerStatus {
        id: "b-1".to_owned(),
        pod: "demo-broker-0".to_owned(),
        version: "0.8.0".to_owned(),
        udp_buffers: UdpBufferStatus {
            receive: buffer(receive),
            send: buffer(send),
        },
    }
}

fn serving() -> ClusterState {
    ClusterState {
        workload: Workload {
            stateful_set: Some(stateful_set(&validate(&observed(&spec()), &defaults()).unwrap())),
            pods: vec![ready_pod()],
            claims: vec![claim("Bound", "fast")],
        },
        reports: Reports {
            brokers: vec![broker((65_536, 65_536), (65_536, 65_536))],
            ..Reports::default()
        },
        ..ClusterState::default()
    }
}

fn status_of(state: &ClusterState) -> FelixClusterStatus {
    status_with(&json!({}), state)
}

/// The status of a cluster with these additional fields in its spec.
fn status_with(more: &Value, state: &ClusterState) -> FelixClusterStatus {
    let mut spec = spec();
    spec.as_object_mut()
        .unwrap()
        .extend(more.as_object().unwrap().clone());
    let observed = observed(&spec);
    let validated = validate(&observed, &defaults()).unwrap();
    status(&observed, &validated, state, NOW).0
}

/// A spec that requests UDP buffers of a certain size.
fn spec() -> Value {
    json!({ "storage": { "size": "1Gi" }, "udpBuffers": { "receiveBytes": 65_536, "sendBytes": 65_536 } })
}

fn condition(status: &FelixClusterStatus, kind: &str) -> Condition {
    status.conditions.iter().find(|c| c.kind == kind).unwrap().clone()
}

#[track_caller]
fn expect(state: &ClusterState, kind: &str, expected: ConditionStatus, reason: &str, part: &str) {
    let condition = condition(&status_of(state), kind);
    assert_eq!(
        (condition.status, condition.reason.as_str()),
        (expected, reason),
        "{}",
        condition.message
    );
    assert!(condition.message.contains(part), "{}", condition.message);
}

use ConditionStatus::{False, True, Unknown};

#[test]
fn a_serving_cluster() {
    let state = serving();
    let status = status_of(&state);
    expect(&state, "Ready", True, "Serving", "demo.ns.svc:5000");
    expect(&state, "Progressing", False, "Settled", "");
    expect(&state, "StorageBound", True, "Bound", "");
    expect(&state, "UdpBuffersGranted", True, "Granted", "");
    assert_eq!((status.replicas, status.ready_replicas), (1, 1));
    assert_eq!(status.observed_generation, Some(1));
    assert!(status.conditions.iter().all(|c| c.observed_generation == 1));
    assert_eq!(status.image.as_deref(), Some("localhost/felix-broker:0.1.0"));
    assert_eq!(
        status.default_image, status.image,
        "the default is written down once a broker was ready with it"
    );
    assert_eq!(status, status_of(&state), "the same facts give the same status");
}

#[test]
fn clamped_buffers_are_reported_with_the_remedy_and_the_cluster_stays_ready() {
    let mut state = serving();
    state.reports.brokers = vec![broker((8_388_608, 4096), (8_388_608, 4_194_304))];
    let reported = "asked for 8388608 bytes to receive and was granted 4096. It asked for 8388608 bytes to send and was \
                granted 4194304. Raise net.core.rmem_max to 8388608";
    expect(&state, "UdpBuffersGranted", False, "Clamped", reported);
    expect(&state, "Ready", True, "Clamped", "UdpBuffersGranted");
    state.reports.brokers = vec![broker((8, 8), (64 << 20, 4096))];
    let reported = "the node tuner stops at 33554432: raise the chart's nodeTuner.maxBytes";
    expect(&state, "UdpBuffersGranted", False, "Clamped", reported);
    state.reports.brokers = vec![broker((8, 8), (8, 4))];
    expect(&state, "UdpBuffersGranted", False, "Clamped", "granted 4");
    state.reports.brokers.clear();
    expect(&state, "UdpBuffersGranted", Unknown, "NoBroker", "");
}

#[test]
fn what_every_node_grants_is_no_warning_where_nobody_asks_for_more() {
    let mut state = serving();
    state.reports.brokers = vec![broker((8_388_608, 212_992), (8_388_608, 212_992))];
    for default in [json!({}), Value::Null] {
        let reported = condition(
            &status_with(&json!({ "udpBuffers": default }), &state),
            "UdpBuffersGranted",
        );
        assert_eq!((reported.status, reported.reason.as_str()), (True, "NodeDefault"));
        assert!(reported.message.contains("212992"), "{}", reported.message);
    }
}

#[test]
fn each_size_that_is_asked_for_is_compared_with_every_broker() {
    let mut state = serving();
    let granted = |receive, send| broker((8 << 20, receive), (8 << 20, send));
    state.reports.brokers = vec![granted(8 << 20, 8 << 20), granted(4 << 20, 8 << 20)];
    for (asked, expected) in [
        (
            json!({ "receiveBytes": "8Mi", "sendBytes": "8Mi" }),
            (False, "Clamped"),
        ),
        (
            json!({ "receiveBytes": 8 << 20, "sendBytes": 8 << 20 }),
            (False, "Clamped"),
        ),
        (json!({ "receiveBytes": "8Mi" }), (False, "Clamped")),
        (json!({ "sendBytes": "8Mi" }), (True, "Granted")),
        (json!({ "sendBytes": "16Mi" }), (False, "Restarting")),
    ] {
        let status = status_with(&json!({ "udpBuffers": asked }), &state);
        let found = condition(&status, "UdpBuffersGranted");
        assert_eq!((found.status, found.reason.as_str()), expected, "{asked}");
        assert_eq!(status.granted_udp_buffers.as_deref(), Some("4Mi/8Mi"));
        let names_sending = found.reason == "Clamped" && asked.get("sendBytes").is_some();
        assert_eq!(found.message.contains("wmem_max"), names_sending, "{asked}");
    }
}

#[test]
fn a_cluster_that_is_to_have_no_broker_is_stopped_and_not_in_trouble() {
    let mut state = serving();
    let stopped =
        |state: &ClusterState, kind: &str| condition(&status_with(&json!({ "replicas": 0 }), state), kind);
    assert_eq!(stopped(&state, "Ready").reason, "ShuttingDown");
    state.workload.pods.clear();
    for kind in ["Ready", "Progressing"] {
        let condition = stopped(&state, kind);
        assert_eq!(
            (condition.status, condition.reason.as_str()),
            (False, "Stopped"),
            "{kind}"
        );
    }
    assert_eq!(stopped(&state, "StorageBound").status, True);
    let status = status_with(&json!({ "replicas": 0 }), &state);
    assert_eq!(status.default_image, None, "no broker was ever ready with it");
}

#[test]
fn an_unknown_storage_class_is_named() {
    let mut state = serving();
    state.workload.pods = vec![pod(json!({}))];
    state.workload.claims = vec![claim("Pending", "fsat")];
    state.explanations = Explanations {
        unknown_class: Some("fsat".to_owned()),
        claim_event: Some("storageclass \"fsat\" not found".to_owned()),
        pod_refused: None,
    };
    for kind in ["Ready", "StorageBound"] {
        expect(
            &state,
            kind,
            False,
            "UnknownStorageClass",
            "\"fsat\", which does not exist",
        );
    }
    state.explanations.unknown_class = None;
    expect(&state, "StorageBound", False, "Pending", "Kubernetes says");
    state.workload.claims.clear();
    expect(&state, "StorageBound", False, "NoClaim", "data-demo-broker-0");
}

#[test]
fn a_bound_volume_that_is_too_small_is_reported_and_serves() {
    let mut state = serving();
    let claim = &mut state.workload.claims[0];
    claim.status.as_mut().unwrap().capacity = serde_json::from_value(json!({ "storage": "512Mi" })).unwrap();
    let sizes = "keeps 536870912 bytes, but spec.storage.size asks for 1073741824";
    expect(&state, "StorageBound", True, "Differs", sizes);
    state.outcomes.expansion_refusals = vec![Refusal {
        claim: "data-demo-broker-0".to_owned(),
        why: "the class says no".to_owned(),
    }];
    expect(&state, "StorageBound", False, "CannotGrow", sizes);
    expect(&state, "StorageBound", False, "CannotGrow", "the class says no");
    expect(&state, "Ready", True, "CannotGrow", "StorageBound");
    expect(&state, "Progressing", False, "Settled", "StorageBound");
    state.outcomes.expansion_refusals.clear();
    state.explanations.claim_event = Some("waiting for a driver".to_owned());
    let spec = state.workload.claims[0].spec.as_mut().unwrap();
    spec.resources = serde_json::from_value(json!({ "requests": { "storage": "1Gi" } })).unwrap();
    expect(
        &state,
        "StorageBound",
        True,
        "Growing",
        "from 536870912 to 1073741824 bytes",
    );
    expect(&state, "StorageBound", True, "Growing", "waiting for a driver");
    expect(&state, "Progressing", True, "Growing", "");
    expect(&state, "Ready", True, "Serving", "");
}

#[test]
fn a_volume_that_is_lost_or_about_to_go_is_reported() {
    let mut state = serving();
    state.workload.claims = vec![claim("Lost", "fast")];
    state.workload.claims[0].spec.as_mut().unwrap().volume_name = Some("pv".to_owned());
    expect(&state, "StorageBound", False, "Lost", "delete the claim");
    expect(&state, "Ready", False, "Lost", "");
    let mut state = serving();
    state.workload.claims[0].metadata.deletion_timestamp =
        Some(serde_json::from_value(json!("2026-01-01T00:00:00Z")).unwrap());
    expect(
        &state,
        "StorageBound",
        False,
        "Leaving",
        "when its pod is deleted",
    );
    expect(&state, "Ready", True, "ClaimDeleted", "");
}

#[test]
fn a_class_that_the_volumes_lack_is_reported_and_they_serve() {
    let status = status_with(
        &json!({ "storage": { "size": "1Gi", "className": "faster" } }),
        &serving(),
    );
    assert_eq!(condition(&status, "StorageBound").status, False);
    let ready = condition(&status, "Ready");
    assert_eq!((ready.status, ready.reason.as_str()), (True, "ClassDiffers"));
}

#[test]
fn a_claim_that_waits_for_the_scheduler_reports_what_the_scheduler_lacks() {
    let mut state = serving();
    state.workload.claims = vec![claim("Pending", "late")];
    state.workload.pods = vec![pod(json!({
        "conditions": [{ "type": "PodScheduled", "status": "False", "message": "0/3 nodes: Insufficient cpu" }],
    }))];
    for kind in ["Ready", "StorageBound"] {
        expect(
            &state,
            kind,
            False,
            "Pending",
            "finds no node: 0/3 nodes: Insufficient cpu",
        );
    }
}

#[test]
fn trouble_of_pods_is_named_in_words_that_stay_the_same() {
    let waiting = |reason: &str| json!({ "containerStatuses": [{ "state": { "waiting": { "reason": reason, "message": "back-off 20s" } } }] });
    let unscheduled =
        json!({ "conditions": [{ "type": "PodScheduled", "status": "False", "message": "0/3 nodes" }] });
    for (mut pod_status, reason, part) in [
        (
            waiting("ImagePullBackOff"),
            "ImagePull",
            "of registry/felix:2; correct spec.image",
        ),
        (waiting("CrashLoopBackOff"), "CrashLoop", "its log says why"),
        (waiting("ContainerCreating"), "Starting", "a pod is starting"),
        (
            waiting("CreateContainerConfigError"),
            "ContainerWaiting",
            "CreateContainerConfigError",
        ),
        (unscheduled, "Unschedulable", "0/3 nodes"),
        (json!({}), "Starting", "a pod is starting"),
    ] {
        let mut state = serving();
        if let Some(statuses) = pod_status
            .get_mut("containerStatuses")
            .and_then(Value::as_array_mut)
        {
            for status in statuses {
                status["name"] = json!("broker");
                status["image"] = json!("registry/felix:2");
                status["imageID"] = json!("");
                status["ready"] = json!(false);
                status["restartCount"] = json!(0);
            }
        }
        state.workload.pods = vec![pod(pod_status)];
        expect(&state, "Ready", False, reason, part);
        assert!(
            !condition(&status_of(&state), "Ready").message.contains("20s"),
            "a text that changes by itself"
        );
        expect(&state, "Progressing", True, "Starting", "");
    }
}

#[test]
fn a_pod_that_is_not_made_is_reported_with_what_kubernetes_says() {
    let mut state = serving();
    state.workload.pods.clear();
    state.outcomes.restart = RestartStep::Wait("a pod is missing".to_owned());
    state.explanations.pod_refused = Some("exceeded quota".to_owned());
    expect(&state, "Ready", False, "NoPod", "exceeded quota");
    state.workload.claims = vec![claim("Pending", "late")];
    expect(&state, "Ready", False, "NoPod", "exceeded quota");
    expect(&state, "StorageBound", False, "Pending", "no volume yet");
}

#[test]
fn a_change_under_way_is_not_ready_although_the_old_pod_serves() {
    let mut state = serving();
    state.outcomes.restart = RestartStep::Restart(Box::new(ready_pod()));
    expect(&state, "Ready", False, "Updating", "demo-broker-0");
    expect(&state, "Progressing", True, "Restarting", "demo-broker-0");
    state.outcomes.restart =
        RestartStep::Wait("the StatefulSet controller has not seen the change yet".to_owned());
    expect(&state, "Ready", False, "Starting", "has not seen");
}

#[test]
fn an_obstacle_and_an_invalid_spec_are_ready_false() {
    let mut state = serving();
    let obstacle = Obstacle {
        reason: Reason::NameTaken,
        message: "Service demo exists".to_owned(),
    };
    state.obstacle = Some(obstacle.clone());
    expect(&state, "Ready", False, "NameTaken", "Service demo exists");
    let mut observed = observed(&json!({ "storage": { "size": "1Gi" } }));
    observed.cluster.status = Some(status_of(&serving()));
    let refused = refused(&observed, &obstacle, NOW);
    assert_eq!(condition(&refused, "Ready").status, False);
    assert_eq!(
        refused.cluster_id.as_deref(),
        Some(crate::cluster::test_support::CLUSTER_ID),
        "what was known stays"
    );
    assert_eq!(
        (refused.replicas, refused.ready_replicas),
        (0, 0),
        "its pods are counted as they are now"
    );
}

#[test]
fn paused_is_reported() {
    let status = status_with(&json!({ "paused": true }), &serving());
    assert_eq!(condition(&status, "Progressing").reason, "Paused");
    assert_eq!(condition(&status, "Ready").status, True);
}

#[test]
fn the_state_of_logs_is_reported_once_there_are_any_and_is_unknown_without_a_broker() {
    let mut state = serving();
    assert!(!super::has_log_conditions(&status_of(&state)));
    for (explanations, kind, holds, reason, part) in [
        (json!({}), "StorageWritable", True, "Writable", ""),
        (json!({}), "LogsIntact", True, "NoDamageFound", ""),
        (
            json!({ "full": true, "failedShards": 1 }),
            "StorageWritable",
            False,
            "DiskFull",
            "storage.size",
        ),
        (
            json!({ "full": true }),
            "Ready",
            True,
            "DiskFull",
            "StorageWritable",
        ),
        (
            json!({ "failedShards": 2 }),
            "StorageWritable",
            False,
            "WriteFailed",
            "2 shards",
        ),
        (
            json!({ "unreadableShards": 1 }),
            "StorageWritable",
            False,
            "LogUnreadable",
            "restarted-at",
        ),
        (
            json!({ "unreadableShards": 1 }),
            "LogsIntact",
            Unknown,
            "LogUnreadable",
            "",
        ),
        (
            json!({ "damagedShards": 1 }),
            "LogsIntact",
            False,
            "Damaged",
            "1 shard ",
        ),
    ] {
        state.reports.storage = vec![serde_json::from_value(explanations).unwrap()];
        expect(&state, kind, holds, reason, part);
    }
    let mut observed = observed(&spec());
    observed.cluster.status = Some(status_of(&state));
    let validated = validate(&observed, &defaults()).unwrap();
    state.reports = Reports::default();
    let silent = status(&observed, &validated, &state, NOW).0;
    assert_eq!(condition(&silent, "LogsIntact").status, Unknown);
}

#[test]
fn an_interrupted_reconcile_claims_neither_to_have_asked_the_brokers_nor_that_none_is_to_run() {
    let observed = observed(&json!({ "replicas": 3, "storage": { "size": "1Gi" } }));
    let obstacle = Obstacle {
        reason: Reason::ApiRefused,
        message: "no".to_owned(),
    };
    let status = super::interrupted(&observed.cluster, Some(&observed.workload), &obstacle, NOW);
    assert_eq!(status.observed_generation, None);
    let available = status.conditions.iter().find(|c| c.kind == "Available").unwrap();
    assert_eq!(available.reason, "Down");
}
