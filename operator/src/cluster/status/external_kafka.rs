//! Computes the condition ExternalKafkaReady, which only clusters with `spec.external.kafka` have. Pure.

use felix_crds::{ConditionStatus, Finding, Reason};
use kube::ResourceExt;

use super::ClusterState;
use crate::cluster::{
    build::has_external_kafka, certificates::material::own::has_host, network::external_kafka::ExternalKafka,
    validated::ValidatedCluster,
};

/// Whether Kafka's clients outside of Kubernetes can use every broker, provided that DNS has the domain.
const EXTERNAL_KAFKA_READY: &str = "ExternalKafkaReady";

pub(super) fn finding(cluster: &ValidatedCluster, state: &ClusterState) -> Option<Finding> {
    let external = cluster.external_kafka()?;
    // No pod is restarted for a Service that is refused.
    let trouble = no_service(state)
        .filter(|_| state.outcomes.external.is_refused)
        .or_else(|| restarting(&external, state))
        .or_else(|| no_service(state))
        .or_else(|| missing_names(&external, cluster, state));
    Some(trouble.unwrap_or_else(|| {
        let message = format!(
            "Kafka's clients outside connect to {} with SASL_SSL, if DNS resolves {} to the address of Service {}",
            external.bootstrap_address(),
            external.host("*"),
            cluster.names.external_service()
        );
        Finding::yes(EXTERNAL_KAFKA_READY, Reason::Serving, message)
    }))
}

/// The certificate needs no check of its own: each pod has started after the operator has added the domain to it.
fn restarting(external: &ExternalKafka, state: &ClusterState) -> Option<Finding> {
    let mut pods = state.workload.pods.iter();
    let pod = pods.find(|pod| !has_external_kafka(pod.spec.as_ref(), external))?;
    let message = format!(
        "pod {} serves {} after its restart",
        pod.name_any(),
        external.setting()
    );
    Some(Finding::no(EXTERNAL_KAFKA_READY, Reason::Restarting, message))
}

/// ExternalReady knows whether the brokers ask for tokens, and whether the Service has an address.
fn no_service(state: &ClusterState) -> Option<Finding> {
    match &state.outcomes.external.finding {
        Some(service) if service.status == ConditionStatus::True => None,
        Some(service) => Some(Finding::no(
            EXTERNAL_KAFKA_READY,
            service.reason,
            &service.message,
        )),
        None => Some(Finding::no(
            EXTERNAL_KAFKA_READY,
            Reason::Pending,
            "the Service was not checked yet",
        )),
    }
}

/// The own certificate is not refused for this name, because that would keep its renewals from Felix's own clients too.
fn missing_names(
    external: &ExternalKafka,
    cluster: &ValidatedCluster,
    state: &ClusterState,
) -> Option<Finding> {
    let own = state
        .own_certificate
        .as_ref()
        .filter(|_| cluster.has_own_certificate)?;
    let chain = &own.in_use.as_ref()?.certificate;
    let mut hosts = cluster
        .pods()
        .map(|pod| external.host(&pod))
        .chain([external.bootstrap_host()]);
    let message = format!(
        "spec.tls.secretName: the certificate lacks {}, where Kafka's clients outside connect. They get the managed certificate there, so \
         only those that trust ca.crt of ConfigMap {} work. For the others, add this subject alternative name",
        external.host("*"),
        cluster.names.ca()
    );
    hosts
        .any(|host| !has_host(chain, &host))
        .then(|| Finding::no(EXTERNAL_KAFKA_READY, Reason::MissingNames, message))
}
