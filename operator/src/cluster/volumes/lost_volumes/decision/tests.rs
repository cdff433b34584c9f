//! Each fact that forbids the deletion of a claim, alone in a cluster where all other facts allow it.

use std::time::Duration;

use felix_admin::{ClusterStatus, MemberState};
use felix_crds::FelixClusterStatus;
use kube::ResourceExt;
use serde_json::json;

use super::*;
use crate::{
    cluster::{
        test_support::{defaults, observed},
        validate::validate,
    },
    k8s::names::LOST_BROKERS,
};

const NOON: &str = "2026-01-01T12:00:00Z";
const LOST: &str = "demo-broker-1";

/// The node of the second broker has been missing for exactly ten minutes, and the other brokers are healthy.
struct World {
    object: FelixCluster,
    cluster: ValidatedCluster,
    state: ClusterState,
    /// What all brokers that respond report.
    view: ClusterStatus,
    /// The ordinals of those.
    responding: Vec<i32>,
}

fn at(seconds_after_noon: u64) -> Timestamp {
    NOON.parse::<Timestamp>().unwrap() + Duration::from_secs(seconds_after_noon)
}

impl World {
    fn of(replicas: i32) -> Self {
        let storage = json!({ "size": "1Gi", "replaceLostVolumes": {} });
        let mut observed = observed(&json!({ "replicas": replicas, "storage": storage }));
        observed.cluster.status = Some(FelixClusterStatus {
            min_replicas: Some(replicas),
            missing_nodes: vec![MissingNode {
                host_name: "b".to_owned(),
                since: NOON.to_owned(),
                checked_at: time_stamp(at(540)),
            }],
            ..FelixClusterStatus::default()
        });
        let mut state = ClusterState::default();
        let mut members = Vec::new();
        for ordinal in 0..replicas {
            let name = format!("demo-broker-{ordinal}");
            let is_up = ordinal != 1;
            let pod = json!({
                "metadata": { "name": name, "creationTimestamp": NOON },
                "spec": { "containers": [], "nodeName": is_up.then_some("a") },
            });
            let claim =
                json!({ "metadata": { "name": format!("data-{name}") }, "spec": { "volumeName": name } });
            state.workload.pods.push(serde_json::from_value(pod).unwrap());
            state.workload.claims.push(serde_json::from_value(claim).unwrap());
            state.volumes.locations.insert(ordinal, Location::Node);
            members.push(
                json!({ "id": ordinal.to_string(), "name": name, "voter": true, "up": is_up, "durableShards": 0, "copies": 4 }),
            );
        }
        state
            .volumes
            .locations
            .insert(1, Location::MissingNode("b".to_owned()));
        state.volumes.consents.insert("1".to_owned(), Consent::Given);
        state.volumes.vacancy = Vacancy::Found;
        state.volumes.read_at = at(600);
        let view = json!({ "state": "serving", "leader": "0", "shardsShortOfCopies": 4, "brokers": members });
        Self {
            cluster: validate(&observed, &defaults()).unwrap(),
            object: observed.cluster,
            state,
            view: serde_json::from_value(view).unwrap(),
            responding: (0..replicas).filter(|ordinal| *ordinal != 1).collect(),
        }
    }

    fn locate(&mut self, ordinal: i32, location: Location) {
        self.state.volumes.locations.insert(ordinal, location);
    }

    fn consent(&mut self, consent: Consent) {
        self.state.volumes.consents.insert("1".to_owned(), consent);
    }

    fn pod(&mut self) -> &mut Pod {
        &mut self.state.workload.pods[1]
    }

    fn known(&mut self) -> &mut Vec<MissingNode> {
        &mut self.object.status.as_mut().unwrap().missing_nodes
    }

    /// Adds a member that is down to the pod with this ordinal.
    fn add_former_member(&mut self, ordinal: usize, durable_shards: usize) {
        self.view.brokers.push(Member {
            id: "former".to_owned(),
            up: false,
            durable_shards,
            ..self.view.brokers[ordinal].clone()
        });
    }

    /// The broker of this pod has left in a scale-down. Its node is gone, and the pod is wanted again.
    fn leave_unused(&mut self, ordinal: i32) {
        let name = self.cluster.names.pod(ordinal);
        self.view.brokers.retain(|member| member.name != name);
        self.responding.retain(|other| *other != ordinal);
        self.state.workload.pods[ordinal as usize]
            .spec
            .as_mut()
            .unwrap()
            .node_name = None;
        self.locate(ordinal, Location::MissingNode("spare".to_owned()));
    }

    fn respond(&mut self) {
        for ordinal in &self.responding {
            let pod = self.cluster.names.pod(*ordinal);
            let view = self.view.clone().into();
            self.state.views.by_pod.entry(pod).or_insert(view);
        }
    }

    fn missing_nodes(&self) -> Vec<MissingNode> {
        missing_nodes(&self.object, &self.cluster, &self.state)
    }

    /// Status and reason of the condition, and the name of what is deleted.
    fn outcome(mut self) -> String {
        self.respond();
        let Decision { finding, deletion } = decide(&self.object, &self.cluster, &self.state).unwrap();
        let deleted = deletion.map(|deletion| match deletion {
            Deletion::Claim { claim, .. } => claim.name_any(),
            Deletion::Pod(pod) => pod.name_any(),
        });
        let outcome = format!(
            "{:?} {} {}",
            finding.status,
            finding.reason,
            deleted.unwrap_or_default()
        );
        outcome.trim_end().to_owned()
    }
}

type Change = fn(&mut World);

#[track_caller]
fn each_gives(expected: &str, changes: &[Change]) {
    for replicas in [3, 5] {
        for (number, change) in changes.iter().enumerate() {
            let mut world = World::of(replicas);
            change(&mut world);
            assert_eq!(world.outcome(), expected, "change {number}, {replicas} brokers");
        }
    }
}

#[test]
fn the_claim_is_deleted_if_all_checks_pass() {
    each_gives(
        "True Replacing data-demo-broker-1",
        &[
            |_| {},
            |w| w.locate(0, Location::NotPinned),
            |w| w.view.brokers[0].durable_shards = 1,
            // The pod lost its node before it could join.
            |w| {
                w.view.brokers.remove(1);
                w.view.shards_under_replicated = 0;
            },
            |w| {
                w.view.brokers[1].durable_shards = 1;
                let policy = w.object.spec.storage.replace_lost_volumes.as_mut();
                policy.unwrap().allow_durable_loss = true;
            },
            |w| {
                w.view.brokers[1].durable_shards = 1;
                w.object
                    .annotations_mut()
                    .insert(LOST_BROKERS.to_owned(), "1".to_owned());
            },
        ],
    );
}

#[test]
fn the_spec_can_forbid_it() {
    each_gives("Unknown Paused", &[|w| w.object.spec.paused = true]);
    each_gives("Unknown Stopped", &[|w| w.cluster.replicas = 0]);
    each_gives("False SingleBroker", &[|w| w.cluster.replicas = 1]);
    each_gives("False ScalingDown", &[|w| w.cluster.final_replicas = 1]);
    let mut world = World::of(3);
    world.object.spec.storage.replace_lost_volumes = None;
    assert!(decide(&world.object, &world.cluster, &world.state).is_none());
}

#[test]
fn exactly_one_volume_must_be_known_to_have_lost_its_node() {
    each_gives(
        "True NodesPresent",
        &[
            |w| w.locate(1, Location::Node),
            |w| w.locate(1, Location::NoVolume),
        ],
    );
    each_gives("False NotPinned", &[|w| w.locate(1, Location::NotPinned)]);
    each_gives(
        "Unknown NodeRecreated",
        &[|w| w.locate(1, Location::NewerNode("b".to_owned()))],
    );
    each_gives(
        "False Forbidden",
        &[
            |w| w.locate(1, Location::Forbidden),
            |w| w.locate(2, Location::Forbidden),
        ],
    );
    each_gives(
        "Unknown NoAnswer",
        &[
            |w| w.locate(1, Location::Unknown("timeout".to_owned())),
            |w| w.locate(2, Location::Unknown("timeout".to_owned())),
        ],
    );
    each_gives(
        "False SeveralVolumesLost",
        &[
            |w| w.locate(2, Location::MissingNode("c".to_owned())),
            |w| w.locate(0, Location::MissingNode("b".to_owned())),
        ],
    );
}

#[test]
fn the_node_must_have_been_missing_and_the_pod_unscheduled_for_the_whole_time() {
    each_gives(
        "True Waiting",
        &[
            |w| w.state.volumes.read_at = at(599),
            |w| w.known().clear(),
            |w| w.known()[0].checked_at = time_stamp(at(419)),
            |w| w.known()[0].host_name = "c".to_owned(),
            |w| w.known()[0].since = "yesterday".to_owned(),
            |w| w.known()[0].since = time_stamp(at(9000)),
            |w| w.pod().metadata.creation_timestamp = Some(at(1).into()),
            |w| w.pod().metadata.creation_timestamp = None,
            |w| w.pod().metadata.deletion_timestamp = Some(at(1).into()),
            |w| w.pod().spec.as_mut().unwrap().node_name = Some("b".to_owned()),
            |w| drop(w.state.workload.pods.remove(1)),
        ],
    );
}

#[test]
fn the_time_runs_only_while_one_node_is_missing_and_that_is_confirmed() {
    let mut world = World::of(3);
    for (now, since, checked_at) in [(599, 0, 540), (600, 0, 600), (721, 721, 721)] {
        world.state.volumes.read_at = at(now);
        let node = world.missing_nodes().remove(0);
        assert_eq!(
            [node.since, node.checked_at],
            [since, checked_at].map(at).map(time_stamp)
        );
    }
    world.locate(2, Location::MissingNode("c".to_owned()));
    assert_eq!(world.missing_nodes(), []);
}

#[test]
fn durable_shards_are_kept_and_reported_at_once() {
    each_gives(
        "False DurableShards",
        &[
            |w| w.view.brokers[1].durable_shards = 1,
            |w| w.add_former_member(1, 1),
            |w| {
                w.view.brokers[1].durable_shards = 1;
                w.known().clear();
            },
        ],
    );
}

#[test]
fn all_other_brokers_must_be_up_and_have_caught_up() {
    each_gives(
        "False ClusterDegraded",
        &[
            |w| w.responding.clear(),
            |w| w.responding.retain(|ordinal| *ordinal != 2),
            |w| w.view.leader = None,
            |w| {
                let refused = ClusterStatus {
                    state: MemberState::Refused,
                    ..w.view.clone()
                };
                w.state
                    .views
                    .by_pod
                    .insert("demo-broker-2".to_owned(), refused.into());
            },
            |w| w.view.brokers[2].up = false,
            |w| w.view.brokers[1].up = true,
            |w| w.add_former_member(2, 0),
            // The brokers were not asked about this one.
            |w| w.add_former_member(1, 0),
            |w| w.view.shards_without_leader = 1,
            |w| w.view.shards_under_replicated = 5,
            |w| w.consent(Consent::Refused("shard 0 would have no majority".to_owned())),
            |w| w.state.volumes.consents.clear(),
        ],
    );
}

#[test]
fn only_an_unscheduled_pod_is_deleted_after_its_claim() {
    fn without_claim(world: &mut World) {
        world.state.workload.claims.remove(1);
        world.locate(1, Location::NoVolume);
    }
    each_gives(
        &format!("True Replacing {LOST}"),
        &[without_claim, |w| {
            w.state.workload.claims[1].metadata.deletion_timestamp = Some(at(1).into());
            w.locate(1, Location::NoVolume);
        }],
    );
    each_gives(
        "True NodesPresent",
        &[|w| {
            without_claim(w);
            w.pod().spec.as_mut().unwrap().node_name = Some("b".to_owned());
        }],
    );
}

#[test]
fn a_claim_stays_while_its_pod_has_nowhere_to_go() {
    each_gives(
        "False NoFreeVolume",
        &[
            |w| w.state.volumes.vacancy = Vacancy::Absent,
            |w| w.state.workload.claims[2].spec = None,
            |w| {
                w.leave_unused(1);
                w.state.volumes.vacancy = Vacancy::Absent;
            },
        ],
    );
    each_gives(
        "False Forbidden",
        &[|w| w.state.volumes.vacancy = Vacancy::Forbidden],
    );
    each_gives(
        "Unknown NoAnswer",
        &[|w| w.state.volumes.vacancy = Vacancy::Unknown("timeout".to_owned())],
    );
}

#[test]
fn volumes_without_a_member_are_no_loss_and_come_after_that_of_a_member() {
    fn scaled_up_again() -> World {
        let mut world = World::of(5);
        world.leave_unused(3);
        world.leave_unused(4);
        world
    }
    let cases: [(&str, Change); 7] = [
        ("True Replacing data-demo-broker-1", |_| {}),
        ("True Waiting", |w| w.known().clear()),
        ("True Replacing data-demo-broker-3", |w| {
            w.locate(1, Location::Node)
        }),
        ("True Replacing data-demo-broker-3", |w| {
            w.view.brokers[1].durable_shards = 1
        }),
        ("True Replacing demo-broker-3", |w| {
            drop(w.state.workload.claims.remove(3))
        }),
        ("False SeveralVolumesLost", |w| w.view.leader = None),
        ("True NodesPresent", |w| {
            w.locate(1, Location::Node);
            w.cluster.final_replicas = 3;
        }),
    ];
    for (number, (expected, change)) in cases.into_iter().enumerate() {
        let mut world = scaled_up_again();
        change(&mut world);
        assert_eq!(world.outcome(), expected, "case {number}");
    }
    let mut world = scaled_up_again();
    world.respond();
    assert_eq!(world.missing_nodes()[0].since, NOON);
}
