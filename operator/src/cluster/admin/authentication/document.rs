//! Builds the authentication settings that a broker gets through its admin API. Pure.
//!
//! Unreadable keys or CAs never delay the settings, because those may revoke a permission.

use std::collections::BTreeMap;

use felix_admin::{Authentication, Issuer, Kubernetes, Mode, User};
use felix_crds::{AccessRule, AuthenticationSpec, IssuerSpec};

use crate::{brokers::convert, k8s::signing_keys::Signer};

/// The inputs apart from the spec.
pub(super) struct Sources {
    /// The audience of ServiceAccount tokens.
    pub(super) audience: String,
    /// The API server's keys, if they were ever read.
    pub(super) signer: Option<Signer>,
    /// The CAs that could be read, by the name of their ConfigMap.
    pub(super) cas: BTreeMap<String, String>,
    /// The users whose password is known.
    pub(super) users: Vec<User>,
}

/// The settings for the mode `audit` or `token`. What `sources` lacks is kept from `held`, the broker's current settings.
pub(super) fn document(
    mode: Mode,
    spec: &AuthenticationSpec,
    sources: Sources,
    held: &Authentication,
) -> Authentication {
    let issuers = spec.issuers.iter();
    let issuers: Vec<Issuer> = issuers.filter_map(|spec| issuer(spec, &sources, held)).collect();
    let is_known = |name: &str| issuers.iter().any(|issuer| issuer.name == name);
    let is_user = |rule: &AccessRule| {
        let name = rule.user.as_deref().and_then(convert::password_user);
        sources.users.iter().any(|user| Some(user.name.as_str()) == name)
    };
    let mut access = spec.access.clone();
    access.retain(|rule| rule.issuer().is_none_or(is_known) || is_user(rule));
    let kubernetes = sources.signer.map(|Signer { issuer, keys }| Kubernetes {
        issuer,
        audience: sources.audience,
        keys,
    });
    Authentication {
        mode,
        access: convert::rules(access),
        kubernetes: kubernetes.or_else(|| held.kubernetes.clone()),
        issuers,
        users: sources.users,
    }
}

/// Whether every pod is refused, because there are no keys to check its token with.
pub(super) fn refuses_all_pods(document: &Authentication) -> bool {
    document.mode == Mode::Token && document.kubernetes.is_none()
}

/// An issuer whose own CA is not known is left out: the broker would trust the public CAs instead.
fn issuer(spec: &IssuerSpec, sources: &Sources, held: &Authentication) -> Option<Issuer> {
    let held_ca = || {
        held.issuers
            .iter()
            .find(|held| held.name == spec.name && held.url == spec.url)?
            .ca_pem
            .as_ref()
    };
    let ca_pem = match &spec.ca_config_map {
        Some(name) => Some(sources.cas.get(name).or_else(held_ca)?.clone()),
        None => None,
    };
    Some(Issuer {
        name: spec.name.clone(),
        url: spec.url.clone(),
        audience: spec.audience.clone(),
        user_claim: spec.user_claim.clone(),
        groups_claim: spec.groups_claim.clone(),
        ca_pem,
    })
}
