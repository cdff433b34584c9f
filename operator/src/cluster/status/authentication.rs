//! Computes `status.authentication` and the condition AuthenticationApplied. Pure.

use felix_admin::Mode;
use felix_crds::{AuthenticationKind, AuthenticationStatus, ConditionStatus, Finding, Reason};

use super::{ClusterState, READY};
use crate::{
    cluster::{
        admin::authentication::{Applied, MAX_CA_BYTES, NoPassword, Trouble},
        observed::Observed,
        validated::ValidatedCluster,
    },
    k8s::names::ClusterNames,
};

/// Whether the brokers have the keys and rules of the spec. A cluster without authentication lacks this condition.
pub(crate) const AUTHENTICATION_APPLIED: &str = "AuthenticationApplied";

/// The brokers' authentication mode. While none responds, the last known mode stays, because they keep it over a restart.
pub(super) fn column(
    observed: &Observed,
    cluster: &ValidatedCluster,
    state: &ClusterState,
) -> Option<AuthenticationStatus> {
    let Some(applied) = &state.outcomes.authentication else {
        let known = observed
            .cluster
            .status
            .as_ref()
            .and_then(|status| status.authentication);
        let open = cluster.authentication.kind == AuthenticationKind::None;
        return known.or_else(|| open.then_some(AuthenticationStatus::Open));
    };
    Some(match applied.mode {
        Mode::None => AuthenticationStatus::Open,
        // A mode of a newer broker counts as one that rejects nobody.
        Mode::Audit | Mode::Unknown => AuthenticationStatus::Audit,
        Mode::Token => AuthenticationStatus::Token,
    })
}

/// The condition AuthenticationApplied.
pub(super) fn finding(
    observed: &Observed,
    cluster: &ValidatedCluster,
    state: &ClusterState,
) -> Option<Finding> {
    let is_open = column(observed, cluster, state) == Some(AuthenticationStatus::Open);
    if is_open && cluster.authentication.kind == AuthenticationKind::None {
        return None;
    }
    Some(match (&state.outcomes.authentication, &state.reports.failure) {
        (
            Some(Applied {
                trouble: Some(trouble),
                ..
            }),
            _,
        ) => {
            let (reason, message) = explain(trouble, &cluster.names);
            Finding::no(AUTHENTICATION_APPLIED, reason, message)
        }
        (Some(_), _) => {
            let message = format!(
                "the broker has its keys and rules; client pods need a token with the audience {}",
                cluster.names.audience()
            );
            Finding::yes(AUTHENTICATION_APPLIED, Reason::Applied, message)
        }
        (None, Some(failure)) => {
            let message = format!("the broker gets no new keys or rules: {failure}");
            Finding::unknown(AUTHENTICATION_APPLIED, Reason::NoAnswer, message)
        }
        (None, None) => Finding::unknown(
            AUTHENTICATION_APPLIED,
            Reason::NoBroker,
            "no broker serves at present",
        ),
    })
}

/// A cluster is ready only once its broker has confirmed the rules, so that a user can wait for a revocation. Brokers that await the
/// approval of their restart for the type None already admit everybody.
pub(super) fn readiness(
    ready: Finding,
    applied: Option<&Finding>,
    state: &ClusterState,
    awaits_approval: bool,
) -> Finding {
    let trouble = state
        .outcomes
        .authentication
        .as_ref()
        .and_then(|applied| applied.trouble.as_ref());
    let is_harmless = match trouble {
        Some(Trouble::KeysUnreadable { refuses_all_pods, .. }) => !refuses_all_pods,
        Some(Trouble::AwaitsRestart) => awaits_approval,
        _ => false,
    };
    let holds = |finding: &Finding| finding.status == ConditionStatus::True;
    match applied {
        Some(applied) if holds(&ready) && !holds(applied) && !is_harmless => {
            Finding::no(READY, applied.reason, &applied.message)
        }
        _ => ready,
    }
}

fn explain(trouble: &Trouble, names: &ClusterNames) -> (Reason, String) {
    match trouble {
        Trouble::Paused => (
            Reason::Paused,
            "the broker's keys or rules are out of date: set spec.paused to false".to_owned(),
        ),
        Trouble::StillExposed => (
            Reason::StillExposed,
            format!(
                "the broker asks for tokens until Service {} is gone; its events or the operator's log say why it stays",
                names.external_service()
            ),
        ),
        Trouble::AwaitsRestart => (
            Reason::Restarting,
            "the brokers have the type Audit, which admits everybody too, and get the type None with their restart".to_owned(),
        ),
        Trouble::KeysUnreadable { failure, refuses_all_pods } => {
            let effect = if *refuses_all_pods { "no pod can authenticate" } else { "the broker gets no new keys" };
            let message = format!(
                "the API server's signing keys cannot be read, so {effect}: {failure}. The operator's ServiceAccount needs the \
                 ClusterRole system:service-account-issuer-discovery, and the API server an HTTPS address as --service-account-issuer"
            );
            (Reason::KeysUnreadable, message)
        }
        Trouble::CaMissing { index, config_map } => (
            Reason::CaMissing,
            format!(
                "spec.authentication.issuers[{index}].caConfigMap: create a ConfigMap {config_map} in this namespace whose key \
                 ca.crt holds certificates in PEM, at most {MAX_CA_BYTES} bytes. Until then the issuer keeps its former CA, or is \
                 left out"
            ),
        ),
        Trouble::NoPassword { index, why } => {
            let (reason, message) = explain_password(why);
            (reason, format!("spec.authentication.users[{index}].passwordSecret: {message}"))
        }
        Trouble::Refused(why) => (
            Reason::RulesRefused,
            format!("the brokers keep their former keys, users and rules, because they refuse spec.authentication: {why}"),
        ),
        Trouble::Failed(error) => (Reason::NotApplied, format!("spec.authentication was not applied: {error}")),
    }
}

fn explain_password(why: &NoPassword) -> (Reason, String) {
    match why {
        NoPassword::Missing { secret, key } => (
            Reason::PasswordMissing,
            format!(
                "create a Secret {secret} in this namespace with the key {key}. Until then the user is refused"
            ),
        ),
        NoPassword::Invalid(why) => (
            Reason::PasswordInvalid,
            format!("{why}. Until then the user is refused"),
        ),
        NoPassword::Unreadable(why) => (
            Reason::PasswordUnreadable,
            format!("the user keeps its former password, if it has one: {why}"),
        ),
    }
}
