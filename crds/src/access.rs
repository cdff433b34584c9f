//! Rules that allow clients to use streams. FelixClusters and FelixStreams write them in the same way.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Allows one ServiceAccount, user or group to use streams.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new(
    "(has(self.serviceAccount) ? 1 : 0) + (has(self.user) ? 1 : 0) + (has(self.group) ? 1 : 0) == 1"
).message("access: give each rule exactly one of serviceAccount, user and group"))]
#[x_kube(validation = Rule::new("!has(self.consumerGroups) || 'subscribe' in self.may").message(
    "consumerGroups: limits only the right subscribe; add that to may, or leave this out"
))]
pub struct AccessRule {
    /// `NAMESPACE/NAME` of a ServiceAccount, or `NAMESPACE/*` for all of that namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 317))]
    #[x_kube(validation = Rule::new(
        "self.matches('^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?/([*]|[a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?)$')"
    ).message("serviceAccount: write namespace and name, such as shop/checkout, or shop/* for all of that namespace"))]
    pub service_account: Option<String>,
    /// `ISSUER:USER`, where ISSUER is a name in authentication.issuers of the FelixCluster, or `password` for its users.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    #[x_kube(validation = Rule::new(ISSUER_AND_NAME).message(
        "user: write the name of an issuer, a colon and one user, such as company:ann"
    ))]
    pub user: Option<String>,
    /// `ISSUER:GROUP`, for all users whose tokens name that group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    #[x_kube(validation = Rule::new(ISSUER_AND_NAME).message(
        "group: write the name of an issuer, a colon and one group, such as company:platform"
    ))]
    pub group: Option<String>,
    /// One or more of publish, read, subscribe and manage. Read allows no group and no named subscription, and subscribe includes it. With
    /// manage, Kafka's clients may create topics, and change and delete those. Only the rules of a FelixCluster can have it.
    #[schemars(length(max = 3))]
    #[x_kube(validation = Rule::new("size(self) > 0").message(
        "may: list one or more of publish, read, subscribe and manage; to allow nothing, remove the rule"
    ))]
    pub may: Vec<Right>,
    /// Limits a rule of a FelixCluster to the streams whose names begin with this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    #[x_kube(validation = Rule::new("self.matches('^[-._a-zA-Z0-9]+$')").message(
        "prefix: write the beginning of names without *, such as shop-, or leave it out for all streams"
    ))]
    pub prefix: Option<String>,
    /// Limits subscribe to the groups and named subscriptions with these names. A name may end in `*`, such as `billing-*`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 16),
        inner(length(max = 254), regex(pattern = r"^[-._a-zA-Z0-9]{1,253}[*]?$"))
    )]
    pub consumer_groups: Option<Vec<String>>,
}

/// `company:*` is refused, because it looks like a wildcard and would match nobody.
const ISSUER_AND_NAME: &str =
    r"self.matches(r'^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?:[^\x00-\x1f\x7f-\x9f]+$') && !self.endsWith(':*')";

/// What a rule allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Right {
    /// To write records.
    Publish,
    /// To read records, without a group or a named subscription.
    Read,
    /// To read records, and to use groups and named subscriptions.
    Subscribe,
    /// To create topics through Kafka's protocol, to change and delete those, and to delete records.
    Manage,
}

impl AccessRule {
    /// The name of the issuer whose user or group the rule is for.
    pub fn issuer(&self) -> Option<&str> {
        let (issuer, _) = self.user.as_ref().or(self.group.as_ref())?.split_once(':')?;
        Some(issuer)
    }

    /// Whether the rule's prefix, if it has one, matches this stream.
    pub fn covers(&self, stream: &str) -> bool {
        self.prefix
            .as_ref()
            .is_none_or(|prefix| stream.starts_with(prefix))
    }

    /// Whether the rule gives this right to the ServiceAccount `name` of `namespace`.
    pub fn allows(&self, namespace: &str, name: &str, right: Right) -> bool {
        let account = self
            .service_account
            .as_ref()
            .and_then(|text| text.split_once('/'));
        self.may.contains(&right) && [Some((namespace, name)), Some((namespace, "*"))].contains(&account)
    }
}
