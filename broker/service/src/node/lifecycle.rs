//! Runs a node as a member of its cluster, and stops it.

use std::{sync::Arc, time::Duration};

use futures::FutureExt;
use tokio::time;
use tokio_util::sync::CancellationToken;

use super::{FrontEnds, Node, cluster_tasks};
use crate::{
    base::{fatal::essential, shutdown::Phase},
    cluster::replica_status,
    shards::catalogue::Follower,
    subscriptions::{committed_offsets, groups},
};

/// Timeout for the work with which a broker that stops prepares its logs for a quick start.
const LOGS_STOP_TIME: Duration = Duration::from_secs(3);

impl Node {
    /// Follows the catalogue until `stop`, and takes part in the cluster if there is one.
    pub async fn run(
        self: Arc<Self>,
        follower: Follower,
        front_ends: Arc<dyn FrontEnds>,
        stop: CancellationToken,
    ) {
        match self.context.cluster.clone() {
            Some(cluster) => {
                essential(
                    "cluster",
                    cluster_tasks::run(cluster, self, front_ends, follower, stop).boxed(),
                )
                .await
            }
            None => {
                essential(
                    "catalogue follower",
                    stop.run_until_cancelled(follower.run()).boxed(),
                )
                .await;
            }
        }
    }

    /// Waits until the node learns that its cluster has removed it while it was down.
    pub async fn needs_new_start(&self) {
        match &self.context.cluster {
            Some(cluster) if cluster.until_removed().await => {}
            Some(_) | None => std::future::pending().await,
        }
    }

    /// The first step of a stop: transfers the leaderships, ends publishers, and lets subscriptions deliver the stored records.
    pub async fn drain(&self, timeout: Duration) {
        let context = &self.context;
        if let Some(cluster) = &context.cluster {
            replica_status::begin_to_stop(cluster).await;
        }
        let deadline = time::Instant::now() + timeout;
        context.stopping.enter(Phase::TransferringLeadership);
        if let Some(replicas) = context.catalogue.streams().replicas()
            && self.readiness.may_serve()
        {
            time::timeout_at(deadline, replicas.retire()).await.ok();
        }
        context.stopping.enter(Phase::Leaving);
        context.stopping.publisher_tasks.close();
        time::timeout_at(deadline, context.stopping.publisher_tasks.wait())
            .await
            .ok();
        context.stopping.enter(Phase::Draining);
        context.stopping.subscription_tasks.close();
        if time::timeout_at(deadline, context.stopping.subscription_tasks.wait())
            .await
            .is_err()
        {
            tracing::warn!("subscriptions did not take all that was stored within the drain time-out");
        }
    }

    /// Writes what is only in memory, and closes the logs. The connections and the background tasks have to end before this.
    pub async fn close_logs(&self) {
        let context = &self.context;
        groups::storage::flush_failures(context);
        // The connections are closed, so this writes every offset commit that was acknowledged.
        committed_offsets::write_control_state(context.catalogue.streams(), context.clock.now()).await;
        context.catalogue.stop(LOGS_STOP_TIME).await;
    }
}
