//! What the transactional ids of each client and team take of the coordinator's memory.
//!
//! Idle ids and unfinished transactions have a budget each. Idle ids give way to new ones, at the cost of whoever has the most. Unfinished
//! transactions cannot give way, so a team may take half of what the others leave, and a client half of what is left to it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{Entry, TransactionalId};

/// Each budget is this part of what the groups leave. With their entries in the table, both take about a third.
const PARTS: u64 = 8;
/// Each budget has at least this many bytes, so that transactions go on when groups have taken all memory.
const MIN_BUDGET_BYTES: u64 = 512 << 10;

/// Bytes of memory.
#[derive(Debug, Clone, Copy, Default)]
struct Usage {
    idle: u64,
    unfinished: u64,
}

impl Usage {
    const fn part_of(&mut self, entry: &Entry) -> &mut u64 {
        if entry.state.is_unfinished() {
            &mut self.unfinished
        } else {
            &mut self.idle
        }
    }

    const fn total(self) -> u64 {
        self.idle + self.unfinished
    }
}

#[derive(Debug, Default)]
struct Client {
    usage: Usage,
    /// By the time of their last use.
    idle_ids: BTreeSet<(i64, Arc<TransactionalId>)>,
}

#[derive(Debug, Default)]
struct Team {
    usage: Usage,
    clients: BTreeMap<String, Client>,
}

#[derive(Debug, Default)]
pub(super) struct Quotas {
    pub(super) free_bytes: u64,
    usage: Usage,
    teams: BTreeMap<String, Team>,
}

impl Quotas {
    pub(super) const fn bytes(&self) -> u64 {
        self.usage.total()
    }

    pub(super) fn add(&mut self, id: &Arc<TransactionalId>, entry: &Entry) {
        let team = self.teams.entry(entry.account.team.clone()).or_default();
        let client = team.clients.entry(entry.account.client.clone()).or_default();
        let bytes = entry.bytes(id);
        for usage in [&mut self.usage, &mut team.usage, &mut client.usage] {
            *usage.part_of(entry) += bytes;
        }
        if !entry.state.is_unfinished() {
            client.idle_ids.insert((entry.used_at_ms, Arc::clone(id)));
        }
    }

    pub(super) fn remove(&mut self, id: &Arc<TransactionalId>, entry: &Entry) {
        let Some(team) = self.teams.get_mut(&entry.account.team) else {
            return;
        };
        let Some(client) = team.clients.get_mut(&entry.account.client) else {
            return;
        };
        let bytes = entry.bytes(id);
        for usage in [&mut self.usage, &mut team.usage, &mut client.usage] {
            *usage.part_of(entry) -= bytes;
        }
        client.idle_ids.remove(&(entry.used_at_ms, Arc::clone(id)));
        if client.usage.total() == 0 {
            team.clients.remove(&entry.account.client);
        }
        if team.clients.is_empty() {
            self.teams.remove(&entry.account.team);
        }
    }

    pub(super) fn room_for_idle(&self) -> u64 {
        self.budget().saturating_sub(self.usage.idle)
    }

    /// New transactions leave a quarter of the budget to the open ones. Those could not end if they all waited for room.
    pub(super) fn room_for_unfinished(&self, entry: &Entry) -> u64 {
        let account = &entry.account;
        let reserved = if entry.state.is_unfinished() {
            0
        } else {
            self.budget() / 4
        };
        let share = |used: u64, free: u64| free.saturating_sub(used) / 2;
        let team = self.teams.get(&account.team);
        let client = team.and_then(|team| team.clients.get(&account.client));
        let mut free = self.budget().saturating_sub(self.usage.unfinished + reserved);
        if !account.team.is_empty() {
            free = share(team.map_or(0, |team| team.usage.unfinished), free);
        }
        share(client.map_or(0, |client| client.usage.unfinished), free)
    }

    /// The longest idle id of the largest client of the largest team.
    pub(super) fn next_to_forget(&self) -> Option<Arc<TransactionalId>> {
        let team = self.teams.values().max_by_key(|team| team.usage.idle)?;
        let client = team.clients.values().max_by_key(|client| client.usage.idle)?;
        client.idle_ids.first().map(|(_, id)| Arc::clone(id))
    }

    fn budget(&self) -> u64 {
        MIN_BUDGET_BYTES.max(self.bytes().saturating_add(self.free_bytes) / PARTS)
    }
}
