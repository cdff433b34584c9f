//! The teams of a cluster, and the names of streams and groups that belong to each.

use std::{collections::BTreeMap, ops::Bound};

use felix_access::{Identity, Invalid, Mode, Right, Rule, printable};
use serde::{Deserialize, Serialize};

use super::{Catalogue, ChangeError, NameRefusal};
use crate::{MIN_RETENTION_BYTES, Resources};

/// Maximum number of teams. Each has its own series of metrics.
const MAX_TEAMS: usize = 1000;
/// Maximum length of a namespace's name in Kubernetes.
const MAX_NAME_BYTES: usize = 63;
/// Precedes the id of a group of Kafka's clients, as in the admin API.
pub(super) const KAFKA_GROUP_PREFIX: &str = "kafka:";

/// The settings of one team.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Team {
    /// The most that its streams may be charged together.
    pub budget: Resources,
    /// The `maxBytes` of its new streams that have no other limit of bytes.
    pub default_max_bytes: u64,
}

/// The teams of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Teams {
    /// By name. The team `shop` has the prefix `shop.`, and its members are the service accounts `shop/*`.
    pub teams: BTreeMap<String, Team>,
    /// No volume counts as larger than this. Brokers measure their file systems, which they may share with other programs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volume_bytes: Option<u64>,
}

impl Teams {
    fn check(&self) -> Result<(), Invalid> {
        if self.teams.len() > MAX_TEAMS {
            let message = format!("has {} teams, must have at most {MAX_TEAMS}", self.teams.len());
            return Err(Invalid::new("spec.teams", message));
        }
        for (name, team) in &self.teams {
            check_namespace("spec.teams", name)?;
            if team.default_max_bytes < MIN_RETENTION_BYTES {
                let message = format!(
                    "is {}, must be at least {MIN_RETENTION_BYTES}",
                    team.default_max_bytes
                );
                return Err(Invalid::new(
                    format!("spec.teams.{name}.defaultMaxBytes"),
                    message,
                ));
            }
        }
        Ok(())
    }
}

pub(super) fn check_namespace(field: &str, name: &str) -> Result<(), Invalid> {
    let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
    if (1..=MAX_NAME_BYTES).contains(&name.len()) && name.bytes().all(is_allowed) {
        return Ok(());
    }
    let message = format!(
        "`{}` must be the name of a namespace: 1 to {MAX_NAME_BYTES} lower-case letters, digits and hyphens",
        printable(name)
    );
    Err(Invalid::new(field, message))
}

/// What a name has before its first dot. A team's name has no dot, so no two teams share a prefix.
pub(super) fn prefix_of(name: &str) -> Option<&str> {
    name.split_once('.').map(|(prefix, _)| prefix)
}

/// The same for a named subscription or a group.
pub(super) fn prefix_of_group(name: &str) -> Option<&str> {
    prefix_of(name.strip_prefix(KAFKA_GROUP_PREFIX).unwrap_or(name))
}

impl Catalogue {
    /// The teams of the cluster.
    pub fn teams(&self) -> &Teams {
        &self.teams
    }

    /// Replaces all teams. No stream changes, but those of a team that is left out are locked: only the cluster's rules apply to them.
    ///
    /// # Errors
    /// See [`ChangeError`]; the document is then unchanged.
    pub fn put_teams(&mut self, mut teams: Teams, expected_version: Option<u64>) -> Result<(), ChangeError> {
        self.check_version(expected_version)?;
        teams.check()?;
        if teams.teams.is_empty() {
            teams.volume_bytes = None;
            self.volumes.clear();
            self.forget_earlier_readers();
        } else if self.mode() == Mode::None {
            let message = "would have no effect, since this broker lets everybody in; set the type of its authentication to token first";
            return Err(Invalid::new("spec.teams", message).into());
        }
        self.version += u64::from(teams != self.teams);
        self.teams = teams;
        Ok(())
    }

    /// The team that a client is a member of.
    pub fn team_of<'a>(&self, who: &'a Identity) -> Option<&'a str> {
        who.namespace()
            .filter(|name| self.teams.teams.contains_key(*name))
    }

    /// The team whose prefix the name of a stream or a group has.
    pub fn team_of_name<'a>(&self, name: &'a str) -> Option<&'a str> {
        prefix_of(name).filter(|name| self.teams.teams.contains_key(*name))
    }

    /// Whether the stream's team was removed.
    pub fn is_locked(&self, stream: &str) -> bool {
        self.team_of_stream(stream).is_some() && self.team_of_name(stream).is_none()
    }

    fn team_of_stream(&self, stream: &str) -> Option<&str> {
        self.streams.get(stream)?.spec.team.as_deref()
    }

    /// A team has all rights to the unused names under its prefix, and to its streams that have no rules of their own.
    pub(super) fn allows_as_member(&self, who: &Identity, stream: &str) -> bool {
        let Some(team) = self.team_of(who) else {
            return false;
        };
        match self.stream_or_restore(stream) {
            Some(entry) => entry.spec.team.as_deref() == Some(team) && entry.spec.access.is_none(),
            None => prefix_of(stream) == Some(team),
        }
    }

    /// Why `who` may not use a group or a named subscription of this name, on one stream or on any.
    pub fn name_refusal(&self, who: &Identity, name: &str, stream: Option<&str>) -> Option<NameRefusal> {
        match self.group_reserved_for(who, name, stream) {
            Some(team) => Some(NameRefusal::OfTeam(team.to_owned())),
            None => self.recorded_name_refusal(who, stream?, name),
        }
    }

    /// The team that keeps `who` from using this name.
    ///
    /// A team has the names under its prefix. On its own `stream`, it leaves other namespaces only the names under their prefixes.
    fn group_reserved_for<'a>(
        &'a self,
        who: &Identity,
        group: &'a str,
        stream: Option<&str>,
    ) -> Option<&'a str> {
        let namespace = who.namespace();
        let prefix = prefix_of_group(group);
        if prefix == namespace {
            return None;
        }
        let by_prefix = prefix.filter(|team| self.is_or_was_team(team));
        let by_stream = stream
            .and_then(|stream| self.team_of_stream(stream))
            .filter(|team| namespace.is_some_and(|own| own != *team));
        let team = by_prefix.or(by_stream)?;
        (!self.is_tool_for(who, team)).then_some(team)
    }

    /// Whether `who` is a tool of the cluster's owner, which works on the groups of this team.
    pub(super) fn is_tool_for(&self, who: &Identity, team: &str) -> bool {
        let allows_all = |rule: &Rule| rule.consumer_groups.is_none() && rule.allows(who, Right::Subscribe);
        self.team_of(who).is_none() && self.cluster_rules_for(&format!("{team}.")).any(allows_all)
    }

    /// A team keeps its groups for as long as it has locked streams, because it may come back.
    pub(super) fn is_or_was_team(&self, name: &str) -> bool {
        if self.teams.teams.contains_key(name) {
            return true;
        }
        let prefix = format!("{name}.");
        let later = self
            .streams
            .range::<str, _>((Bound::Included(prefix.as_str()), Bound::Unbounded));
        later
            .take_while(|(stream, _)| stream.starts_with(&prefix))
            .any(|(_, entry)| entry.spec.team.is_some())
    }
}
