//! How much room the groups have, and the warnings before it is used up.

use felix_core::{MAX_TABLE_BYTES, Table};
use felix_kafka_protocol::{ErrorCode, groups::Usage};

use super::{CoordinatorState, Groups, error_code};
use crate::coordinator::home;

/// Maximum memory of the members and the table, however large the budget is. An entry is smaller in a summary than in memory. The rest of
/// the summary's limit is left for members that were admitted and are not stored yet.
const MAX_MEMORY_BYTES: u64 = MAX_TABLE_BYTES - (16 << 20);
/// As in the alert `FelixKafkaGroupsNearlyFull`.
const WARNING_RATIO: f64 = 0.8;

impl CoordinatorState {
    /// The bytes of memory by which a group may grow, if a client of this team asks for it.
    pub(super) fn room(&self, groups: &Groups, group_id: &str, team: Option<&str>) -> u64 {
        groups.room_for(group_id, team, self.free_bytes(groups))
    }

    /// The bytes of memory by which all groups may grow.
    pub(super) fn free_bytes(&self, groups: &Groups) -> u64 {
        let below_limit = MAX_MEMORY_BYTES.saturating_sub(self.used_bytes(groups));
        below_limit.min(self.table.room())
    }

    /// Sets the gauges, warns of a table or a team's share that is nearly full, and fits the stream's retention to the table.
    pub(in crate::coordinator) async fn watch_capacity(&self) -> Result<(), ErrorCode> {
        let stored = self.table.read(Table::stored_bytes).map_err(error_code)?;
        self.with_groups(|groups, _| self.report_usage(groups, stored))?;
        home::fit_retention(&self.context, stored).await;
        Ok(())
    }

    fn report_usage(&self, groups: &Groups, stored: u64) {
        let free = groups.free(self.free_bytes(groups));
        let used = Usage {
            bytes: self.used_bytes(groups),
            groups: groups.count(),
        };
        let of_all = used.ratio(free).max(stored as f64 / MAX_TABLE_BYTES as f64);
        let mut ratios = vec![(String::new(), of_all)];
        for (team, used) in groups.teams() {
            ratios.push((team.clone(), used.ratio(used.room_of_team(free))));
        }
        for (team, ratio) in ratios.iter().filter(|(_, ratio)| *ratio > WARNING_RATIO) {
            let whose = if team.is_empty() {
                "the cluster".to_owned()
            } else {
                format!("the team {team}")
            };
            let percent = 100.0 * ratio;
            self.context.warn(
                "room for Kafka's groups",
                format_args!("the Kafka groups of {whose} use {percent:.0} % of their room; delete groups that nobody needs, or raise memory_budget"),
            );
        }
        self.metrics.groups_used.store(ratios.into());
    }

    fn used_bytes(&self, groups: &Groups) -> u64 {
        // A table that cannot be read takes no change either.
        groups.bytes() + self.table.read(Table::memory_bytes).unwrap_or(0)
    }
}
