//! Validates a FelixBenchmark against its cluster and stream, and resolves the settings of its run. Pure.

use std::{collections::BTreeMap, net::IpAddr};

use felix_crds::{
    AuthenticationKind, BenchmarkPhase, Condition, ConditionStatus, FelixBenchmark, FelixCluster,
    FelixStream, PullPolicy, Reason, ResourceSpec, SchedulingSpec, ServiceAccountSpec, StreamClass,
};
use felix_fields::benchmark_stream;
use k8s_openapi::{
    api::core::v1::{LocalObjectReference, Pod, PodSecurityContext, ResourceRequirements},
    apimachinery::pkg::apis::meta::v1::OwnerReference,
};
use kube::{Resource, ResourceExt};

use super::{command, pods, room::Room, stream::Settings, verdict::Progress};
use crate::{
    k8s::{names::ClusterNames, security_context},
    runtime::stalled::{SAME_RELEASE, Stall, is_stalled, unready},
};

/// Maximum number of characters of a benchmark's name in the names of its objects. The host name of an Indexed Job's pod (name,
/// hyphen, index) must fit 63 bytes, of which the uid takes 36.
const NAME_PART: usize = 20;

/// The operator's settings that affect a run.
pub(crate) struct Defaults<'a> {
    /// The image.
    pub(crate) image: &'a str,
    /// The wildcard address to listen on.
    pub(crate) wildcard_address: IpAddr,
}

/// The objects that the benchmark refers to.
pub(crate) struct Found {
    /// The FelixCluster, where it exists.
    pub(crate) cluster: Option<FelixCluster>,
    /// The FelixStream whose settings are copied, where it exists.
    pub(crate) stream: Option<FelixStream>,
    /// The pods of the cluster's brokers.
    pub(crate) brokers: Vec<Pod>,
}

/// A run that can start.
#[derive(Clone, Debug)]
pub(crate) struct ValidatedRun {
    /// Name of the Job and the other objects. It contains the uid, so that it never collides with that of a recreated benchmark.
    pub(crate) name: String,
    /// Name of the FelixBenchmark.
    pub(crate) benchmark: String,
    /// Namespace of all objects.
    pub(crate) namespace: String,
    /// The owner reference to the FelixBenchmark.
    pub(crate) owner: OwnerReference,
    /// Name of the FelixCluster.
    pub(crate) cluster: String,
    /// What its brokers have if they are empty.
    pub(crate) capacity: Room,
    /// Host and port to dial.
    pub(crate) address: String,
    /// The audience of its token, if the cluster checks tokens.
    pub(crate) audience: Option<String>,
    /// Whether the cluster refuses clients that no rule allows.
    pub(crate) needs_rule: bool,
    /// Name of the run's own stream, and of its FelixStream. It contains the uid, so no other stream can have it.
    pub(crate) stream: String,
    /// The settings of that stream.
    pub(crate) settings: Settings,
    /// The subcommand of felix-bench.
    pub(crate) subcommand: Vec<String>,
    /// The flags that say what to measure, and how.
    pub(crate) flags: Vec<String>,
    /// Number of load pods.
    pub(crate) pods: i32,
    /// The nodes that the brokers run on.
    pub(crate) broker_nodes: Vec<String>,
    /// The Job's deadline in seconds.
    pub(crate) deadline_seconds: i64,
    /// Each pod's requests and limits.
    pub(crate) resources: ResourceRequirements,
    /// The image.
    pub(crate) image: String,
    /// The pull policy, from the FelixCluster.
    pub(crate) pull_policy: PullPolicy,
    /// Secrets to pull it with, from the FelixCluster.
    pub(crate) pull_secrets: Vec<LocalObjectReference>,
    /// `spec.commonLabels` of the FelixCluster.
    pub(crate) common_labels: BTreeMap<String, String>,
    /// The pods' security context, from the FelixCluster.
    pub(crate) security_context: PodSecurityContext,
    /// `spec.serviceAccount` of the FelixCluster.
    pub(crate) service_account: ServiceAccountSpec,
    /// Where the load pods may run.
    pub(crate) scheduling: SchedulingSpec,
    /// The address on which the Job serves metrics.
    pub(crate) wildcard_address: IpAddr,
}

/// Name of the Job of a benchmark, from its name and uid.
pub(crate) fn run_name(benchmark: &FelixBenchmark) -> String {
    let plain = benchmark.name_any().replace('.', "-");
    let part: String = plain.chars().take(NAME_PART).collect();
    format!(
        "{}-{}",
        part.trim_end_matches('-'),
        benchmark.uid().unwrap_or_default()
    )
}

/// Checks everything that a run needs. The error is Pending if something may still appear, and Failed if the spec is invalid.
pub(crate) fn validate(
    benchmark: &FelixBenchmark,
    found: &Found,
    defaults: &Defaults<'_>,
) -> Result<ValidatedRun, Progress> {
    felix_crds::check(benchmark).map_err(|errors| invalid(errors.to_string()))?;
    let spec = &benchmark.spec;
    let namespace = benchmark.namespace().unwrap_or_default();
    let owner = benchmark
        .controller_owner_ref(&())
        .ok_or_else(|| invalid("the object has no uid"))?;
    let cluster = ready_cluster(&spec.cluster_ref.name, found.cluster.as_ref())?;
    if let Some(name) = spec.original() {
        check_original(benchmark, name, found.stream.as_ref())?;
    }
    let deadline = spec
        .deadline
        .duration()
        .map_err(|error| invalid(format!("spec.deadline: {error}")))?;
    if deadline.is_zero() {
        return Err(invalid("spec.deadline: give the run at least 1s"));
    }
    let settings = Settings::of(spec, found.stream.as_ref(), cluster.spec.replicas);
    check_class(benchmark, settings.class, cluster)?;
    let names = ClusterNames::new(&namespace, cluster.name_any());
    Ok(ValidatedRun {
        name: run_name(benchmark),
        benchmark: benchmark.name_any(),
        owner,
        cluster: cluster.name_any(),
        capacity: Room::of(cluster),
        address: names.client_address(),
        audience: (cluster.spec.authentication.kind != AuthenticationKind::None).then(|| names.audience()),
        needs_rule: cluster.spec.authentication.kind == AuthenticationKind::Token,
        namespace,
        stream: benchmark_stream(&benchmark.uid().unwrap_or_default()),
        settings,
        subcommand: command::subcommand(spec),
        flags: command::flags(spec, &benchmark.uid().unwrap_or_default()),
        pods: spec.pods,
        broker_nodes: found.brokers.iter().filter_map(pods::node).collect(),
        deadline_seconds: i64::try_from(deadline.as_secs()).unwrap_or(i64::MAX),
        resources: resources(&spec.resources)?,
        image: defaults.image.to_owned(),
        wildcard_address: defaults.wildcard_address,
        pull_policy: cluster
            .spec
            .image
            .as_ref()
            .map(|image| image.pull_policy)
            .unwrap_or_default(),
        pull_secrets: pull_secrets(cluster),
        common_labels: cluster.spec.common_labels.clone(),
        security_context: security_context::of_benchmark(&cluster.spec),
        service_account: cluster.spec.service_account.clone().unwrap_or_default(),
        scheduling: spec
            .scheduling
            .clone()
            .unwrap_or_else(|| inherited_scheduling(cluster)),
    })
}

/// What the brokers require applies to load pods, too. Their priority does not, and their preferred affinity would draw the load
/// pods to their nodes.
fn inherited_scheduling(cluster: &FelixCluster) -> SchedulingSpec {
    let mut scheduling = cluster.spec.scheduling.clone().unwrap_or_default();
    scheduling.priority_class_name = None;
    if let Some(affinity) = &mut scheduling.node_affinity {
        affinity
            .preferred_during_scheduling_ignored_during_execution
            .clear();
    }
    scheduling
}

/// Only memory streams carry requests, only the others keep a backlog, and a quorum needs several brokers.
fn check_class(
    benchmark: &FelixBenchmark,
    class: StreamClass,
    cluster: &FelixCluster,
) -> Result<(), Progress> {
    let spec = &benchmark.spec;
    let problem = match (spec.sweep.as_ref().map(|sweep| sweep.name.as_str()), class) {
        (Some("requests"), StreamClass::Durable | StreamClass::Quorum) => {
            "the sweep requests needs the class memory"
        }
        (Some("backlog"), StreamClass::Memory) => "the sweep backlog needs the class durable or quorum",
        (_, StreamClass::Quorum) if cluster.spec.replicas == 1 => {
            "a single broker needs the class memory or durable"
        }
        _ => return Ok(()),
    };
    Err(invalid(format!("{}: {problem}", field_of_class(benchmark))))
}

/// The field that decides the class of the run's stream.
fn field_of_class(benchmark: &FelixBenchmark) -> &'static str {
    if benchmark.spec.stream_ref.is_some() {
        "spec.streamRef"
    } else if benchmark.spec.original().is_some() {
        "spec.stream.like"
    } else {
        "spec.stream.class"
    }
}

/// Checks that the run's own stream is ready. One that needs a person fails the run, which would keep its turn meanwhile.
pub(crate) fn check_own_stream(stream: &FelixStream) -> Result<(), Progress> {
    let conditions = stream
        .status
        .as_ref()
        .map_or(&[][..], |status| &status.conditions);
    if holds_ready(stream, conditions) {
        return Ok(());
    }
    let why = unready(conditions).map(|ready| format!(": {}", ready.message));
    let message = format!(
        "its FelixStream {} is not ready{}",
        stream.name_any(),
        why.unwrap_or_default()
    );
    Err(if is_stalled(conditions, stream.meta().generation) {
        Progress::failed(Reason::StreamNotReady, message)
    } else {
        pending(Reason::StreamNotReady, message)
    })
}

fn invalid(message: impl Into<String>) -> Progress {
    Progress::new(BenchmarkPhase::Failed, Reason::Invalid, message)
}

fn pending(reason: Reason, message: String) -> Progress {
    Progress::new(BenchmarkPhase::Pending, reason, message)
}

fn ready_cluster<'a>(name: &str, cluster: Option<&'a FelixCluster>) -> Result<&'a FelixCluster, Progress> {
    let Some(cluster) = cluster.filter(|cluster| cluster.metadata.deletion_timestamp.is_none()) else {
        return Err(pending(
            Reason::ClusterMissing,
            format!("there is no FelixCluster {name} in this namespace: create it"),
        ));
    };
    let status = cluster.status.as_ref();
    if status.is_some_and(|status| holds_ready(cluster, &status.conditions)) {
        Ok(cluster)
    } else {
        Err(Progress {
            stall: stall_of(cluster, status.map(|status| &status.conditions[..])),
            ..pending(
                Reason::ClusterNotReady,
                format!("FelixCluster {name} is not ready; its conditions say why"),
            )
        })
    }
}

/// The FelixStream whose settings are copied must belong to the cluster, and be ready, because only then is its class known.
fn check_original(
    benchmark: &FelixBenchmark,
    name: &str,
    stream: Option<&FelixStream>,
) -> Result<(), Progress> {
    let field = field_of_class(benchmark);
    let Some(stream) = stream else {
        return Err(pending(
            Reason::StreamMissing,
            format!("there is no FelixStream {name} in this namespace: create it"),
        ));
    };
    if stream.team().is_some() {
        return Err(invalid(format!(
            "{field}: FelixStream {name} is in a FelixCluster of another namespace: name a stream of the cluster that is measured"
        )));
    }
    if stream.spec.cluster_ref.name != benchmark.spec.cluster_ref.name {
        return Err(invalid(format!(
            "{field}: FelixStream {name} is in FelixCluster {}, not in {}: name a stream of the cluster that is measured",
            stream.spec.cluster_ref.name, benchmark.spec.cluster_ref.name
        )));
    }
    let status = stream.status.as_ref();
    if status.is_some_and(|status| holds_ready(stream, &status.conditions)) {
        return Ok(());
    }
    Err(Progress {
        stall: stall_of(stream, status.map(|status| &status.conditions[..])),
        ..pending(
            Reason::StreamNotReady,
            format!("FelixStream {name} is not ready; its conditions say why"),
        )
    })
}

/// A run stalls with its cluster or stream, because Helm waits as long as any resource is in progress. The same release may be
/// about to correct that object.
fn stall_of(object: &impl Resource, conditions: Option<&[Condition]>) -> Stall {
    if is_stalled(conditions.unwrap_or_default(), object.meta().generation) {
        Stall::After(SAME_RELEASE)
    } else {
        Stall::No
    }
}

/// Whether an object is Ready for its current generation. A change that is not observed yet may restart the brokers during the
/// run. An expired own certificate is no obstacle, because the load pods trust the managed CA.
fn holds_ready(object: &impl Resource, conditions: &[Condition]) -> bool {
    conditions.iter().any(|c| {
        c.kind == "Ready"
            && (c.status == ConditionStatus::True || c.has_reason(Reason::CertificateExpired))
            && Some(c.observed_generation) == object.meta().generation
    })
}

fn resources(spec: &ResourceSpec) -> Result<ResourceRequirements, Progress> {
    spec.requirements(&ResourceSpec::default())
        .map_err(|error| invalid(format!("spec.resources: {error}")))
}

fn pull_secrets(cluster: &FelixCluster) -> Vec<LocalObjectReference> {
    let secrets = cluster.spec.image_pull_secrets.iter();
    secrets
        .map(|secret| LocalObjectReference {
            name: secret.name.clone(),
        })
        .collect()
}
