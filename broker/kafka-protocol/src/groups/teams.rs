//! What the groups of each team take of the coordinator's memory and of its number of groups.
//!
//! A team may take a third of what the others leave. So no team fills the table, and no room is set aside for teams without groups.

use std::collections::BTreeMap;

use super::{
    Groups, MAX_GROUPS,
    stored::{Key, encode_team},
};

const PARTS: u64 = 3;

/// An amount of what groups take.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// The memory of members and of entries in the table.
    pub bytes: u64,
    /// The number of groups.
    pub groups: u64,
}

impl Usage {
    /// How much of `free` a team with this usage may still take.
    #[must_use]
    pub fn room_of_team(self, free: Self) -> Self {
        let room = |used: u64, free: u64| (used.saturating_add(free) / PARTS).saturating_sub(used);
        Self {
            bytes: room(self.bytes, free.bytes),
            groups: room(self.groups, free.groups),
        }
    }

    /// How much of the nearer limit is used, from 0 to 1, if `room` is left.
    pub fn ratio(self, room: Self) -> f64 {
        let ratio = |used: u64, room: u64| used as f64 / used.saturating_add(room).max(1) as f64;
        ratio(self.bytes, room.bytes).max(ratio(self.groups, room.groups))
    }
}

impl<W> Groups<W> {
    /// What all groups may still take, if that much memory is free.
    pub fn free(&self, bytes: u64) -> Usage {
        let groups = (MAX_GROUPS as u64).saturating_sub(self.count());
        Usage { bytes, groups }
    }

    /// What each team takes.
    pub const fn teams(&self) -> &BTreeMap<String, Usage> {
        &self.team_accounts.teams
    }

    /// The team that a group counts for.
    pub fn team_of(&self, group_id: &str) -> Option<&str> {
        self.team_accounts.team_of(group_id)
    }

    /// How many of the free bytes a group may take, if a client of this team asks for it. The group need not exist yet.
    pub fn room_for(&self, group_id: &str, team: Option<&str>, free_bytes: u64) -> u64 {
        let Some(team) = self.team_accounts.team_of(group_id).or(team) else {
            return free_bytes;
        };
        let used = self.teams().get(team).copied().unwrap_or_default();
        let room = used.room_of_team(self.free(free_bytes));
        if room.groups == 0 && self.get(group_id).is_none() {
            return 0;
        }
        room.bytes
    }

    /// Counts a group for a team from now on, unless it has one. Its id cannot tell, because teams may use ids without their prefix.
    pub fn charge(&mut self, group_id: &str, team: Option<&str>) {
        if let Some(team) = team
            && self.team_accounts.charge(group_id, team)
        {
            self.queue(group_id, Key::of_team(group_id), encode_team(team));
        }
    }

    /// Records a change in the memory that the caller's table takes for a group.
    pub fn count_entries(&mut self, group_id: &str, before: u64, after: u64) {
        self.team_accounts.count(group_id, before, after);
    }
}

#[derive(Debug, Default)]
struct Account {
    team: Option<String>,
    bytes: u64,
}

#[derive(Debug, Default)]
pub(super) struct TeamAccounts {
    /// By the id of the group.
    accounts: BTreeMap<String, Account>,
    teams: BTreeMap<String, Usage>,
}

impl TeamAccounts {
    fn team_of(&self, group_id: &str) -> Option<&str> {
        self.accounts.get(group_id)?.team.as_deref()
    }

    /// Records a change in the bytes of a group.
    pub(super) fn count(&mut self, group_id: &str, before: u64, after: u64) {
        if before == after {
            return;
        }
        let account = self.accounts.entry(group_id.to_owned()).or_default();
        account.bytes = (account.bytes + after).saturating_sub(before);
        if let Some(usage) = account.team.as_ref().and_then(|team| self.teams.get_mut(team)) {
            usage.bytes = (usage.bytes + after).saturating_sub(before);
        }
    }

    /// Gives a group to a team, unless it has one. Returns whether it did.
    pub(super) fn charge(&mut self, group_id: &str, team: &str) -> bool {
        let Some(account) = self
            .accounts
            .get_mut(group_id)
            .filter(|account| account.team.is_none())
        else {
            return false;
        };
        account.team = Some(team.to_owned());
        let usage = self.teams.entry(team.to_owned()).or_default();
        usage.bytes += account.bytes;
        usage.groups += 1;
        true
    }

    pub(super) fn remove(&mut self, group_id: &str) {
        if let Some(Account {
            team: Some(team),
            bytes,
        }) = self.accounts.remove(group_id)
            && let Some(usage) = self.teams.get_mut(&team)
        {
            usage.bytes = usage.bytes.saturating_sub(bytes);
            usage.groups -= 1;
            if usage.groups == 0 {
                self.teams.remove(&team);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        groups::{group::GROUP_BYTES, tests::World},
        messages::member::Membership,
    };

    /// Creates groups until the team is refused, and returns their number.
    fn flood(world: &mut World, team: &str, capacity: u64) -> u64 {
        loop {
            let group_id = world.groups.count().to_string();
            let room = world
                .groups
                .room_for(&group_id, Some(team), capacity - world.groups.bytes());
            let outsider = Membership {
                group_id,
                generation: -1,
                ..Membership::default()
            };
            if world.groups.admit_commit(&outsider, world.now, room).is_err() {
                return world.groups.teams()[team].groups;
            }
            world.groups.charge(&outsider.group_id, Some(team));
        }
    }

    #[test]
    fn a_team_gets_a_third_of_what_the_others_leave_also_from_the_next_coordinator() {
        for (capacity, first, second) in [(90 * GROUP_BYTES, 30, 20), (u64::MAX, 3333, 2222)] {
            let mut world = World::new();
            assert_eq!(flood(&mut world, "shop", capacity), first);
            world.answers();
            world.fail_over();
            assert_eq!(flood(&mut world, "shop", capacity), first);
            assert_eq!(flood(&mut world, "reports", capacity), second);
            for number in 0..first {
                world.groups.remove(&number.to_string());
            }
            assert_eq!(Vec::from_iter(world.groups.teams().keys()), ["reports"]);
        }
    }
}
