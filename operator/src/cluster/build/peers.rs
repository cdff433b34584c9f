//! Adds the flags that a pod needs in a cluster of several brokers.
//!
//! The settings are flags, not lines of the shared configuration file: while a cluster scales up from one broker, that broker must be
//! able to start as before. No flag depends on the number of brokers, so a further scale-up restarts nothing.

use std::net::SocketAddr;

use k8s_openapi::api::core::v1::{Container, EnvVar, EnvVarSource, ObjectFieldSelector, PodSpec};

use super::config::CONFIG_FOLDER;
use crate::{cluster::validated::ValidatedCluster, k8s::names::PEER_PORT};

/// The first of the peer flags.
const PEER_FLAG: &str = "--peer-ca";

/// Whether a pod, or the template of one, is made for a cluster of several brokers.
pub(crate) fn has_peers(pod: Option<&PodSpec>) -> bool {
    let containers = pod.into_iter().flat_map(|pod| &pod.containers);
    let mut arguments = containers.flat_map(|container| container.args.iter().flatten());
    arguments.any(|argument| argument.starts_with(PEER_FLAG))
}

/// Turns the pod spec of a single broker into that of a member of a cluster of several brokers.
pub(super) fn add(pod: &mut PodSpec, cluster: &ValidatedCluster) {
    for container in &mut pod.containers {
        add_settings(container, cluster);
    }
}

fn add_settings(container: &mut Container, cluster: &ValidatedCluster) {
    container.args.get_or_insert_default().extend([
        format!("{PEER_FLAG}={CONFIG_FOLDER}/tls/ca.crt"),
        format!("--peer-cert={CONFIG_FOLDER}/tls/tls.crt"),
        format!("--peer-key={CONFIG_FOLDER}/tls/tls.key"),
        format!(
            "--peer-bind={}",
            SocketAddr::new(cluster.wildcard_address, PEER_PORT)
        ),
        format!("--join={}", cluster.names.join_address()),
        // Advertise the IP address, because after a restart DNS caches would resolve the pod's name to its former address.
        "--advertised-host=$(POD_IP)".to_owned(),
        format!("--advertised-tls-name={}", cluster.names.pod_host("$(POD_NAME)")),
        "--broker-name=$(POD_NAME)".to_owned(),
    ]);
    container.env.get_or_insert_default().extend([
        from_field("POD_IP", "status.podIP"),
        from_field("POD_NAME", "metadata.name"),
    ]);
    // The pod's status then shows why its broker has refused to start.
    container.termination_message_policy = Some("FallbackToLogsOnError".to_owned());
}

fn from_field(name: &str, path: &str) -> EnvVar {
    EnvVar {
        name: name.to_owned(),
        value: None,
        value_from: Some(EnvVarSource {
            field_ref: Some(ObjectFieldSelector {
                api_version: Some("v1".to_owned()),
                field_path: path.to_owned(),
            }),
            ..EnvVarSource::default()
        }),
    }
}
