//! Client identities, and the rules that grant them rights. There are no deny rules.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::document::{Invalid, check_count, is_name, is_text};

/// Maximum number of rules in one list.
const MAX_RULES: usize = 64;
/// Maximum length of the name of an object in Kubernetes.
const MAX_NAME_BYTES: usize = 253;
/// Maximum length of a prefix, which is that of the name of a stream.
const MAX_PREFIX_BYTES: usize = 253;
/// Maximum number of names in `consumerGroups`.
const MAX_CONSUMER_GROUPS: usize = 16;
/// About how much memory a rule takes beside its text.
const RULE_BYTES: usize = 160;

/// What a rule can allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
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

/// Allows something to a service account, a user or a group. Exactly one of the three is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Rule {
    /// `NAMESPACE/NAME`, or `NAMESPACE/*` for all of a namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service_account: Option<String>,
    /// `ISSUER:USER`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// `ISSUER:GROUP`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// What they may do.
    pub may: Vec<Right>,
    /// Limits a rule for all streams to those whose names begin with this.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// Limits `subscribe` to the groups and named subscriptions with these names. A name may end in `*`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consumer_groups: Option<Vec<String>>,
}

/// The identity in a token with a valid signature. It is displayed as a rule would name it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity(Who);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Who {
    ServiceAccount {
        namespace: String,
        name: String,
    },
    User {
        issuer: String,
        name: String,
        /// The groups, one on each line, so that they never take more memory than the token. `None` if the token only
        /// says where to find them.
        groups: Option<String>,
    },
}

impl Identity {
    /// Reads the subject of a token from Kubernetes.
    pub(crate) fn service_account(subject: &str) -> Option<Self> {
        let (namespace, name) = subject.strip_prefix("system:serviceaccount:")?.split_once(':')?;
        (is_name(namespace, MAX_NAME_BYTES) && is_name(name, MAX_NAME_BYTES)).then(|| {
            Self(Who::ServiceAccount {
                namespace: namespace.to_owned(),
                name: name.to_owned(),
            })
        })
    }

    /// A user of an identity provider. Groups that no rule could name are left out.
    pub(crate) fn user<'a>(
        issuer: &str,
        name: &str,
        groups: Option<impl Iterator<Item = &'a str>>,
    ) -> Option<Self> {
        is_text(name).then(|| {
            Self(Who::User {
                issuer: issuer.to_owned(),
                name: name.to_owned(),
                groups: groups.map(|groups| {
                    groups
                        .filter(|group| is_text(group))
                        .collect::<Vec<_>>()
                        .join("\n")
                }),
            })
        })
    }

    /// The namespace of a service account; `None` for a user.
    pub fn namespace(&self) -> Option<&str> {
        match &self.0 {
            Who::ServiceAccount { namespace, .. } => Some(namespace),
            Who::User { .. } => None,
        }
    }

    /// Whether the token has `_claim_names` in place of the user's groups, so that no rule for a group can match.
    pub const fn has_groups_elsewhere(&self) -> bool {
        matches!(self.0, Who::User { groups: None, .. })
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Who::ServiceAccount { namespace, name } => write!(out, "{namespace}/{name}"),
            Who::User { issuer, name, .. } => write!(out, "{issuer}:{name}"),
        }
    }
}

impl Rule {
    /// Whether this rule gives somebody a right.
    pub fn allows(&self, who: &Identity, right: Right) -> bool {
        let includes = |own: &Right| *own == right || (*own, right) == (Right::Subscribe, Right::Read);
        self.may.iter().any(includes) && self.names(who)
    }

    /// Whether the rule's `consumerGroups`, if it has them, match this group or named subscription.
    pub fn covers_group(&self, name: &str) -> bool {
        let matches = |own: &String| match own.strip_suffix('*') {
            Some(prefix) => name.starts_with(prefix),
            None => own == name,
        };
        self.consumer_groups
            .as_ref()
            .is_none_or(|names| names.iter().any(matches))
    }

    /// Whether the rule's prefix, if it has one, matches this stream.
    pub fn covers(&self, stream: &str) -> bool {
        self.prefix
            .as_ref()
            .is_none_or(|prefix| stream.starts_with(prefix))
    }

    /// Whether it has a prefix or the right `manage`. Only the rules for all streams can have these.
    pub fn has_prefix_or_manage(&self) -> bool {
        self.prefix.is_some() || self.may.contains(&Right::Manage)
    }

    /// About how many bytes of memory it takes.
    pub fn bytes(&self) -> usize {
        let names = [&self.service_account, &self.user, &self.group, &self.prefix];
        let groups = self.consumer_groups.iter().flatten();
        let group_bytes = groups.map(|name| size_of::<String>() + name.len());
        RULE_BYTES + names.into_iter().flatten().map(String::len).sum::<usize>() + group_bytes.sum::<usize>()
    }

    fn names(&self, who: &Identity) -> bool {
        match &who.0 {
            Who::ServiceAccount { namespace, name } => split(&self.service_account, '/')
                .is_some_and(|(of, account)| of == namespace && (account == "*" || account == name)),
            Who::User { issuer, name, groups } => {
                let groups = groups.as_deref().unwrap_or_default();
                split(&self.user, ':') == Some((issuer, name))
                    || split(&self.group, ':')
                        .is_some_and(|(of, group)| of == issuer && groups.lines().any(|own| own == group))
            }
        }
    }

    /// The field that names an issuer, and that issuer.
    pub(crate) fn issuer(&self) -> Option<(&'static str, &str)> {
        [("user", &self.user), ("group", &self.group)]
            .into_iter()
            .find_map(|(field, name)| Some((field, split(name, ':')?.0)))
    }

    fn check(&self, path: &str) -> Result<(), Invalid> {
        let is_account = |(namespace, name)| {
            is_name(namespace, MAX_NAME_BYTES) && (name == "*" || is_name(name, MAX_NAME_BYTES))
        };
        // `company:*` looks like a wildcard, but would match nobody.
        let is_of_issuer = |(issuer, name)| is_name(issuer, MAX_NAME_BYTES) && is_text(name) && name != "*";
        let (field, is_good, form) = match (&self.service_account, &self.user, &self.group) {
            (Some(_), None, None) => (
                "serviceAccount",
                split(&self.service_account, '/').is_some_and(is_account),
                "NAMESPACE/NAME or NAMESPACE/*, such as shop/checkout",
            ),
            (None, Some(_), None) => (
                "user",
                split(&self.user, ':').is_some_and(is_of_issuer),
                "ISSUER:USER for one user, such as company:ann",
            ),
            (None, None, Some(_)) => (
                "group",
                split(&self.group, ':').is_some_and(is_of_issuer),
                "ISSUER:GROUP for one group, such as company:platform",
            ),
            _ => {
                return Err(Invalid::new(
                    path,
                    "must have exactly one of serviceAccount, user and group",
                ));
            }
        };
        if !is_good {
            return Err(Invalid::new(format!("{path}.{field}"), format!("must be {form}")));
        }
        if !(1..=3).contains(&self.may.len()) {
            return Err(Invalid::new(
                format!("{path}.may"),
                "must list one to three of publish, read, subscribe and manage; subscribe includes read",
            ));
        }
        if !self.prefix.as_deref().is_none_or(is_prefix) {
            let message = format!(
                "must be the beginning of names, such as shop-: 1 to {MAX_PREFIX_BYTES} letters, digits, dots, hyphens and underscores, without *; leave it out for all streams"
            );
            return Err(Invalid::new(format!("{path}.prefix"), message));
        }
        self.check_consumer_groups(&format!("{path}.consumerGroups"))
    }

    fn check_consumer_groups(&self, field: &str) -> Result<(), Invalid> {
        let Some(names) = &self.consumer_groups else {
            return Ok(());
        };
        if !self.may.contains(&Right::Subscribe) {
            let message = "limits only the right subscribe; add that to may, or leave this out";
            return Err(Invalid::new(field, message));
        }
        let is_good = |name: &String| is_prefix(name.strip_suffix('*').unwrap_or(name));
        if !(1..=MAX_CONSUMER_GROUPS).contains(&names.len()) || !names.iter().all(is_good) {
            let message = format!(
                "must list 1 to {MAX_CONSUMER_GROUPS} names such as payers or billing-*, of letters, digits, dots, hyphens and underscores; leave it out for all groups"
            );
            return Err(Invalid::new(field, message));
        }
        Ok(())
    }
}

fn is_prefix(prefix: &str) -> bool {
    let is_of_name = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    (1..=MAX_PREFIX_BYTES).contains(&prefix.len()) && prefix.bytes().all(is_of_name)
}

fn split(name: &Option<String>, at: char) -> Option<(&str, &str)> {
    name.as_ref()?.split_once(at)
}

/// Checks the rules of one stream, which are at `path`.
///
/// # Errors
/// The first field that is invalid.
pub fn check_stream_rules(path: &str, rules: &[Rule]) -> Result<(), Invalid> {
    check_rules(path, rules)?;
    let Some(index) = rules.iter().position(Rule::has_prefix_or_manage) else {
        return Ok(());
    };
    let message = "the rule of one stream has no prefix and no right manage; move it to the access of the cluster's authentication";
    Err(Invalid::new(format!("{path}[{index}]"), message))
}

/// Checks the list of rules at `path`. It does not check that the issuers which they name exist.
///
/// # Errors
/// The first field that is invalid.
pub fn check_rules(path: &str, rules: &[Rule]) -> Result<(), Invalid> {
    check_count(path, rules.len(), MAX_RULES)?;
    rules
        .iter()
        .enumerate()
        .try_for_each(|(index, rule)| rule.check(&format!("{path}[{index}]")))
}
