//! The leader transfers of a broker that is stopping.

use std::{sync::atomic::Ordering::SeqCst, time::Duration};

use felix_replication::Driver;
use futures::{StreamExt, future::join_all, stream};
use tokio::time::timeout;

use super::{LocalReplica, LocalReplicas};

/// Maximum number of concurrent transfers. The other shards go on serving, so no pause grows with the number of shards.
const MAX_CONCURRENT: usize = 16;
/// If a transfer takes longer than this, the next one starts beside it.
const TRANSFER_TIMEOUT: Duration = Duration::from_millis(200);
/// After this time, all remaining shards are transferred together.
const STAGGERED_TIMEOUT: Duration = Duration::from_secs(4);
/// Timeout for those last transfers. A shard that still has no other leader elects one when this broker is gone.
const FINAL_TIMEOUT: Duration = Duration::from_secs(3);

impl LocalReplicas {
    /// Transfers every shard that another replica can lead. The replicas go on following and voting, but never lead again.
    pub(crate) async fn retire(&self) {
        self.is_stopping.store(true, SeqCst);
        let (leaders, followers): (Vec<_>, Vec<_>) = self
            .all()
            .into_iter()
            .partition(|replica| replica.served().is_some());
        for follower in followers {
            follower.drive(Driver::retire);
        }
        let staggered = stream::iter(0..leaders.len()).for_each_concurrent(MAX_CONCURRENT, async |index| {
            timeout(TRANSFER_TIMEOUT, self.transfer_leadership(&leaders[index]))
                .await
                .ok();
        });
        timeout(STAGGERED_TIMEOUT, staggered).await.ok();
        timeout(
            FINAL_TIMEOUT,
            join_all(leaders.iter().map(|replica| self.transfer_leadership(replica))),
        )
        .await
        .ok();
        if !leaders.is_empty() {
            let kept = leaders
                .iter()
                .filter(|replica| replica.served().is_some())
                .count();
            tracing::info!(
                shards = leaders.len() - kept,
                kept,
                "the broker has transferred the leadership of its quorum shards"
            );
        }
    }

    /// Transfers one shard, and waits until another broker serves it, unless none can.
    async fn transfer_leadership(&self, replica: &LocalReplica) {
        let is_leaving = replica.drive(|driver| {
            driver.retire();
            driver.replica().serving_term().is_none() || driver.transfer_leadership(None)
        });
        if is_leaving == Some(true) {
            let mut leaders = self.context.replication.leaders.watch(replica.key);
            leaders
                .wait_for(|leader| leader.is_some_and(|leader| leader.broker != self.context.broker))
                .await
                .ok();
        }
    }
}
