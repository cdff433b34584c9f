//! [`ShardChange`]: tells a program that its member of an ordered group has gained or lost a shard.

use std::{fmt, sync::Arc};

use super::{shared::Shared, state::State};

/// A member has gained or lost a shard; see [`GroupBuilder::shard_changes`](crate::GroupBuilder::shard_changes).
///
/// The member has no job of that shard in progress, and begins none until this value is dropped. So keep it while you load the shard's state.
pub struct ShardChange {
    shared: Arc<Shared>,
    shard: usize,
    is_gained: bool,
}

impl ShardChange {
    pub(super) async fn next(shared: &Arc<Shared>) -> Option<Self> {
        while !shared.update(|state| state.have_shard_changes_ended()) {
            if let Some((shard, is_gained)) = shared.update(State::take_shard_change) {
                return Some(Self {
                    shared: shared.clone(),
                    shard,
                    is_gained,
                });
            }
            shared.shard_changed.notified().await;
        }
        None
    }

    /// The shard's number.
    pub fn shard(&self) -> u32 {
        self.shard as u32
    }

    /// Whether the member has gained the shard. Otherwise it has lost it, and what the program knows of its keys may become outdated.
    pub fn is_gained(&self) -> bool {
        self.is_gained
    }
}

impl Drop for ShardChange {
    fn drop(&mut self) {
        self.shared.update(|state| state.end_shard_change(self.shard));
    }
}

impl fmt::Debug for ShardChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShardChange")
            .field("shard", &self.shard)
            .field("is_gained", &self.is_gained)
            .finish_non_exhaustive()
    }
}
