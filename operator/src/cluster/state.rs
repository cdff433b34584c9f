//! The state of a running cluster within one reconcile. It is the input of the plan and of the status.

use felix_crds::{FelixCluster, Finding};
use kube::ResourceExt;

use super::{
    admin::{
        authentication::Applied,
        locations::{LocationRefusal, Locations},
        membership::{LossConsent, Views},
        reports::Reports,
    },
    backup::Backups,
    build::refuses_anonymous,
    certificates::{ca_copies::Copies, material::own::OwnCertificate},
    diagnostics::Explanations,
    network::external::ExternalStatus,
    observed::Workload,
    restarts::restart::RestartStep,
    teams::{TeamsState, collector::AbandonedGroups},
    validated::{Evictions, ValidatedCluster},
    volumes::{
        expansion::{Refusal, capacity},
        lost_volumes::VolumeFacts,
    },
};
use crate::runtime::failure::Obstacle;

/// What is observed after the objects were applied. The steps of the plan keep it up to date, and record their outcomes.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClusterState {
    /// The StatefulSet, pods and claims.
    pub(crate) workload: Workload,
    /// What the ready brokers report about themselves.
    pub(crate) reports: Reports,
    /// What the brokers report about their membership.
    pub(crate) views: Views,
    /// The ID of the single broker with durable shards, while its pod runs on another volume and the user has not given them up.
    pub(crate) awaited_broker: Option<String>,
    /// Whether the external Service exists.
    pub(crate) is_exposed: bool,
    /// The CronJobs and Jobs of `spec.backup` and `spec.recovery`.
    pub(crate) backups: Backups,
    /// The nodes and zones of the pods.
    pub(crate) locations: Locations,
    /// The nodes of the volumes, if the spec asks for lost ones to be replaced.
    pub(crate) volumes: VolumeFacts,
    /// What is stored about the certificate of `tls.secretName`, after the writes of this reconcile.
    pub(crate) own_certificate: Option<OwnCertificate>,
    /// What Kubernetes reports about missing volumes and pods.
    pub(crate) explanations: Explanations,
    /// The groups that teams may have left behind.
    pub(crate) abandoned_groups: AbandonedGroups,
    /// The failures of this reconcile, if any.
    pub(crate) obstacle: Option<Obstacle>,
    /// What the steps of the plan have found.
    pub(crate) outcomes: Outcomes,
}

/// The results of the steps. Each field has its default until its step has run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outcomes {
    /// Why the brokers have not stored their zones.
    pub(crate) location_refusal: Option<LocationRefusal>,
    /// The brokers' authentication mode, if a broker has responded.
    pub(crate) authentication: Option<Applied>,
    /// Why the brokers have not taken `spec.limits`.
    pub(crate) limits_refusal: Option<String>,
    /// The teams at the brokers.
    pub(crate) teams: TeamsState,
    /// What the disruption budget should allow.
    pub(crate) evictions: Evictions,
    /// The condition BudgetApplied, while an admission policy prevents that budget.
    pub(crate) budget: Option<Finding>,
    /// The claims that cannot be expanded, with the reasons.
    pub(crate) expansion_refusals: Vec<Refusal>,
    /// The progress of the rolling restart.
    pub(crate) restart: RestartStep,
    /// Why a pod was not deleted for a restart or a new volume.
    pub(crate) pod_refusal: Option<Obstacle>,
    /// How clients reach the brokers from outside Kubernetes.
    pub(crate) external: ExternalStatus,
    /// The copies of the CA bundle in other namespaces, if this reconcile has looked at them.
    pub(crate) ca_copies: Option<Copies>,
}

impl ClusterState {
    /// The capacity of the brokers' smallest volume, in bytes.
    pub(crate) fn smallest_volume(&self, cluster: &ValidatedCluster) -> u64 {
        // Claims of former brokers stay after scaling down.
        let claims = self.workload.claims.iter();
        let smallest = claims
            .filter(|claim| cluster.pods().any(|pod| claim.name_any().ends_with(&pod)))
            .filter_map(capacity)
            .min();
        smallest.unwrap_or(cluster.storage.size_bytes).unsigned_abs()
    }

    /// Whether one of the running brokers would refuse anonymous clients in an open cluster.
    pub(crate) fn refuses_anonymous(&self) -> bool {
        self.reports.brokers.iter().any(|broker| {
            let mut pods = self.workload.pods.iter();
            pods.any(|pod| pod.name_any() == broker.pod && refuses_anonymous(broker, pod.spec.as_ref()))
        })
    }

    /// Tells for which brokers the user has agreed to lose durable shards.
    pub(crate) fn loss_consent<'a>(
        &'a self,
        object: &'a FelixCluster,
        cluster: &'a ValidatedCluster,
    ) -> LossConsent<'a> {
        LossConsent {
            object,
            names: &cluster.names,
            workload: &self.workload,
        }
    }
}
