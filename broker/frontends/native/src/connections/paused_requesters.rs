//! The requesters of one connection that are behind with their replies. A requester's shards share its link, so it is paused in all of
//! them while it is behind in any.

use std::collections::HashMap;

use felix_wire::ProducerId;
use tokio::sync::watch;

/// For each paused requester, the number of shards in which it is behind.
#[derive(Debug, Default)]
pub(crate) struct PausedRequesters(watch::Sender<HashMap<ProducerId, usize>>);

/// Keeps a requester paused until this is dropped.
pub(crate) struct Pause<'a>(&'a PausedRequesters, ProducerId);

impl PausedRequesters {
    pub(crate) fn pause(&self, requester: ProducerId) -> Pause<'_> {
        self.0.send_if_modified(|paused| {
            let shards = paused.entry(requester).or_default();
            *shards += 1;
            *shards == 1
        });
        Pause(self, requester)
    }

    /// Waits until the requester is paused, or until it is not.
    pub(crate) async fn until(&self, requester: ProducerId, is_paused: bool) {
        let mut changes = self.0.subscribe();
        // This cannot fail while `self` has the sender.
        changes
            .wait_for(|paused| paused.contains_key(&requester) == is_paused)
            .await
            .ok();
    }
}

impl Drop for Pause<'_> {
    fn drop(&mut self) {
        let Self(PausedRequesters(sender), requester) = self;
        sender.send_if_modified(|paused| match paused.get_mut(requester) {
            Some(shards) if *shards > 1 => {
                *shards -= 1;
                false
            }
            Some(_) | None => paused.remove(requester).is_some(),
        });
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn a_requester_is_paused_until_its_last_shard_has_caught_up() {
        let paused = PausedRequesters::default();
        let is_paused = |id| paused.until(ProducerId(id), true).now_or_never().is_some();
        for pause in [(); 2].map(|()| paused.pause(ProducerId(1))) {
            assert!(is_paused(1) && !is_paused(2));
            drop(pause);
        }
        assert!(!is_paused(1));
    }
}
