//! A FelixCluster after validation, with all defaults filled in. All later steps use this instead of the raw spec.

use std::{collections::BTreeMap, net::IpAddr};

use felix_crds::{
    AuthenticationSpec, BrokerConfigSpec, DeletionPolicy, ExternalSpec, PullPolicy, SchedulingSpec,
    UdpBufferSpec,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;

use crate::k8s::names::ClusterNames;

/// A cluster that can be built.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ValidatedCluster {
    pub(crate) names: ClusterNames,
    pub(crate) owner: OwnerReference,
    pub(crate) cluster_id: String,
    /// Of the object that this was checked from.
    pub(crate) generation: i64,
    /// A hash of what in the spec decides about pods.
    pub(crate) pods_hash: String,
    /// The last request for a restart, if there was one.
    pub(crate) restarted_at: Option<String>,
    pub(crate) hold_formats_at: Option<String>,
    pub(crate) restores: Option<u32>,
    /// How many pods are to run now. That is more than the spec says until the other members have left.
    pub(crate) replicas: i32,
    /// How many are to run in the end.
    pub(crate) final_replicas: i32,
    /// What the disruption budget allowed before this reconcile.
    pub(crate) evictions: Evictions,
    /// How many pods it takes to run all members, once a cluster of several is known to be founded.
    pub(crate) min_replicas: Option<i32>,
    pub(crate) image: Image,
    pub(crate) pull_secrets: Vec<String>,
    pub(crate) resources: Resources,
    pub(crate) storage: StorageRequest,
    pub(crate) deletion_policy: DeletionPolicy,
    pub(crate) udp_buffers: UdpBufferSpec,
    pub(crate) authentication: AuthenticationSpec,
    pub(crate) external: Option<ExternalSpec>,
    /// Every name that the server certificate carries.
    pub(crate) certificate_names: Vec<String>,
    /// For every object but the claims.
    pub(crate) common_labels: BTreeMap<String, String>,
    pub(crate) service_labels: BTreeMap<String, String>,
    pub(crate) service_annotations: BTreeMap<String, String>,
    pub(crate) pod_labels: BTreeMap<String, String>,
    pub(crate) pod_annotations: BTreeMap<String, String>,
    pub(crate) scheduling: SchedulingSpec,
    pub(crate) config: BrokerConfigSpec,
    /// What the brokers listen on.
    pub(crate) any_address: IpAddr,
    /// The most bytes to which the node tuner raises a limit, where there is one.
    pub(crate) tuner_max_bytes: Option<i64>,
    pub(crate) stop: StopTimes,
}

impl ValidatedCluster {
    /// Whether it has several brokers, or had before it was stopped.
    pub(crate) fn has_peers(&self) -> bool {
        self.replicas > 1 || self.min_replicas.is_some()
    }

    /// Whether this pod is to run in the end.
    pub(crate) fn keeps(&self, pod: &str) -> bool {
        self.names
            .ordinal(pod)
            .is_some_and(|ordinal| ordinal < self.final_replicas)
    }

    /// The names of the pods that it should have.
    pub(crate) fn pods(&self) -> impl Iterator<Item = String> {
        (0..self.replicas).map(|ordinal| self.names.pod(ordinal))
    }
}

/// The image of the brokers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Image {
    /// Repository with tag or digest.
    pub(crate) reference: String,
    pub(crate) pull_policy: PullPolicy,
    /// The default of this cluster: the one that it keeps, else the operator's where it is needed.
    pub(crate) default: Option<String>,
}

/// Requests and limits in canonical spelling.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Resources {
    pub(crate) requests: BTreeMap<String, String>,
    pub(crate) limits: BTreeMap<String, String>,
}

/// What is asked of the storage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StorageRequest {
    /// In canonical spelling.
    pub(crate) size: String,
    pub(crate) size_bytes: i64,
    /// Absent: the default class. Empty: none.
    pub(crate) class: Option<String>,
}

/// How long stopping takes, in seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StopTimes {
    pub(crate) pre_stop: i64,
    pub(crate) drain: i64,
    /// More than both together.
    pub(crate) grace: i64,
}

/// What the disruption budget allows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Evictions {
    /// One broker may be away.
    #[default]
    OneAtATime,
    /// No broker that is ready may be evicted.
    Forbidden,
    /// One broker may be away, and that is reserved for this pod. Restarts use it where a policy does not allow `Forbidden`.
    Only(String),
}
