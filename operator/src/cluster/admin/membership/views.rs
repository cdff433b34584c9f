//! Conclusions from the brokers' views of their cluster: whether to bootstrap it, how many pods it needs, and who may stop. Pure.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use felix_admin::MemberState;

use super::Change;
use crate::{
    brokers::{ClusterView, SMALLEST_CLUSTER, api::BrokerApi},
    cluster::validated::ValidatedCluster,
};

/// The responses of the brokers with peers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Views {
    /// The views, by the name of the pod.
    pub(crate) by_pod: BTreeMap<String, ClusterView>,
    /// The admin API of each of those pods.
    pub(super) apis: BTreeMap<String, BrokerApi>,
    /// Why one of the brokers did not respond, with the remedy.
    pub(crate) failure: Option<String>,
    /// Why the request to bootstrap the cluster failed.
    pub(crate) bootstrap_error: Option<String>,
    /// The ready pods whose brokers do not object to being stopped.
    pub(crate) consenting: BTreeSet<String>,
    /// The changes of members that were refused, with the brokers' messages.
    pub(super) refusals: Vec<(Change, String)>,
}

impl Views {
    /// The first pod with the newest catalogue on the side of the majority, and its view.
    pub(crate) fn of_majority(&self) -> Option<(&String, &ClusterView)> {
        self.by_pod
            .iter()
            .filter(|(_, view)| view.has_majority())
            .min_by_key(|(_, view)| Reverse(view.catalogue_version))
    }

    /// The admin API of the broker that [`Self::of_majority`] returns.
    pub(crate) fn api_of_majority(&self) -> Option<&BrokerApi> {
        self.apis.get(self.of_majority()?.0)
    }

    /// Whether the broker in this pod reports that it is not a member yet.
    pub(crate) fn waits(&self, pod: &str) -> bool {
        self.by_pod
            .get(pod)
            .is_some_and(|view| view.state == MemberState::Waiting)
    }

    /// Whether all brokers report that.
    pub(crate) fn all_wait(&self, cluster: &ValidatedCluster) -> bool {
        cluster.pods().all(|pod| self.waits(&pod))
    }

    /// The pod that should bootstrap the cluster now: the first, which has the streams of a former single broker. All
    /// brokers must have responded, because the volumes may come from volume snapshots while the record of the
    /// bootstrap is lost.
    pub(crate) fn bootstrap_pod(&self, cluster: &ValidatedCluster) -> Option<String> {
        let is_new = cluster.replicas > 1 && self.min_replicas(cluster).is_none();
        (is_new && self.all_wait(cluster)).then(|| cluster.names.pod(0))
    }

    /// The number of pods needed to run all members. `None`: the cluster is not bootstrapped. Only a majority's view lowers it.
    pub(crate) fn min_replicas(&self, cluster: &ValidatedCluster) -> Option<i32> {
        let needed = |view: &ClusterView| {
            let ordinals = view
                .pods()
                .into_iter()
                .filter_map(|pod| cluster.names.ordinal(pod));
            ordinals
                .map(|ordinal| ordinal + 1)
                .fold(SMALLEST_CLUSTER, i32::max)
        };
        if let Some((_, view)) = self.of_majority() {
            return Some(needed(view));
        }
        let members = self
            .by_pod
            .values()
            .filter(|view| view.state != MemberState::Waiting);
        members.map(needed).max().max(cluster.min_replicas)
    }

    /// Whether the broker in this pod has left the cluster.
    pub(crate) fn is_removed(&self, pod: &str) -> bool {
        self.by_pod
            .get(pod)
            .is_some_and(|view| view.state == MemberState::Removed)
    }

    /// Whether durable shards are on a volume that their pod no longer runs on.
    pub(crate) fn awaits_volume(&self) -> bool {
        self.of_majority()
            .is_some_and(|(_, view)| view.replaced().any(|member| member.durable_shards > 0))
    }

    /// Whether the broker in this pod agrees to stop, and would be the only one that is away.
    pub(crate) fn may_stop(&self, pod: &str) -> bool {
        self.consenting.contains(pod) && self.of_majority().is_some_and(|(_, view)| view.can_spare_one())
    }

    /// Why the brokers have refused such a change.
    pub(crate) fn refusal(&self, change: Change) -> Option<&str> {
        let (_, words) = self.refusals.iter().find(|(refused, _)| *refused == change)?;
        Some(words.trim_end_matches('.'))
    }
}
