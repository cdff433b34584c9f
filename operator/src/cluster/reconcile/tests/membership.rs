//! Clusters of several brokers: bootstrap, scale-up, restarts, and the status during failures.

use std::sync::{Arc, Mutex};

use super::*;
use crate::{
    k8s::signing_keys::{DISCOVERY_PATH, KEYS_PATH},
    testing::fake_broker::{FakeBroker, broker_info, cluster_view},
};

const BOOTSTRAP: &str = "0 POST /api/v1/cluster/found";

struct Three {
    lab: Lab,
    /// The view of the cluster that each pod's broker reports. A broker whose view is null responds to every request with an error.
    views: Arc<Mutex<[Value; 3]>>,
    /// The requests that change something, each with the ordinal of its pod.
    changes: Arc<Mutex<Vec<String>>>,
}

fn waiting() -> Value {
    json!({ "state": "waiting", "leader": null, "brokers": [] })
}

pub(super) fn pod(ordinal: usize) -> String {
    POD.replace("-0", &format!("-{ordinal}"))
}

/// Sets up a cluster in which one broker serves.
pub(super) async fn single(broker: &FakeBroker) -> Lab {
    let mut spec = spec();
    spec["replicas"] = json!(1);
    spec["paused"] = json!(false);
    spec["authentication"] = json!({ "type": "None" });
    let mut lab = lab(&spec);
    lab.context.admin_port = broker.address.port();
    lab.serve().await;
    lab.take_ca_of(broker).await;
    // From here on, only the operator's own hash tells whether a pod is up to date.
    lab.edit(STATEFUL_SET, "/status/updateRevision", json!("another"));
    lab
}

/// Makes a pod from the template, with its claim, as Kubernetes would.
pub(super) fn start(lab: &Lab, ordinal: usize, ready: bool) {
    let mut made = lab.api.get(STATEFUL_SET).unwrap()["spec"]["template"].take();
    made["metadata"]["name"] = json!(format!("demo-broker-{ordinal}"));
    made["metadata"]["namespace"] = json!("ns");
    made["status"] = json!({
        "podIP": "127.0.0.1",
        "conditions": [{ "type": "Ready", "status": ConditionStatus::from_bool(ready) }],
        "containerStatuses": [{ "started": true }],
    });
    lab.api.put(&pod(ordinal), made);
    let mut claim = lab.api.get(CLAIM).unwrap();
    claim["metadata"]["name"] = json!(format!("data-demo-broker-{ordinal}"));
    lab.api.put(&CLAIM.replace("-0", &format!("-{ordinal}")), claim);
}

/// Sets up a cluster in which one broker serves, and the spec asks for three.
async fn scaling_up() -> Three {
    let views = Arc::new(Mutex::new([waiting(), waiting(), waiting()]));
    let changes = Arc::<Mutex<Vec<String>>>::default();
    let reported = views.clone();
    let changed = changes.clone();
    let broker = FakeBroker::start(move |asked| {
        let view = &mut reported.lock().unwrap()[asked.ordinal % 3];
        if asked.path.ends_with("volumeLost=true") {
            return (422, json!({ "message": "it has durable shards" }));
        }
        if asked.method != "GET" {
            changed
                .lock()
                .unwrap()
                .push(format!("{} {} {}", asked.ordinal, asked.method, asked.path));
        }
        match (asked.method, asked.path) {
            _ if view.is_null() => return (500, json!({})),
            (_, "/api/v1/broker") => return (200, broker_info(&json!("none"))),
            (_, "/api/v1/authentication") => return (200, json!({ "spec": { "type": "none" } })),
            (_, "/api/v1/cluster/may-stop") => return (200, json!({ "mayStop": true })),
            ("POST", _) => *view = cluster_view(&[true]),
            ("PUT", "/api/v1/cluster/brokers/id-3/drain") => view["brokers"][3]["draining"] = json!(true),
            ("PUT", "/api/v1/cluster/brokers/id-4/drain") => view["brokers"][4]["draining"] = json!(true),
            ("DELETE", _) => *view = cluster_view(&[true; 3]),
            _ => {}
        }
        (200, view.clone())
    })
    .await;
    let lab = single(&broker).await;
    let three = Three { lab, views, changes };
    three.scale(3).await;
    three
}

/// Sets up a cluster in which three brokers serve.
async fn connected() -> Three {
    let three = scaling_up().await;
    three.start(&[0, 1, 2], true);
    three.set_all_views(&cluster_view(&[true; 3])).await;
    assert_eq!(three.reported(), "Serving Connected");
    three
}

impl Three {
    async fn scale(&self, replicas: i32) {
        self.lab.edit(CLUSTER, "/spec/replicas", json!(replicas));
        self.lab.settle().await;
    }

    fn template(&self) -> Value {
        self.lab.api.get(STATEFUL_SET).unwrap()["spec"]["template"].clone()
    }

    fn start(&self, ordinals: &[usize], ready: bool) {
        for ordinal in ordinals {
            start(&self.lab, *ordinal, ready);
        }
    }

    async fn set_views(&self, views: [Value; 3]) {
        *self.views.lock().unwrap() = views;
        self.lab.settle().await;
    }

    async fn set_all_views(&self, view: &Value) {
        self.set_views([(); 3].map(|()| view.clone())).await;
    }

    fn pods(&self) -> Vec<usize> {
        (0..3)
            .filter(|ordinal| self.lab.api.get(&pod(*ordinal)).is_some())
            .collect()
    }

    fn changes(&self) -> Vec<String> {
        self.changes.lock().unwrap().clone()
    }

    /// The reasons of Ready and BrokersConnected.
    fn reported(&self) -> String {
        ["Ready", "BrokersConnected"]
            .map(|kind| self.lab.condition(kind).reason)
            .join(" ")
    }

    #[track_caller]
    fn assert_message_contains(&self, words: &str) {
        let message = self.lab.condition("BrokersConnected").message;
        assert!(message.contains(words), "{message}");
    }
}

#[tokio::test]
async fn the_single_broker_serves_until_the_new_ones_run_and_then_bootstraps_the_cluster() {
    let three = scaling_up().await;
    three.assert_message_contains("empties its memory streams");
    three.start(&[1, 2], false);
    three.set_views([waiting(), waiting(), Value::Null]).await;
    assert_eq!(three.pods(), [0, 1, 2]);
    three.set_all_views(&waiting()).await;
    assert_eq!((three.pods(), three.changes()), (vec![1, 2], vec![]));
    three.start(&[0], false);
    three.lab.settle().await;
    assert_eq!(three.changes(), [BOOTSTRAP]);
    assert_eq!(three.reported(), "Joining Joining");
    three.assert_message_contains("demo-broker-1, demo-broker-2");
}

#[tokio::test]
async fn nothing_is_bootstrapped_while_paused_or_while_a_pod_may_be_a_member() {
    let three = scaling_up().await;
    three.start(&[0, 1, 2], false);
    three.lab.edit(CLUSTER, "/spec/paused", json!(true));
    three.lab.settle().await;
    three.lab.edit(CLUSTER, "/spec/paused", json!(false));
    three.set_views([waiting(), waiting(), Value::Null]).await;
    three
        .set_views([waiting(), waiting(), json!({ "state": "starting" })])
        .await;
    assert_eq!(three.reported(), "NoMajority NoMajority");
    assert!(three.changes().is_empty());
}

#[tokio::test]
async fn the_bootstrap_is_remembered_when_the_volumes_and_one_of_its_records_are_lost() {
    let three = connected().await;
    three.start(&[0, 1, 2], false);
    three.lab.api.remove(CA);
    three.set_all_views(&waiting()).await;
    three.lab.edit(CLUSTER, "/status", json!({}));
    three.lab.settle().await;
    assert_eq!(three.reported(), "VolumesEmpty VolumesEmpty");
    assert!(three.changes().is_empty());

    // With its claims, the cluster would not count as new, and would skip its recovery.
    let mut cluster = three.lab.api.get(CLUSTER).unwrap();
    cluster["spec"]["backup"] = json!({ "url": "s3://bucket/felix" });
    three.lab.api.put(CLUSTER, cluster);
    three.lab.settle().await;
    three.lab.assert_says(
        "Ready",
        "False VolumesEmpty",
        "then its claims and the Secret demo-ca",
    );
}

#[tokio::test]
async fn a_bootstrap_counts_although_the_operator_died_before_recording_it_and_the_spec_was_lowered() {
    let three = scaling_up().await;
    let template = three.template();
    three.start(&[0, 1, 2], false);
    three.lab.api.crash_at(1, Moment::Before);
    three.lab.reconcile().await.unwrap_err();
    three.lab.api.recover();
    three.scale(1).await;
    assert_eq!(three.changes(), [BOOTSTRAP]);
    assert_eq!(three.reported(), "TooFewReplicas Joining");
    assert_eq!((three.pods(), three.template()), (vec![0, 1, 2], template));
}

#[tokio::test]
async fn a_further_scale_up_restarts_nothing_and_no_member_loses_its_pod() {
    let three = connected().await;
    let template = three.template();
    three.scale(9).await;
    three.set_all_views(&cluster_view(&[true; 5])).await;
    for (asked, running) in [(9, 9), (0, 0), (3, 5)] {
        three.scale(asked).await;
        assert_eq!(
            three.lab.api.get(STATEFUL_SET).unwrap()["spec"]["replicas"],
            running
        );
        assert_eq!(three.template(), template);
    }
    start(&three.lab, 3, true);
    start(&three.lab, 4, true);
    three.lab.settle().await;
    assert_eq!(three.reported(), "ScalingDown Connected");
    assert_eq!(
        three.changes(),
        [4, 3].map(|id| format!("0 PUT /api/v1/cluster/brokers/id-{id}/drain"))
    );
}

#[tokio::test]
async fn a_broker_is_restarted_only_while_the_others_keep_a_majority() {
    let three = connected().await;
    three.lab.edit(
        CLUSTER,
        "/metadata/annotations",
        json!({ "felix.dev/restarted-at": "now" }),
    );
    let mut two_voters = cluster_view(&[true; 3]);
    two_voters["brokers"][2]["voter"] = json!(false);
    for next in 0..3 {
        for view in [&cluster_view(&[true, true, false]), &two_voters, &Value::Null] {
            three.set_all_views(view).await;
            assert_eq!(three.pods(), [0, 1, 2], "{view}");
        }
        three.set_all_views(&cluster_view(&[true; 3])).await;
        assert!(three.pods().into_iter().eq((0..3).filter(|other| *other != next)));
        three.start(&[next], false);
        three.lab.settle().await;
        assert_eq!(three.pods(), [0, 1, 2]);
        three.start(&[next], true);
    }
}

#[tokio::test]
async fn a_cluster_without_a_majority_is_down_although_its_pods_are_ready() {
    let three = connected().await;
    three.set_all_views(&cluster_view(&[true, false, false])).await;
    assert_eq!(three.lab.state("Available"), "False Down");
}

#[tokio::test]
async fn rules_go_to_the_majority_while_the_first_broker_is_cut_off() {
    let three = connected().await;
    let majority = cluster_view(&[false, true, true]);
    three
        .set_views([cluster_view(&[true, false, false]), majority.clone(), majority])
        .await;
    assert_eq!(three.reported(), "BrokerAway BrokerAway");
    three.assert_message_contains("lacks demo-broker-0.");
    assert_eq!(three.lab.state("Available"), "True Degraded");
    three.views.lock().unwrap()[1]["streams"] = json!([]);
    three
        .lab
        .api
        .put(DISCOVERY_PATH, json!({ "issuer": "https://api.example.com" }));
    three
        .lab
        .api
        .put(KEYS_PATH, json!({ "keys": [{ "kid": "one" }] }));
    three
        .lab
        .edit(CLUSTER, "/spec/authentication/type", json!("Token"));
    three.lab.reconcile().await.unwrap();
    assert_eq!(three.changes(), ["1 PUT /api/v1/authentication"]);
}

#[tokio::test]
async fn a_refused_volume_is_reported_and_its_broker_is_forgotten_only_without_durable_shards() {
    let three = connected().await;
    let majority = cluster_view(&[true, true, false]);
    let refused = json!({ "state": "refused", "problem": "it was restored" });
    three.set_views([majority.clone(), majority, refused]).await;
    assert_eq!(three.reported(), "VolumeRefused VolumeRefused");
    three.assert_message_contains("demo-broker-2: it was restored");
    three.assert_message_contains("delete claim data-demo-broker-2");

    let mut replaced = cluster_view(&[true, true, false, true]);
    replaced["brokers"][3]["name"] = json!("demo-broker-2");
    replaced["brokers"][2]["durableShards"] = json!(1);
    three.set_all_views(&replaced).await;
    assert_eq!(three.reported(), "VolumeLost VolumeLost");
    assert!(three.changes().is_empty());
    replaced["brokers"][2]["durableShards"] = json!(0);
    three.set_all_views(&replaced).await;
    assert_eq!(three.changes(), ["0 DELETE /api/v1/cluster/brokers/id-2"]);
    assert_eq!(three.reported(), "Serving Connected");
}
