//! Refuses the features of 0.3.0 until all brokers are upgraded, and finalizes the upgrade before a feature stores anything.

use std::sync::Arc;

use felix_catalogue::{Announcement, ChangeError, GROUPS_LEVEL, Release, UpgradeError};
use felix_wire::ErrorCode;

use super::Cluster;
use crate::{
    base::request_error::RequestError,
    shards::catalogue::{CatalogueError, CatalogueService},
};

/// A feature that release 0.2.0 lacks.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Feature {
    DirectSegments,
    Filters,
    Groups,
    Limits,
    Requests,
    Zones,
}

pub(crate) struct UpgradeGate {
    pub(crate) catalogue: Arc<CatalogueService>,
    /// `None` for a broker without peers.
    pub(crate) cluster: Option<Arc<Cluster>>,
    /// The release whose formats this broker writes.
    pub(crate) formats: Release,
}

impl UpgradeGate {
    /// Refuses a feature while a broker of the cluster is older, or holds its formats.
    pub(crate) fn check(&self, feature: Feature) -> Result<(), RequestError> {
        let catalogue = self.catalogue.current();
        // No rollback is possible any more, so holding formats protects nothing.
        if catalogue.is_finalized() {
            return Ok(());
        }
        if self.formats.level() < GROUPS_LEVEL {
            let message = format!(
                "{} are not available while the broker holds its formats at {} for a rollback; remove hold_formats_at (spec.holdFormatsAt in Kubernetes)",
                feature.name(),
                self.formats
            );
            return Err(RequestError::new(ErrorCode::UpgradeInProgress, message));
        }
        catalogue
            .check_upgraded(|broker| self.announcement(broker))
            .map_err(|error| refusal(feature, &error))
    }

    /// Has to succeed before `feature` stores anything in a log or in the catalogue. From then on 0.2.0 can serve no volume of the
    /// cluster. Only the first call changes the catalogue, and later ones return at once.
    pub(crate) async fn finalize_upgrade(&self, feature: Feature) -> Result<(), RequestError> {
        if self.catalogue.current().is_finalized() {
            return Ok(());
        }
        self.check(feature)?;
        let changed = self
            .catalogue
            .change(|next| Ok(next.finalize_upgrade(|broker| self.announcement(broker))));
        let (raised, _) = changed.await.map_err(|error| {
            let message = format!(
                "the first use of {} changes the catalogue: {error}",
                feature.name()
            );
            RequestError::new(ErrorCode::NotLeader, message)
        })?;
        raised.map_err(|error| refusal(feature, &error))?;
        tracing::info!(
            feature = feature.name(),
            "the upgrade is finalized, so a rollback to 0.2.0 is no longer possible"
        );
        Ok(())
    }

    /// Makes a change of the catalogue that may set a limit, and finalizes the upgrade if that is all that the change lacks. The
    /// outer error is the refusal of this gate.
    pub(crate) async fn change_limits<T, F>(
        &self,
        change: impl Fn() -> F,
    ) -> Result<Result<T, CatalogueError>, RequestError>
    where
        F: Future<Output = Result<T, CatalogueError>>,
    {
        match change().await {
            Err(CatalogueError::Change(ChangeError::NotFinalized)) => {}
            outcome => return Ok(outcome),
        }
        self.finalize_upgrade(Feature::Limits).await?;
        Ok(change().await)
    }

    fn announcement(&self, broker: u64) -> Option<Announcement> {
        let cluster = self.cluster.as_ref()?;
        if broker == cluster.node_id {
            Some(cluster.hello().announcement())
        } else {
            cluster.peers.announcement(broker)
        }
    }
}

impl Feature {
    const fn name(self) -> &'static str {
        match self {
            Self::DirectSegments => "direct segments",
            Self::Filters => "key filters",
            Self::Groups => "groups",
            Self::Limits => "limits",
            Self::Requests => "requests",
            Self::Zones => "zones",
        }
    }
}

fn refusal(feature: Feature, error: &UpgradeError) -> RequestError {
    let code = match error {
        UpgradeError::Older(_) => ErrorCode::UpgradeInProgress,
        // The broker may only be restarting, so the client retries.
        UpgradeError::Unreached(_) => ErrorCode::NotLeader,
    };
    RequestError::new(code, format!("{} are not available yet: {error}", feature.name()))
}
