//! Decides whether a FelixStream that is not ready waits for a person.

use felix_crds::{Condition, ConditionStatus, FelixCluster, FelixStream, Reason, StallPolicy};

use super::lookup;
use crate::runtime::{
    context::Context,
    stalled::{SAME_RELEASE, Stall, is_stalled, unready},
};

/// Judges the next conditions of a stream.
pub(super) async fn stall(context: &Context, stream: &FelixStream, conditions: &[Condition]) -> Stall {
    let is_refusal = match unready(conditions).and_then(Condition::known_reason) {
        // It is written only once, after other operators have had their time.
        Some(Reason::NoOperator) => return Stall::Now,
        // These end when the cluster works.
        Some(Reason::ClusterNotReady | Reason::ShardsWaiting) => false,
        // A permission may take longer to arrive than a stream would wait.
        Some(Reason::ApiRefused) | None => return Stall::No,
        Some(reason) if reason.stall_policy() == StallPolicy::Passing => return Stall::No,
        Some(_) => true,
    };
    if stream.team().is_some() && !context.allows_teams(&stream.spec.cluster_ref.name) {
        return decide(is_refusal, None);
    }
    match lookup::cluster(context, stream).await {
        Ok(cluster) => decide(is_refusal, cluster.as_deref()),
        Err(_) => Stall::No,
    }
}

/// One release may raise a budget or add brokers, and apply a stream that needs that. So a refusal counts only once the cluster
/// has applied its own spec. A stream stalls with its cluster, because Helm waits as long as any resource is in progress.
fn decide(is_refusal: bool, cluster: Option<&FelixCluster>) -> Stall {
    let generation = cluster.and_then(|cluster| cluster.metadata.generation);
    let status = cluster.and_then(|cluster| cluster.status.as_ref());
    let conditions = status.map_or(&[][..], |status| &status.conditions);
    let is_changing = status.and_then(|status| status.observed_generation) != generation
        || conditions
            .iter()
            .any(|c| c.kind == "Progressing" && c.status == ConditionStatus::True);
    if is_stalled(conditions, generation) || (is_refusal && !is_changing) {
        Stall::After(SAME_RELEASE)
    } else {
        Stall::No
    }
}
