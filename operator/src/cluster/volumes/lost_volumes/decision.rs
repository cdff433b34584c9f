//! Decides whether the claim of a lost local volume may be deleted, and computes the condition VolumesReplaceable. Pure.
//!
//! A claim is deleted only if every check passes; whatever is unknown counts as a failed check. Each decision is one write, and
//! the only stored state is the time since when a Node is missing. So the operator may crash at any point.

use felix_admin::Member;
use felix_crds::{FelixCluster, Finding, MissingNode, Reason, ReplaceLostVolumesSpec};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};

use super::facts::{Consent, Location, Vacancy};
use crate::{
    brokers::{ClusterView, SMALLEST_CLUSTER},
    cluster::{
        restarts::restart::{self, is_unscheduled},
        state::ClusterState,
        validated::ValidatedCluster,
        volumes::storage,
    },
    k8s::nodes::HOST_NAME_LABEL,
    runtime::status::time_stamp,
};

/// Whether the operator can replace a lost volume by itself.
const REPLACEABLE: &str = "VolumesReplaceable";
/// The remedy where the operator does not act.
const BY_HAND: &str = "see \"Lost volumes\" on the page \"Recovery\" of the manual";

/// How often the status records that a Node is still missing.
const CHECK_INTERVAL: SignedDuration = SignedDuration::from_mins(1);
/// If the status has not recorded a check for this long, the timeout of a missing Node starts again. The API server may
/// have been down, and then no Node can register.
const MAX_UNCHECKED: SignedDuration = SignedDuration::from_mins(3);

/// What to delete.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Deletion {
    /// The claim whose volume was on this host.
    Claim {
        claim: Box<PersistentVolumeClaim>,
        host: String,
    },
    /// An unscheduled pod whose claim is gone. The StatefulSet recreates both.
    Pod(Box<Pod>),
}

/// The condition, and what to delete now.
#[derive(Clone, Debug)]
pub(crate) struct Decision {
    pub(crate) finding: Finding,
    pub(crate) deletion: Option<Deletion>,
}

/// The decision, if the spec asks for lost volumes to be replaced.
pub(crate) fn decide(
    object: &FelixCluster,
    cluster: &ValidatedCluster,
    state: &ClusterState,
) -> Option<Decision> {
    // The former member could not be removed afterwards.
    if state.reports.too_old().is_some() {
        return None;
    }
    let case = Case {
        policy: object.spec.storage.replace_lost_volumes.as_ref()?,
        object,
        cluster,
        state,
    };
    Some(match case.deletion() {
        Ok((deletion, message)) => Decision {
            finding: Finding::yes(REPLACEABLE, Reason::Replacing, message),
            deletion: Some(deletion),
        },
        Err(finding) => Decision {
            finding,
            deletion: None,
        },
    })
}

/// The missing Node whose timeout is running, for the status. The timeout starts again after any response that does not
/// say that the Node is missing. No timeout runs while several Nodes are missing: the one that returns last would
/// otherwise be overdue while it still starts.
pub(crate) fn missing_nodes(
    object: &FelixCluster,
    cluster: &ValidatedCluster,
    state: &ClusterState,
) -> Vec<MissingNode> {
    let [(_, host)] = missing(cluster, state).of_members[..] else {
        return Vec::new();
    };
    let now = state.volumes.read_at;
    let (since, checked_at) = known_times(object, host, now).unwrap_or((now, now));
    let is_due = now.duration_since(checked_at) >= CHECK_INTERVAL;
    vec![MissingNode {
        host_name: host.to_owned(),
        since: time_stamp(since),
        checked_at: time_stamp(if is_due { now } else { checked_at }),
    }]
}

/// Ordinal and host name of each volume whose Node is missing.
struct Missing<'a> {
    of_members: Vec<(i32, &'a str)>,
    /// The volumes that no member is on: their brokers have left when the cluster was scaled down, or have never joined.
    unused: Vec<(i32, &'a str)>,
}

fn missing<'a>(cluster: &ValidatedCluster, state: &'a ClusterState) -> Missing<'a> {
    let all = state.volumes.locations.iter().filter_map(|(ordinal, location)| {
        let Location::MissingNode(host) = location else {
            return None;
        };
        Some((*ordinal, host.as_str()))
    });
    let (of_members, unused) =
        all.partition(|(ordinal, _)| may_have_member(&cluster.names.pod(*ordinal), state));
    Missing { of_members, unused }
}

/// Only a majority knows that a pod has no member.
fn may_have_member(pod: &str, state: &ClusterState) -> bool {
    let majority = state.views.of_majority();
    majority.is_none_or(|(_, view)| view.in_pod(pod).next().is_some())
}

/// Since when the Node has been missing, and when that was last confirmed. `None` if the confirmations have stopped for too long.
fn known_times(object: &FelixCluster, host: &str, now: Timestamp) -> Option<(Timestamp, Timestamp)> {
    let mut known = object.status.as_ref()?.missing_nodes.iter();
    let node = known.find(|node| node.host_name == host)?;
    let since = node.since.parse().ok()?;
    let checked_at = node.checked_at.parse().ok()?;
    (now.duration_since(checked_at) <= MAX_UNCHECKED).then_some((since, checked_at))
}

/// The inputs of the checks. A check that fails returns the condition as its error.
struct Case<'a> {
    policy: &'a ReplaceLostVolumesSpec,
    object: &'a FelixCluster,
    cluster: &'a ValidatedCluster,
    state: &'a ClusterState,
}

impl Case<'_> {
    /// What to delete, with the message of the condition.
    fn deletion(&self) -> Result<(Deletion, String), Finding> {
        self.check_spec()?;
        self.check_responses()?;
        if let Some(deletion) = self.pod_without_claim() {
            return Ok(deletion);
        }
        let Missing { of_members, unused } = missing(self.cluster, self.state);
        let of_member = match of_members[..] {
            [] => None,
            [(ordinal, host)] => Some(self.claim(ordinal, host, |pod| self.check_member(pod, host))),
            _ => Some(Err(self.several_lost(&of_members))),
        };
        let unused = unused
            .iter()
            .find(|(ordinal, _)| *ordinal < self.cluster.final_replicas);
        let unused =
            unused.map(|&(ordinal, host)| self.claim(ordinal, host, |pod| self.check_unscheduled(pod)));
        // A member gets a free volume first, because its shards lack a replica.
        match (of_member, unused) {
            (Some(Err(kept)), Some(Ok(deletion)))
                if ![Reason::Waiting, Reason::ClusterDegraded].contains(&kept.reason) =>
            {
                Ok(deletion)
            }
            (Some(outcome), _) | (None, Some(outcome)) => outcome,
            (None, None) => Err(self.nothing_lost()),
        }
    }

    /// The deletion of one claim, if `check` and the checks for all claims pass.
    fn claim(
        &self,
        ordinal: i32,
        host: &str,
        check: impl Fn(&str) -> Result<(), Finding>,
    ) -> Result<(Deletion, String), Finding> {
        let pod = self.cluster.names.pod(ordinal);
        let name = self.cluster.names.claim(ordinal);
        let subject = format!("node {host}, which had the volume of pod {pod}, does not exist");
        let explain = |finding: Finding| Finding {
            message: format!("{subject}. {}", finding.message),
            ..finding
        };
        check(&pod).map_err(explain)?;
        if storage::foreign(self.cluster, &self.state.workload).is_some() {
            return Err(explain(degraded("a claim belongs to another cluster")));
        }
        self.check_vacancy().map_err(explain)?;
        let claim = self.state.workload.claim(&name);
        let deletion = Deletion::Claim {
            claim: Box::new(claim.ok_or_else(|| self.nothing_lost())?.clone()),
            host: host.to_owned(),
        };
        Ok((deletion, format!("{subject}. Claim {name} is deleted")))
    }

    fn check_member(&self, pod: &str, host: &str) -> Result<(), Finding> {
        self.check_replaceable(pod)?;
        self.check_time(pod, host)?;
        self.check_brokers(pod)
    }

    /// A volume without a member has no records that the cluster needs, so no time has to pass.
    fn check_unscheduled(&self, pod: &str) -> Result<(), Finding> {
        if self.state.workload.pod(pod).is_some_and(is_unscheduled) {
            return Ok(());
        }
        let message = "No broker needs it. Its claim is deleted when Kubernetes has created the pod again";
        Err(Finding::yes(REPLACEABLE, Reason::Waiting, message))
    }

    /// A deletion gains nothing while the pod would stay pending, and the volume may be wiped when its node returns.
    fn check_vacancy(&self) -> Result<(), Finding> {
        let no_vacancy = |why: &str| {
            Finding::no(
                REPLACEABLE,
                Reason::NoFreeVolume,
                format!("Its claim is kept for now: {why}"),
            )
        };
        match &self.state.volumes.vacancy {
            Vacancy::Found => {}
            Vacancy::Absent => {
                return Err(no_vacancy(
                    "no node on which the pod may run has a free PersistentVolume of its class and size. Bring the node back, or add one",
                ));
            }
            Vacancy::Forbidden => {
                let message = "Its claim is kept, because the operator may not get StorageClasses or list PersistentVolumes and \
                               Nodes. The chart's value rbac.readNodes allows that";
                return Err(Finding::no(REPLACEABLE, Reason::Forbidden, message));
            }
            Vacancy::Unknown(error) => {
                let message = format!("The operator cannot look for a free volume: {error}");
                return Err(Finding::unknown(REPLACEABLE, Reason::NoAnswer, message));
            }
        }
        let names = &self.cluster.names;
        let workload = &self.state.workload;
        let mut claims = (0..self.cluster.replicas).map(|ordinal| names.claim(ordinal));
        let unbound = claims.find(|name| !workload.claim(name).is_some_and(storage::is_bound));
        unbound.map_or(Ok(()), |name| {
            Err(no_vacancy(&format!("claim {name} gets the next free volume")))
        })
    }

    fn check_spec(&self) -> Result<(), Finding> {
        if self.cluster.replicas == 0 {
            return Err(Finding::unknown(
                REPLACEABLE,
                Reason::Stopped,
                "spec.replicas is 0",
            ));
        }
        if self.cluster.replicas < SMALLEST_CLUSTER {
            let message = "the volume of a single broker is never replaced, because it has the only copy of everything. Set \
                           spec.replicas to 3 or more, or remove spec.storage.replaceLostVolumes";
            return Err(Finding::no(REPLACEABLE, Reason::SingleBroker, message));
        }
        if self.object.spec.paused {
            return Err(Finding::unknown(
                REPLACEABLE,
                Reason::Paused,
                "spec.paused is true",
            ));
        }
        Ok(())
    }

    /// A volume whose Node is unknown may be a second one that is lost.
    fn check_responses(&self) -> Result<(), Finding> {
        let locations = || self.state.volumes.locations.values();
        if locations().any(|location| *location == Location::Forbidden) {
            let message = "the operator may not read Nodes and PersistentVolumes, so it replaces no volume. Set the chart's \
                           value rbac.readNodes to true";
            return Err(Finding::no(REPLACEABLE, Reason::Forbidden, message));
        }
        for location in locations() {
            if let Location::Unknown(error) = location {
                let message = format!("the operator cannot read a Node or a PersistentVolume: {error}");
                return Err(Finding::unknown(REPLACEABLE, Reason::NoAnswer, message));
            }
        }
        Ok(())
    }

    /// Kubernetes recreates the claim of such a pod too, but only when the StatefulSet happens to be reconciled.
    fn pod_without_claim(&self) -> Option<(Deletion, String)> {
        let names = &self.cluster.names;
        let workload = &self.state.workload;
        (0..self.cluster.replicas).find_map(|ordinal| {
            let name = names.pod(ordinal);
            let claim = workload.claim(&names.claim(ordinal));
            let pod = workload.pod(&name)?;
            (is_unscheduled(pod) && claim.is_none_or(storage::is_terminating)).then(|| {
                let message = format!("pod {name} is created again, with a new claim");
                (Deletion::Pod(Box::new(pod.clone())), message)
            })
        })
    }

    fn nothing_lost(&self) -> Finding {
        let names = &self.cluster.names;
        for (ordinal, location) in &self.state.volumes.locations {
            let pod = names.pod(*ordinal);
            let claim = names.claim(*ordinal);
            if *location == Location::NotPinned {
                let message = format!(
                    "claim {claim} has no PersistentVolume that is pinned to one value of {HOST_NAME_LABEL}, so the operator \
                     never deletes it. If its volume is lost, {BY_HAND}"
                );
                return Finding::no(REPLACEABLE, Reason::NotPinned, message);
            }
            if let Location::NewerNode(host) = location
                && !self.state.workload.pod(&pod).is_some_and(restart::is_ready)
            {
                let message = format!(
                    "node {host} is newer than claim {claim}. If its disk is empty, pod {pod} joins as a new broker. If the pod \
                     cannot mount the volume, delete the claim and then the pod"
                );
                return Finding::unknown(REPLACEABLE, Reason::NodeRecreated, message);
            }
        }
        Finding::yes(REPLACEABLE, Reason::NodesPresent, "no volume has lost its node")
    }

    fn several_lost(&self, lost: &[(i32, &str)]) -> Finding {
        let name =
            |(ordinal, host): &(i32, &str)| format!("{} (node {host})", self.cluster.names.pod(*ordinal));
        let message = format!(
            "the nodes of several pods do not exist, and the operator gives up only one volume: {}. Bring the nodes back, or \
             {BY_HAND}",
            Vec::from_iter(lost.iter().map(name)).join(", ")
        );
        Finding::no(REPLACEABLE, Reason::SeveralVolumesLost, message)
    }

    /// Obstacles that waiting does not remove. They are reported at once.
    fn check_replaceable(&self, pod: &str) -> Result<(), Finding> {
        if !self.cluster.keeps(pod) {
            let message =
                "The pod is not replaced, because spec.replicas no longer includes it. Raise that again";
            return Err(Finding::no(REPLACEABLE, Reason::ScalingDown, message));
        }
        let consent = self.state.loss_consent(self.object, self.cluster);
        let mut members = self.state.views.by_pod.values().flat_map(|view| view.in_pod(pod));
        if let Some(member) = members.find(|member| consent.is_missing_for(member)) {
            let message = format!(
                "It has the only copy of durable shards. Bring the node back, or give their records up: set \
                 spec.storage.replaceLostVolumes.allowDurableLoss to true, or run: {}",
                consent.command(&member.id)
            );
            return Err(Finding::no(REPLACEABLE, Reason::DurableShards, message));
        }
        Ok(())
    }

    /// The pod must have been unscheduled for as long as the Node must have been missing. Otherwise the Node may have come and
    /// gone while the operator was away, or could not write its status.
    fn check_time(&self, pod: &str, host: &str) -> Result<(), Finding> {
        let now = self.state.volumes.read_at;
        let after = &self.policy.after;
        let waiting = |message: String| Finding::yes(REPLACEABLE, Reason::Waiting, message);
        let pod = self.state.workload.pod(pod).filter(|pod| is_unscheduled(pod));
        let due = pod.and_then(|pod| {
            let created = pod.metadata.creation_timestamp.as_ref()?.0;
            let since = known_times(self.object, host, now).map_or(now, |(since, _)| since);
            since.max(created).checked_add(after.duration().ok()?).ok()
        });
        match due {
            Some(due) if due <= now => Ok(()),
            Some(due) => Err(waiting(format!(
                "Its claim is deleted at {} unless the node returns, provided that another node then has a volume for the pod",
                time_stamp(due)
            ))),
            None => Err(waiting(format!(
                "Its claim is deleted {after} after Kubernetes has created the pod again"
            ))),
        }
    }

    /// All other brokers must be up, and must have every acknowledged record of the quorum shards.
    fn check_brokers(&self, pod: &str) -> Result<(), Finding> {
        let views = &self.state.views;
        // A pod that has yet to join has no replica, and may itself wait for a node.
        let others = || {
            self.cluster
                .pods()
                .filter(|other| other != pod && may_have_member(other, self.state))
        };
        let is_connected = |other: &String| views.by_pod.get(other).is_some_and(ClusterView::has_majority);
        if let Some(other) = others().find(|other| !is_connected(other)) {
            return Err(degraded(&format!("pod {other} is not connected to a majority")));
        }
        let (_, view) = views
            .of_majority()
            .ok_or_else(|| degraded("there is no majority"))?;
        if let Some(other) = others().find(|other| !view.is_up(other)) {
            return Err(degraded(&format!("the broker of pod {other} is down")));
        }
        let (own, rest): (Vec<&Member>, Vec<&Member>) =
            view.brokers.iter().partition(|member| member.name == pod);
        if own.iter().any(|member| member.up) {
            return Err(degraded("its broker still responds to the others"));
        }
        if let Some(former) = rest.iter().find(|member| !member.up) {
            return Err(degraded(&format!(
                "a former broker of pod {} is not replaced yet. If that lasts, two volumes are lost: {BY_HAND}",
                former.name
            )));
        }
        if view.shards_without_leader > 0 {
            return Err(degraded("quorum shards have no leader"));
        }
        if view.shards_under_replicated > own.iter().map(|member| member.replicas).sum() {
            return Err(degraded("replicas on other brokers have not caught up"));
        }
        own.iter().try_for_each(|member| self.check_consent(member))
    }

    fn check_consent(&self, member: &Member) -> Result<(), Finding> {
        match self.state.volumes.consents.get(&member.id) {
            Some(Consent::Given) => Ok(()),
            Some(Consent::Refused(reason)) => Err(degraded(reason)),
            None => Err(degraded("the brokers were not asked")),
        }
    }
}

fn degraded(why: &str) -> Finding {
    let message = format!("Its claim is kept for now: {why}");
    Finding::no(REPLACEABLE, Reason::ClusterDegraded, message)
}

#[cfg(test)]
mod tests;
