//! Gives a pod the port for Kafka's clients.

use std::net::SocketAddr;

use k8s_openapi::api::core::v1::PodSpec;

use super::pod::port;
use crate::{
    cluster::{network::external_kafka::ExternalKafka, validated::ValidatedCluster},
    k8s::{
        names::{KAFKA_EXTERNAL_PORT, KAFKA_PORT},
        pods::{find_variable, variable},
    },
};

const PORT_NAME: &str = "kafka";
const EXTERNAL_VARIABLE: &str = "OPTIONAL_FELIX_KAFKA_EXTERNAL_ADDRESS";
/// The name of the port for clients outside of Kubernetes.
pub(super) const EXTERNAL_PORT_NAME: &str = "kafka-external";

/// Whether a pod was made with `spec.kafka`.
pub(crate) fn has_kafka(pod: Option<&PodSpec>) -> bool {
    let containers = pod.into_iter().flat_map(|pod| &pod.containers);
    let mut ports = containers.flat_map(|container| container.ports.iter().flatten());
    ports.any(|port| port.name.as_deref() == Some(PORT_NAME))
}

/// Whether a pod was made with this domain and port.
pub(crate) fn has_external_kafka(pod: Option<&PodSpec>, external: &ExternalKafka) -> bool {
    find_variable(pod, EXTERNAL_VARIABLE).is_some_and(|variable| variable.value == Some(external.setting()))
}

/// Adds the port if the spec asks for it. This must follow the settings for peers: Kubernetes expands `$(POD_NAME)` only in later
/// variables.
pub(super) fn add(pod: &mut PodSpec, cluster: &ValidatedCluster) {
    let Some(kafka) = cluster.kafka else { return };
    // Also without TLS this is a name: many clients never return to the bootstrap address, and a restart changes a pod's IP address.
    let advertised = if cluster.has_peers() {
        format!("{}:{KAFKA_PORT}", cluster.names.pod_host("$(POD_NAME)"))
    } else {
        cluster.names.kafka_address()
    };
    let bind = SocketAddr::new(cluster.wildcard_address, KAFKA_PORT);
    let mut variables = vec![
        variable("OPTIONAL_FELIX_KAFKA_BIND", bind.to_string()),
        variable("OPTIONAL_FELIX_KAFKA_ADVERTISED_ADDRESS", advertised),
        variable("OPTIONAL_FELIX_KAFKA_PLAINTEXT", kafka.plaintext.to_string()),
        variable(
            "OPTIONAL_FELIX_KAFKA_MANAGE_TOPICS",
            kafka.manage_topics.to_string(),
        ),
    ];
    if kafka.auto_create_topics == Some(true) {
        variables.push(variable(
            "OPTIONAL_FELIX_KAFKA_AUTO_CREATE_TOPICS",
            true.to_string(),
        ));
    }
    for container in &mut pod.containers {
        container.env.get_or_insert_default().extend(variables.clone());
        let ports = container.ports.get_or_insert_default();
        ports.push(port(PORT_NAME, "TCP", KAFKA_PORT));
    }
    if let Some(external) = cluster.external_kafka() {
        add_external(pod, cluster, &external);
    }
}

fn add_external(pod: &mut PodSpec, cluster: &ValidatedCluster, external: &ExternalKafka) {
    let bind = SocketAddr::new(cluster.wildcard_address, KAFKA_EXTERNAL_PORT);
    let mut variables = vec![
        variable("OPTIONAL_FELIX_KAFKA_EXTERNAL_BIND", bind.to_string()),
        variable(EXTERNAL_VARIABLE, external.setting()),
    ];
    // With peers, a flag names the broker. A single one gets the same name, so that its clients find it again after the cluster has scaled up.
    if !cluster.has_peers() {
        let name = format!("{}-0", cluster.names.broker());
        variables.push(variable("OPTIONAL_FELIX_BROKER_NAME", name));
    }
    for container in &mut pod.containers {
        container.env.get_or_insert_default().extend(variables.clone());
        let ports = container.ports.get_or_insert_default();
        ports.push(port(EXTERNAL_PORT_NAME, "TCP", KAFKA_EXTERNAL_PORT));
    }
}
