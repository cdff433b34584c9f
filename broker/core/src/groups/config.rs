//! The settings of a group, and how a member's wish is resolved against what shard 0 knows.

use felix_wire::{Generation, GroupKind, Nanos, SlowPolicy, Start};

use super::refusal::GroupRefusal;

/// What shard 0 decides about a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    /// Higher than that of every deleted group of this name.
    pub generation: Generation,
    /// How the members share the records.
    pub kind: GroupKind,
    /// For a memory stream, the slow-subscriber policy and the window in bytes. `None` for a stream with a log.
    pub window: Option<(SlowPolicy, u64)>,
    /// Where the group begins, while it is new. For an older group, see [`GroupLookup::begins_at`].
    pub start: Option<Start>,
}

/// What a shard knows about a group's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupLookup {
    /// The group, if the shard has it.
    pub group: Option<GroupConfig>,
    /// The time of its first records, if its start was a time or the next record. A shard that hears of the group when it is no
    /// longer new begins there, or else at offset 0.
    pub begins_at: Option<Nanos>,
    /// The highest generation of any group that the shard has deleted.
    pub deleted: Generation,
}

impl GroupLookup {
    /// Decides from the lookup in shard 0 which group a member joins. `wanted` has the member's generation and settings.
    ///
    /// Generations rise only with deletions. So a generation above `deleted` that has no group was lost, not deleted, and a group that
    /// is created again after such a loss usually gets its former generation.
    pub fn resolve(&self, wanted: GroupConfig) -> Result<GroupConfig, GroupRefusal> {
        let is_first_join = wanted.generation == Generation::NEW;
        match self.group {
            Some(group) if is_first_join || wanted.generation >= group.generation => Ok(group),
            None if is_first_join => Ok(GroupConfig {
                generation: Generation(self.deleted.0.saturating_add(1)),
                ..wanted
            }),
            None if wanted.generation > self.deleted => Ok(GroupConfig {
                start: None,
                ..wanted
            }),
            Some(_) | None => Err(GroupRefusal::Unknown),
        }
    }
}
