//! Decides whether a FelixStream that is not ready waits for a person.

use felix_crds::{Condition, ConditionStatus, FelixCluster, FelixStream};

use super::lookup;
use crate::runtime::{
    context::Context,
    stalled::{SAME_RELEASE, Stall, is_stalled, unready},
};

/// Reasons of Ready that last until somebody changes the stream or its cluster.
const REFUSALS: [&str; 10] = [
    "BrokerTooOld",
    "ConsentRequired",
    "GrowthRefused",
    "Invalid",
    "NameTaken",
    "NoRoom",
    "NotAllowed",
    "OverBudget",
    "Refused",
    "TooFewBrokers",
];
/// Reasons of Ready that end when the cluster works.
const WAITS_FOR_CLUSTER: [&str; 2] = ["ClusterNotReady", "ShardsWaiting"];

/// Judges the next conditions of a stream.
pub(super) async fn stall(context: &Context, stream: &FelixStream, conditions: &[Condition]) -> Stall {
    let reason = unready(conditions).map_or("", |ready| ready.reason.as_str());
    // It is written only once, after other operators have had their time.
    if reason == "NoOperator" {
        return Stall::Now;
    }
    if !REFUSALS.contains(&reason) && !WAITS_FOR_CLUSTER.contains(&reason) {
        return Stall::No;
    }
    if stream.team().is_some() && !context.allows_teams(&stream.spec.cluster_ref.name) {
        return decide(reason, None);
    }
    match lookup::cluster(context, stream).await {
        Ok(cluster) => decide(reason, cluster.as_deref()),
        Err(_) => Stall::No,
    }
}

/// One release may raise a budget or add brokers, and apply a stream that needs that. So a refusal counts only once the cluster
/// has applied its own spec. A stream stalls with its cluster, because Helm waits as long as any resource is in progress.
fn decide(reason: &str, cluster: Option<&FelixCluster>) -> Stall {
    let generation = cluster.and_then(|cluster| cluster.metadata.generation);
    let status = cluster.and_then(|cluster| cluster.status.as_ref());
    let conditions = status.map_or(&[][..], |status| &status.conditions);
    let is_changing = status.and_then(|status| status.observed_generation) != generation
        || conditions
            .iter()
            .any(|c| c.kind == "Progressing" && c.status == ConditionStatus::True);
    if is_stalled(conditions, generation) || (REFUSALS.contains(&reason) && !is_changing) {
        Stall::After(SAME_RELEASE)
    } else {
        Stall::No
    }
}
