//! Gives each FelixStream one controller: that of its FelixCluster's namespace. With teams, other controllers and other operators
//! see the FelixStream too.

use std::{sync::Arc, time::Duration};

use felix_crds::FelixStream;
use kube::runtime::controller::Action;

use super::{controller::StreamReconciler, status::Outcome};
use crate::runtime::{clock, context::WatchTarget, controllers::Reconciler, retry::ReconcileError};

/// Time that another operator has to write the first status of a FelixStream.
const OTHER_OPERATOR: Duration = Duration::from_secs(15);

/// Reconciles the FelixStreams whose clusters are in a target.
pub(super) struct StreamsOfTarget {
    pub(super) target: WatchTarget,
    pub(super) reconciler: StreamReconciler,
}

impl Reconciler for StreamsOfTarget {
    type Object = FelixStream;
    const KIND: &'static str = StreamReconciler::KIND;

    fn covers(&self, namespace: &str) -> bool {
        self.target.covers(namespace)
    }

    async fn reconcile(&self, stream: Arc<FelixStream>) -> Result<Action, ReconcileError> {
        if self.target.covers(stream.cluster_namespace()) {
            return self.reconciler.reconcile(stream).await;
        }
        // Only the first status is written, so that two operators never overwrite each other. The default one has no conditions.
        let is_taken = stream
            .status
            .as_ref()
            .is_some_and(|status| !status.conditions.is_empty());
        if is_taken || !self.may_be_unserved(&stream) {
            return Ok(Action::await_change());
        }
        let created = stream.metadata.creation_timestamp.as_ref();
        if created.is_some_and(|created| clock::now() < created.0 + OTHER_OPERATOR) {
            return Ok(Action::requeue(OTHER_OPERATOR));
        }
        self.reconciler
            .write_status(&stream, &Outcome::NoOperator, None)
            .await?;
        Ok(Action::await_change())
    }
}

impl StreamsOfTarget {
    /// Whether no controller of this operator takes a FelixStream that seems meant for a shared cluster.
    fn may_be_unserved(&self, stream: &FelixStream) -> bool {
        let context = &self.reconciler.context;
        let is_served = !context.team_clusters.is_empty() && context.watches(stream.cluster_namespace());
        !is_served && (stream.team().is_some() || context.allows_teams(&stream.spec.cluster_ref.name))
    }
}
