//! Computes the condition ReplicatesOverTcp, which only clusters of several brokers have. No other condition depends on it, because
//! UDP only costs more processor time. Pure.
//!
//! A link also uses UDP for a moment after a restart or a stall. So the condition is Unknown at first, and its transition time
//! tells a later reconcile how long that has lasted.

use felix_crds::{Condition, ConditionStatus, FelixCluster, Finding, Reason};
use jiff::{SignedDuration, Timestamp};

use crate::{cluster::admin::reports::Reports, k8s::names::PEER_PORT};

/// Whether the brokers send records to each other over TCP.
const REPLICATES_OVER_TCP: &str = "ReplicatesOverTcp";

/// The time that links get to return to TCP.
const CONNECTING_FOR: SignedDuration = SignedDuration::from_mins(1);

/// The condition, if two brokers serve. `is_planned`: brokers are starting or restarting as somebody has asked.
pub(super) fn finding(
    cluster: &FelixCluster,
    reports: &Reports,
    is_planned: bool,
    now: &str,
) -> Option<Finding> {
    let mut conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    let before = conditions.find(|condition| condition.kind == REPLICATES_OVER_TCP);
    if reports.brokers.len() < 2 {
        return None;
    }
    if is_planned || reports.failure.is_some() {
        return before.and_then(unchanged);
    }
    let Some(links) = links_over_udp(reports) else {
        let message = "the brokers send records to each other over TCP";
        return Some(Finding::yes(REPLICATES_OVER_TCP, Reason::Connected, message));
    };
    Some(if before.is_some_and(|before| has_lasted(before, now)) {
        let message = format!(
            "records travel over UDP, which takes more processor time: {links}. Let the pods reach each other at TCP port \
             {PEER_PORT}; a NetworkPolicy or a firewall may block it. No restart is needed"
        );
        Finding::no(REPLICATES_OVER_TCP, Reason::PortUnreachable, message)
    } else {
        let message = format!("records travel over UDP until TCP port {PEER_PORT} answers: {links}");
        Finding::unknown(REPLICATES_OVER_TCP, Reason::Connecting, message)
    })
}

/// The links between ready brokers that use UDP, as text.
fn links_over_udp(reports: &Reports) -> Option<String> {
    let is_ready = |peer: &&str| reports.brokers.iter().any(|broker| broker.pod == *peer);
    let links = reports.peers_over_udp.iter().filter_map(|(pod, peers)| {
        let peers = Vec::from_iter(peers.iter().map(String::as_str).filter(is_ready));
        (!peers.is_empty()).then(|| format!("from {pod} to {}", peers.join(", ")))
    });
    Some(Vec::from_iter(links).join("; ")).filter(|links| !links.is_empty())
}

fn has_lasted(before: &Condition, now: &str) -> bool {
    let times = before
        .last_transition_time
        .parse()
        .ok()
        .zip(now.parse::<Timestamp>().ok());
    let is_old = times.is_some_and(|(since, now)| now.duration_since(since) >= CONNECTING_FOR);
    before.has_reason(Reason::PortUnreachable) || (before.status == ConditionStatus::Unknown && is_old)
}

/// The previous finding, unless a reconcile that did not ask the brokers has replaced it.
fn unchanged(before: &Condition) -> Option<Finding> {
    let mut reasons = [Reason::Connected, Reason::Connecting, Reason::PortUnreachable].into_iter();
    Some(Finding {
        kind: REPLICATES_OVER_TCP,
        status: before.status,
        reason: reasons.find(|reason| before.has_reason(*reason))?,
        message: before.message.clone(),
    })
}
