//! What follows from the brokers' views of their cluster: whether to found it, how small it may be, and who may restart. Pure.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;

use crate::{
    brokers::{ClusterView, MemberState, SMALLEST_CLUSTER},
    cluster::{
        build::has_peers,
        dereference::Workload,
        restart::{self, RestartStep, is_ready},
        validate::ValidatedCluster,
    },
};

/// What the brokers with peers have answered.
#[derive(Clone, Debug, Default)]
pub(crate) struct Views {
    /// The answers, by the name of the pod.
    pub(crate) by_pod: BTreeMap<String, ClusterView>,
    /// Why one of them gave no answer.
    pub(crate) failure: Option<String>,
    /// Why the request to found the cluster failed.
    pub(crate) not_founded: Option<String>,
}

impl Views {
    /// The first pod that is on the side of the majority, and its view.
    pub(crate) fn of_majority(&self) -> Option<(&String, &ClusterView)> {
        self.by_pod.iter().find(|(_, view)| view.has_majority())
    }

    /// Whether this pod has said that it is no member.
    pub(crate) fn waits(&self, pod: &str) -> bool {
        self.by_pod
            .get(pod)
            .is_some_and(|view| view.state == MemberState::Waiting)
    }

    /// Whether every pod has said so.
    pub(crate) fn all_wait(&self, cluster: &ValidatedCluster) -> bool {
        cluster.pods().all(|pod| self.waits(&pod))
    }

    /// The pod that is to found the cluster now: the first, which has the streams of a single broker. All must have answered, since
    /// volumes can come back from a backup without the note of their founding.
    pub(super) fn founder(&self, cluster: &ValidatedCluster) -> Option<String> {
        let is_new = cluster.replicas > 1 && self.min_replicas(cluster).is_none();
        (is_new && self.all_wait(cluster)).then(|| cluster.names.pod(0))
    }

    /// How many pods it takes to run all members, once the cluster is founded. It never falls.
    pub(crate) fn min_replicas(&self, cluster: &ValidatedCluster) -> Option<i32> {
        let members = self
            .by_pod
            .values()
            .filter(|view| view.state != MemberState::Waiting);
        let needed = members.map(|view| {
            let ordinals = view
                .pods()
                .into_iter()
                .filter_map(|pod| cluster.names.ordinal(pod));
            ordinals
                .map(|ordinal| ordinal + 1)
                .fold(SMALLEST_CLUSTER, i32::max)
        });
        needed.max().max(cluster.min_replicas)
    }

    /// The next step for the pods, as far as the cluster can bear it.
    pub(crate) fn restart(&self, cluster: &ValidatedCluster, workload: &Workload) -> RestartStep {
        if self.min_replicas(cluster).is_none() {
            // New brokers cannot become ready before the single one has restarted. It serves until they are known to run.
            let has_started = |pod: &Pod| is_ready(pod) || self.waits(&pod.name_any());
            return restart::next(workload, cluster.replicas, has_started);
        }
        if !cluster.has_peers() {
            return RestartStep::Wait("the cluster was founded while spec.replicas was lowered".to_owned());
        }
        let step = restart::next(workload, cluster.replicas, is_ready);
        let can_spare_one = self.of_majority().is_some_and(|(_, view)| view.can_spare_one());
        if let RestartStep::Restart(pod) = &step
            && is_ready(pod)
            && has_peers(pod.spec.as_ref())
            && !can_spare_one
        {
            return RestartStep::Wait(format!(
                "pod {} is restarted once all brokers reach each other",
                pod.name_any()
            ));
        }
        step
    }
}
