//! What a broker is told about tokens and rules, in the form of its admin API. Pure.
//!
//! Keys or a CA that cannot be read never hold up the document, because it may take a right away.

use std::collections::BTreeMap;

use felix_crds::{AccessRule, AuthenticationSpec, IssuerSpec};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{broker_api::Mode, k8s::signing_keys::Signer};

/// Whom a broker lets in.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Document {
    #[serde(rename = "type")]
    pub(super) mode: Mode,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    access: Vec<AccessRule>,
    #[serde(skip_serializing_if = "Option::is_none")]
    kubernetes: Option<Kubernetes>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    issuers: Vec<Issuer>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Kubernetes {
    issuer: String,
    audience: String,
    #[serde(default)]
    keys: Vec<Value>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Issuer {
    name: String,
    url: String,
    audience: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    user_claim: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    groups_claim: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ca_pem: Option<String>,
}

/// The body of a request or an answer.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Body {
    pub(super) spec: Document,
    /// Rules by the name of their stream, which the broker sets in the same change.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) streams: BTreeMap<String, Vec<AccessRule>>,
}

/// What a document is made from, beside the spec.
pub(super) struct Sources {
    /// The audience of ServiceAccount tokens.
    pub(super) audience: String,
    /// The API server's keys, if they were ever read.
    pub(super) signer: Option<Signer>,
    /// The CAs that could be read, by the name of their ConfigMap.
    pub(super) cas: BTreeMap<String, String>,
}

impl Document {
    /// The document for `audit` or `token`. What is missing in `sources` stays as the broker has it in `held`.
    pub(super) fn new(mode: Mode, spec: &AuthenticationSpec, sources: Sources, held: &Self) -> Self {
        let issuers = spec.issuers.iter();
        let issuers: Vec<Issuer> = issuers.filter_map(|spec| issuer(spec, &sources, held)).collect();
        let is_known = |name: &str| issuers.iter().any(|issuer| issuer.name == name);
        let mut access = spec.access.clone();
        access.retain(|rule| rule.issuer().is_none_or(is_known));
        let kubernetes = sources.signer.map(|Signer { issuer, keys }| Kubernetes {
            issuer,
            audience: sources.audience,
            keys,
        });
        Self {
            mode,
            access,
            kubernetes: kubernetes.or_else(|| held.kubernetes.clone()),
            issuers,
        }
    }

    /// Whether every pod is refused, because there are no keys to check its token with.
    pub(super) fn refuses_all_pods(&self) -> bool {
        self.mode == Mode::Token && self.kubernetes.is_none()
    }
}

/// An issuer whose own CA is not known is left out: the broker would trust the public CAs instead.
fn issuer(spec: &IssuerSpec, sources: &Sources, held: &Document) -> Option<Issuer> {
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
