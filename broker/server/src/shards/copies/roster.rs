//! What the catalogue says to one copy, in the terms of its group.

use felix_catalogue::{Catalogue, Copies, ShardEntry};
use felix_replication::{CopyId, Placement};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Roster {
    pub(super) own: CopyId,
    pub(super) copies: Copies,
    preferred: CopyId,
    preferred_drains: bool,
}

impl Roster {
    /// `None` unless it is a quorum shard with a copy on this broker.
    pub(super) fn of(catalogue: &Catalogue, shard: &ShardEntry, broker: u64) -> Option<Self> {
        let copies = shard.copies.as_ref()?;
        Some(Self {
            own: CopyId(copies.on(broker)?.id),
            preferred: CopyId(copies.on(shard.broker).unwrap_or(copies.wanted[0]).id),
            preferred_drains: catalogue
                .members()
                .get(&shard.broker)
                .is_none_or(|member| member.draining),
            copies: copies.clone(),
        })
    }

    pub(super) fn placement(&self) -> Placement {
        let copies = &self.copies;
        Placement {
            id: self.own,
            wanted: copies.wanted.iter().map(|copy| CopyId(copy.id)).collect(),
            preferred: self.preferred,
            highest: CopyId(copies.all().map(|copy| copy.id).fold(copies.changed, u64::max)),
            forced: (copies.seed > 0).then_some(CopyId(copies.seed)),
        }
    }

    pub(super) fn broker_of(&self, copy: CopyId) -> Option<u64> {
        self.copies.broker_of(copy.0)
    }

    /// The other copy that should lead in place of this one.
    pub(super) fn better_leader(&self) -> Option<CopyId> {
        (self.preferred != self.own && !self.preferred_drains).then_some(self.preferred)
    }
}
