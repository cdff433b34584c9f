//! The records of one stream as they leave the catalogue for a report or a backup, and as a restore brings them back.

use felix_access::Invalid;

use super::{GroupNames, MAX_NAMES, NameUsers, WITHOUT_NAMESPACE};
use crate::{
    Catalogue, ChangeError,
    catalogue::teams::{KAFKA_GROUP_PREFIX, check_namespace},
};

/// No group has a longer name, also with the prefix of Kafka's clients.
const MAX_NAME_BYTES: usize = 512;

impl Catalogue {
    /// The records of a stream, with the `kafka_groups` that have none. These are names with their namespaces, which only the
    /// coordinator knows.
    pub fn group_names(&self, stream: &str, kafka_groups: Vec<(String, String)>) -> GroupNames {
        let Some(entry) = self.streams.get(stream) else {
            return GroupNames::default();
        };
        let mut copy = entry.group_names.clone();
        for (name, namespace) in kafka_groups {
            if self.records_name(stream, &name) {
                copy.names.entry(name).or_insert_with(|| NameUsers {
                    namespaces: [namespace].into(),
                    ..NameUsers::default()
                });
            }
        }
        copy
    }

    /// Gives a stream that is being restored the records of its backup. Names beyond the cluster's limit are left out, and so count as
    /// old ones. Kafka's groups may fill only half of the room, because they expire without freeing their records.
    ///
    /// # Errors
    /// See [`ChangeError`]; the document is then unchanged.
    pub fn restore_group_names(
        &mut self,
        stream: &str,
        incarnation: &str,
        records: &GroupNames,
    ) -> Result<(), ChangeError> {
        self.restore(stream, incarnation)?;
        records.check()?;
        let other_restores = self.restores.iter().filter(|(name, _)| *name != stream);
        let others = self
            .streams
            .values()
            .chain(other_restores.map(|(_, restore)| &restore.stream));
        let taken: usize = others.map(|entry| entry.group_names.names.len()).sum();
        let of_kafka = |(name, _): &(String, NameUsers)| name.starts_with(KAFKA_GROUP_PREFIX);
        let (mut kafka, mut names): (Vec<_>, Vec<_>) = records.names.clone().into_iter().partition(of_kafka);
        names.truncate(MAX_NAMES.saturating_sub(taken));
        kafka.truncate((MAX_NAMES / 2).saturating_sub(taken + names.len()));
        let kept = GroupNames {
            names: names.into_iter().chain(kafka).collect(),
            // See `forget_earlier_readers`.
            earlier_readers: records.earlier_readers.clone().filter(|_| self.records_names()),
        };
        if let Some(restore) = self.restores.get_mut(stream) {
            restore.stream.group_names = kept;
            self.version += 1;
        }
        Ok(())
    }
}

impl GroupNames {
    fn check(&self) -> Result<(), Invalid> {
        if self
            .names
            .keys()
            .any(|name| !(1..=MAX_NAME_BYTES).contains(&name.len()))
        {
            let message = format!("must each have 1 to {MAX_NAME_BYTES} bytes");
            return Err(Invalid::new("names", message));
        }
        let users = self.names.values().flat_map(|users| &users.namespaces);
        users
            .filter(|user| *user != WITHOUT_NAMESPACE)
            .try_for_each(|user| check_namespace("namespaces", user))
    }
}
