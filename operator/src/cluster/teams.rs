//! Gives the brokers the teams that `spec.teams` selects, and computes `status.teams` and the condition TeamsApplied.

pub(super) mod collector;
pub(super) mod groups;
mod losses;

use std::collections::BTreeMap;

use felix_admin::{KAFKA_OWNER, PutTeams, Stream, Team, Teams, TeamsResponse};
use felix_crds::{FelixCluster, Finding, MAX_OTHER_STREAMS, MAX_TEAMS, Reason, TeamSpec, TeamStatus};
use k8s_openapi::api::core::v1::Namespace;
use kube::{Api, ResourceExt, api::ListParams};

use super::{state::ClusterState, validated::ValidatedCluster};
use crate::{
    brokers::{api::BrokerApiError, convert},
    k8s::api_error::message,
    runtime::context::Context,
};

/// Whether the brokers have the teams of the spec.
pub(crate) const TEAMS_APPLIED: &str = "TeamsApplied";

/// The result of one pass.
#[derive(Clone, Debug, Default)]
pub(crate) struct TeamsState {
    /// What the brokers have now, if one has responded.
    pub(crate) held: Option<TeamsResponse>,
    /// The teams' namespaces, without those that are being deleted.
    pub(crate) namespaces: Vec<String>,
    /// The condition TeamsApplied.
    pub(crate) finding: Option<Finding>,
}

/// The entry of `spec.teams` that makes a namespace a team. A namespace stays a team while it is being deleted, so that its
/// FelixStreams can delete their streams.
pub(crate) fn consent<'a>(cluster: &'a FelixCluster, namespace: &Namespace) -> Option<&'a TeamSpec> {
    if namespace.metadata.name == cluster.metadata.namespace {
        return None;
    }
    let mut entries = cluster.spec.teams.iter();
    entries.find(|entry| entry.namespace_selector.matches(namespace.labels()))
}

/// Whether the brokers should have teams, or may still have some. The streams tell after the FelixCluster was created again.
pub(crate) fn has_work(object: &FelixCluster, state: &ClusterState) -> bool {
    !object.spec.teams.is_empty()
        || !recorded(object).is_empty()
        || streams(state).any(|stream| stream.spec.team.is_some())
}

/// Makes the brokers' teams match the spec. Without a complete list of the namespaces, it changes nothing.
pub(crate) async fn sync(
    context: &Context,
    object: &FelixCluster,
    cluster: &ValidatedCluster,
    state: &ClusterState,
) -> TeamsState {
    let mut result = TeamsState::default();
    result.finding = match push(context, object, cluster, state, &mut result).await {
        Ok(()) if object.spec.teams.is_empty() => None,
        Ok(()) => Some(Finding::yes(
            TEAMS_APPLIED,
            Reason::Applied,
            "the brokers know each namespace that spec.teams selects; status.teams lists them",
        )),
        Err(finding) => Some(finding),
    };
    result
}

async fn push(
    context: &Context,
    object: &FelixCluster,
    cluster: &ValidatedCluster,
    state: &ClusterState,
    result: &mut TeamsState,
) -> Result<(), Finding> {
    let namespaces = list_namespaces(context, object).await?;
    let (teams, left_out) = select(object, &namespaces);
    let active = namespaces
        .iter()
        .filter(|namespace| namespace.metadata.deletion_timestamp.is_none());
    result.namespaces = active
        .map(ResourceExt::name_any)
        .filter(|name| teams.contains_key(name))
        .collect();
    check_ranges(object)?;
    let spec = Teams {
        volume_bytes: (!teams.is_empty()).then(|| state.smallest_volume(cluster)),
        teams,
    };
    let broker = &state.reports.reached.as_ref().ok_or_else(no_answer)?.api;
    let held = result.held.insert(broker.teams().await.map_err(explain)?);
    if held.spec != spec {
        if object.spec.paused {
            return Err(Finding::no(
                TEAMS_APPLIED,
                Reason::Paused,
                "the brokers get spec.teams once spec.paused is false",
            ));
        }
        tracing::info!(
            cluster = cluster.names.cluster(),
            teams = spec.teams.len(),
            "sending the teams to the brokers"
        );
        let request = PutTeams {
            catalogue_version: None,
            spec,
        };
        *held = broker.put_teams(&request).await.map_err(explain)?;
    }
    if let Some(name) = left_out {
        let message = format!(
            "spec.teams selects more than {MAX_TEAMS} namespaces, so some are no teams, such as {name}: narrow the selectors"
        );
        return Err(Finding::no(TEAMS_APPLIED, Reason::TooManyTeams, message));
    }
    Ok(())
}

fn check_ranges(object: &FelixCluster) -> Result<(), Finding> {
    for (index, team) in object.spec.teams.iter().enumerate() {
        if let Err(problem) = team.check_ranges() {
            let message = format!("spec.teams[{index}].{problem}. Until then, the teams stay as they are");
            return Err(Finding::no(TEAMS_APPLIED, Reason::TeamsRefused, message));
        }
    }
    Ok(())
}

async fn list_namespaces(context: &Context, object: &FelixCluster) -> Result<Vec<Namespace>, Finding> {
    if object.spec.teams.is_empty() {
        return Ok(Vec::new());
    }
    let name = object.name_any();
    if !context.allows_teams(&name) {
        let message = format!(
            "the operator has no rights in the teams' namespaces: add {name} to teams.clusters of the chart. Without Helm, apply \
             charts/plain/teams.yaml with that name in place of demo, and restart the operator"
        );
        return Err(Finding::no(TEAMS_APPLIED, Reason::TeamsNotEnabled, message));
    }
    let api: Api<Namespace> = Api::all(context.client.clone());
    let listed = api.list(&ListParams::default()).await;
    listed.map(|list| list.items).map_err(|error| {
        let message = format!(
            "the teams stay as they are, because the namespaces cannot be listed: {}",
            message(&error)
        );
        Finding::no(TEAMS_APPLIED, Reason::ApiRefused, message)
    })
}

/// The teams, and the first namespace beyond their maximum number. A new namespace never displaces a team.
fn select(object: &FelixCluster, namespaces: &[Namespace]) -> (BTreeMap<String, Team>, Option<String>) {
    let team =
        |namespace: &Namespace| Some((namespace.name_any(), convert::team(consent(object, namespace)?)));
    let mut selected: Vec<_> = namespaces.iter().filter_map(team).collect();
    selected.sort_by_cached_key(|(name, _)| recorded(object).iter().all(|known| known.name != *name));
    let left_out = selected.get(MAX_TEAMS).map(|(name, _)| name.clone());
    (selected.into_iter().take(MAX_TEAMS).collect(), left_out)
}

/// The host is left out, so that the status stays the same whichever broker is asked.
fn explain(error: BrokerApiError) -> Finding {
    let BrokerApiError::Rejected { body, .. } = error else {
        return no_answer();
    };
    Finding::no(
        TEAMS_APPLIED,
        Reason::TeamsRefused,
        format!("the brokers have refused spec.teams: {}", body.message),
    )
}

fn no_answer() -> Finding {
    Finding::unknown(TEAMS_APPLIED, Reason::NoAnswer, "no broker responds at present")
}

/// The value of `status.teams`. It stays while no broker responds.
pub(crate) fn status(object: &FelixCluster, state: &ClusterState) -> Vec<TeamStatus> {
    let Some(held) = &state.outcomes.teams.held else {
        return recorded(object).to_vec();
    };
    let describe = |(name, team): (&String, &Team)| {
        let others = streams(state)
            .filter(|stream| stream.spec.team.as_ref() == Some(name))
            .filter(|stream| matches!(stream.owner.as_deref(), None | Some(KAFKA_OWNER)));
        TeamStatus {
            name: name.clone(),
            budget: convert::amounts(team.budget),
            used: convert::amounts(held.charged.get(name).copied().unwrap_or_default()),
            other_streams: others
                .take(MAX_OTHER_STREAMS)
                .map(|stream| stream.name.clone())
                .collect(),
        }
    };
    held.spec.teams.iter().take(MAX_TEAMS).map(describe).collect()
}

fn recorded(object: &FelixCluster) -> &[TeamStatus] {
    object.status.as_ref().map_or(&[], |status| &status.teams)
}

fn streams(state: &ClusterState) -> impl Iterator<Item = &Stream> {
    state.reports.streams.iter().flat_map(|list| &list.streams)
}
