//! Keeps copies of the clients' CA bundle in the namespaces of `tls.caNamespaces` and of the teams, and computes the condition CaCopied.
//!
//! The operator may not list or watch there, so it polls, and remembers in the status where it has made a copy. A copy that fails
//! does not make the cluster unready. A team's copy is never removed, because its pods could not start without it.

use std::collections::BTreeSet;

use felix_crds::{Finding, MAX_CA_NAMESPACES, Reason};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::{Api, ResourceExt, api::PropagationPolicy};

use crate::{
    cluster::{build, observed::Observed, validated::ValidatedCluster},
    k8s::{
        api_error::{is_forbidden, is_not_found, message},
        apply::{ApplyError, Desired, change, create, delete_if_same_uid, find},
        names::{COPIED_FROM_LABEL, ClusterNames},
    },
    runtime::{context::Context, failure::Obstacle, retry::ReconcileError},
};

/// Whether each namespace of `tls.caNamespaces` has a current copy.
const CA_COPIED: &str = "CaCopied";

/// The result of one pass over the namespaces.
#[derive(Clone, Debug, Default)]
pub(crate) struct Copies {
    /// The namespaces that may have a copy.
    namespaces: Vec<String>,
    /// Whether the pass has included a team.
    has_teams: bool,
    /// The copies that are missing or out of date.
    pub(crate) obstacles: Vec<Obstacle>,
}

/// Whether there are copies to keep or to remove.
pub(crate) fn has_work(observed: &Observed) -> bool {
    !wanted(observed).is_empty() || !recorded(observed).is_empty() || !observed.cluster.spec.teams.is_empty()
}

/// Writes the wanted copies and removes the others. It fails only in a race with another writer.
pub(crate) async fn sync(
    context: &Context,
    observed: &Observed,
    cluster: &ValidatedCluster,
    teams: &[String],
    bundle: &str,
) -> Result<Copies, ReconcileError> {
    let wanted = wanted(observed);
    let recorded = recorded(observed);
    let mut copies = Copies {
        has_teams: !teams.is_empty(),
        ..Copies::default()
    };
    for namespace in &wanted {
        let written = write(context, cluster, namespace, teams.contains(namespace), bundle).await;
        if written.is_ok() || recorded.contains(namespace) {
            copies.namespaces.push(namespace.clone());
        }
        match written {
            Ok(()) => {}
            Err(error) if error.is_race() => return Err(error.into()),
            Err(error) => copies.obstacles.push(explain(&cluster.names, namespace, error)),
        }
    }
    for namespace in teams.iter().filter(|name| !wanted.contains(*name)) {
        // Not even a race ends the reconcile, because a team could cause one each time.
        if let Err(error) = write(context, cluster, namespace, true, bundle).await {
            copies
                .obstacles
                .push(explain_for_team(&cluster.names, namespace, error));
        }
    }
    for namespace in recorded
        .iter()
        .filter(|name| !wanted.contains(*name) && !teams.contains(name))
    {
        if !remove(context, observed, namespace).await {
            copies.namespaces.push(namespace.clone());
        }
    }
    copies.namespaces.truncate(2 * MAX_CA_NAMESPACES);
    Ok(copies)
}

/// Removes the copies of a cluster whose CA is deleted with it. A failure does not hold the deletion up.
pub(crate) async fn remove_all(context: &Context, observed: &Observed) {
    for namespace in recorded(observed) {
        remove(context, observed, namespace).await;
    }
}

/// The value of `status.caNamespaces`. `copies` is `None` if this reconcile has not looked at them.
pub(crate) fn namespaces(observed: &Observed, copies: Option<&Copies>) -> Vec<String> {
    copies.map_or_else(|| recorded(observed).to_vec(), |copies| copies.namespaces.clone())
}

/// The condition CaCopied.
pub(crate) fn finding(observed: &Observed, copies: Option<&Copies>) -> Option<Finding> {
    let has_teams = copies.is_some_and(|copies| copies.has_teams);
    if wanted(observed).is_empty() && !has_teams {
        return None;
    }
    let bundle = observed.names.ca();
    let Some(copies) = copies else {
        let message = format!(
            "ConfigMap {bundle} is not copied while the cluster is paused, or its certificates cannot be written"
        );
        return Some(Finding::unknown(CA_COPIED, Reason::NotChecked, message));
    };
    let messages = Vec::from_iter(copies.obstacles.iter().map(|obstacle| obstacle.message.as_str()));
    let of_teams = if has_teams { " and spec.teams" } else { "" };
    Some(match copies.obstacles.first() {
        Some(first) => Finding::no(CA_COPIED, first.reason, messages.join(". ")),
        None => Finding::yes(
            CA_COPIED,
            Reason::Copied,
            format!("each namespace of spec.tls.caNamespaces{of_teams} has ConfigMap {bundle}"),
        ),
    })
}

/// The cluster's own namespace has the original.
fn wanted(observed: &Observed) -> BTreeSet<String> {
    let named = observed.cluster.spec.tls.ca_namespaces.iter();
    named
        .filter(|name| *name != observed.names.namespace())
        .cloned()
        .collect()
}

fn recorded(observed: &Observed) -> &[String] {
    let status = observed.cluster.status.as_ref();
    status.map_or(&[], |status| &status.ca_namespaces)
}

/// Clusters of the same name in two namespaces must not take each other's copy.
pub(crate) fn is_copy_of(names: &ClusterNames, live: &impl ResourceExt) -> bool {
    live.labels().get(COPIED_FROM_LABEL).map(String::as_str) == Some(names.namespace())
}

async fn write(
    context: &Context,
    cluster: &ValidatedCluster,
    namespace: &str,
    is_team: bool,
    bundle: &str,
) -> Result<(), ApplyError> {
    let desired = Desired::new(&build::ca_copy(cluster, namespace, is_team, bundle))?;
    match find(&context.client, &desired).await? {
        None => create(&context.client, &desired).await.map(drop),
        Some(live) if is_copy_of(&cluster.names, &live) => {
            change(&context.client, &desired, &live).await.map(drop)
        }
        Some(_) => Err(ApplyError::Taken {
            object: desired.label(),
        }),
    }
}

/// Returns whether the namespace can be forgotten. That includes one where the operator has lost its right, because the right ends
/// with a deleted namespace too.
async fn remove(context: &Context, observed: &Observed, namespace: &str) -> bool {
    let api: Api<ConfigMap> = context.api(namespace);
    let name = observed.names.ca();
    let removed = match api.get_opt(&name).await {
        Ok(Some(live)) if is_copy_of(&observed.names, &live) => {
            delete_if_same_uid(&api, &live, PropagationPolicy::Background).await
        }
        other => other.map(drop),
    };
    let Err(error) = removed else { return true };
    let note = format!(
        "ConfigMap {name} in namespace {namespace} is no longer renewed, and was not deleted: {}",
        message(&error)
    );
    context
        .events
        .warning(&observed.cluster, "CaCopyLeft", note)
        .await;
    is_forbidden(&error)
}

/// The operator has the right in every team's namespace, so a refusal comes from a quota or a policy there.
fn explain_for_team(names: &ClusterNames, namespace: &str, error: ApplyError) -> Obstacle {
    if !matches!(error, ApplyError::Api { .. }) {
        return explain(names, namespace, error);
    }
    Obstacle {
        reason: Reason::ApiRefused,
        message: format!("namespace {namespace}: {error}"),
    }
}

fn explain(names: &ClusterNames, namespace: &str, error: ApplyError) -> Obstacle {
    let (reason, advice) = match &error {
        ApplyError::Api { source, .. } if is_not_found(source) => {
            (Reason::NoNamespace, "it does not exist; create it".to_owned())
        }
        ApplyError::Api { source, .. } if is_forbidden(source) => {
            let grant = format!("rbac.caNamespaces.{namespace}={{{}}}", names.cluster());
            (
                Reason::Forbidden,
                format!(
                    "check that it exists, and set the chart's {grant} ({})",
                    message(source)
                ),
            )
        }
        ApplyError::Taken { object } => (
            Reason::NameTaken,
            format!(
                "its {object} is not this cluster's copy; delete it, so that the operator can create the copy"
            ),
        ),
        ApplyError::Api { .. }
        | ApplyError::Terminating { .. }
        | ApplyError::Conflict { .. }
        | ApplyError::Malformed { .. } => {
            let error = ReconcileError::from(error);
            (error.reason(), error.to_string())
        }
    };
    Obstacle {
        reason,
        message: format!("namespace {namespace}: {advice}"),
    }
}
