//! Gives the brokers `spec.limits`, and computes the condition LimitsApplied.

use felix_admin::{Limits, PutLimits};
use felix_crds::{AuthenticationKind, FelixClusterSpec, Finding, Reason};

use crate::{
    brokers::{api::BrokerApiError, convert},
    cluster::state::ClusterState,
};

const LIMITS_APPLIED: &str = "LimitsApplied";

/// The limits to send, if the brokers have others.
pub(crate) fn due(spec: &FelixClusterSpec, state: &ClusterState) -> Option<Limits> {
    let wanted = convert::limits(spec.limits);
    let held = state.reports.reached.as_ref()?.limits;
    (wanted != held && !spec.paused).then_some(wanted)
}

/// Sends the limits, and records the response in `state`.
pub(crate) async fn put(spec: Limits, state: &mut ClusterState) {
    let Some(broker) = &mut state.reports.reached else {
        return;
    };
    let request = PutLimits {
        catalogue_version: None,
        spec,
    };
    match broker.api.put_limits(&request).await {
        Ok(response) => broker.limits = response.spec,
        // The host is left out, so that the status stays the same whichever broker is asked.
        Err(BrokerApiError::Rejected { body, .. }) => state.outcomes.limits_refusal = Some(body.message),
        Err(error) => state.outcomes.limits_refusal = Some(error.to_string()),
    }
}

/// `None` while neither the spec nor the brokers have a limit.
pub(crate) fn finding(spec: &FelixClusterSpec, state: &ClusterState) -> Option<Finding> {
    let wanted = convert::limits(spec.limits);
    let held = state.reports.reached.as_ref().map(|broker| broker.limits);
    if wanted == Limits::default() && held.unwrap_or_default() == wanted {
        return None;
    }
    let no = |reason, message: &str| Finding::no(LIMITS_APPLIED, reason, message);
    let has_identities = spec.authentication.kind == AuthenticationKind::Token;
    Some(match (held, &state.outcomes.limits_refusal) {
        (None, _) => Finding::unknown(LIMITS_APPLIED, Reason::NoAnswer, "no broker responds at present"),
        (Some(_), Some(refusal)) => no(
            Reason::Refused,
            &format!("the brokers have refused spec.limits: {refusal}"),
        ),
        (Some(held), None) if held != wanted => no(
            Reason::Paused,
            "the brokers get spec.limits once spec.paused is false",
        ),
        (Some(_), None) if wanted.connections_per_identity.is_some() && !has_identities => no(
            Reason::NoIdentities,
            "limits.connectionsPerIdentity has no effect while clients need no token: set authentication.type to Token",
        ),
        (Some(_), None) => Finding::yes(LIMITS_APPLIED, Reason::Applied, "the brokers apply spec.limits"),
    })
}
