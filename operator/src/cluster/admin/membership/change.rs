//! Decides the next change to the members of a cluster: scaling down, reverting that, and giving up a lost volume. Pure.
//!
//! The brokers' catalogue holds all progress, and each request is idempotent, so the operator may crash at any point.

use felix_admin::Member;

use super::{LossConsent, Views};
use crate::{brokers::ClusterView, cluster::validated::ValidatedCluster};

/// A change to one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// Move its shards to the others.
    Drain,
    /// Let it have shards again.
    Undrain,
    /// Remove it, now that it is empty.
    Remove,
    /// Remove an empty member whose claim is marked for replacement.
    RemoveMarked,
    /// Remove the member of a former volume, on which nothing was stored.
    Forget,
    /// Drain a member that is down, which moves its quorum replicas. Its durable shards stay, and wait for its volume.
    RebuildReplicas,
    /// Remove the member of a lost volume, and give up what was stored there.
    Replace,
}

/// A change, and the member that it concerns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MemberChange {
    pub(crate) change: Change,
    /// The member's broker ID.
    pub(crate) id: String,
    /// The name of the member's pod.
    pub(crate) pod: String,
}

/// The changes that are due, the most urgent first. One that the brokers refuse does not hold up the next.
pub(crate) fn due(cluster: &ValidatedCluster, views: &Views, consent: LossConsent<'_>) -> Vec<MemberChange> {
    if cluster.replicas <= 1 {
        return Vec::new();
    }
    let Some((_, view)) = views.of_majority() else {
        return Vec::new();
    };
    let is_kept = |member: &&Member| {
        let has_stand_in = !member.up && view.in_pod(&member.name).count() > 1;
        member.draining && cluster.keeps(&member.name) && !has_stand_in
    };
    let kept = view.brokers.iter().filter(is_kept);
    let mut changes: Vec<_> = kept.map(|member| (Change::Undrain, member)).collect();
    for member in view.replaced() {
        let may_go =
            is_gone(member, cluster, views, view) && (!view.has_lost_most() || consent.lists(&member.id));
        if !member.has_logs() {
            changes.push((Change::Forget, member));
        } else if may_go && !consent.is_missing_for(member) {
            changes.push((Change::Replace, member));
        } else if may_go && member.replicas > 0 && !member.draining {
            changes.push((Change::RebuildReplicas, member));
        }
    }
    changes.extend(scale_down(cluster, view));
    let changes = changes.into_iter().map(|(change, member)| MemberChange {
        change,
        id: member.id.clone(),
        pod: member.name.clone(),
    });
    changes.collect()
}

/// Whether the member runs in no pod. A missing response proves nothing, and volumes may have been swapped. So the pod of every
/// member must itself report another broker ID. A pod that has yet to join may be pending, and is not waited for.
fn is_gone(member: &Member, cluster: &ValidatedCluster, views: &Views, majority: &ClusterView) -> bool {
    cluster.pods().all(|pod| {
        let has_joined = majority.in_pod(&pod).next().is_some();
        views.by_pod.get(&pod).map_or(!has_joined, |view| {
            view.broker_id != member.id && (view.has_majority() || !has_joined)
        })
    })
}

/// All surplus members are drained at once, so that each shard moves straight to a broker that stays. They are removed one by one.
fn scale_down<'a>(cluster: &ValidatedCluster, view: &'a ClusterView) -> Vec<(Change, &'a Member)> {
    let Some(next) = next_to_leave(cluster, view) else {
        return Vec::new();
    };
    let others_are_up = cluster
        .pods()
        .filter(|pod| cluster.keeps(pod))
        .all(|pod| view.is_up(&pod));
    // A lost volume is only recognized by the new member in its pod, which must therefore stay until the old one is removed.
    // And no durable shard may move to a stand-in, whose directory is hidden when the disk is mounted again.
    let awaits_volume = |member: &Member| {
        view.replaced()
            .any(|lost| lost.name == member.name || lost.durable_shards > 0)
    };
    if !others_are_up || awaits_volume(next) {
        return Vec::new();
    }
    let is_due = |member: &&Member| is_surplus(cluster, member) && !member.draining && !awaits_volume(member);
    let drains = view.brokers.iter().rev().filter(is_due);
    let removal = (next.draining && next.empty).then_some((Change::Remove, next));
    drains
        .map(|member| (Change::Drain, member))
        .chain(removal)
        .collect()
}

/// The surplus member with the highest ordinal, because a StatefulSet can only remove its last pod.
pub(crate) fn next_to_leave<'a>(cluster: &ValidatedCluster, view: &'a ClusterView) -> Option<&'a Member> {
    view.brokers
        .iter()
        .filter(|member| is_surplus(cluster, member))
        .max_by_key(|member| cluster.names.ordinal(&member.name))
}

fn is_surplus(cluster: &ValidatedCluster, member: &Member) -> bool {
    cluster.names.ordinal(&member.name) >= Some(cluster.final_replicas)
}
