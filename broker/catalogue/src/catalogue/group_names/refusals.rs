//! Decides by the records whether a client may use the name of a group or a named subscription.

use felix_access::Identity;

use super::{NameUsers, RESPONDERS, user_of};
use crate::{Catalogue, catalogue::teams::prefix_of_group};

/// What the shards know of a name when a client asks for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameUse {
    /// The stream has no group and no named subscription of this name.
    New,
    /// It has one.
    Existing,
    /// The client says that it is using it already.
    Running,
    /// A broker is serving the client under this name.
    Served,
}

impl NameUse {
    pub(super) const fn is_running(self) -> bool {
        matches!(self, Self::Running | Self::Served)
    }
}

/// Why a client may not use a name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameRefusal {
    /// This team has the name's prefix, or the stream.
    #[error("team {0} has that name")]
    OfTeam(String),
    /// This namespace has used the name first, or has its prefix.
    #[error("namespace {0} has that name")]
    Taken(String),
    /// The name is older than the team's right to subscribe.
    #[error("that name was in use before its team could read the stream")]
    OlderThanRight,
    /// There is no room for another record.
    #[error("its team, or the cluster, has too many names without a prefix")]
    TooMany,
}

impl Catalogue {
    /// Why a team has to stay away from a name that another namespace has. This also ends a running consumer.
    pub(in crate::catalogue) fn recorded_name_refusal(
        &self,
        who: &Identity,
        stream: &str,
        name: &str,
    ) -> Option<NameRefusal> {
        let team = self.team_of(who)?;
        let users = self.name_users(stream, name)?;
        if users.is_old || users.namespaces.contains(team) {
            return None;
        }
        users.namespaces.first().cloned().map(NameRefusal::Taken)
    }

    /// Why a client may not use a name for which its namespace is not recorded.
    pub fn first_use_refusal(
        &self,
        who: &Identity,
        stream: &str,
        name: &str,
        kind: NameUse,
    ) -> Option<NameRefusal> {
        let entry = self.entry_that_records_user(who, stream, name)?;
        let users = entry.group_names.names.get(name);
        if users.is_some_and(|users| users.namespaces.contains(user_of(who))) {
            return None;
        }
        let Some(team) = self.team_of(who) else {
            return users
                .filter(|_| kind == NameUse::Existing)
                .and_then(|users| self.refusal_by_team(who, name, users));
        };
        if let Some(refusal) = self.recorded_name_refusal(who, stream, name) {
            return Some(refusal);
        }
        // An old name is closed from its first recorded user on. Whoever is being served may be its real user, and goes on.
        if kind != NameUse::Served
            && entry.spec.team.as_deref() != Some(team)
            && let Some(user) = users.and_then(|users| users.namespaces.first())
        {
            return Some(NameRefusal::Taken(user.clone()));
        }
        if !kind.is_running()
            && let Some(prefix) = prefix_of_group(name).filter(|prefix| self.is_reader(stream, prefix))
        {
            return Some(NameRefusal::Taken(prefix.to_owned()));
        }
        if users.is_none_or(NameUsers::is_unused) && kind == NameUse::New {
            return (!self.has_room_for_name(Some(team))).then_some(NameRefusal::TooMany);
        }
        (!self.is_earlier_reader(stream, team)).then_some(NameRefusal::OlderThanRight)
    }

    /// The namespace whose prefix a name has, if it is no team and may subscribe to any stream.
    pub fn namespace_with_prefix<'a>(&self, name: &'a str) -> Option<&'a str> {
        let prefix = prefix_of_group(name).filter(|prefix| !self.is_or_was_team(prefix))?;
        let mut streams = self.streams.keys();
        streams
            .any(|stream| self.is_reader(stream, prefix))
            .then_some(prefix)
    }

    /// Keeps a client without a team from joining a team's group by accident, because the team would then take its jobs. Such clients
    /// share their names with each other.
    fn refusal_by_team(&self, who: &Identity, name: &str, users: &NameUsers) -> Option<NameRefusal> {
        let has_no_other_name = name == RESPONDERS || prefix_of_group(name) == Some(user_of(who));
        if users.is_old || users.was_deleted || has_no_other_name {
            return None;
        }
        let keeps_out = |user: &&String| self.teams.teams.contains_key(*user) && !self.is_tool_for(who, user);
        let team = users.namespaces.iter().find(keeps_out)?;
        Some(NameRefusal::OfTeam(team.clone()))
    }
}
