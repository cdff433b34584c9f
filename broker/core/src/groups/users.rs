//! Which kinds of clients have used a group. Tools list share groups by that, and their control batches are counted apart.

use felix_wire::SubscriptionName;

use super::{Groups, group::Group};

/// The kinds of clients that have ever joined a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Users {
    /// Only members of Felix's clients.
    #[default]
    Felix,
    /// Only Kafka's share consumers.
    ShareConsumers,
    /// Clients of both kinds.
    Both,
}

impl Users {
    /// The users after those of `other` have joined.
    #[must_use]
    pub fn with(self, other: Self) -> Self {
        if self == other { self } else { Self::Both }
    }
}

impl Group {
    pub(crate) fn add_users(&mut self, users: Users) {
        let all = self.users.with(users);
        self.storage.is_due |= all != self.users;
        self.users = all;
    }
}

impl Groups {
    /// The groups that share consumers have used.
    pub fn share_groups(&self) -> impl Iterator<Item = &SubscriptionName> {
        let shared = self
            .groups
            .iter()
            .filter(|(_, group)| group.users != Users::Felix);
        shared.map(|(name, _)| name)
    }

    /// Who has used a group; the default if the shard lacks it.
    pub fn users(&self, name: &SubscriptionName) -> Users {
        self.groups.get(name).map(|group| group.users).unwrap_or_default()
    }
}
