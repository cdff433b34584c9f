//! The stored settings of a stream's consumer groups, and who may change them. They are beside the stream's spec, so that a client
//! which knows no groups cannot remove them.

use std::collections::{BTreeMap, BTreeSet};

use felix_access::Mode;
use serde::{Deserialize, Serialize};

use super::{Catalogue, ChangeError, StreamEntry, teams::prefix_of};
use crate::{GroupChanges, GroupSettings, GroupSpec, SpecError, group_spec::KAFKA_NO_LIMIT};

/// The most groups of a stream that have settings. A shard has room for as many groups.
const MAX_GROUPS_OF_STREAM: usize = 100;
/// The most in the cluster. The document is rewritten as a whole on each change.
const MAX_GROUPS: usize = 10_000;
/// The most on the streams of one team, so that no team keeps the others from having any.
const MAX_GROUPS_OF_TEAM: usize = 1000;

/// The catalogue's entry for one group of a stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct GroupEntry {
    /// Who has given the settings.
    pub source: GroupSource,
    /// When the group was declared, or a member first gave it settings, in nanoseconds since 1970.
    pub since_ns: u64,
    /// The settings.
    pub spec: GroupSpec,
}

/// Who has given a group its settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum GroupSource {
    /// The latest member that gave any. The group is not declared.
    Member,
    /// A command has declared the group.
    Command,
    /// The stream's owner, a FelixStream, has declared the group, and only it may change that.
    Owner,
}

/// Why a group does not get these settings.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingsRefusal {
    /// The stream's owner declares the group.
    #[error("group {group} is declared by {owner}; change or remove it in spec.groups there")]
    Owned {
        /// The group's name.
        group: String,
        /// The stream's owner.
        owner: String,
    },
    /// The group exists with the other kind.
    #[error(
        "ordered cannot change, and group {group} is {}; use another name, or delete the group with its position",
        if *.is_ordered { "ordered" } else { "not ordered" }
    )]
    Order {
        /// The group's name.
        group: String,
        /// What the group is.
        is_ordered: bool,
    },
    /// A group that is to be created is declared with other values.
    #[error("group {group} is declared with {present}; update it instead")]
    Differs {
        /// The group's name.
        group: String,
        /// Its settings in words.
        present: String,
    },
    /// Kafka's settings would give a declared group a limit without a dead-letter stream.
    #[error(
        "group {group} of stream {stream} is declared without a dead-letter stream, so a limit would drop its jobs; set errors.deadletterqueue.topic.name too"
    )]
    WouldDrop {
        /// The stream's name.
        stream: String,
        /// The group's name.
        group: String,
    },
    /// Kafka's settings of the group's name have a dead-letter topic, and nobody has confirmed it for this stream.
    #[error(
        "Kafka's settings of the name {group} give deadLetters {topic}, but their author may have no right to this stream; give deadLetters, with that stream or another"
    )]
    Unconfirmed {
        /// The group's name.
        group: String,
        /// The topic of those settings.
        topic: String,
    },
    /// The stream's owner leaves out settings that the group has, and that its workers may pass.
    #[error(
        "group {group} has {present}, which this declaration leaves out; declare the same values, or take them out of the workers and run `felix groups update --undeclare`"
    )]
    LeftOut {
        /// The group's name.
        group: String,
        /// Its settings in words.
        present: String,
    },
    /// A limit is reached.
    #[error("at most {0} groups of {1} can have settings; delete groups that are not needed")]
    TooMany(usize, &'static str),
}

impl GroupEntry {
    /// Whether a FelixStream or a command has declared the group.
    pub fn is_declared(&self) -> bool {
        self.source != GroupSource::Member
    }

    /// What holds for the group.
    pub fn settings(&self) -> GroupSettings {
        self.spec.settings(self.is_declared())
    }
}

impl StreamEntry {
    /// Its declared groups with their names.
    pub fn declared_groups(&self) -> impl Iterator<Item = (&String, &GroupEntry)> {
        self.groups.iter().filter(|(_, group)| group.is_declared())
    }

    /// The stream's owner, if that declares the group.
    pub fn owner_of_group(&self, group: &str) -> Option<&str> {
        let is_owned = self.groups.get(group)?.source == GroupSource::Owner;
        self.owner.as_deref().filter(|_| is_owned)
    }

    fn check_group_is_unowned(&self, group: &str) -> Result<(), SettingsRefusal> {
        self.owner_of_group(group).map_or(Ok(()), |owner| {
            Err(SettingsRefusal::Owned {
                group: group.to_owned(),
                owner: owner.to_owned(),
            })
        })
    }

    /// An owner that takes a group over must not change by an omission what its workers may pass.
    fn check_takeover(&self, group: &str, spec: &GroupSpec) -> Result<(), SettingsRefusal> {
        let present = self
            .groups
            .get(group)
            .filter(|present| present.source != GroupSource::Owner);
        let Some(present) = present
            .map(GroupEntry::settings)
            .filter(|held| held.dead_letters.is_some())
        else {
            return Ok(());
        };
        let names_attempts =
            spec.max_attempts.is_some() || spec.settings(true).max_attempts == present.max_attempts;
        if spec.dead_letters.is_some() && names_attempts {
            return Ok(());
        }
        Err(SettingsRefusal::LeftOut {
            group: group.to_owned(),
            present: present.failure_policy().to_string(),
        })
    }

    /// The groups of a stream without an owner stay declared, and commands may change them.
    pub(super) fn release_groups(&mut self) {
        for group in self.groups.values_mut() {
            if group.source == GroupSource::Owner {
                group.source = GroupSource::Command;
            }
        }
    }
}

impl Catalogue {
    /// The entry of a group, if it has one.
    pub fn group(&self, stream: &str, group: &str) -> Option<&GroupEntry> {
        self.streams.get(stream)?.groups.get(group)
    }

    /// What holds for a group now: its entry, or else Kafka's settings of its name, or else the defaults.
    pub fn group_settings(&self, stream: &str, group: &str) -> GroupSettings {
        self.group(stream, group)
            .map(GroupEntry::settings)
            .or_else(|| self.share_settings(group).map(GroupSettings::of_share_group))
            .unwrap_or_default()
    }

    /// Whether a FelixStream or a command has declared the group.
    pub fn is_group_declared(&self, stream: &str, group: &str) -> bool {
        self.group(stream, group).is_some_and(GroupEntry::is_declared)
    }

    /// Declares a group by a command, and returns its settings. What `changes` leaves out stays as it holds, so that running workers are
    /// not refused. A group that is declared already changes only with `may_change`. The caller has checked the names of the group and
    /// of its dead-letter stream.
    ///
    /// # Errors
    /// See [`ChangeError`]; the document is then unchanged.
    pub fn change_group(
        &mut self,
        stream: &str,
        group: &str,
        changes: &GroupChanges,
        may_change: bool,
        now_ns: u64,
    ) -> Result<GroupSpec, ChangeError> {
        let held = self.group_settings(stream, group);
        let present = match self.group(stream, group) {
            Some(entry) => entry.spec.clone(),
            None => self.inherited_spec(stream, group, changes)?,
        };
        if held.is_declared && !changes.would_change(&present) {
            return Ok(present);
        }
        let spec = changes.applied_to(&present);
        if held.is_declared && !may_change && spec.ordered == present.ordered {
            self.streams[stream].check_group_is_unowned(group)?;
            let (first, max) = (held.backoff_first_ms, held.backoff_max_ms);
            let refusal = SettingsRefusal::Differs {
                group: group.to_owned(),
                present: format!("{}, and a backoff of {first} to {max} ms", held.failure_policy()),
            };
            return Err(refusal.into());
        }
        self.declare_group(stream, group, spec.clone(), now_ns)?;
        Ok(spec)
    }

    /// The dead-letter stream to which an administrator's command may send the group's jobs. Kafka's settings go by the name alone, so
    /// with access rules they could hand those jobs to a stranger.
    pub fn confirmed_dead_letters(&self, stream: &str, group: &str) -> Option<String> {
        let is_confirmed = self.group(stream, group).is_some() || self.mode() == Mode::None;
        self.group_settings(stream, group)
            .dead_letters
            .filter(|_| is_confirmed)
    }

    /// What a group without an entry keeps of Kafka's settings when it is declared.
    fn inherited_spec(
        &self,
        stream: &str,
        group: &str,
        changes: &GroupChanges,
    ) -> Result<GroupSpec, SettingsRefusal> {
        let held = self.group_settings(stream, group);
        if let Some(topic) = held.dead_letters.clone()
            && changes.dead_letters.is_none()
            && self.confirmed_dead_letters(stream, group).is_none()
        {
            let group = group.to_owned();
            return Err(SettingsRefusal::Unconfirmed { group, topic });
        }
        // Beside a dead-letter stream, no number would stand for the default.
        let no_limit = held.dead_letters.is_some().then_some(KAFKA_NO_LIMIT);
        Ok(GroupSpec {
            max_attempts: held.max_attempts.or(no_limit),
            dead_letters: held.dead_letters,
            ..GroupSpec::default()
        })
    }

    /// Applies a change of Kafka's settings to a group that has an entry. An undeclared group stays so.
    ///
    /// # Errors
    /// See [`ChangeError`]; the document is then unchanged.
    pub fn change_stored_group(
        &mut self,
        stream: &str,
        group: &str,
        changes: &GroupChanges,
    ) -> Result<(), ChangeError> {
        let entry = self.group(stream, group);
        let Some(entry) = entry.filter(|entry| changes.would_change(&entry.spec)).cloned() else {
            return Ok(());
        };
        let mut spec = changes.applied_to(&entry.spec);
        if spec.dead_letters.is_none() {
            spec.max_attempts.take_if(|limit| *limit == KAFKA_NO_LIMIT);
        }
        if spec == entry.spec {
            return Ok(());
        }
        self.streams[stream].check_group_is_unowned(group)?;
        match (entry.is_declared(), &spec.dead_letters) {
            (true, None) if spec.max_attempts.is_some() => {
                Err(ChangeError::Group(SettingsRefusal::WouldDrop {
                    stream: stream.to_owned(),
                    group: group.to_owned(),
                }))
            }
            (true, _) => self.declare_group(stream, group, spec, entry.since_ns),
            (false, Some(_)) => self.store_member_settings(stream, group, spec, entry.since_ns),
            (false, None) => self.remove_group_settings(stream, group).map(drop),
        }
    }

    /// Gives a stream that is being restored the entries of its backup. It has no owner, so commands may change them.
    ///
    /// # Errors
    /// See [`ChangeError`]; the document is then unchanged.
    pub fn restore_groups(
        &mut self,
        name: &str,
        incarnation: &str,
        groups: &BTreeMap<String, GroupEntry>,
    ) -> Result<(), ChangeError> {
        self.restore(name, incarnation)?;
        self.check_groups_are_stored()?;
        if groups.len() > MAX_GROUPS_OF_STREAM {
            return Err(SettingsRefusal::TooMany(MAX_GROUPS_OF_STREAM, "a stream").into());
        }
        groups.values().try_for_each(|group| group.spec.check())?;
        if let Some(restore) = self.restores.get_mut(name) {
            restore.stream.groups.clone_from(groups);
            restore.stream.release_groups();
        }
        self.version += 1;
        Ok(())
    }

    fn declare_group(
        &mut self,
        stream: &str,
        group: &str,
        spec: GroupSpec,
        now_ns: u64,
    ) -> Result<(), ChangeError> {
        let entry = self.streams.get(stream).ok_or(ChangeError::NotFound)?;
        entry.check_group_is_unowned(group)?;
        let mut groups = entry.groups.clone();
        insert(&mut groups, group, spec, GroupSource::Command, now_ns)?;
        self.put_groups(stream, groups)
    }

    /// Replaces the groups that the stream's owner declares. It takes over those of the same names that others have given settings.
    ///
    /// # Errors
    /// See [`ChangeError`]; the document is then unchanged.
    pub fn declare_groups_of_owner(
        &mut self,
        stream: &str,
        owner: &str,
        specs: &BTreeMap<String, GroupSpec>,
        now_ns: u64,
    ) -> Result<(), ChangeError> {
        let entry = self.streams.get(stream).ok_or(ChangeError::NotFound)?;
        if entry.owner.as_deref() != Some(owner) {
            let owner = entry.owner.clone().unwrap_or_else(|| "nobody".to_owned());
            return Err(ChangeError::OwnedByAnother { owner });
        }
        let mut groups = entry.groups.clone();
        groups.retain(|name, group| group.source != GroupSource::Owner || specs.contains_key(name));
        for (name, spec) in specs {
            self.check_team_has_dead_letters(entry, spec)?;
            entry.check_takeover(name, spec)?;
            insert(&mut groups, name, spec.clone(), GroupSource::Owner, now_ns)?;
        }
        self.put_groups(stream, groups)
    }

    /// Stores what a member gives a group. A declared group stays as it is.
    ///
    /// # Errors
    /// See [`ChangeError`]; the document is then unchanged.
    pub fn store_member_settings(
        &mut self,
        stream: &str,
        group: &str,
        spec: GroupSpec,
        now_ns: u64,
    ) -> Result<(), ChangeError> {
        let entry = self.streams.get(stream).ok_or(ChangeError::NotFound)?;
        if entry.groups.get(group).is_some_and(GroupEntry::is_declared) {
            return Ok(());
        }
        let mut groups = entry.groups.clone();
        insert(&mut groups, group, spec, GroupSource::Member, now_ns)?;
        self.put_groups(stream, groups)
    }

    /// Removes a group's declaration, or what its members have given it. Returns whether it had either.
    ///
    /// # Errors
    /// See [`ChangeError`]; the document is then unchanged.
    pub fn remove_group_settings(&mut self, stream: &str, group: &str) -> Result<bool, ChangeError> {
        let entry = self.streams.get_mut(stream).ok_or(ChangeError::NotFound)?;
        entry.check_group_is_unowned(group)?;
        let was_stored = entry.groups.remove(group).is_some();
        self.version += u64::from(was_stored);
        Ok(was_stored)
    }

    /// Removes what members have given before `before_ns` to groups that are not `in_use`. The groups of a memory stream end without a
    /// deletion.
    pub fn forget_ended_groups(&mut self, stream: &str, in_use: &BTreeSet<String>, before_ns: u64) {
        let Some(entry) = self.streams.get_mut(stream) else {
            return;
        };
        let count = entry.groups.len();
        entry.groups.retain(|name, group| {
            group.is_declared() || in_use.contains(name) || group.since_ns >= before_ns
        });
        self.version += u64::from(entry.groups.len() < count);
    }

    fn put_groups(&mut self, stream: &str, groups: BTreeMap<String, GroupEntry>) -> Result<(), ChangeError> {
        let entry = self.streams.get(stream).ok_or(ChangeError::NotFound)?;
        if entry.groups == groups {
            return Ok(());
        }
        self.check_room_for_groups(entry, groups.len())?;
        if let Some(entry) = self.streams.get_mut(stream) {
            entry.groups = groups;
        }
        self.version += 1;
        Ok(())
    }

    /// The broker writes dead letters without a client's rights, so a team may name only what it could create and publish to itself.
    fn check_team_has_dead_letters(&self, stream: &StreamEntry, group: &GroupSpec) -> Result<(), SpecError> {
        let (Some(team), Some(letters)) = (&stream.spec.team, &group.dead_letters) else {
            return Ok(());
        };
        let found = self.stream_or_restore(letters);
        if prefix_of(letters) == Some(team) && found.is_none_or(|found| found.spec.team == stream.spec.team) {
            return Ok(());
        }
        let message =
            format!("{letters} is no stream of the team {team}; name one that begins with `{team}.`");
        Err(SpecError::new("deadLetters", message))
    }

    fn check_groups_are_stored(&self) -> Result<(), ChangeError> {
        if self.is_finalized() {
            return Ok(());
        }
        Err(ChangeError::NotFinalized {
            field: "storing the settings of a group",
        })
    }

    /// Whether `stream` may have settings for `count` groups.
    fn check_room_for_groups(&self, stream: &StreamEntry, count: usize) -> Result<(), ChangeError> {
        self.check_groups_are_stored()?;
        let added = count.saturating_sub(stream.groups.len());
        let mut in_cluster = added;
        let mut in_team = added;
        for other in self.streams.values() {
            in_cluster += other.groups.len();
            if other.spec.team == stream.spec.team {
                in_team += other.groups.len();
            }
        }
        if added == 0 {
            Ok(())
        } else if count > MAX_GROUPS_OF_STREAM {
            Err(SettingsRefusal::TooMany(MAX_GROUPS_OF_STREAM, "a stream").into())
        } else if stream.spec.team.is_some() && in_team > MAX_GROUPS_OF_TEAM {
            Err(SettingsRefusal::TooMany(MAX_GROUPS_OF_TEAM, "a team's streams").into())
        } else if in_cluster > MAX_GROUPS {
            Err(SettingsRefusal::TooMany(MAX_GROUPS, "a cluster").into())
        } else {
            Ok(())
        }
    }
}

/// A declared group keeps the time of its first declaration, from which its start counts.
fn insert(
    groups: &mut BTreeMap<String, GroupEntry>,
    name: &str,
    spec: GroupSpec,
    source: GroupSource,
    now_ns: u64,
) -> Result<(), ChangeError> {
    spec.check()?;
    let present = groups.get(name);
    if present.is_some_and(|present| present.is_declared() && present.spec.ordered != spec.ordered) {
        let refusal = SettingsRefusal::Order {
            group: name.to_owned(),
            is_ordered: !spec.ordered,
        };
        return Err(refusal.into());
    }
    let continued = present.filter(|present| present.is_declared() || source == GroupSource::Member);
    let entry = GroupEntry {
        source,
        since_ns: continued.map_or(now_ns, |present| present.since_ns),
        spec,
    };
    groups.insert(name.to_owned(), entry);
    Ok(())
}

#[cfg(test)]
mod tests;
