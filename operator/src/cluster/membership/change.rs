//! Decides the next change to the members of a cluster: scaling down, reverting that, and giving up a lost volume. Pure.
//!
//! The brokers' catalogue holds all progress, and each request is idempotent, so the operator may crash at any point.

use felix_admin::Member;

use super::Views;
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
    /// Remove the member of a former volume, on which nothing was stored.
    Forget,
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
pub(crate) fn due(cluster: &ValidatedCluster, views: &Views) -> Vec<MemberChange> {
    let Some((_, view)) = views.of_majority().filter(|_| cluster.replicas > 1) else {
        return Vec::new();
    };
    let kept = view
        .brokers
        .iter()
        .filter(|member| member.draining && cluster.keeps(&member.name));
    let mut changes: Vec<_> = kept.map(|member| (Change::Undrain, member)).collect();
    for member in view.replaced() {
        if !member.has_logs() {
            changes.push((Change::Forget, member));
        } else if !view.has_lost_most() && is_lost(member, cluster, views) {
            changes.push((Change::Replace, member));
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

/// A missing response proves nothing, and volumes may have been swapped. So every pod must itself report another broker ID.
fn is_lost(member: &Member, cluster: &ValidatedCluster, views: &Views) -> bool {
    cluster.pods().all(|pod| {
        let view = views.by_pod.get(&pod);
        view.is_some_and(|view| view.has_majority() && view.broker_id != member.id)
    })
}

fn scale_down<'a>(cluster: &ValidatedCluster, view: &'a ClusterView) -> Option<(Change, &'a Member)> {
    let member = next_to_leave(cluster, view)?;
    let others_are_up = cluster
        .pods()
        .filter(|pod| cluster.keeps(pod))
        .all(|pod| view.is_up(&pod));
    // A lost volume is only recognized by the new member in its pod, which must therefore stay until the old one is removed.
    let is_successor = view.replaced().any(|lost| lost.name == member.name);
    if !view.can_move_shards() || !others_are_up || is_successor {
        return None;
    }
    // A surplus member that is down is drained first: no other replica of its shards can move while its own is missing.
    let is_in_the_way =
        |other: &&Member| is_surplus(cluster, other) && !other.draining && !view.is_up(&other.name);
    let member = view.brokers.iter().find(is_in_the_way).unwrap_or(member);
    match (member.draining, member.empty) {
        (false, _) => Some((Change::Drain, member)),
        (true, true) => Some((Change::Remove, member)),
        (true, false) => None,
    }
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
