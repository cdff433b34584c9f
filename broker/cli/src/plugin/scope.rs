//! Decides what `status` and `report` cover: a cluster, or only the FelixStreams of a namespace.

use serde_json::Value;

use super::{cluster::Cluster, kubectl::Kubectl, streams::STREAMS};
use crate::exit::{Exit, Failure};

pub(super) enum Scope {
    Cluster(Cluster),
    /// The namespace's FelixStreams, of which there is at least one. A team cannot read more.
    Streams(Vec<Value>),
}

impl Scope {
    pub(super) async fn find(kubectl: &Kubectl, wanted: Option<&str>) -> Result<Self, Failure> {
        let failure = match Cluster::find(kubectl, wanted).await {
            Ok(cluster) => return Ok(Self::Cluster(cluster)),
            Err(failure) => failure,
        };
        if !may_be_team(&failure, wanted) {
            return Err(failure);
        }
        let mut streams = kubectl.list(&[STREAMS]).await.unwrap_or_default();
        streams.retain(|stream| wanted.is_none_or(|name| stream["spec"]["clusterRef"]["name"] == name));
        if streams.is_empty() {
            return Err(failure);
        }
        Ok(Self::Streams(streams))
    }
}

/// Whether the search for a cluster fails in this way in a team's namespace.
pub(super) fn may_be_team(failure: &Failure, wanted: Option<&str>) -> bool {
    // A team may have a cluster of its own, and name the shared one.
    let names_another = failure.exit == Exit::Usage && wanted.is_some();
    failure.exit == Exit::Final || names_another
}
