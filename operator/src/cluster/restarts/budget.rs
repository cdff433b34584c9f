//! Applies the disruption budget, also under an admission policy that refuses `maxUnavailable: 0` or rewrites it.

use felix_crds::{ConditionStatus, Finding, Reason};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;

use crate::{
    cluster::{
        build,
        observed::Observed,
        validated::{Evictions, ValidatedCluster},
    },
    k8s::{
        api_error::{is_denied, message},
        apply::{ApplyError, Desired, Outcome, apply},
    },
    runtime::{context::Context, retry::ReconcileError},
};

/// The condition that says whether the budget forbids evictions when it should. It exists only while it is False.
const BUDGET_APPLIED: &str = "BudgetApplied";

/// Applies `wanted`. If that is `Forbidden` and a policy does not allow it, applies `fallback` and returns the condition that says so.
pub(crate) async fn sync(
    context: &Context,
    observed: &Observed,
    cluster: &ValidatedCluster,
    wanted: &Evictions,
    fallback: &Evictions,
) -> Result<Option<Finding>, ReconcileError> {
    if *wanted != Evictions::Forbidden {
        put(context, cluster, wanted).await?;
        return Ok(None);
    }
    let explanation = if let Evictions::Only(_) = cluster.evictions {
        // Trying `wanted` again would lose the reservation if the policy rewrites it.
        put(context, cluster, fallback).await?;
        let mut conditions = observed
            .cluster
            .status
            .iter()
            .flat_map(|status| &status.conditions);
        let before = conditions.find(|c| c.kind == BUDGET_APPLIED && c.status == ConditionStatus::False);
        before.map_or_else(
            || explain("a policy does not allow it"),
            |before| before.message.clone(),
        )
    } else {
        match put(context, cluster, wanted).await {
            Ok(Outcome::Unchanged) => return Ok(None),
            Ok(_) if is_forbidding(context, cluster).await? => return Ok(None),
            Ok(_) => {
                // The rewritten budget allows one eviction. Applying the same again would change its annotations, and trigger
                // another reconcile.
                if *fallback != Evictions::OneAtATime {
                    put(context, cluster, fallback).await?;
                }
                explain("a policy rewrites it")
            }
            Err(ApplyError::Api { source, .. }) if is_denied(&source) => {
                put(context, cluster, fallback).await?;
                explain(&message(&source))
            }
            Err(error) => return Err(error.into()),
        }
    };
    Ok(Some(Finding::no(BUDGET_APPLIED, Reason::ApiRefused, explanation)))
}

async fn put(
    context: &Context,
    cluster: &ValidatedCluster,
    evictions: &Evictions,
) -> Result<Outcome, ApplyError> {
    apply(
        &context.client,
        &Desired::new(&build::disruption_budget(cluster, evictions))?,
    )
    .await
}

async fn is_forbidding(context: &Context, cluster: &ValidatedCluster) -> Result<bool, kube::Error> {
    let api = context.api::<PodDisruptionBudget>(cluster.names.namespace());
    let stored = api.get_opt(&cluster.names.broker()).await?;
    Ok(build::evictions_of(stored.as_ref()) == Evictions::Forbidden)
}

fn explain(why: &str) -> String {
    format!(
        "the PodDisruptionBudget cannot have maxUnavailable: 0 ({why}). Restarts still work: each reserves the one eviction that \
         the budget allows. At other times a drain can evict a broker while another catches up, which pauses quorum shards"
    )
}
