//! What a [`Subscription`] tells about its own part of the client's state.

use super::Subscription;
use crate::state::Reachability;

impl Subscription {
    /// The shards that this subscription cannot reach, in ascending order. While [`next`](Self::next) waits, another task can
    /// get them from [`Client::state`](crate::Client::state).
    pub fn unreachable_shards(&self) -> Vec<u32> {
        self.reachability.unreachable_shards()
    }

    /// A handle that tells the same without borrowing the subscription.
    #[doc(hidden)]
    pub fn reachability(&self) -> Reachability {
        self.reachability.clone()
    }
}
