//! `spec.kafka` in whole reconciles: ports, advertised names and own certificates.

use super::{
    maintenance::model::{MAX_STEPS, Model},
    *,
};
use crate::cluster::certificates::material::own::{has_host, tests::Issuer};

const KIND: &str = "KafkaReady";
const MINE: &str = "/api/v1/namespaces/ns/secrets/mine";
const SERVICES: [&str; 2] = [
    "/api/v1/namespaces/ns/services/demo",
    "/api/v1/namespaces/ns/services/demo-brokers",
];

/// Sets one field of the spec; null removes it.
pub(super) fn set(lab: &Lab, field: &str, value: Value) {
    let mut spec = lab.api.get(CLUSTER).unwrap()["spec"].take();
    spec[field] = value;
    spec.as_object_mut().unwrap().retain(|_, value| !value.is_null());
    lab.edit(CLUSTER, "/spec", spec);
}

pub(super) fn container(lab: &Lab) -> Value {
    lab.api.get(STATEFUL_SET).unwrap()["spec"]["template"]["spec"]["containers"][0].take()
}

/// The broker's variables in their order, each as NAME=VALUE.
pub(super) fn variables(lab: &Lab) -> Vec<String> {
    let container = container(lab);
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let all = container["env"].as_array().into_iter().flatten();
    all.map(|each| format!("{}={}", text(&each["name"]), text(&each["value"])))
        .collect()
}

fn address(lab: &Lab) -> Option<String> {
    lab.cluster().unwrap().status.unwrap().kafka_address
}

#[tokio::test]
async fn a_single_broker_advertises_the_service() {
    let lab = lab(&spec());
    set(&lab, "kafka", json!({ "plaintext": true }));
    lab.settle().await;
    assert_eq!(lab.state(KIND), "Unknown NoBroker");
    lab.serve().await;
    assert_eq!(lab.state(KIND), "True Listening");
    assert_eq!(address(&lab).unwrap(), "demo.ns.svc:9092");
    assert_eq!(
        variables(&lab),
        [
            "OPTIONAL_FELIX_ALLOW_ANONYMOUS=true",
            "OPTIONAL_FELIX_KAFKA_BIND=0.0.0.0:9092",
            "OPTIONAL_FELIX_KAFKA_ADVERTISED_ADDRESS=demo.ns.svc:9092",
            "OPTIONAL_FELIX_KAFKA_PLAINTEXT=true",
            "OPTIONAL_FELIX_KAFKA_MANAGE_TOPICS=false",
        ]
    );
    // The broker ignores an optional variable that it does not know.
    let known = felix_released::text("settings-printed.yaml");
    for variable in &variables(&lab)[1..] {
        let (name, _) = variable.split_once('=').unwrap();
        let setting = name.trim_start_matches("OPTIONAL_FELIX_").to_lowercase();
        assert!(known.contains(&format!("{setting}:")), "{name}");
    }
}

#[tokio::test]
async fn the_port_comes_and_goes_with_one_rolling_restart_each() {
    let model = Model::of(3).await;
    let lab = &model.lab;
    let objects =
        || [STATEFUL_SET, SERVICES[0], SERVICES[1]].map(|path| lab.api.get(path).unwrap()["spec"].take());
    let before = objects();
    assert!(!json!(before).to_string().to_lowercase().contains("kafka"));
    lab.take_events("Warning");

    set(lab, "kafka", json!({ "manageTopics": true }));
    let mut states = Vec::new();
    for _ in 0..MAX_STEPS {
        model.step().await;
        states.push(lab.state(KIND));
    }
    states.dedup();
    assert_eq!(states, ["False Restarting", "True Listening"]);
    assert_eq!(model.brokers().history, ["restart 0", "restart 1", "restart 2"]);
    assert_eq!(lab.take_events("Warning"), [""; 0]);
    let port = json!({ "name": "kafka", "protocol": "TCP", "containerPort": 9092 });
    assert!(container(lab)["ports"].as_array().unwrap().contains(&port));
    let port = json!({ "name": "tcp-kafka", "protocol": "TCP", "port": 9092, "targetPort": "kafka" });
    for service in &objects()[1..] {
        assert!(service["ports"].as_array().unwrap().contains(&port), "{service}");
    }
    assert_eq!(
        variables(lab)[2..],
        [
            "POD_NAME=",
            "OPTIONAL_FELIX_KAFKA_BIND=0.0.0.0:9092",
            "OPTIONAL_FELIX_KAFKA_ADVERTISED_ADDRESS=$(POD_NAME).demo-brokers.ns.svc:9092",
            "OPTIONAL_FELIX_KAFKA_PLAINTEXT=false",
            "OPTIONAL_FELIX_KAFKA_MANAGE_TOPICS=true",
        ]
    );
    let secret = serde_json::from_value(lab.api.get(SERVER).unwrap()).unwrap();
    let managed = crate::cluster::observed::secret_text(Some(&secret), "tls.crt").unwrap();
    assert!(has_host(&managed, "demo-broker-2.demo-brokers.ns.svc") && has_host(&managed, "demo.ns.svc"));

    set(lab, "kafka", Value::Null);
    model.finish().await;
    assert_eq!(objects(), before);
    assert_eq!(address(lab), None);
}

#[tokio::test]
async fn automatic_creation_is_an_optional_variable() {
    let model = Model::of(3).await;
    let lab = &model.lab;
    set(lab, "kafka", json!({ "autoCreateTopics": true }));
    model.finish().await;
    assert!(variables(lab).contains(&"OPTIONAL_FELIX_KAFKA_AUTO_CREATE_TOPICS=true".to_owned()));
}

#[tokio::test]
async fn names_that_an_own_certificate_lacks_are_reported_and_it_is_used_all_the_same() {
    let model = Model::of(3).await;
    let issuer = Issuer::new();
    let lab = &model.lab;
    lab.api.put(MINE, issuer.secret(&["felix.example.com"], 30));
    lab.edit(
        CLUSTER,
        "/metadata/annotations",
        json!({ "felix.dev/replace-ca-delay": "0s" }),
    );
    set(
        lab,
        "tls",
        json!({ "secretName": "mine", "extraNames": ["felix.example.com"] }),
    );
    set(lab, "kafka", json!({}));
    model.finish().await;
    let names = ["felix.example.com", "demo.ns.svc", "*.demo-brokers.ns.svc"];
    for (count, words) in [
        (1, "lacks demo.ns.svc and *.demo-brokers.ns.svc,"),
        (2, "lacks *.demo-brokers.ns.svc,"),
    ] {
        lab.api.put(MINE, issuer.secret(&names[..count], 30));
        lab.settle().await;
        assert_eq!(
            [KIND, "CertificateAccepted", "Ready"].map(|kind| lab.state(kind)),
            ["False MissingNames", "True Accepted", "True MissingNames"]
        );
        let message = lab.condition(KIND).message;
        assert!(message.contains(words), "{message}");
    }
    lab.api.put(MINE, issuer.secret(&names, 30));
    lab.settle().await;
    assert_eq!(lab.state(KIND), "True Listening");
}
