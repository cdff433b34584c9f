//! Finds the access rules of a FelixStream that have no effect, for its status. Pure.

use felix_admin::Stream;
use felix_crds::{AuthenticationSpec, FelixStream, Finding, Reason};

use crate::brokers::convert;

/// Names the first rule for an issuer or user that the cluster lacks. The API server cannot check that, since it sees one object at a
/// time.
pub(super) fn unknown_issuer(stream: &FelixStream, cluster: &AuthenticationSpec) -> Option<String> {
    stream.spec.access.iter().flatten().enumerate().find_map(|(index, rule)| {
        let issuer = rule.issuer()?;
        if cluster.issuers.iter().any(|known| known.name == issuer) {
            return None;
        }
        let (kind, name) = match rule.user.as_deref().and_then(convert::password_user) {
            Some(user) if cluster.users.iter().any(|known| known.name == user) => return None,
            Some(user) => ("user", user),
            None => ("issuer", issuer),
        };
        let field = if rule.user.is_some() { "user" } else { "group" };
        Some(format!(
            "spec.access[{index}].{field}: FelixCluster {} has no {kind} {name}, so this rule allows nobody; the other rules are \
             applied. Correct the name, or add the {kind} to spec.authentication.{kind}s there",
            stream.spec.cluster_ref.name
        ))
    })
}

/// A warning if the stream has access rules but its broker does not check tokens.
pub(super) fn unchecked(stream: &FelixStream, held: &Stream) -> Option<Finding> {
    (stream.spec.access.is_some() && held.spec.access.is_none()).then(|| {
        let message = format!(
            "spec.access has no effect while FelixCluster {} is open: it needs spec.authentication.type Token",
            stream.spec.cluster_ref.name
        );
        Finding::no("AccessChecked", Reason::ClusterOpen, message)
    })
}
