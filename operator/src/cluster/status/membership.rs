//! Computes the condition BrokersConnected, which only clusters of several brokers have, and reports lost volumes. Pure.

use felix_admin::{ClusterStatus, Member, MemberState};
use felix_crds::{ConditionStatus, Finding, Reason};

use super::{ClusterState, READY, health::AVAILABLE, workload};
use crate::{
    brokers::ClusterView,
    cluster::{
        admin::membership::{Change, LossConsent, Views},
        build::has_peers,
        observed::Observed,
        validated::ValidatedCluster,
    },
    k8s::names::{LOST_BROKERS, PEER_PORT},
};

/// Whether all brokers are members of one cluster and reach each other.
pub(crate) const BROKERS_CONNECTED: &str = "BrokersConnected";

/// Reasons that only the brokers know of, and that may need a person.
pub(super) const SEVERE: [Reason; 4] = [
    Reason::ListedAsLost,
    Reason::VolumeLost,
    Reason::VolumeRefused,
    Reason::VolumesEmpty,
];

/// The remedy for a pod that runs on another directory than before.
const BRING_BACK: &str = "Bring that volume back: check what is mounted at its path on the node, and then delete the pod, but not its claim";
/// Where the manual has the procedures.
const MANUAL: &str = "see \"Lost volumes\" on the page \"Recovery\" of the manual";

/// The condition, unless there is one broker or none.
pub(super) fn finding(
    cluster: &ValidatedCluster,
    state: &ClusterState,
    consent: LossConsent<'_>,
) -> Option<Finding> {
    if cluster.replicas <= 1 {
        return None;
    }
    let views = &state.views;
    let is_bootstrapped = views.min_replicas(cluster).is_some();
    let finding = refused_volume(cluster, state);
    Some(
        finding.unwrap_or_else(|| match (views.of_majority(), &views.failure) {
            (Some((_, view)), _) => with_majority(cluster, view, state, consent),
            (None, Some(failure)) if views.by_pod.is_empty() || !is_bootstrapped => {
                Finding::unknown(BROKERS_CONNECTED, Reason::NoAnswer, failure)
            }
            (None, _) if is_bootstrapped => without_majority(cluster, state),
            (None, _) => bootstrapping(cluster, state),
        }),
    )
}

/// Ready takes the reason of BrokersConnected, unless a pod or a claim already shows the cause.
pub(super) fn readiness(
    ready: Finding,
    connected: Option<&Finding>,
    observed: &Observed,
    cluster: &ValidatedCluster,
) -> Finding {
    if observed.cluster.spec.replicas < cluster.final_replicas {
        let message = format!(
            "spec.replicas: set it to {} or more, or to 0 to stop the cluster. That number of brokers keeps running, because a \
             cluster of several brokers cannot shrink to one",
            cluster.final_replicas
        );
        return Finding::no(READY, Reason::TooFewReplicas, message);
    }
    let knows_no_cause = ready.status == ConditionStatus::True || ready.reason == Reason::Starting;
    match connected.filter(|connected| connected.status != ConditionStatus::True) {
        Some(connected) if knows_no_cause || SEVERE.contains(&connected.reason) => {
            Finding::no(READY, connected.reason, &connected.message)
        }
        _ => ready,
    }
}

fn refused_volume(cluster: &ValidatedCluster, state: &ClusterState) -> Option<Finding> {
    let mut views = state.views.by_pod.iter();
    let (pod, view) = views.find(|(_, view)| view.state == MemberState::Refused)?;
    let claim = cluster.names.claim(cluster.names.ordinal(pod)?);
    let majority = state.views.of_majority().map(|(_, majority)| majority);
    let is_needed = |member: &&Member| member.id != view.broker_id && member.durable_shards > 0;
    let needed = majority.and_then(|majority| majority.in_pod(pod).find(is_needed));
    let problem = view.problem.as_deref().unwrap_or("its log says why");
    let problem = problem.trim_end_matches('.');
    let message = if let Some(needed) = needed {
        format!(
            "pod {pod} runs on a volume that the other brokers refuse. Its broker {} ran on another volume, which has the only copy \
             of durable shards. Either that disk is not mounted, or a disk is now mounted over that directory. {BRING_BACK}. \
             Deleting claim {claim} gives those shards up; {MANUAL}",
            needed.id
        )
    } else if majority.is_none_or(|majority| majority.shards_without_leader > 0) {
        format!(
            "the other brokers refuse the volume of pod {pod}: {problem}. Keep that volume and claim {claim} for now, because the \
             cluster lacks a majority and may need what the pod has stored. If it ran on another volume last, bring that back, or {MANUAL}"
        )
    } else {
        format!(
            "the other brokers refuse the volume of pod {pod}: {problem}. If the wrong disk or none is mounted, correct that and \
             delete the pod. To give its records up and let it join as a new broker, delete claim {claim} and then the pod"
        )
    };
    Some(Finding::no(BROKERS_CONNECTED, Reason::VolumeRefused, message))
}

fn bootstrapping(cluster: &ValidatedCluster, state: &ClusterState) -> Finding {
    let first = cluster.names.pod(0);
    if let Some(error) = &state.views.bootstrap_error {
        return Finding::no(
            BROKERS_CONNECTED,
            Reason::NotFounded,
            format!("pod {first} has not bootstrapped the cluster: {error}"),
        );
    }
    let message = if state.workload.pods.iter().all(|pod| has_peers(pod.spec.as_ref())) {
        format!(
            "pod {first} bootstraps the cluster once all {} pods run",
            cluster.replicas
        )
    } else {
        format!(
            "once the new pods run, pod {first} is restarted to bootstrap the cluster. That empties its memory streams; durable streams \
             keep their records"
        )
    };
    Finding::no(BROKERS_CONNECTED, Reason::Founding, message)
}

fn without_majority(cluster: &ValidatedCluster, state: &ClusterState) -> Finding {
    let views = &state.views;
    if views.by_pod.is_empty() {
        return Finding::unknown(BROKERS_CONNECTED, Reason::Starting, "no broker runs at present");
    }
    if views.all_wait(cluster) {
        let ca = cluster.names.ca();
        // A cluster that finds its claims is not new, and would skip its recovery.
        let if_lost = if cluster.backup.is_some() || cluster.recovery.is_some() {
            format!(
                "To begin from the backups, delete this FelixCluster, then its claims and the Secret {ca} (its CA), and apply the \
                 FelixCluster again with spec.recovery"
            )
        } else {
            format!(
                "To begin anew, delete this FelixCluster, then the Secret {ca} (its CA), and apply the FelixCluster again"
            )
        };
        let message = format!(
            "this cluster was bootstrapped before, but none of its volumes belongs to a member. Bring the volumes back; their disks \
             may not be mounted. {if_lost}"
        );
        return Finding::no(BROKERS_CONNECTED, Reason::VolumesEmpty, message);
    }
    let message = format!(
        "no majority of the brokers is connected. The brokers that are ready serve their memory and durable shards, but quorum \
         shards stop if they lack two replicas. No other broker can become ready, and streams and rules cannot change. Bring the missing pods back with their volumes, check that \
         the disks are mounted, and let the pods reach each other at UDP port {PEER_PORT}. If the volumes are lost, see \
         \"Two of three volumes\" on the page \"Recovery\" of the manual"
    );
    Finding::no(BROKERS_CONNECTED, Reason::NoMajority, message)
}

fn with_majority(
    cluster: &ValidatedCluster,
    view: &ClusterView,
    state: &ClusterState,
    consent: LossConsent<'_>,
) -> Finding {
    let missing = cluster.pods().filter(|pod| !view.is_up(pod));
    let (away, mut new): (Vec<_>, Vec<_>) = missing.partition(|pod| view.pods().contains(pod.as_str()));
    new.retain(|pod| cluster.keeps(pod));
    let check = format!("If the pods run, let them reach each other at UDP port {PEER_PORT}");
    if !away.is_empty() {
        let pods = &state.workload.pods;
        let advice = workload::lost_nodes(pods).unwrap_or_else(|| {
            format!("If their nodes and pods run, let them reach each other at UDP port {PEER_PORT}")
        });
        let away: Vec<_> = away.iter().map(|name| workload::with_node(name, pods)).collect();
        let message = format!(
            "the cluster lacks {}. {}. The durable shards of the missing brokers wait, and their memory shards start empty on \
             other brokers. {advice}",
            away.join(", "),
            quorum_shards(view, away.len())
        );
        return Finding::no(BROKERS_CONNECTED, Reason::BrokerAway, message);
    }
    let lost = view.replaced().filter(|member| member.has_logs());
    let lost: Vec<_> = lost.collect();
    let undecided = lost.iter().find(|member| consent.is_missing_for(member));
    if let Some(first) = undecided.or_else(|| lost.first()) {
        let mut message = format!("pod {} has a new volume. ", first.name);
        message += &after_loss(first, view, &state.views, consent);
        for other in lost.iter().filter(|other| other.name != first.name) {
            message += &format!(
                ". Pod {} has a new volume too (former broker {})",
                other.name, other.id
            );
        }
        return Finding::no(BROKERS_CONNECTED, Reason::VolumeLost, message);
    }
    if !new.is_empty() {
        let message = format!("the cluster waits for {} to join. {check}", new.join(", "));
        return Finding::no(BROKERS_CONNECTED, Reason::Joining, message);
    }
    // A consent that was not needed would still hold when that broker's disk is next missing.
    if let Some(listed) = view
        .brokers
        .iter()
        .find(|member| member.up && consent.lists(&member.id))
    {
        let message = format!(
            "broker {} of pod {} runs, but annotation {LOST_BROKERS} lists it; remove it there, or its durable shards are given up \
             when its disk is next missing",
            listed.id, listed.name
        );
        return Finding::no(BROKERS_CONNECTED, Reason::ListedAsLost, message);
    }
    Finding::yes(
        BROKERS_CONNECTED,
        Reason::Connected,
        format!("all {} brokers are up", view.pods().len()),
    )
}

/// What the absence of this many pods means for quorum shards. The brokers notice a moment later that a shard has lost its leader.
const fn quorum_shards(view: &ClusterStatus, away: usize) -> &'static str {
    if view.shards_without_leader > 0 {
        "Some quorum shards have stopped, because they have no leader; see condition ShardsReplicated"
    } else if away > 1 {
        "A quorum shard stops if two of its three replicas are on these brokers"
    } else {
        "Quorum shards go on with their other replicas"
    }
}

/// Makes Ready and Available False while the volume of a single broker is missing.
pub(super) fn report_awaited_broker(
    findings: &mut [Finding],
    state: &ClusterState,
    consent: LossConsent<'_>,
) {
    let Some(id) = &state.awaited_broker else { return };
    let pod = consent.names.pod(0);
    for finding in findings {
        if finding.kind == READY {
            let message = format!(
                "pod {pod} has a new volume. The volume of its former broker {id} has the only copy of the streams, so clients wait. \
                 {BRING_BACK}. If it is lost, give their records up for good: {}",
                consent.command(id)
            );
            *finding = Finding::no(READY, Reason::VolumeLost, message);
        } else if finding.kind == AVAILABLE {
            let message = format!("the Services route no client to pod {pod}, because it has a new volume");
            *finding = Finding::no(AVAILABLE, Reason::Down, message);
        }
    }
}

/// The message about what happens to the shards of a lost volume.
fn after_loss(lost: &Member, view: &ClusterView, views: &Views, consent: LossConsent<'_>) -> String {
    let id = &lost.id;
    let command = consent.command(id);
    if consent.is_missing_for(lost) {
        format!(
            "The volume of its former broker {id} has the only copy of durable shards, so the clients of these shards wait. \
             {BRING_BACK}. If it is lost, give their records up for good: {command}"
        )
    } else if view.has_lost_most() && !consent.lists(id) {
        format!(
            "At least half of the pods have new volumes, and the operator does not give up that many by itself. Former broker {id} \
             ran on another volume. {BRING_BACK}. If it is lost, give it up: {command}"
        )
    } else if let Some(refusal) = views.refusal(Change::Replace) {
        format!("Its former broker is not replaced yet: {refusal}. Bring the former volume back, or {MANUAL}")
    } else {
        "It takes the place of its former broker once all pods have joined".to_owned()
    }
}
