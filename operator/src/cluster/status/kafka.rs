//! Computes the condition KafkaReady, which only clusters with `spec.kafka` have. Pure.

use felix_crds::{Finding, Reason};
use kube::ResourceExt;

use super::ClusterState;
use crate::cluster::{
    build::has_kafka, certificates::material::own::has_host, restarts::restart::is_ready,
    validated::ValidatedCluster,
};

/// Whether Kafka's clients can use every broker.
const KAFKA_READY: &str = "KafkaReady";

pub(super) fn finding(cluster: &ValidatedCluster, state: &ClusterState) -> Option<Finding> {
    let kafka = cluster.kafka?;
    let pods = &state.workload.pods;
    if let Some(pod) = pods.iter().find(|pod| !has_kafka(pod.spec.as_ref())) {
        let message = format!("pod {} listens after its restart", pod.name_any());
        return Some(Finding::no(KAFKA_READY, Reason::Restarting, message));
    }
    if !pods.iter().any(is_ready) {
        return Some(Finding::unknown(
            KAFKA_READY,
            Reason::NoBroker,
            "no broker serves at present",
        ));
    }
    let shows_own = !kafka.plaintext && cluster.has_own_certificate;
    let trouble = missing_names(cluster, state).filter(|_| shows_own);
    Some(trouble.unwrap_or_else(|| {
        let address = cluster.names.kafka_address();
        let how = if kafka.plaintext {
            "without TLS".to_owned()
        } else {
            format!("with TLS, and trust ca.crt of ConfigMap {}", cluster.names.ca())
        };
        Finding::yes(
            KAFKA_READY,
            Reason::Listening,
            format!("Kafka's clients connect to {address} {how}"),
        )
    }))
}

/// The own certificate is not refused for these names, because a public issuer cannot sign them.
fn missing_names(cluster: &ValidatedCluster, state: &ClusterState) -> Option<Finding> {
    let own = state.own_certificate.as_ref()?;
    let chain = &own.in_use.as_ref()?.certificate;
    let names = &cluster.names;
    let mut missing = Vec::new();
    if !has_host(chain, &names.client_host()) {
        missing.push(names.client_host());
    }
    if cluster.has_peers() && !cluster.pods().all(|pod| has_host(chain, &names.pod_host(&pod))) {
        missing.push(names.pod_host("*"));
    }
    let message = format!(
        "spec.tls.secretName: the certificate lacks {}, where Kafka's clients connect. They get the managed certificate there, so \
         only those that trust ca.crt of ConfigMap {} work. For the others, add these subject alternative names",
        missing.join(" and "),
        names.ca()
    );
    (!missing.is_empty()).then(|| Finding::no(KAFKA_READY, Reason::MissingNames, message))
}
