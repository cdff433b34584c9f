//! How a broker that stops gives its leaderships away.

use std::{sync::atomic::Ordering::SeqCst, time::Duration};

use felix_replication::Driver;
use futures::{StreamExt, future::join_all, stream};
use tokio::time::timeout;

use super::{LocalReplica, LocalReplicas};

/// So many shards are handed over at a time. The others go on serving, so no pause grows with the number of shards.
const AT_ONCE: usize = 16;
/// A hand-over that takes longer lets the next one begin.
const TURN: Duration = Duration::from_millis(200);
/// After this time, all shards that have not had their turn are handed over together.
const ALL_TURNS: Duration = Duration::from_secs(4);
/// The wait for the last ones. A shard that still has no other leader then elects one when this broker is gone.
const LAST_WAIT: Duration = Duration::from_secs(3);

impl LocalReplicas {
    /// Hands over every shard that another copy can take. The copies go on following and voting, but never lead again.
    pub(crate) async fn retire(&self) {
        self.is_stopping.store(true, SeqCst);
        let (leaders, followers): (Vec<_>, Vec<_>) =
            self.all().into_iter().partition(|copy| copy.served().is_some());
        for follower in followers {
            follower.drive(Driver::retire);
        }
        let turns = stream::iter(0..leaders.len()).for_each_concurrent(AT_ONCE, async |index| {
            timeout(TURN, self.transfer_leadership(&leaders[index]))
                .await
                .ok();
        });
        timeout(ALL_TURNS, turns).await.ok();
        timeout(
            LAST_WAIT,
            join_all(leaders.iter().map(|copy| self.transfer_leadership(copy))),
        )
        .await
        .ok();
        if !leaders.is_empty() {
            let kept = leaders.iter().filter(|copy| copy.served().is_some()).count();
            tracing::info!(
                shards = leaders.len() - kept,
                kept,
                "the broker has handed over its quorum shards"
            );
        }
    }

    /// Waits until another broker serves the shard, unless none can.
    async fn transfer_leadership(&self, copy: &LocalReplica) {
        let is_leaving = copy.drive(|driver| {
            driver.retire();
            driver.replica().serving_term().is_none() || driver.transfer_leadership(None)
        });
        if is_leaving == Some(true) {
            let mut leaders = self.context.replication.leaders.watch(copy.key);
            leaders
                .wait_for(|leader| leader.is_some_and(|leader| leader.broker != self.context.broker))
                .await
                .ok();
        }
    }
}
