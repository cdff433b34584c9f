//! Decides the next step in the replacement of brokers whose claims are marked, and computes the condition Replacing. Pure.
//!
//! The mark vanishes with its claim, and the brokers' catalogue says who drains and who has left. Nothing else is stored, so the
//! operator may crash at any point. No message contains a count of shards, because each change of a message is a write.

use felix_admin::{Member, MemberState};
use felix_crds::{FelixCluster, Finding, Reason};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::ResourceExt;

use crate::{
    brokers::{ClusterView, SMALLEST_CLUSTER},
    cluster::{
        admin::membership::{Change, MemberChange, next_to_leave},
        restarts::{
            approval,
            restart::{self, is_unscheduled, unschedulable},
        },
        state::ClusterState,
        validated::ValidatedCluster,
        volumes::storage,
    },
    k8s::names::REPLACE,
};

/// Whether the replacement of marked brokers makes progress. It is False while that needs a person, and absent without a mark.
const REPLACING: &str = "Replacing";

/// The condition, and how far the replacement of one broker has come.
#[derive(Clone, Debug)]
pub(crate) struct Replacement {
    pub(crate) finding: Finding,
    pub(crate) phase: Phase,
}

/// How far the replacement of the broker in `pod` has come, with the write that is due.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Phase {
    /// No broker is being replaced.
    Idle,
    /// The broker is a member, and gives its shards to the others.
    Draining {
        pod: String,
        change: Option<MemberChange>,
    },
    /// The broker has left the cluster. Its pod must not be restarted, because it would join again on the old volume.
    Left { pod: String, deletion: Option<Deletion> },
}

/// What to delete.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Deletion {
    /// The marked claim. Kubernetes keeps it until its pod is gone.
    Claim(Box<PersistentVolumeClaim>),
    /// The pod of a deleted claim. The StatefulSet recreates both.
    Pod(Box<Pod>),
}

impl Phase {
    /// The pod whose broker is being replaced.
    pub(crate) fn pod(&self) -> Option<&str> {
        match self {
            Self::Idle => None,
            Self::Draining { pod, .. } | Self::Left { pod, .. } => Some(pod),
        }
    }

    /// The change of members that is due.
    pub(crate) fn change(&self) -> Option<&MemberChange> {
        match self {
            Self::Draining { change, .. } => change.as_ref(),
            Self::Idle | Self::Left { .. } => None,
        }
    }

    /// The deletion that is due.
    pub(crate) fn deletion(&self) -> Option<&Deletion> {
        match self {
            Self::Left { deletion, .. } => deletion.as_ref(),
            Self::Idle | Self::Draining { .. } => None,
        }
    }
}

/// The decision, if a claim is marked or a pod still waits for its new claim.
pub(crate) fn decide(
    object: &FelixCluster,
    cluster: &ValidatedCluster,
    state: &ClusterState,
) -> Option<Replacement> {
    // No member can be drained then.
    if state.reports.too_old().is_some() {
        return None;
    }
    let marks = Marks::read(cluster, state);
    let case = Case {
        object,
        cluster,
        state,
    };
    let decided = if marks.valid.is_empty() {
        case.pod_without_claim()
    } else {
        Some(case.next(&marks.valid).unwrap_or_else(idle))
    };
    match (decided, marks.ignored) {
        (Some(mut decided), Some(ignored)) => {
            decided.finding.message += &format!(". Also, {}", ignored.message);
            Some(decided)
        }
        (decided, ignored) => decided.or_else(|| ignored.map(idle)),
    }
}

/// Whether the marked claim of this pod is already deleted, so that its volume goes with the pod. A broker whose container has started
/// again since then is a member with new logs, and has to be drained once more.
pub(crate) fn has_deleted_claim(cluster: &ValidatedCluster, state: &ClusterState, pod: &str) -> bool {
    let marks = Marks::read(cluster, state);
    marks
        .valid
        .iter()
        .any(|marked| marked.pod == pod && storage::is_terminating(marked.claim))
}

/// A claim that is to be replaced, and the name of its pod.
struct Marked<'a> {
    pod: String,
    claim: &'a PersistentVolumeClaim,
}

/// The annotations on a cluster's claims.
#[derive(Default)]
struct Marks<'a> {
    /// In the order of the pods.
    valid: Vec<Marked<'a>>,
    /// Why the first of the others has no effect.
    ignored: Option<Finding>,
}

impl<'a> Marks<'a> {
    fn read(cluster: &ValidatedCluster, state: &'a ClusterState) -> Self {
        let names = &cluster.names;
        let mut marks = Self::default();
        for claim in &state.workload.claims {
            let name = claim.name_any();
            let ordinal = (0..cluster.final_replicas).find(|ordinal| names.claim(*ordinal) == name);
            let ignored = match (claim.annotations().get(REPLACE).map(String::as_str), ordinal) {
                (None | Some("false"), _) => continue,
                (Some("true"), Some(ordinal)) => {
                    marks.valid.push(Marked {
                        pod: names.pod(ordinal),
                        claim,
                    });
                    continue;
                }
                (Some("true"), None) => Finding::no(
                    REPLACING,
                    Reason::NoBroker,
                    format!(
                        "claim {name} is marked, but spec.replicas does not include its pod, and only a running broker can confirm \
                         that it has no logs. Raise spec.replicas, or remove the annotation {REPLACE}"
                    ),
                ),
                (Some(_), _) => Finding::no(
                    REPLACING,
                    Reason::InvalidMark,
                    format!(
                        "the annotation {REPLACE} of claim {name} is ignored: set it to \"true\", or remove it"
                    ),
                ),
            };
            marks.ignored.get_or_insert(ignored);
        }
        marks
    }
}

/// The inputs of the checks. A check that fails returns the condition as its error.
struct Case<'a> {
    object: &'a FelixCluster,
    cluster: &'a ValidatedCluster,
    state: &'a ClusterState,
}

impl Case<'_> {
    /// Continues the replacement that has come furthest, or begins that of the first pod.
    fn next(&self, marked: &[Marked<'_>]) -> Result<Replacement, Finding> {
        if self.object.spec.paused {
            return Err(Finding::unknown(REPLACING, Reason::Paused, "spec.paused is true"));
        }
        if storage::foreign(self.cluster, &self.state.workload).is_some() {
            return Err(Finding::no(
                REPLACING,
                Reason::ForeignClaim,
                "see condition StorageBound",
            ));
        }
        let Some((_, view)) = self.state.views.of_majority() else {
            self.check_spare()?;
            return Err(waiting("a majority of the brokers is connected"));
        };
        if let Some(left) = marked.iter().find_map(|marked| self.after_removal(marked, view)) {
            return left;
        }
        if let Some(decided) = self.pod_without_claim() {
            return Ok(decided);
        }
        self.check_spare()?;
        // A replacement and a scale-down each need three brokers that stay. So the scale-down goes first, and a drain
        // that the replacement has begun is cancelled. Otherwise each would wait for the other.
        if let Some(surplus) = next_to_leave(self.cluster, view) {
            return Err(waiting(&format!(
                "pod {} has left, as spec.replicas says",
                surplus.name
            )));
        }
        // No durable shard may move to a directory that is hidden when its disk is mounted again.
        if self.state.views.awaits_volume() {
            return Err(waiting(
                "a missing volume is back or given up; see condition BrokersConnected",
            ));
        }
        // A former member of the pod is drained for another reason, which `membership` knows.
        let member_of = |marked: &Marked<'_>| {
            let mut members = view.in_pod(&marked.pod);
            let first = members.next()?;
            members.next().is_none().then_some(first)
        };
        let members: Vec<&Member> = marked.iter().filter_map(member_of).collect();
        if let Some(member) = members.iter().find(|member| member.draining) {
            return Ok(self.while_draining(member, view));
        }
        self.check_start(marked, view)?;
        let first = members.first().ok_or_else(|| waiting("all brokers are up"))?;
        Ok(self.draining(first, Some(Change::Drain)))
    }

    /// `None` if the pod has a member, or its broker has not been one. The claim is deleted only if the broker reports its
    /// removal, which it does only without a log on its volume.
    fn after_removal(
        &self,
        marked: &Marked<'_>,
        majority: &ClusterView,
    ) -> Option<Result<Replacement, Finding>> {
        let Marked { pod: name, claim } = marked;
        let own = self.state.views.by_pod.get(name)?;
        // Another member's logs may be on a disk that is not mounted.
        if majority.in_pod(name).any(|member| member.id != own.broker_id) {
            return None;
        }
        let is_member = majority.in_pod(name).next().is_some();
        let deletion = match (own.state, is_member) {
            (MemberState::Removed, false) if storage::is_terminating(claim) => {
                Some(Deletion::Pod(Box::new(self.state.workload.pod(name)?.clone())))
            }
            (MemberState::Removed, false) => Some(Deletion::Claim(Box::new((*claim).clone()))),
            // Either the broker or the catalogue has not yet learned of the removal.
            (MemberState::Removed, true) | (MemberState::Serving, false) => None,
            (MemberState::Refused, _) => {
                let message = format!(
                    "claim {} is kept, because the brokers refuse its volume, which may have logs; see condition BrokersConnected",
                    claim.name_any()
                );
                return Some(Err(Finding::no(REPLACING, Reason::VolumeRefused, message)));
            }
            (
                MemberState::Serving | MemberState::Waiting | MemberState::Starting | MemberState::Unknown,
                _,
            ) => {
                return None;
            }
        };
        Some(Ok(left(name, deletion)))
    }

    /// The StatefulSet may create the pod again just before the old claim is gone, and then creates no claim for a long time.
    fn pod_without_claim(&self) -> Option<Replacement> {
        let names = &self.cluster.names;
        let workload = &self.state.workload;
        if self.object.spec.paused {
            return None;
        }
        let (_, view) = self.state.views.of_majority()?;
        (0..self.cluster.final_replicas).find_map(|ordinal| {
            let name = names.pod(ordinal);
            let pod = workload.pod(&name).filter(|pod| is_unscheduled(pod))?;
            (workload.claim(&names.claim(ordinal)).is_none() && view.in_pod(&name).next().is_none())
                .then(|| left(&name, Some(Deletion::Pod(Box::new(pod.clone())))))
        })
    }

    /// The drain goes on while a broker is away or restarts, because a replica leaves only after its successor has caught up.
    fn while_draining(&self, member: &Member, view: &ClusterView) -> Replacement {
        match self.check_healthy(view) {
            Ok(()) => self.draining(member, member.empty.then_some(Change::RemoveMarked)),
            Err(finding) if member.empty || self.check_all_up(view).is_err() => Replacement {
                finding,
                ..self.draining(member, None)
            },
            Err(_) => self.draining(member, None),
        }
    }

    fn draining(&self, member: &Member, change: Option<Change>) -> Replacement {
        let pod = member.name.clone();
        let finding = match change.and_then(|change| self.state.views.refusal(change)) {
            Some(refusal) => Finding::no(
                REPLACING,
                Reason::Refused,
                format!("pod {pod} cannot leave: {refusal}"),
            ),
            None => Finding::yes(
                REPLACING,
                Reason::Draining,
                format!(
                    "pod {pod} gives its shards to the other brokers{}",
                    self.state.reports.note_on_drain()
                ),
            ),
        };
        let change = change.map(|change| MemberChange {
            change,
            id: member.id.clone(),
            pod: pod.clone(),
        });
        Replacement {
            finding,
            phase: Phase::Draining { pod, change },
        }
    }

    fn check_spare(&self) -> Result<(), Finding> {
        if self.cluster.final_replicas > SMALLEST_CLUSTER {
            return Ok(());
        }
        let message = format!(
            "a marked broker can leave only while {SMALLEST_CLUSTER} others stay. Set spec.replicas to {}, with a node and a volume for \
             each broker. Afterwards you can lower it to {SMALLEST_CLUSTER}",
            SMALLEST_CLUSTER + 1
        );
        Err(Finding::no(REPLACING, Reason::SpareBrokerNeeded, message))
    }

    fn check_start(&self, marked: &[Marked<'_>], view: &ClusterView) -> Result<(), Finding> {
        self.check_healthy(view)?;
        // A rolling restart waits for the pod of a deleted claim, so that pod cannot wait for the restart.
        let holds_restart = marked.iter().any(|marked| storage::is_terminating(marked.claim));
        let workload = &self.state.workload;
        let is_rolling = restart::outdated(workload).next().is_some()
            && approval::pending(self.cluster, workload).is_none();
        if !holds_restart && is_rolling {
            return Err(waiting("the rolling restart is over"));
        }
        match view.brokers.iter().find(|member| member.draining) {
            Some(other) => Err(waiting(&format!("pod {} takes shards again", other.name))),
            None => Ok(()),
        }
    }

    fn check_healthy(&self, view: &ClusterView) -> Result<(), Finding> {
        self.check_all_up(view)?;
        if view.shards_without_leader > 0 || view.shards_under_replicated > 0 {
            return Err(waiting(
                "each quorum shard has three replicas that have caught up",
            ));
        }
        Ok(())
    }

    /// This includes the pod that was replaced last, so one that finds no node stops the next replacement.
    fn check_all_up(&self, view: &ClusterView) -> Result<(), Finding> {
        let pod_of = |name: &str| self.state.workload.pod(name);
        let is_away = |name: &String| !view.is_up(name) || !pod_of(name).is_some_and(restart::is_ready);
        if let Some(name) = self.cluster.pods().find(is_away) {
            return Err(match pod_of(&name).and_then(unschedulable) {
                Some(why) => Finding::no(
                    REPLACING,
                    Reason::Unschedulable,
                    format!(
                        "pod {name} finds no node, so no further broker is replaced. Add a node with a free volume, or \
                         uncordon the node that has its volume. Kubernetes says: {why}"
                    ),
                ),
                None => waiting(&format!("the broker of pod {name} is up")),
            });
        }
        match view.brokers.iter().find(|member| !member.up) {
            Some(former) => Err(waiting(&format!(
                "the former broker of pod {} is back or given up; see condition BrokersConnected",
                former.name
            ))),
            None => Ok(()),
        }
    }
}

fn idle(finding: Finding) -> Replacement {
    Replacement {
        finding,
        phase: Phase::Idle,
    }
}

fn left(pod: &str, deletion: Option<Deletion>) -> Replacement {
    let message = format!("pod {pod} has left the cluster, and is created again with a new claim");
    Replacement {
        finding: Finding::yes(REPLACING, Reason::Recreating, message),
        phase: Phase::Left {
            pod: pod.to_owned(),
            deletion,
        },
    }
}

fn waiting(until: &str) -> Finding {
    Finding::yes(
        REPLACING,
        Reason::Waiting,
        format!("the replacement continues once {until}"),
    )
}

#[cfg(test)]
mod tests;
