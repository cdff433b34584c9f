//! Brokers whose claims are marked: the whole procedure, with a crash at each write, and with the mark taken back at each step.

use super::{
    maintenance::{
        ask_for_restart,
        model::{Brokers, Model},
    },
    membership::pod,
    *,
};

const MAX_STEPS: usize = 60;
const DURABLE_SHARDS: usize = 4;
const FIRST: [&str; 4] = [
    "PUT 0/drain",
    "DELETE 0",
    "delete claim 0",
    "0 joins on a new volume",
];

fn claim(ordinal: usize) -> String {
    CLAIM.replace("-0", &format!("-{ordinal}"))
}

/// Healthy brokers with durable shards, whose pods are on nodes.
async fn cluster_of(replicas: usize) -> Model {
    let model = Model::of(replicas).await;
    for ordinal in 0..replicas {
        let mut made = model.lab.api.get(&pod(ordinal)).unwrap();
        made["spec"]["nodeName"] = json!(format!("old-{ordinal}"));
        model.lab.api.put(&pod(ordinal), made);
        model.lab.api.put(&claim(ordinal), new_claim(&model, ordinal));
    }
    for shard in 0..DURABLE_SHARDS {
        model.brokers().members[shard % replicas].durable_shards += 1;
    }
    finish(&model).await;
    model.lab.take_events("Warning");
    model.lab.take_events("Normal");
    model
}

fn new_claim(model: &Model, ordinal: usize) -> Value {
    let mut set = model.lab.api.get(STATEFUL_SET).unwrap();
    let mut made = set["spec"]["volumeClaimTemplates"][0].take();
    made["metadata"]["name"] = json!(format!("data-demo-broker-{ordinal}"));
    made["metadata"]["namespace"] = json!("ns");
    made["metadata"]["labels"]["felix.dev/cluster"] = json!("demo");
    made["status"] = json!({ "phase": "Bound", "capacity": made["spec"]["resources"]["requests"] });
    made
}

fn mark(model: &Model, ordinal: usize, value: &str) {
    if let Some(mut marked) = model.lab.api.get(&claim(ordinal)) {
        marked["metadata"]["annotations"]["felix.dev/replace"] = json!(value);
        model.lab.api.put(&claim(ordinal), marked);
    }
}

fn is_terminating(model: &Model, ordinal: usize) -> bool {
    let found = model.lab.api.get(&claim(ordinal));
    found.is_some_and(|claim| !claim["metadata"]["deletionTimestamp"].is_null())
}

/// Runs one reconcile, restarts the operator if it has crashed, and lets Kubernetes and the brokers react. Returns whether nothing
/// has changed.
async fn step(model: &Model) -> bool {
    let api = &model.lab.api;
    let before = api.all();
    let has_died = model.lab.reconcile().await.is_err();
    api.recover();
    for ordinal in 0..5 {
        protect_claim(model, ordinal, before.get(&claim(ordinal)));
        run_pod(model, ordinal);
    }
    let mut brokers = model.brokers();
    let draining = brokers.members.iter().filter(|member| member.draining).count();
    assert!(draining <= 1, "several brokers drain");
    assert!(
        brokers.members.len() - draining >= 3,
        "quorum shards cannot have three replicas"
    );
    // The fourth broker drains only in a scale-down, which leaves the budget open.
    let scales_down = brokers
        .in_pod(3)
        .is_some_and(|spare| brokers.members[spare].draining);
    assert!(draining == 0 || scales_down || has_died || !model.allows_evictions());
    move_one_shard(&mut brokers);
    !has_died && draining == 0 && api.all() == before
}

/// Kubernetes keeps a deleted claim until its pod is gone.
fn protect_claim(model: &Model, ordinal: usize, before: Option<&Value>) {
    let api = &model.lab.api;
    let mut brokers = model.brokers();
    let has_logs = brokers.in_pod(ordinal).is_some();
    if let Some(deleted) = before
        && api.get(&claim(ordinal)).is_none()
    {
        assert!(!has_logs, "the claim of a member was deleted");
        brokers.history.push(format!("delete claim {ordinal}"));
        let mut deleted = deleted.clone();
        deleted["metadata"]["deletionTimestamp"] = json!("2020-01-01T00:00:00Z");
        api.put(&claim(ordinal), deleted);
    }
    if is_terminating(model, ordinal) && api.get(&pod(ordinal)).is_none() {
        assert!(!has_logs, "the volume of a member was released");
        api.remove(&claim(ordinal));
    }
}

/// What the StatefulSet controller and the kubelet do for one pod.
fn run_pod(model: &Model, ordinal: usize) {
    let api = &model.lab.api;
    let mut brokers = model.brokers();
    if let Some(mut running) = api.get(&pod(ordinal)) {
        let ready = json!(ConditionStatus::from_bool(brokers.in_pod(ordinal).is_some()));
        if std::mem::replace(&mut running["status"]["conditions"][0]["status"], ready.clone()) != ready {
            api.put(&pod(ordinal), running);
        }
    }
    let Some(mut set) = api.get(STATEFUL_SET) else {
        return;
    };
    if set["status"].is_null() {
        set["status"] = json!({ "observedGeneration": set["metadata"]["generation"], "updateRevision": "another", "replicas": 4 });
        api.put(STATEFUL_SET, set.clone());
    }
    if set["spec"]["replicas"].as_u64() <= Some(ordinal as u64) {
        api.remove(&pod(ordinal));
    } else if api.get(&pod(ordinal)).is_none() {
        let mut made = set["spec"]["template"].take();
        made["metadata"]["name"] = json!(format!("demo-broker-{ordinal}"));
        made["metadata"]["namespace"] = json!("ns");
        made["spec"]["nodeName"] = json!(format!("new-{ordinal}"));
        made["status"] = json!({
            "podIP": "127.0.0.1", "conditions": [{ "type": "Ready", "status": "False" }], "containerStatuses": [{ "started": true }],
        });
        api.put(&pod(ordinal), made);
        let is_new = api.get(&claim(ordinal)).is_none();
        if is_new {
            api.put(&claim(ordinal), new_claim(model, ordinal));
        }
        if brokers.in_pod(ordinal).is_some() {
            brokers.history.push(format!("restart {ordinal}"));
        } else {
            brokers.join(ordinal);
            let volume = if is_new { "a new" } else { "its old" };
            brokers
                .history
                .push(format!("{ordinal} joins on {volume} volume"));
        }
    }
}

fn move_one_shard(brokers: &mut Brokers) {
    let mut moved = 0;
    for member in &mut brokers.members {
        member.empty = member.draining && member.durable_shards == 0;
        if member.draining && !member.empty {
            member.durable_shards -= 1;
            moved += 1;
        }
    }
    let target = brokers.members.iter_mut().rfind(|member| !member.draining);
    target.unwrap().durable_shards += moved;
    let all: usize = brokers.members.iter().map(|member| member.durable_shards).sum();
    assert_eq!(all, DURABLE_SHARDS, "durable shards were lost");
}

async fn step_until(model: &Model, is_reached: impl Fn(&Model) -> bool) {
    for _ in 0..MAX_STEPS {
        if is_reached(model) {
            return;
        }
        step(model).await;
    }
    panic!("it ends with {}", model.reported());
}

fn has_left(model: &Model) -> bool {
    model.brokers().in_pod(0).is_none()
}

/// Steps until there is nothing to do. Returns what has happened.
async fn finish(model: &Model) -> Vec<String> {
    for _ in 0..MAX_STEPS {
        if step(model).await {
            assert!(model.is_settled(), "{}", model.reported());
            assert!(model.allows_evictions());
            return std::mem::take(&mut model.brokers().history);
        }
    }
    panic!("it ends with {}: {:?}", model.reported(), model.brokers().history);
}

/// A function that brings Kubernetes and the brokers back to where they are now.
fn snapshot(model: &Model) -> impl Fn() {
    let objects = model.lab.api.snapshot();
    let brokers = model.brokers().clone();
    move || {
        objects();
        *model.brokers() = brokers.clone();
    }
}

#[tokio::test]
async fn three_marked_brokers_wait_for_a_spare_and_are_replaced_in_turn_without_a_warning() {
    let model = cluster_of(3).await;
    (0..3).for_each(|ordinal| mark(&model, ordinal, "true"));
    assert_eq!(finish(&model).await, [""; 0]);
    assert_eq!(model.lab.state("Replacing"), "False SpareBrokerNeeded");
    let warnings = model.lab.take_events("Warning");
    assert!(
        matches!(&warnings[..], [only] if only.contains("Set spec.replicas to 4")),
        "{warnings:?}"
    );

    model.scale(4);
    step_until(&model, |model| model.brokers().members[0].draining).await;
    assert_eq!(model.reported(), "Serving Replacing Replicated");
    let mut expected = vec!["3 joins on a new volume".to_owned()];
    for ordinal in ["0", "1", "2"] {
        expected.extend(FIRST.map(|line| line.replace('0', ordinal)));
    }
    assert_eq!(finish(&model).await, expected);
    let conditions = model.lab.cluster().unwrap().status.unwrap().conditions;
    assert!(conditions.iter().all(|condition| condition.kind != "Replacing"));
    assert_eq!(model.lab.take_events("Warning"), [""; 0]);
    let events = model.lab.take_events("Normal").join("\n");
    assert!(
        events.contains("MarkedClaimDeleted: deleted the marked claim data-demo-broker-2"),
        "{events}"
    );

    model.scale(3);
    assert_eq!(finish(&model).await, ["PUT 3/drain", "DELETE 3"]);
}

#[tokio::test]
async fn the_end_is_the_same_wherever_the_operator_dies() {
    let model = cluster_of(4).await;
    let api = &model.lab.api;
    mark(&model, 0, "true");
    let mut starts = Vec::new();
    for _ in 0..MAX_STEPS {
        let start = snapshot(&model);
        api.take_writes();
        if step(&model).await {
            break;
        }
        starts.push((start, api.take_writes()));
    }
    assert_eq!(finish(&model).await, FIRST);
    let all: Vec<_> = starts.iter().flat_map(|(_, writes)| writes).collect();
    for deleted in [claim(0), pod(0)] {
        assert!(all.contains(&&format!("DELETE {deleted}")), "{all:?}");
    }
    for (restore, writes) in &starts {
        // Nothing is decided from events.
        for (number, write) in (1..).zip(writes).filter(|(_, write)| !write.contains("/events")) {
            for moment in [Moment::Before, Moment::After] {
                restore();
                api.crash_at(number, moment);
                assert_eq!(finish(&model).await, FIRST, "{moment:?} {write}");
            }
        }
    }
}

#[tokio::test]
async fn a_marked_claim_stays_while_the_new_pod_would_be_refused() {
    let model = cluster_of(4).await;
    let api = &model.lab.api;
    mark(&model, 0, "true");
    step_until(&model, |model| model.brokers().members[0].draining).await;
    api.refuse("POST /api/v1/namespaces/ns/pods", 403, "violates PodSecurity");
    step_until(&model, |model| model.lab.state("Ready") == "False PodRefused").await;
    step(&model).await;
    assert!(!is_terminating(&model, 0) && api.get(&pod(0)).is_some());
    api.refuse_no_more();
    assert_eq!(finish(&model).await, FIRST);
}

#[tokio::test]
async fn a_mark_that_is_taken_back_keeps_the_volume_until_the_claim_is_deleted() {
    let model = cluster_of(4).await;
    mark(&model, 0, "true");
    let mut ends = Vec::new();
    loop {
        let restore = snapshot(&model);
        mark(&model, 0, "false");
        ends.push(finish(&model).await);
        restore();
        if step(&model).await {
            break;
        }
    }
    ends.dedup();
    let expected: [&[&str]; 4] = [
        &[],
        &["PUT 0/drain", "DELETE 0/drain"],
        &["PUT 0/drain", "DELETE 0", "0 joins on its old volume"],
        &FIRST,
    ];
    assert_eq!(ends, expected);
}

#[tokio::test]
async fn a_mark_that_is_taken_back_during_the_reconcile_keeps_the_claim() {
    let model = cluster_of(4).await;
    let api = &model.lab.api;
    let unmarked = api.get(CLAIM).unwrap();
    mark(&model, 0, "true");
    step_until(&model, has_left).await;
    let restore = snapshot(&model);
    api.take_requests();
    model.lab.reconcile().await.unwrap();
    let requests = api.take_requests();
    let deletion = requests
        .iter()
        .position(|request| *request == format!("DELETE {CLAIM}"));
    for number in 1..=deletion.unwrap() + 1 {
        restore();
        let unmarked = unmarked.clone();
        api.before_request(number, move |state| drop(state.store(CLAIM, unmarked)));
        // A refused deletion fails the reconcile.
        let _ = model.lab.reconcile().await;
        assert!(api.get(CLAIM).is_some(), "before {}", requests[number - 1]);
    }
}

/// Four brokers. The container of the first has crashed and started again after the operator deleted its claim.
async fn joined_again_on_deleted_claim() -> Model {
    let model = cluster_of(4).await;
    mark(&model, 0, "true");
    step_until(&model, |model| is_terminating(model, 0)).await;
    model.brokers().join(0);
    model
}

#[tokio::test]
async fn a_broker_that_joins_again_on_its_deleted_claim_is_drained_before_its_pod_is_deleted() {
    let model = joined_again_on_deleted_claim().await;
    model.brokers().history.clear();
    assert_eq!(
        finish(&model).await,
        ["PUT 4/drain", "DELETE 4", "0 joins on a new volume"]
    );
}

#[tokio::test]
async fn a_rolling_restart_spares_a_broker_that_has_joined_again_on_its_deleted_claim() {
    let model = joined_again_on_deleted_claim().await;
    model.brokers().history.clear();
    ask_for_restart(&model);
    let history = finish(&model).await;
    assert_eq!(
        history[..3],
        ["PUT 4/drain", "DELETE 4", "0 joins on a new volume"]
    );
    assert_eq!(history[3..], ["restart 1", "restart 2", "restart 3"]);
}

#[tokio::test]
async fn no_eviction_is_allowed_while_a_broker_on_its_deleted_claim_cannot_be_drained() {
    let model = joined_again_on_deleted_claim().await;
    model.scale(3);
    step_until(&model, |model| model.lab.api.get(&pod(3)).is_none()).await;
    step(&model).await;
    assert_eq!(model.lab.state("Replacing"), "False SpareBrokerNeeded");
    assert!(!model.allows_evictions());
}

#[tokio::test]
async fn a_removed_broker_that_still_has_logs_keeps_its_claim_and_stops_the_next() {
    let model = cluster_of(4).await;
    model.brokers().removed_keep_logs = true;
    (0..2).for_each(|ordinal| mark(&model, ordinal, "true"));
    step_until(&model, has_left).await;
    model.lab.settle().await;
    assert_eq!(model.lab.state("Replacing"), "False VolumeRefused");
    assert!(model.lab.api.get(CLAIM).is_some());
    assert_eq!(model.brokers().history, FIRST[..2]);
}

#[tokio::test]
async fn a_rolling_restart_does_not_bring_the_removed_broker_back_on_its_old_volume() {
    let model = cluster_of(4).await;
    mark(&model, 0, "true");
    step_until(&model, has_left).await;
    ask_for_restart(&model);
    let history = finish(&model).await;
    assert_eq!(history[..4], FIRST);
    assert_eq!(history[4..], ["restart 1", "restart 2", "restart 3"]);
}

#[tokio::test]
async fn scaling_down_cancels_the_drain() {
    let model = cluster_of(4).await;
    mark(&model, 0, "true");
    step(&model).await;
    model.scale(3);
    let expected = ["PUT 0/drain", "DELETE 0/drain", "PUT 3/drain", "DELETE 3"];
    assert_eq!(finish(&model).await, expected);
    assert_eq!(model.lab.state("Replacing"), "False SpareBrokerNeeded");
}

/// The StatefulSet is created again for that, and waits for the deleted claim.
#[tokio::test]
async fn the_new_claim_has_the_size_of_the_spec() {
    let model = cluster_of(4).await;
    model.lab.edit(CLUSTER, "/spec/storage/size", json!("2Gi"));
    finish(&model).await;
    mark(&model, 0, "true");
    assert_eq!(finish(&model).await, FIRST);
    assert_eq!(
        model.lab.api.get(CLAIM).unwrap()["status"]["capacity"]["storage"],
        "2Gi"
    );
}

#[tokio::test]
async fn a_refusal_of_the_brokers_is_reported() {
    let model = cluster_of(4).await;
    model.brokers().refuses = true;
    mark(&model, 0, "true");
    model.lab.settle().await;
    assert_eq!(model.lab.state("Replacing"), "False Refused");
    assert!(
        model
            .lab
            .condition("Replacing")
            .message
            .ends_with("stream orders needs it")
    );
}

#[tokio::test]
async fn a_drain_names_the_restore_that_may_hold_it_up() {
    let advice = "`kubectl felix streams delete orders`";
    let model = cluster_of(4).await;
    let start = snapshot(&model);
    model.brokers().restoring = vec!["orders"];
    mark(&model, 0, "true");
    model.lab.settle().await;
    model.lab.assert_says("Replacing", "True Draining", advice);

    start();
    model.brokers().restoring = vec!["orders"];
    model.scale(3);
    model.lab.settle().await;
    model.lab.assert_says("Ready", "False ScalingDown", advice);
    model.brokers().restoring.clear();
    model.lab.settle().await;
    assert!(!model.lab.condition("Ready").message.contains("restore"));
}
