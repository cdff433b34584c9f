//! Builds the Job of a validated benchmark run, with its FelixStream, ServiceAccount, RBAC and results ConfigMap. Pure.

use std::{collections::BTreeMap, net::SocketAddr};

use felix_crds::FelixStream;
use k8s_openapi::{
    api::{
        batch::v1::{
            Job, JobSpec, PodFailurePolicy, PodFailurePolicyOnPodConditionsPattern, PodFailurePolicyRule,
        },
        core::v1::{
            Affinity, ConfigMap, ConfigMapVolumeSource, Container, ContainerPort, EnvVar, EnvVarSource,
            ObjectFieldSelector, PodAffinityTerm, PodAntiAffinity, PodSpec, PodTemplateSpec, Probe,
            ProjectedVolumeSource, ServiceAccount, ServiceAccountTokenProjection, TCPSocketAction, Volume,
            VolumeMount, VolumeProjection, WeightedPodAffinityTerm,
        },
        rbac::v1::{PolicyRule, Role, RoleBinding, RoleRef, Subject},
    },
    apimachinery::pkg::{
        apis::meta::v1::{LabelSelector, ObjectMeta},
        util::intstr::IntOrString,
    },
};

use super::{
    pods::BENCH_CONTAINER,
    stream::{self, Sizes},
    validate::ValidatedRun,
};
use crate::k8s::{
    names::{CLUSTER_LABEL, ClusterNames, FIELD_MANAGER, MANAGED_BY_LABEL, string_map},
    pods::{scheduling, variable, without_mesh_injection},
    security_context,
};

/// The label by which a pod is traced to its FelixBenchmark.
pub(crate) const BENCHMARK_LABEL: &str = "felix.dev/benchmark";

/// The label that tells the Jobs and streams of benchmarks from the others of a cluster.
pub(crate) const COMPONENT_LABEL: &str = "app.kubernetes.io/component";
/// The value of that label.
pub(crate) const COMPONENT: &str = "benchmark";

/// Where the Job serves its progress as metrics.
const METRICS_PORT: u16 = 8080;

/// The objects of a run, in the order in which they are created.
#[derive(Clone, Debug)]
pub(crate) struct RunObjects {
    /// The pods' ServiceAccount.
    pub(crate) account: ServiceAccount,
    /// The permission to patch the results ConfigMap.
    pub(crate) role: Role,
    /// Binds the Role to the ServiceAccount.
    pub(crate) binding: RoleBinding,
    /// Receives the results. The operator applies no data to it, so it never overwrites a result.
    pub(crate) results: ConfigMap,
    /// Runs the benchmark.
    pub(crate) job: Job,
}

/// The stream of a run, which must be ready before its other objects are created.
pub(super) fn own_stream(run: &ValidatedRun, sizes: Sizes) -> FelixStream {
    FelixStream {
        metadata: ObjectMeta {
            name: Some(run.stream.clone()),
            ..metadata(run)
        },
        spec: stream::spec(run, sizes),
        status: None,
    }
}

/// The other objects of a run.
pub(crate) fn build(run: &ValidatedRun) -> RunObjects {
    RunObjects {
        account: ServiceAccount {
            metadata: ObjectMeta {
                annotations: Some(run.service_account.annotations.clone()).filter(|all| !all.is_empty()),
                ..metadata(run)
            },
            automount_service_account_token: Some(false),
            ..ServiceAccount::default()
        },
        role: Role {
            metadata: metadata(run),
            rules: Some(vec![patch_results(run)]),
        },
        binding: RoleBinding {
            metadata: metadata(run),
            role_ref: RoleRef {
                api_group: "rbac.authorization.k8s.io".to_owned(),
                kind: "Role".to_owned(),
                name: run.name.clone(),
            },
            subjects: Some(vec![Subject {
                kind: "ServiceAccount".to_owned(),
                name: run.name.clone(),
                namespace: Some(run.namespace.clone()),
                api_group: None,
            }]),
        },
        results: ConfigMap {
            metadata: metadata(run),
            ..ConfigMap::default()
        },
        job: job(run),
    }
}

fn labels(run: &ValidatedRun) -> BTreeMap<String, String> {
    let mut labels = run.common_labels.clone();
    labels.extend(string_map([
        ("app.kubernetes.io/name", "felix"),
        (COMPONENT_LABEL, COMPONENT),
        ("app.kubernetes.io/instance", &run.benchmark),
        (MANAGED_BY_LABEL, FIELD_MANAGER),
        (CLUSTER_LABEL, &run.cluster),
        (BENCHMARK_LABEL, &run.benchmark),
    ]));
    labels
}

fn metadata(run: &ValidatedRun) -> ObjectMeta {
    ObjectMeta {
        name: Some(run.name.clone()),
        namespace: Some(run.namespace.clone()),
        labels: Some(labels(run)),
        owner_references: Some(vec![run.owner.clone()]),
        ..ObjectMeta::default()
    }
}

/// Only `patch` is needed: the Job sends a merge patch and reads nothing back.
fn patch_results(run: &ValidatedRun) -> PolicyRule {
    PolicyRule {
        api_groups: Some(vec![String::new()]),
        resources: Some(vec!["configmaps".to_owned()]),
        resource_names: Some(vec![run.name.clone()]),
        verbs: vec!["patch".to_owned()],
        ..PolicyRule::default()
    }
}

/// An Indexed Job whose pods all run at once. It has one attempt, because a second one would mix its results with the first.
fn job(run: &ValidatedRun) -> Job {
    Job {
        metadata: metadata(run),
        spec: Some(JobSpec {
            completion_mode: Some("Indexed".to_owned()),
            completions: Some(run.pods),
            parallelism: Some(run.pods),
            backoff_limit: Some(0),
            active_deadline_seconds: Some(run.deadline_seconds),
            pod_replacement_policy: Some("Failed".to_owned()),
            pod_failure_policy: Some(record_disruptions()),
            template: PodTemplateSpec {
                metadata: Some(without_mesh_injection(labels(run), BTreeMap::new())),
                spec: Some(pod(run)),
            },
            ..JobSpec::default()
        }),
        status: None,
    }
}

/// Records an eviction, a drain or a lost node in the Job's status, where it outlives the pod.
fn record_disruptions() -> PodFailurePolicy {
    PodFailurePolicy {
        rules: vec![PodFailurePolicyRule {
            action: "FailJob".to_owned(),
            on_pod_conditions: Some(vec![PodFailurePolicyOnPodConditionsPattern {
                type_: "DisruptionTarget".to_owned(),
                status: "True".to_owned(),
            }]),
            ..PodFailurePolicyRule::default()
        }],
    }
}

fn pod(run: &ValidatedRun) -> PodSpec {
    let mut scheduled = scheduling(&run.scheduling);
    let on_nodes = scheduled
        .affinity
        .take()
        .and_then(|affinity| affinity.node_affinity);
    PodSpec {
        service_account_name: Some(run.name.clone()),
        automount_service_account_token: Some(true),
        enable_service_links: Some(false),
        restart_policy: Some("Never".to_owned()),
        image_pull_secrets: (!run.pull_secrets.is_empty()).then(|| run.pull_secrets.clone()),
        affinity: Some(Affinity {
            pod_anti_affinity: Some(spread(run)),
            node_affinity: on_nodes,
            ..Affinity::default()
        }),
        security_context: Some(run.security_context.clone()),
        containers: vec![container(run)],
        volumes: Some(volumes(run)),
        ..scheduled
    }
}

/// The CA, and a token if the cluster checks tokens. Each is mounted under its name in /etc/felix.
fn volumes(run: &ValidatedRun) -> Vec<Volume> {
    let mut volumes = vec![Volume {
        name: "ca".to_owned(),
        config_map: Some(ConfigMapVolumeSource {
            name: ClusterNames::new(&run.namespace, &run.cluster).ca(),
            ..ConfigMapVolumeSource::default()
        }),
        ..Volume::default()
    }];
    if run.audience.is_some() {
        let token = VolumeProjection {
            service_account_token: Some(ServiceAccountTokenProjection {
                audience: run.audience.clone(),
                path: "token".to_owned(),
                expiration_seconds: None,
            }),
            ..VolumeProjection::default()
        };
        volumes.push(Volume {
            name: "identity".to_owned(),
            projected: Some(ProjectedVolumeSource {
                sources: Some(vec![token]),
                default_mode: None,
            }),
            ..Volume::default()
        });
    }
    volumes
}

fn mount(volume: Volume) -> VolumeMount {
    VolumeMount {
        mount_path: format!("/etc/felix/{}", volume.name),
        name: volume.name,
        read_only: Some(true),
        ..VolumeMount::default()
    }
}

/// Prefers a node without a broker, so that the two do not share CPUs, and then one without another load pod. Neither is required,
/// so that a small Kubernetes cluster can run the benchmark, too.
fn spread(run: &ValidatedRun) -> PodAntiAffinity {
    let away_from = |labels, weight| WeightedPodAffinityTerm {
        weight,
        pod_affinity_term: PodAffinityTerm {
            label_selector: Some(LabelSelector {
                match_labels: Some(labels),
                match_expressions: None,
            }),
            topology_key: "kubernetes.io/hostname".to_owned(),
            ..PodAffinityTerm::default()
        },
    };
    let mut terms = vec![away_from(
        ClusterNames::new(&run.namespace, &run.cluster).selector(),
        100,
    )];
    if run.pods > 1 {
        terms.push(away_from(
            string_map([(BENCHMARK_LABEL, run.benchmark.as_str())]),
            50,
        ));
    }
    PodAntiAffinity {
        preferred_during_scheduling_ignored_during_execution: Some(terms),
        ..PodAntiAffinity::default()
    }
}

fn container(run: &ValidatedRun) -> Container {
    Container {
        name: BENCH_CONTAINER.to_owned(),
        image: Some(run.image.clone()),
        image_pull_policy: Some(run.pull_policy.as_str().to_owned()),
        command: Some(
            [
                vec!["/usr/local/bin/felix-bench".to_owned()],
                run.subcommand.clone(),
            ]
            .concat(),
        ),
        args: Some(arguments(run)),
        env: Some(variables(run)),
        ports: Some(vec![ContainerPort {
            name: Some("metrics".to_owned()),
            container_port: METRICS_PORT.into(),
            protocol: Some("TCP".to_owned()),
            ..ContainerPort::default()
        }]),
        liveness_probe: Some(listens()),
        readiness_probe: Some(listens()),
        resources: Some(run.resources.clone()),
        security_context: Some(security_context::of_container()),
        // This brings the last lines of a failed run into the status, without permission to read logs.
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        volume_mounts: Some(volumes(run).into_iter().map(mount).collect()),
        ..Container::default()
    }
}

/// The nodes that the results name, and the consent to write into the stream. These are variables, because an image of an older release refuses flags that it does not know.
fn variables(run: &ValidatedRun) -> Vec<EnvVar> {
    let own_node = EnvVar {
        name: "NODE_NAME".to_owned(),
        value_from: Some(EnvVarSource {
            field_ref: Some(ObjectFieldSelector {
                field_path: "spec.nodeName".to_owned(),
                ..ObjectFieldSelector::default()
            }),
            ..EnvVarSource::default()
        }),
        value: None,
    };
    let broker_nodes = (!run.broker_nodes.is_empty())
        .then(|| variable("FELIX_BENCH_BROKER_NODES", run.broker_nodes.join(",")));
    let consent = variable("FELIX_BENCH_WRITE_INTO_STREAM", "true".to_owned());
    [own_node, consent].into_iter().chain(broker_nodes).collect()
}

/// Some policies demand probes for every container. The kernel responds to a TCP probe, so it neither disturbs a run nor kills a
/// busy one.
fn listens() -> Probe {
    Probe {
        tcp_socket: Some(TCPSocketAction {
            port: IntOrString::Int(METRICS_PORT.into()),
            host: None,
        }),
        // The process needs a moment to listen, and a failed probe causes a warning event.
        initial_delay_seconds: Some(5),
        timeout_seconds: Some(5),
        failure_threshold: Some(6),
        ..Probe::default()
    }
}

fn arguments(run: &ValidatedRun) -> Vec<String> {
    let mut arguments = vec![
        format!("--address={}", run.address),
        "--ca=/etc/felix/ca/ca.crt".to_owned(),
        format!("--stream={}", run.stream),
        format!("--results-configmap={}/{}", run.namespace, run.name),
        format!(
            "--metrics-bind={}",
            SocketAddr::new(run.wildcard_address, METRICS_PORT)
        ),
    ];
    if run.audience.is_some() {
        arguments.push("--token-file=/etc/felix/identity/token".to_owned());
    }
    arguments.extend(run.flags.iter().cloned());
    arguments
}

#[cfg(test)]
mod tests;
