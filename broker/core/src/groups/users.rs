//! Which kinds of clients have used a group. Tools list share groups by that, and their control batches are counted apart.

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
