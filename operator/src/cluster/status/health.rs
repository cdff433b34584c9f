//! Computes the condition Available, which distinguishes a planned start or restart from a failure, and degraded from down. Pure.
//!
//! The last pod of a rolling restart looks like one that has failed. So the previous reason of the condition is an input, too.

use felix_crds::{Condition, ConditionStatus, FelixCluster, Finding, Reason};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;

use super::{ClusterState, PROGRESSING, READY, membership::SEVERE, shards, upgrade, workload};
use crate::{
    cluster::{
        observed::{Observed, Workload},
        restarts::{
            approval,
            restart::{self, RestartStep, is_ready, is_terminating},
        },
        validated::ValidatedCluster,
        volumes::replacement::{self, Phase},
    },
    runtime::failure::Obstacle,
};

/// Whether clients are served: by the single broker, or by a majority of several.
pub(super) const AVAILABLE: &str = "Available";

/// Timeout for a broker to stop, start or catch up. After it, its absence counts as a failure.
const PLANNED_FOR: SignedDuration = SignedDuration::from_mins(5);

/// Whether these conditions of a cluster say that brokers are away because somebody has asked for a start or a restart.
pub(crate) fn is_planned(conditions: &[Condition]) -> bool {
    reason_in(conditions).is_none_or(|reason| [Reason::Starting, Reason::Restarting].contains(&reason))
}

fn reason_in(conditions: &[Condition]) -> Option<Reason> {
    let available = conditions.iter().find(|c| c.kind == AVAILABLE)?;
    available.known_reason()
}

/// The planned reason for which brokers are away.
#[derive(Debug, PartialEq, Eq)]
enum PlannedAbsence {
    Start,
    /// A rolling restart, with its progress as text.
    Restart(String),
}

/// Which brokers serve, and why the others do not.
#[derive(Debug)]
pub(super) struct Health {
    wanted: usize,
    /// The pods that should serve and do not.
    away: Vec<String>,
    /// The names in `away`, each with its node.
    away_text: String,
    outdated: Vec<String>,
    /// Whether the catalogue has a leader, or needs none. If no broker responds, the ready pods decide.
    has_majority: bool,
    /// Whether quorum shards lack a replica or a leader.
    is_under_replicated: bool,
    /// Whether durable shards wait for the volume that a pod had before.
    awaits_volume: bool,
    lost_nodes: Option<String>,
    planned: Option<PlannedAbsence>,
}

impl Health {
    /// `connected` is the condition BrokersConnected.
    pub(super) fn of(
        observed: &Observed,
        cluster: &ValidatedCluster,
        state: &ClusterState,
        connected: Option<&Finding>,
        now: &str,
    ) -> Self {
        let views = &state.views;
        let pods = &state.workload.pods;
        let members = views.min_replicas(cluster);
        let wanted: Vec<String> = cluster.pods().filter(|pod| cluster.keeps(pod)).collect();
        let away = wanted.iter().filter(|pod| !serves(pod, state, members.is_some()));
        let away: Vec<String> = away.cloned().collect();
        let with_nodes: Vec<_> = away.iter().map(|pod| workload::with_node(pod, pods)).collect();
        let mut outdated = Vec::new();
        if state.workload.stateful_set.is_some() && approval::pending(cluster, &state.workload).is_none() {
            outdated.extend(restart::outdated(&state.workload).map(ResourceExt::name_any));
            outdated.retain(|pod| wanted.contains(pod));
        }
        let mut health = Self {
            wanted: wanted.len(),
            away,
            away_text: with_nodes.join(", "),
            outdated,
            has_majority: members.is_none_or(|members| {
                let ready = super::ready_pods(&state.workload);
                views.of_majority().is_some() || (views.by_pod.is_empty() && ready * 2 > members)
            }),
            is_under_replicated: shards::replicated(state)
                .is_some_and(|found| found.status == ConditionStatus::False),
            awaits_volume: views.awaits_volume(),
            lost_nodes: workload::lost_nodes(pods),
            planned: None,
        };
        let before = observed
            .cluster
            .status
            .as_ref()
            .map_or(&[][..], |status| &status.conditions);
        let is_severe = connected.is_some_and(|connected| SEVERE.contains(&connected.reason));
        if is_severe || health.lost_nodes.is_some() || upgrade::refused_pod(state).is_some() {
            return health;
        }
        // The pod of a replaced broker is away on purpose, however old it is. This counts as a start, which the new pod
        // continues.
        let phase = replacement::decide(&observed.cluster, cluster, state).map(|decided| decided.phase);
        if matches!(phase, Some(Phase::Left { pod, .. }) if health.away == [pod.as_str()]) {
            health.planned = Some(PlannedAbsence::Start);
            return health;
        }
        if health.is_overdue(before, pods, now) {
            return health;
        }
        let was_starting =
            before.is_empty() || matches!(reason_in(before), Some(Reason::Starting | Reason::Stopped));
        let scales_up = members.unwrap_or(1) < cluster.replicas;
        if (was_starting || scales_up) && !(health.away.is_empty() && health.has_majority) {
            health.planned = Some(PlannedAbsence::Start);
        } else if !scales_up && health.is_restarting(before, state, observed.cluster.spec.paused) {
            health.planned = Some(PlannedAbsence::Restart(health.restart_progress(cluster, state)));
        }
        health
    }

    /// Whether a pod has been away, or replicas have lagged, for longer than a start explains.
    fn is_overdue(&self, before: &[Condition], pods: &[Pod], now: &str) -> bool {
        let is_old = |time: Option<Timestamp>| {
            let both = time.zip(now.parse::<Timestamp>().ok());
            both.is_some_and(|(time, now)| now.duration_since(time) > PLANNED_FOR)
        };
        let changed = |pod: &Pod| {
            let metadata = &pod.metadata;
            Some(
                metadata
                    .deletion_timestamp
                    .as_ref()
                    .or(metadata.creation_timestamp.as_ref())?
                    .0,
            )
        };
        let unready = before
            .iter()
            .find(|c| c.kind == READY && c.status == ConditionStatus::False);
        let unready_since = unready.and_then(|ready| ready.last_transition_time.parse().ok());
        let all_are_old = !pods.is_empty() && pods.iter().all(|pod| is_old(changed(pod)));
        let is_overdue = |name: &String| match pods.iter().find(|pod| pod.name_any() == *name) {
            Some(pod) => is_old(changed(pod)),
            None => all_are_old && is_old(unready_since),
        };
        if self.away.is_empty() {
            all_are_old && (self.is_under_replicated || !self.has_majority)
        } else {
            self.away.iter().any(is_overdue)
        }
    }

    /// Whether a restart is under way, and explains all that is missing.
    fn is_restarting(&self, before: &[Condition], state: &ClusterState, paused: bool) -> bool {
        let pods = &state.workload.pods;
        let is_over = self.away.is_empty() && !self.is_under_replicated;
        let is_due = !self.outdated.is_empty() || (reason_in(before) == Some(Reason::Restarting) && !is_over);
        let is_explained = match &self.away[..] {
            [] => self.has_majority,
            [name] => match pods.iter().find(|pod| pod.name_any() == *name) {
                Some(pod) => is_terminating(pod) || !self.outdated.contains(name),
                None => state.explanations.pod_refused.is_none(),
            },
            _ => false,
        };
        // A restart that is held back affects no client.
        let is_held = is_over
            && (paused || state.obstacle.is_some())
            && !matches!(state.outcomes.restart, RestartStep::Restart(_));
        is_due && is_explained && !is_held && !pods.iter().any(workload::is_stuck)
    }

    fn restart_progress(&self, cluster: &ValidatedCluster, state: &ClusterState) -> String {
        // Unlike `self.outdated`, these include the pods that wait for an approval.
        let outdated: Vec<String> = restart::outdated(&state.workload)
            .map(ResourceExt::name_any)
            .collect();
        let is_restarted =
            |pod: &String| cluster.keeps(pod) && !outdated.contains(pod) && !self.away.contains(pod);
        let restarted = cluster.pods().filter(is_restarted).count();
        let step = match (self.away.first(), &state.outcomes.restart) {
            (Some(pod), _) => format!("pod {pod} is restarting"),
            (None, RestartStep::Restart(pod)) => format!("pod {} is restarting", pod.name_any()),
            (None, RestartStep::Wait(why)) => why.clone(),
            (None, RestartStep::Settled) => "the last broker is catching up".to_owned(),
        };
        format!("{restarted} of {} restarted; {step}", self.wanted)
    }

    /// Whether a start or a restart is under way, and explains all that is missing.
    pub(super) const fn is_planned(&self) -> bool {
        self.planned.is_some()
    }

    /// The condition Ready, if a lost node or a restart is why it is False.
    pub(super) fn unready(&self) -> Option<Finding> {
        match (&self.lost_nodes, &self.planned) {
            (Some(nodes), _) => Some(Finding::no(READY, Reason::NodeNotReady, nodes)),
            (None, Some(PlannedAbsence::Restart(progress)))
                if !self.away.is_empty() || !self.outdated.is_empty() =>
            {
                Some(Finding::no(READY, Reason::Updating, progress))
            }
            (None, _) => None,
        }
    }

    /// The condition Progressing, if a lost node or a restart is why it is True.
    pub(super) fn progress(&self) -> Option<Finding> {
        match (&self.lost_nodes, &self.planned) {
            (Some(nodes), _) => Some(Finding::yes(PROGRESSING, Reason::Waiting, nodes)),
            (None, Some(PlannedAbsence::Restart(progress))) => {
                Some(Finding::yes(PROGRESSING, Reason::Restarting, progress))
            }
            (None, _) => None,
        }
    }

    /// The condition BrokersConnected without advice for a failure, if a broker is away as planned.
    pub(super) fn explain(&self, connected: Finding) -> Finding {
        let (reason, message) = match (&self.planned, connected.reason) {
            (Some(PlannedAbsence::Restart(progress)), Reason::BrokerAway) => {
                (connected.reason, progress.clone())
            }
            (Some(PlannedAbsence::Start), Reason::BrokerAway) => (
                Reason::Joining,
                format!("the cluster waits for {}", self.away_text),
            ),
            _ => return connected,
        };
        Finding {
            reason,
            message,
            ..connected
        }
    }

    /// The condition Available.
    pub(super) fn available(&self) -> Finding {
        if self.wanted == 0 {
            return stopped();
        }
        let serving = self.wanted - self.away.len();
        // The broker that stops may have led the catalogue, and the election takes a moment.
        let is_electing = matches!(self.planned, Some(PlannedAbsence::Restart(_)));
        let is_up = serving > 0 && (self.has_majority || is_electing);
        let mut message = format!("{serving} of {} brokers serve", self.wanted);
        let reason = match &self.planned {
            Some(PlannedAbsence::Start) => Reason::Starting,
            Some(PlannedAbsence::Restart(progress)) => {
                message.clone_from(progress);
                Reason::Restarting
            }
            None if !is_up => Reason::Down,
            None if self.away.is_empty() && !self.is_under_replicated && !self.awaits_volume => {
                Reason::Healthy
            }
            None => Reason::Degraded,
        };
        if self.planned.is_none() {
            let details = [
                (!self.away.is_empty()).then(|| format!("; away: {}", self.away_text)),
                (!self.has_majority).then(|| "; no majority is connected".to_owned()),
                self.awaits_volume
                    .then(|| "; durable shards wait for a volume".to_owned()),
                self.is_under_replicated
                    .then(|| "; see condition ShardsReplicated".to_owned()),
            ];
            message.extend(details.into_iter().flatten());
        }
        available(is_up, reason, message)
    }
}

/// A pod stays ready for a while after its node has died. Its peers notice sooner.
fn serves(name: &str, state: &ClusterState, is_bootstrapped: bool) -> bool {
    let views = &state.views;
    let is_up = match views.of_majority() {
        Some((_, view)) => view.is_up(name),
        None => !is_bootstrapped || views.by_pod.is_empty() || views.by_pod.contains_key(name),
    };
    is_up
        && state
            .workload
            .pods
            .iter()
            .any(|pod| pod.name_any() == name && is_ready(pod))
}

/// The condition Available of a cluster whose brokers were not asked.
pub(super) fn by_pods(cluster: &FelixCluster, workload: Option<&Workload>, obstacle: &Obstacle) -> Finding {
    let Some(workload) = workload else {
        return Finding::unknown(
            AVAILABLE,
            obstacle.reason,
            "the operator cannot read the pods, their claims or their StatefulSet",
        );
    };
    let replicas = workload
        .stateful_set
        .as_ref()
        .and_then(|set| set.spec.as_ref()?.replicas);
    let wanted = usize::try_from(replicas.unwrap_or(cluster.spec.replicas)).unwrap_or_default();
    let serving = workload.pods.iter().filter(|pod| is_ready(pod)).count();
    if wanted == 0 || (serving == 0 && cluster.metadata.deletion_timestamp.is_some()) {
        return stopped();
    }
    let is_up = serving * 2 > wanted;
    let reason = match (is_up, serving < wanted) {
        (false, _) => Reason::Down,
        (true, true) => Reason::Degraded,
        (true, false) => Reason::Healthy,
    };
    let lost = workload::lost_nodes(&workload.pods).map(|nodes| format!(". {nodes}"));
    let message = format!("{serving} of {wanted} pods are ready{}", lost.unwrap_or_default());
    available(is_up, reason, message)
}

fn stopped() -> Finding {
    Finding::no(AVAILABLE, Reason::Stopped, "the cluster is stopped")
}

fn available(is_up: bool, reason: Reason, message: String) -> Finding {
    Finding {
        kind: AVAILABLE,
        status: ConditionStatus::from_bool(is_up),
        reason,
        message,
    }
}
