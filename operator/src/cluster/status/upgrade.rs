//! Corrects the conditions of a cluster that is more than one release behind, by its brokers or by their hold. Pure.

use felix_crds::{ConditionStatus, Finding, Reason};
use felix_fields::Release;

use super::{ClusterState, PROGRESSING, READY};
use crate::{
    brokers::version::{is_after_last_release, is_too_old},
    cluster::{build::hold_of, restarts::restart::is_ready, validated::ValidatedCluster},
};

const LAST: Release = Release::PREVIOUS;
const CURRENT: Release = Release::CURRENT;

/// Lets Ready and Progressing name the cause and the remedy.
pub(super) fn correct(findings: &mut Vec<Finding>, cluster: &ValidatedCluster, state: &ClusterState) {
    if state.reports.too_old().is_some() {
        // These would say that no broker responds, but the operator has not asked.
        findings.retain(|finding| finding.status != ConditionStatus::Unknown);
    }
    let Some(ready) = findings.iter_mut().find(|finding| finding.kind == READY) else {
        return;
    };
    // The operator cannot know the version of a broker that does not start.
    if ready.reason == Reason::CrashLoop
        && let Some(held) = cluster.hold_formats_at.as_deref().filter(|held| is_too_old(held))
    {
        ready.message += &format!(
            ". If the image is new, put the former one back. {}",
            advice_on_old_hold(held)
        );
    }
    // A roll that goes on may be the remedy.
    let is_rolling = ready.reason == Reason::Updating && refused_pod(state).is_none();
    let Some(mut cause) = old_broker(state)
        .or_else(|| old_hold(state))
        .filter(|_| !is_rolling)
    else {
        return;
    };
    if let Some(pod) = refused_pod(state) {
        cause.message = format!(
            "the roll has stopped, because pod {pod} cannot join the other brokers, which go on serving. Put the former image back \
             into spec.image to bring that pod back. The cause: {}",
            cause.message
        );
    } else if ready.status == ConditionStatus::False && ready.reason != Reason::NoBroker {
        cause.message += &format!(". Also, {}", ready.message);
    }
    let progressing = Finding::no(PROGRESSING, cause.reason, "see condition Ready");
    *ready = cause;
    for finding in findings.iter_mut().filter(|finding| finding.kind == PROGRESSING) {
        finding.clone_from(&progressing);
    }
}

/// The pod of a new broker that cannot join, because its peers are too old or hold formats that are.
pub(super) fn refused_pod(state: &ClusterState) -> Option<&String> {
    let mut unready = state.reports.unready_versions.iter();
    let (pod, _) = unready.find(|(_, version)| is_after_last_release(version))?;
    (state.reports.too_old().is_some() || old_hold_in_pods(state).is_some()).then_some(pod)
}

/// What to do about a hold that is too old.
pub(super) fn advice_on_old_hold(held: &str) -> String {
    format!(
        "Brokers of {CURRENT} neither start with a hold at {held}, nor join brokers that have it. Set spec.holdFormatsAt to {LAST} \
         while the brokers still run {LAST}, and change spec.image when all have restarted"
    )
}

fn old_broker(state: &ClusterState) -> Option<Finding> {
    let (pod, version) = state.reports.too_old()?;
    let message = format!(
        "pod {pod} runs version {version}, and this operator needs brokers of {LAST} or later. It changes no streams, rules, keys, \
         teams or members until then. Set spec.image to {LAST} and wait for that roll. Or set it to {CURRENT} and delete all \
         broker pods at once, which interrupts the clients"
    );
    Some(Finding::no(READY, Reason::BrokerTooOld, message))
}

/// Brokers of the last release work with such a hold, so it is a cause only when it keeps a new broker out.
fn old_hold(state: &ClusterState) -> Option<Finding> {
    refused_pod(state)?;
    let held = old_hold_in_pods(state)?;
    let message = format!("their formats are held at {held}. {}", advice_on_old_hold(held));
    Some(Finding::no(READY, Reason::HoldTooOld, message))
}

/// The spec may have another hold by now.
fn old_hold_in_pods(state: &ClusterState) -> Option<&str> {
    let serving = state.workload.pods.iter().filter(|pod| is_ready(pod));
    let mut holds = serving.filter_map(|pod| hold_of(pod.spec.as_ref()));
    holds.find(|held| is_too_old(held))
}
