//! Appends the changes of the groups to their table. All of this runs under the lock of the groups.

use felix_broker_service::{fatal, metrics::Limit, table::ControlStateError};
use felix_catalogue::Catalogue;
use felix_core::{MAX_TABLE_BYTES, Table, TableChange};
use felix_kafka_protocol::groups::{stored, stored::Key};

use super::{CoordinatorState, Groups, commits, without_metadata};
use crate::coordinator::added_partitions;

impl CoordinatorState {
    /// Appends one batch for each group and transaction that has changed. Returns false if the log has no space yet for all of them.
    pub(super) fn store(&self, groups: &mut Groups) -> Result<bool, ControlStateError> {
        if !self.commit_added_partitions(groups)? {
            return Ok(false);
        }
        while let Some((group_id, mut changes)) = groups.next_unstored() {
            let room = self.room(groups, &group_id, None);
            let is_appended = match self.append(groups, &group_id, &changes, room) {
                // A classic group goes on without its entry, and rebalances under the next coordinator. In the consumer protocol, that
                // one has to know who holds which partition. Those entries are smaller than the members that were admitted.
                Err(ControlStateError::NoMemory) => {
                    for (_, value) in changes.iter_mut().filter(|(_, value)| stored::is_classic(value)) {
                        value.clear();
                    }
                    self.append(groups, &group_id, &changes, u64::MAX)?
                }
                outcome => outcome?,
            };
            if !is_appended {
                return Ok(false);
            }
            groups.mark_stored(&group_id);
        }
        self.store_transactions(groups)
    }

    /// Returns false if the log has no space yet for all of these commits.
    pub(super) fn commit_added_partitions(&self, groups: &mut Groups) -> Result<bool, ControlStateError> {
        let mut handled_version = self.handled_version.lock().unwrap_or_else(fatal::poisoned);
        let catalogue = self.context.catalogue().current();
        if added_partitions::any(&catalogue, *handled_version) {
            for group_id in Vec::from_iter(groups.iter().map(|(id, _)| id.to_owned())) {
                if !self.commit_added_partitions_of(groups, &group_id, &catalogue, *handled_version)? {
                    return Ok(false);
                }
            }
        }
        *handled_version = Some(catalogue.version());
        Ok(true)
    }

    fn commit_added_partitions_of(
        &self,
        groups: &mut Groups,
        group_id: &str,
        catalogue: &Catalogue,
        handled_version: Option<u64>,
    ) -> Result<bool, ControlStateError> {
        let Some(group) = groups.get(group_id) else {
            return Ok(true);
        };
        // With the time of its last use, an idle group expires as before.
        let time_ms = group.used_at_ms();
        let prefix = Key::of_group(group_id);
        let topics = self.table.read(|table| {
            added_partitions::without_commit(catalogue, handled_version, group, table.with_prefix(&prefix))
        })?;
        for (topic, partitions) in topics {
            let offsets = without_metadata(&topic, partitions.into_iter().map(|partition| (partition, 0)));
            let changes = commits(catalogue, group_id, &offsets, time_ms).unwrap_or_default();
            let room = self.room(groups, group_id, None);
            match self.append(groups, group_id, &changes, room) {
                Ok(true) => {}
                // To wait for memory would stop all groups, and the deletions that free it.
                Err(ControlStateError::NoMemory) => {
                    self.context.limits().record_refusal(Limit::KafkaGroups);
                    tracing::warn!(
                        group = group_id,
                        topic,
                        "no memory for a group's offsets in added partitions; auto.offset.reset decides where it begins there"
                    );
                }
                outcome => return outcome,
            }
        }
        Ok(true)
    }

    /// Appends changes of one group that may take `room` more bytes of memory. Returns false if the log has no space yet.
    pub(super) fn append(
        &self,
        groups: &mut Groups,
        group_id: &str,
        changes: &[TableChange],
        room: u64,
    ) -> Result<bool, ControlStateError> {
        if changes.is_empty() {
            return Ok(true);
        }
        let (before, stored) = self
            .table
            .read(|table| (table.memory_bytes(), table.stored_bytes()))?;
        let room = room.min(MAX_TABLE_BYTES.saturating_sub(stored));
        let is_appended = self.table.try_change(changes, room)?;
        groups.count_entries(group_id, before, self.table.read(Table::memory_bytes)?);
        Ok(is_appended)
    }

    /// The deletions of the entries with this prefix that `choose` selects by key and value.
    pub(super) fn keys(
        &self,
        prefix: &[u8],
        choose: impl Fn(&[u8], &[u8]) -> bool,
    ) -> Result<Vec<TableChange>, ControlStateError> {
        self.table.read(|table| {
            let chosen = table
                .with_prefix(prefix)
                .filter(|(key, value)| choose(key, value));
            chosen.map(|(key, _)| (key.to_vec(), Vec::new())).collect()
        })
    }
}
