//! Each fact that holds a replacement back, alone in a cluster where all other facts allow the next step.

use felix_admin::ClusterStatus;
use felix_crds::FelixClusterStatus;
use serde_json::json;

use super::*;
use crate::cluster::{
    test_support::{defaults, observed},
    validate::validate,
};

/// Four healthy brokers. The claim of the second is marked.
struct World {
    object: FelixCluster,
    cluster: ValidatedCluster,
    state: ClusterState,
    /// What the members report.
    view: ClusterStatus,
    /// The state that the second pod reports, if it responds.
    own: Option<MemberState>,
}

type Edit = fn(&mut World);

impl World {
    fn new() -> Self {
        let mut observed = observed(&json!({ "replicas": 4, "storage": { "size": "1Gi" } }));
        observed.cluster.status = Some(FelixClusterStatus {
            min_replicas: Some(4),
            ..FelixClusterStatus::default()
        });
        let mut state = ClusterState::default();
        let mut members = Vec::new();
        let set = json!({ "metadata": {}, "status": { "replicas": 4, "updateRevision": "one" } });
        state.workload.stateful_set = serde_json::from_value(set).unwrap();
        for ordinal in 0..4 {
            let name = format!("demo-broker-{ordinal}");
            let pod = json!({
                "metadata": { "name": name, "labels": { "controller-revision-hash": "one" } },
                "spec": { "containers": [], "nodeName": "a" },
                "status": { "conditions": [{ "type": "Ready", "status": "True" }] },
            });
            let claim = json!({ "metadata": { "name": format!("data-{name}") } });
            state.workload.pods.push(serde_json::from_value(pod).unwrap());
            state.workload.claims.push(serde_json::from_value(claim).unwrap());
            members.push(json!({ "id": ordinal.to_string(), "name": name, "voter": true, "up": true, "durableShards": 1 }));
        }
        let view = json!({ "state": "serving", "leader": "0", "brokers": members });
        let mut world = Self {
            cluster: validate(&observed, &defaults()).unwrap(),
            object: observed.cluster,
            state,
            view: serde_json::from_value(view).unwrap(),
            own: Some(MemberState::Serving),
        };
        world.mark(1, "true");
        world
    }

    fn mark(&mut self, ordinal: usize, value: &str) {
        let annotations = self.state.workload.claims[ordinal].annotations_mut();
        annotations.insert(REPLACE.to_owned(), value.to_owned());
    }

    fn drain(&mut self) {
        self.view.brokers[1].draining = true;
    }

    fn empty(&mut self) {
        self.drain();
        self.view.brokers[1].empty = true;
    }

    fn remove(&mut self) {
        self.view.brokers.remove(1);
        self.own = Some(MemberState::Removed);
    }

    /// Adds a member that is down, on another volume of this pod.
    fn add_former(&mut self, ordinal: usize) {
        let former = json!({ "id": "former", "name": format!("demo-broker-{ordinal}"), "voter": false, "up": false, "durableShards": 1 });
        self.view.brokers.push(serde_json::from_value(former).unwrap());
    }

    fn make_unschedulable(&mut self, ordinal: usize) {
        self.view.brokers.remove(ordinal);
        let status =
            json!({ "conditions": [{ "type": "PodScheduled", "status": "False", "message": "0/3 nodes" }] });
        let pod = &mut self.state.workload.pods[ordinal];
        pod.spec = None;
        pod.status = serde_json::from_value(status).unwrap();
    }

    fn decide(mut self) -> Option<Replacement> {
        for (ordinal, state) in [(0, Some(MemberState::Serving)), (1, self.own)] {
            let view = state.map(|state| ClusterStatus {
                broker_id: ordinal.to_string(),
                state,
                ..self.view.clone()
            });
            let by_pod = &mut self.state.views.by_pod;
            by_pod.extend(view.map(|view| (format!("demo-broker-{ordinal}"), view.into())));
        }
        decide(&self.object, &self.cluster, &self.state)
    }
}

/// Expects status and reason of the condition and the phase, after `base` and each of the edits.
#[track_caller]
fn expect(base: Edit, edits: &[Edit], expected: &str) {
    for (index, edit) in edits.iter().enumerate() {
        let mut world = World::new();
        base(&mut world);
        edit(&mut world);
        let found = world
            .decide()
            .map_or_else(String::new, |Replacement { finding, phase }| {
                let write = match (phase.change(), phase.deletion()) {
                    (Some(change), _) => format!("{:?}", change.change),
                    (_, Some(Deletion::Claim(_))) => "delete claim".to_owned(),
                    (_, Some(Deletion::Pod(_))) => "delete pod".to_owned(),
                    (None, None) => String::new(),
                };
                let pod = phase.pod().unwrap_or_default().trim_start_matches("demo-broker-");
                format!("{:?} {} {pod} {write}", finding.status, finding.reason)
            });
        assert_eq!(found.trim_end(), expected, "edit {index}");
    }
}

const AS_IT_IS: Edit = |_| {};

#[test]
fn a_drain_begins_only_in_a_healthy_and_settled_cluster_with_a_spare_broker() {
    expect(
        AS_IT_IS,
        &[AS_IT_IS, |w| w.mark(2, "true"), |w| w.mark(0, "yes")],
        "True Draining 1 Drain",
    );
    let waits: [Edit; 10] = [
        |w| w.view.leader = None,
        |w| w.view.brokers[1].up = false,
        |w| w.view.brokers[2].up = false,
        |w| w.view.brokers[2].draining = true,
        |w| w.view.shards_under_replicated = 1,
        |w| w.view.shards_without_leader = 1,
        |w| w.add_former(2),
        |w| drop(w.state.workload.pods.remove(3)),
        |w| w.state.workload.pods[2].labels_mut().clear(),
        |w| w.cluster.replicas = 5,
    ];
    expect(AS_IT_IS, &waits, "True Waiting");
    expect(AS_IT_IS, &[|w| w.make_unschedulable(3)], "False Unschedulable");
    expect(AS_IT_IS, &[|w| w.object.spec.paused = true], "Unknown Paused");
    let single: Edit = |w| {
        w.mark(0, "true");
        w.cluster.final_replicas = 1;
        w.view.leader = None;
    };
    expect(
        AS_IT_IS,
        &[|w| w.cluster.final_replicas = 3, single],
        "False SpareBrokerNeeded",
    );
}

#[test]
fn a_pod_without_a_node_may_wait_for_its_cordoned_one() {
    let mut world = World::new();
    world.make_unschedulable(3);
    let message = world.decide().unwrap().finding.message;
    assert!(message.contains("or uncordon the node"), "{message}");
}

#[test]
fn only_the_value_true_on_the_claim_of_a_broker_is_a_mark() {
    expect(AS_IT_IS, &[|w| w.mark(1, "false")], "");
    expect(
        AS_IT_IS,
        &[|w| w.mark(1, ""), |w| w.mark(1, "True"), |w| w.mark(1, "1")],
        "False InvalidMark",
    );
    expect(AS_IT_IS, &[|w| w.cluster.final_replicas = 0], "False NoBroker");
    let mut world = World::new();
    world.mark(0, "yes");
    let message = world.decide().unwrap().finding.message;
    assert!(
        message.contains("of claim data-demo-broker-0 is ignored"),
        "{message}"
    );
}

#[test]
fn a_drain_goes_on_through_restarts_and_gives_way_to_scaling_down_and_to_a_missing_disk() {
    let goes_on: [Edit; 4] = [
        AS_IT_IS,
        |w| w.mark(0, "true"),
        |w| w.view.shards_under_replicated = 1,
        |w| w.state.workload.pods[2].labels_mut().clear(),
    ];
    expect(World::drain, &goes_on, "True Draining 1");
    expect(
        World::drain,
        &[|w| w.view.brokers[1].up = false, |w| w.view.brokers[2].up = false],
        "True Waiting 1",
    );
    let surplus: Edit = |w| {
        let fifth = Member {
            name: "demo-broker-4".to_owned(),
            ..w.view.brokers[0].clone()
        };
        w.view.brokers.push(fifth);
    };
    expect(
        World::drain,
        &[surplus, |w| w.add_former(1), |w| w.add_former(2)],
        "True Waiting",
    );
}

#[test]
fn an_empty_broker_is_removed_only_while_all_are_up_and_have_caught_up() {
    expect(World::empty, &[AS_IT_IS], "True Draining 1 RemoveMarked");
    let waits: [Edit; 3] = [
        |w| w.view.brokers[1].up = false,
        |w| w.view.brokers[2].up = false,
        |w| w.view.shards_under_replicated = 1,
    ];
    expect(World::empty, &waits, "True Waiting 1");
}

#[test]
fn a_claim_is_deleted_only_if_its_broker_and_the_majority_report_the_removal() {
    expect(
        World::remove,
        &[AS_IT_IS, |w| w.mark(0, "true")],
        "True Recreating 1 delete claim",
    );
    let unconfirmed: [Edit; 2] = [
        |w| w.own = Some(MemberState::Serving),
        |w| w.view = World::new().view,
    ];
    expect(World::remove, &unconfirmed, "True Recreating 1");
    let unknown: [Edit; 6] = [
        |w| w.own = None,
        |w| w.own = Some(MemberState::Waiting),
        |w| w.own = Some(MemberState::Starting),
        |w| w.own = Some(MemberState::Unknown),
        |w| w.view.leader = None,
        |w| w.add_former(1),
    ];
    expect(World::remove, &unknown, "True Waiting");
    expect(
        World::remove,
        &[|w| w.own = Some(MemberState::Refused)],
        "False VolumeRefused",
    );
    expect(
        World::remove,
        &[|w| w.object.spec.paused = true],
        "Unknown Paused",
    );
    expect(World::remove, &[|w| w.mark(1, "false")], "");
    let foreign: Edit = |w| {
        let labels = w.state.workload.claims[1].labels_mut();
        labels.insert("felix.dev/cluster-id".to_owned(), "another".to_owned());
    };
    expect(World::remove, &[foreign], "False ForeignClaim");
}

#[test]
fn a_pod_that_came_back_before_its_claim_was_gone_is_deleted_again() {
    let without_claim: Edit = |w| {
        w.make_unschedulable(1);
        w.own = None;
        w.state.workload.claims.remove(1);
    };
    expect(
        without_claim,
        &[AS_IT_IS, |w| w.mark(0, "true")],
        "True Recreating 1 delete pod",
    );
    expect(
        without_claim,
        &[|w| w.view = World::new().view, |w| w.object.spec.paused = true],
        "",
    );
}
