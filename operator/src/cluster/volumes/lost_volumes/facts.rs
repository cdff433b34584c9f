//! What Kubernetes and the brokers say about each broker's volume, and the rule for when a volume is pinned to a node. Pure.

use std::collections::BTreeMap;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::{NodeSelectorTerm, PersistentVolume, PersistentVolumeClaim};

use crate::k8s::nodes::HOST_NAME_LABEL;

/// Maximum length of a label's value.
const MAX_HOST_BYTES: usize = 63;

/// Empty unless the spec asks for lost volumes to be replaced.
#[derive(Clone, Debug, Default)]
pub(crate) struct VolumeFacts {
    /// Where the volumes are, by the ordinal of their pod.
    pub(super) locations: BTreeMap<i32, Location>,
    /// Whether the cluster can do without a member that is down, by its broker ID.
    pub(super) consents: BTreeMap<String, Consent>,
    /// Whether a pod that gets a new claim has somewhere to go.
    pub(super) vacancy: Vacancy,
    /// When the Nodes were read.
    pub(super) read_at: Timestamp,
}

/// Where the volume of one claim is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Location {
    /// The claim is missing, unbound, or being deleted.
    NoVolume,
    /// The volume is not pinned to one host name, or its object is gone.
    NotPinned,
    /// Its node exists.
    Node,
    /// A Node with this host name exists, but was created after the claim. It may be another machine.
    NewerNode(String),
    /// The API server says that no Node has this host name.
    MissingNode(String),
    /// The operator may not read the volume or its Node.
    Forbidden,
    /// A request has failed with this message.
    Unknown(String),
}

/// Whether there is a node and a volume for a pod with a new claim.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Vacancy {
    /// A free volume is on a node that takes the pod, or the StorageClass makes volumes on demand.
    Found,
    /// There is none, or no pod needs one.
    #[default]
    Absent,
    /// The operator may not read what it takes to know that.
    Forbidden,
    /// A request has failed with this message.
    Unknown(String),
}

/// Whether the catalogue and each quorum shard have a majority that has caught up, without a certain member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Consent {
    Given,
    /// They do not, or the request has failed.
    Refused(String),
}

/// The only host name from which a volume can be used, provided that it is bound to this very claim.
pub(crate) fn pinned_host<'a>(
    volume: &'a PersistentVolume,
    claim: &PersistentVolumeClaim,
) -> Option<&'a str> {
    let spec = volume.spec.as_ref()?;
    if spec.claim_ref.as_ref()?.uid.as_ref()? != claim.metadata.uid.as_ref()? {
        return None;
    }
    // A node has to match only one of the terms, so each must name the same host.
    let terms = &spec
        .node_affinity
        .as_ref()?
        .required
        .as_ref()?
        .node_selector_terms;
    let host = host_of(terms.first()?)?;
    let is_pinned = terms.iter().all(|term| host_of(term) == Some(host));
    (is_pinned && (1..=MAX_HOST_BYTES).contains(&host.len())).then_some(host)
}

fn host_of(term: &NodeSelectorTerm) -> Option<&str> {
    let mut expressions = term.match_expressions.iter().flatten();
    expressions.find_map(|expression| match expression.values.as_deref()? {
        [host] if expression.key == HOST_NAME_LABEL && expression.operator == "In" => Some(host.as_str()),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn host(terms: &[&[&Value]], bound_to: &str) -> Option<String> {
        let terms = Vec::from_iter(terms.iter().map(|all| json!({ "matchExpressions": all })));
        let affinity = json!({ "required": { "nodeSelectorTerms": terms } });
        let volume = json!({ "spec": { "claimRef": { "uid": bound_to }, "nodeAffinity": affinity } });
        let claim = serde_json::from_value(json!({ "metadata": { "uid": "ours" } })).unwrap();
        pinned_host(&serde_json::from_value(volume).unwrap(), &claim).map(str::to_owned)
    }

    #[test]
    fn a_volume_is_pinned_only_if_every_term_names_the_same_single_host() {
        let rule =
            |key, operator, values: &[&str]| json!({ "key": key, "operator": operator, "values": values });
        let a = rule(HOST_NAME_LABEL, "In", &["a"]);
        let b = rule(HOST_NAME_LABEL, "In", &["b"]);
        let zone = rule("topology.kubernetes.io/zone", "In", &["a"]);
        let pinned: [&[&[&Value]]; 3] = [&[&[&a]], &[&[&zone, &a]], &[&[&a], &[&a, &zone]]];
        for terms in pinned {
            assert_eq!(host(terms, "ours").as_deref(), Some("a"), "{terms:?}");
            assert_eq!(host(terms, "another claim"), None, "{terms:?}");
        }
        let not_pinned: [&[&[&Value]]; 8] = [
            &[],
            &[&[]],
            &[&[&zone]],
            &[&[&a], &[&b]],
            &[&[&a], &[&zone]],
            &[&[&rule(HOST_NAME_LABEL, "In", &["a", "b"])]],
            &[&[&rule(HOST_NAME_LABEL, "NotIn", &["a"])]],
            &[&[&rule(HOST_NAME_LABEL, "In", &[""])]],
        ];
        for terms in not_pinned {
            assert_eq!(host(terms, "ours"), None, "{terms:?}");
        }
    }
}
