//! The records of which namespaces use the names of groups and named subscriptions that no team's prefix protects.
//!
//! While a cluster has teams, a name belongs to the namespace that uses it first. Felix does not know who used a name that is older than
//! these records. So only a team that could already use it may be its first user, and all its running consumers are recorded.

mod copies;
mod readers;
mod refusals;

use std::collections::{BTreeMap, BTreeSet};

use felix_access::{Identity, Invalid};
use serde::{Deserialize, Serialize};

use super::{
    Catalogue, ChangeError, StreamEntry, is_default,
    teams::{KAFKA_GROUP_PREFIX, check_namespace, prefix_of_group},
};
pub use refusals::{NameRefusal, NameUse};

/// Maximum number of recorded names in a cluster. The document is cloned for each change.
const MAX_NAMES: usize = 20_000;
/// Maximum number of them that one team may have, so that it leaves room for the others.
const MAX_NAMES_OF_TEAM: usize = 500;
/// A namespace loses its unused names on a stream when it has this many. The groups of memory streams end without a deletion.
const MAX_UNUSED_NAMES: usize = 50;
/// Stands for the clients that are no service accounts. No namespace has such a name.
pub const WITHOUT_NAMESPACE: &str = "(users)";
/// The name of the one group of a stream's responders. Nobody can choose another one.
const RESPONDERS: &str = "responders";

/// The recorded names of one stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct GroupNames {
    /// By name. A group of Kafka's clients is written `kafka:ID`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    names: BTreeMap<String, NameUsers>,
    /// The namespaces that could subscribe before a rule admitted a further one. `None` until that happens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    earlier_readers: Option<BTreeSet<String>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct NameUsers {
    namespaces: BTreeSet<String>,
    /// The name was in use before it was recorded. So its running consumers go on, and it keeps out neither the stream's own team nor
    /// a client without a team.
    #[serde(default, skip_serializing_if = "is_default")]
    is_old: bool,
    /// Its named subscription was deleted once. A reset does that, and then opens the name from the cluster's own namespace.
    #[serde(default, skip_serializing_if = "is_default")]
    was_deleted: bool,
}

impl NameUsers {
    /// A declaration has created its group, and no client has used that yet.
    fn is_unused(&self) -> bool {
        self.namespaces.is_empty() && !self.is_old
    }
}

/// A name that a team shares with another namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SharedName<'a> {
    /// The stream that has the name.
    pub stream: &'a str,
    /// The name of the group or the named subscription.
    pub name: &'a str,
    /// All namespaces that have used it.
    pub namespaces: &'a BTreeSet<String>,
}

impl Catalogue {
    /// Whether the client's namespace has yet to be recorded as a user of this name.
    pub fn lacks_name_user(&self, who: &Identity, stream: &str, name: &str) -> bool {
        let Some(entry) = self.entry_that_records_user(who, stream, name) else {
            return false;
        };
        let users = entry.group_names.names.get(name);
        users.is_none_or(|users| !users.namespaces.contains(user_of(who)))
    }

    /// Records the client's namespace as a user of a name, unless it is refused or there is no room.
    pub fn record_name_user(&mut self, who: &Identity, stream: &str, name: &str, kind: NameUse) {
        let users = self.name_users(stream, name);
        // A reset only opens the subscription for a moment, and shares nothing with its team.
        let may_be_reset =
            users.is_some_and(|users| users.was_deleted) && self.team_of(who).is_none() && !kind.is_running();
        if !may_be_reset
            && self.lacks_name_user(who, stream, name)
            && self.first_use_refusal(who, stream, name, kind).is_none()
        {
            self.add_name(stream, name, Some(user_of(who)), kind != NameUse::New);
        }
    }

    /// Records that a client uses a group of Kafka's clients beside the `other` namespace.
    pub fn record_shared_name(&mut self, who: &Identity, stream: &str, name: &str, other: &str) {
        // The earlier user must not get back a name that has since been reserved.
        if !self.has_name_users(stream, name) {
            self.add_name(stream, name, Some(other), true);
        }
        self.add_name(stream, name, Some(user_of(who)), true);
    }

    /// Makes a namespace the only user of a name.
    ///
    /// # Errors
    /// See [`ChangeError`]; the document is then unchanged.
    pub fn reserve_name(&mut self, stream: &str, name: &str, namespace: &str) -> Result<(), ChangeError> {
        check_namespace("namespace", namespace)?;
        if !self.streams.contains_key(stream) {
            return Err(ChangeError::NotFound);
        }
        if self.teams.teams.is_empty() {
            let message = "would have no effect, since the cluster has no teams; add them first";
            return Err(Invalid::new("namespace", message).into());
        }
        if self.entry_that_records(stream, name).is_none() {
            let message =
                "belongs to a team by its prefix, or to the responders of its stream; choose another name";
            return Err(Invalid::new("group", message).into());
        }
        if !self.has_name_users(stream, name) && !self.has_room_for_name(None) {
            let message =
                format!("would exceed the {MAX_NAMES} names of a cluster; delete groups that nobody needs");
            return Err(Invalid::new("group", message).into());
        }
        let users = NameUsers {
            namespaces: [namespace.to_owned()].into(),
            ..NameUsers::default()
        };
        self.change_names(stream, |names| {
            names.insert(name.to_owned(), users);
        });
        Ok(())
    }

    /// Records that a declaration has created this group. Without a record, its first user would find a name that is older than the records.
    pub fn record_unused_name(&mut self, stream: &str, name: &str) {
        if self.implied_user(stream, name).is_none() && !self.has_name_users(stream, name) {
            self.add_name(stream, name, None, false);
        }
    }

    /// Whether nobody has used the name since [`Self::record_unused_name`].
    pub fn is_name_unused(&self, stream: &str, name: &str) -> bool {
        self.name_users(stream, name).is_some_and(NameUsers::is_unused)
    }

    /// Whether a name has a record.
    pub fn has_name_users(&self, stream: &str, name: &str) -> bool {
        self.name_users(stream, name).is_some()
    }

    /// Whether this namespace is a recorded user of the name.
    pub fn is_name_user(&self, stream: &str, name: &str, namespace: &str) -> bool {
        let users = self.name_users(stream, name);
        users.is_some_and(|users| users.namespaces.contains(namespace))
    }

    /// Frees a name whose group is deleted.
    pub fn forget_name(&mut self, stream: &str, name: &str) {
        self.change_names(stream, |names| {
            names.remove(name);
        });
    }

    /// Keeps a name for its users although its named subscription is deleted, because that may be the first step of a reset. A name
    /// without a record gets one without users, so that the reset does not become its first user. `in_use` has the names of the stream.
    pub fn record_deleted_subscription(&mut self, stream: &str, name: &str, in_use: &BTreeSet<String>) {
        self.forget_unused_names_of(None, stream, in_use);
        // A reset may also create a subscription for a team on its own stream.
        if in_use.contains(name) || self.implied_user(stream, name).is_some() {
            self.add_name(stream, name, None, true);
        }
        self.change_names(stream, |names| {
            if let Some(users) = names.get_mut(name) {
                users.was_deleted = true;
            }
        });
    }

    /// Whether the name has a record, or can get one.
    pub fn records_name(&self, stream: &str, name: &str) -> bool {
        self.has_name_users(stream, name)
            || (self.records_names() && self.entry_that_records(stream, name).is_some())
    }

    /// Frees the names that only the client's namespace has and that are not `in_use`, if these are many.
    pub fn forget_unused_names(&mut self, who: &Identity, stream: &str, in_use: &BTreeSet<String>) {
        self.forget_unused_names_of(Some(user_of(who)), stream, in_use);
    }

    /// The names without any user count as those of each `namespace`.
    fn forget_unused_names_of(&mut self, namespace: Option<&str>, stream: &str, in_use: &BTreeSet<String>) {
        let is_unused = |name: &String, users: &NameUsers| {
            let is_own = users
                .namespaces
                .iter()
                .all(|user| Some(user.as_str()) == namespace);
            is_own && !in_use.contains(name) && !name.starts_with(KAFKA_GROUP_PREFIX)
        };
        self.change_names(stream, |names| {
            if names
                .iter()
                .filter(|(name, users)| is_unused(name, users))
                .count()
                >= MAX_UNUSED_NAMES
            {
                names.retain(|name, users| !is_unused(name, users));
            }
        });
    }

    /// The names that a team shares with another namespace.
    pub fn shared_names(&self) -> impl Iterator<Item = SharedName<'_>> {
        let all = self.streams.iter().flat_map(|(stream, entry)| {
            entry.group_names.names.iter().map(|(name, users)| SharedName {
                stream,
                name,
                namespaces: &users.namespaces,
            })
        });
        all.filter(|shared| {
            let mut users = shared.namespaces.iter();
            users.len() > 1 && users.any(|user| self.teams.teams.contains_key(user))
        })
    }

    fn name_users(&self, stream: &str, name: &str) -> Option<&NameUsers> {
        self.streams.get(stream)?.group_names.names.get(name)
    }

    fn records_names(&self) -> bool {
        !self.teams.teams.is_empty()
    }

    /// The entry of the stream, if the name can have a record there. A team always has the names under its prefix, and the responders
    /// of its streams.
    fn entry_that_records(&self, stream: &str, name: &str) -> Option<&StreamEntry> {
        let entry = self.streams.get(stream)?;
        let is_of_team = prefix_of_group(name).is_some_and(|prefix| self.is_or_was_team(prefix))
            || (entry.spec.team.is_some() && name == RESPONDERS);
        (!self.teams.teams.is_empty() && !is_of_team).then_some(entry)
    }

    /// The same if this client needs a record to use the name.
    fn entry_that_records_user(&self, who: &Identity, stream: &str, name: &str) -> Option<&StreamEntry> {
        let is_implied = self.implied_user(stream, name) == Some(user_of(who));
        self.entry_that_records(stream, name).filter(|_| !is_implied)
    }

    /// On its own stream, a team needs no record for a name that has none, unless the name has the prefix of another namespace. So its
    /// names there need no majority of the brokers, and count towards no limit.
    fn implied_user(&self, stream: &str, name: &str) -> Option<&str> {
        let team = self.entry_that_records(stream, name)?.spec.team.as_deref()?;
        let is_of_other_namespace =
            prefix_of_group(name).is_some_and(|prefix| self.is_reader(stream, prefix));
        (!is_of_other_namespace && !self.has_name_users(stream, name)).then_some(team)
    }

    fn has_room_for_name(&self, team: Option<&str>) -> bool {
        let all = self.streams.values().flat_map(|entry| &entry.group_names.names);
        // A restore records all groups of Kafka's clients, and the coordinator limits those of a team.
        let is_of_team = |(name, users): &(&String, &NameUsers)| {
            !name.starts_with(KAFKA_GROUP_PREFIX) && team.is_some_and(|team| users.namespaces.contains(team))
        };
        all.clone().count() < MAX_NAMES && all.filter(is_of_team).count() < MAX_NAMES_OF_TEAM
    }

    /// Adds the `user` to the record of a name, which is created if there is room.
    fn add_name(&mut self, stream: &str, name: &str, user: Option<&str>, is_old: bool) {
        let team = user.filter(|user| self.teams.teams.contains_key(*user));
        let fits = self.has_name_users(stream, name) || self.has_room_for_name(team);
        if !self.records_names() || self.entry_that_records(stream, name).is_none() || !fits {
            return;
        }
        self.change_names(stream, |names| {
            let users = names.entry(name.to_owned()).or_insert_with(|| NameUsers {
                is_old,
                ..NameUsers::default()
            });
            users.namespaces.extend(user.map(str::to_owned));
        });
    }

    fn change_names(&mut self, stream: &str, change: impl FnOnce(&mut BTreeMap<String, NameUsers>)) {
        if let Some(entry) = self.streams.get_mut(stream) {
            let before = entry.group_names.names.clone();
            change(&mut entry.group_names.names);
            self.version += u64::from(entry.group_names.names != before);
        }
    }
}

fn user_of(who: &Identity) -> &str {
    who.namespace().unwrap_or(WITHOUT_NAMESPACE)
}
