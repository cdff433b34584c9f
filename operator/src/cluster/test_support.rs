//! Sample clusters for the unit tests of the cluster controller.

use felix_crds::FelixCluster;
use k8s_openapi::api::apps::v1::StatefulSet;
use serde_json::{Value, json};

use super::{
    observed::{Observed, Workload},
    restarts::template,
    validate::{Defaults, validate},
    validated::ValidatedCluster,
};
use crate::k8s::names::ClusterNames;

/// The identity of the test cluster: the uid of its object.
pub(super) const CLUSTER_ID: &str = "1d7e6f6c-0000-4000-8000-000000000001";

/// The settings of the operator in tests.
pub(super) fn defaults() -> Defaults {
    Defaults {
        broker_image: "localhost/felix-broker:0.1.0".to_owned(),
        cluster_domain: Some("cluster.local".to_owned()),
        wildcard_address: std::net::Ipv4Addr::UNSPECIFIED.into(),
        tuner_max_bytes: Some(32 << 20),
    }
}

/// This spec, with the type None unless it has `authentication`. Most tests have no broker that could take keys and rules.
pub(super) fn open_by_default(mut spec: Value) -> Value {
    if spec["authentication"].is_null() {
        spec["authentication"] = json!({ "type": "None" });
    }
    spec
}

/// A cluster named demo with this spec, of which nothing exists yet.
pub(super) fn observed(spec: &Value) -> Observed {
    let cluster: FelixCluster = serde_json::from_value(json!({
        "apiVersion": "felix.dev/v1alpha1",
        "kind": "FelixCluster",
        "metadata": { "name": "demo", "namespace": "ns", "uid": CLUSTER_ID, "generation": 1 },
        "spec": open_by_default(spec.clone()),
    }))
    .unwrap();
    Observed {
        cluster,
        names: ClusterNames::new("ns", "demo"),
        ca: None,
        server_certificate: None,
        own_certificate: None,
        admin_token: None,
        ca_bundle: None,
        broker_trust: None,
        external_service: None,
        budget: None,
        workload: Workload::default(),
    }
}

/// The StatefulSet of a cluster, with only its pod template and annotations.
pub(super) fn stateful_set(cluster: &ValidatedCluster) -> StatefulSet {
    let template = template::choose(None, cluster);
    serde_json::from_value(json!({
        "metadata": { "name": "demo-broker", "annotations": template.origin },
        "spec": { "serviceName": "demo-brokers", "selector": {}, "template": template.pod },
    }))
    .unwrap()
}

/// The smallest valid cluster.
pub(super) fn validated() -> ValidatedCluster {
    validate(&observed(&json!({ "storage": { "size": "1Gi" } })), &defaults()).unwrap()
}
