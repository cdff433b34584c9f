//! `spec.external.kafka` in whole reconciles: the Service's port, the pods' settings, certificates and the condition.

use super::{
    authentication::served,
    kafka::{container, set, variables},
    maintenance::model::Model,
    *,
};
use crate::{
    cluster::{
        certificates::material::own::{has_host, tests::Issuer},
        observed::secret_text,
    },
    k8s::signing_keys::{DISCOVERY_PATH, KEYS_PATH},
    testing::fake_broker::HOST,
};

const KIND: &str = "ExternalKafkaReady";
const SERVICE: &str = "/api/v1/namespaces/ns/services/demo-outside";
const MINE: &str = "/api/v1/namespaces/ns/secrets/mine";

fn with_kafka(external: Value) -> Value {
    json!({ "authentication": { "type": "Token" }, "kafka": {}, "external": external })
}

#[tokio::test]
async fn service_pods_certificate_and_status_have_the_same_domain_and_port() {
    let served = served().await;
    let lab = &served.lab;
    let domain = "*.Kafka.example.com.";
    for (external, port, node_port) in [
        (
            json!({ "type": "LoadBalancer", "kafka": { "domain": domain } }),
            9092,
            None,
        ),
        (
            json!({ "type": "NodePort", "names": [HOST], "kafka": { "domain": domain, "port": 30092 } }),
            30092,
            Some(30092),
        ),
    ] {
        served.write(with_kafka(external)).await;
        let served_port = lab.api.get(SERVICE).unwrap()["spec"]["ports"][1].take();
        assert_eq!(served_port["port"], port);
        assert_eq!(served_port["nodePort"], json!(node_port));
        let of_pod = json!({ "name": served_port["targetPort"], "protocol": "TCP", "containerPort": 9093 });
        assert!(container(lab)["ports"].as_array().unwrap().contains(&of_pod));
        assert!(variables(lab).ends_with(&[
            "OPTIONAL_FELIX_KAFKA_EXTERNAL_BIND=0.0.0.0:9093".to_owned(),
            format!("OPTIONAL_FELIX_KAFKA_EXTERNAL_ADDRESS=kafka.example.com:{port}"),
            "OPTIONAL_FELIX_BROKER_NAME=demo-broker-0".to_owned(),
        ]));
        let address = lab.cluster().unwrap().status.unwrap().external_kafka_address;
        assert_eq!(address, Some(format!("bootstrap.kafka.example.com:{port}")));
    }
    let secret = serde_json::from_value(lab.api.get(SERVER).unwrap()).unwrap();
    let managed = secret_text(Some(&secret), "tls.crt").unwrap();
    assert!(has_host(&managed, "demo-broker-7.kafka.example.com"));
    // The broker ignores a variable that it does not know.
    let known = include_str!("../../../../../broker/service/src/base/settings.rs");
    for setting in ["kafka_external_bind", "kafka_external_address", "broker_name"] {
        assert!(known.contains(&format!("    {setting}: ")), "{setting}");
    }
}

#[tokio::test]
async fn the_condition_waits_for_pods_and_service_and_names_what_an_own_certificate_lacks() {
    let served = served().await;
    let lab = &served.lab;
    let issuer = Issuer::new();
    let mut spec = with_kafka(json!({ "type": "LoadBalancer", "kafka": { "domain": "kafka.example.com" } }));
    served.write(spec.clone()).await;
    assert_eq!(lab.state(KIND), "False Restarting");
    let template = lab.api.get(STATEFUL_SET).unwrap()["spec"]["template"]["spec"].take();
    lab.edit(POD, "/spec", template);
    lab.settle().await;
    assert!(lab.condition(KIND).message.contains("has no address yet"));
    let mut service = lab.api.get(SERVICE).unwrap();
    service["status"] = json!({ "loadBalancer": { "ingress": [{ "hostname": HOST }] } });
    lab.api.put(SERVICE, service);
    lab.settle().await;
    assert_eq!(lab.state(KIND), "True Serving");

    let no_delay = json!({ "felix.dev/replace-ca-delay": "0s" });
    lab.edit(CLUSTER, "/metadata/annotations", no_delay);
    spec["tls"] = json!({ "secretName": "mine" });
    for (name, state) in [
        ("bootstrap.kafka.example.com", "False MissingNames"),
        ("*.kafka.example.com", "True Serving"),
    ] {
        lab.api.put(MINE, issuer.secret(&["demo.ns.svc", name], 30));
        served.write(spec.clone()).await;
        assert_eq!(lab.state(KIND), state, "{}", lab.condition(KIND).message);
    }
}

#[tokio::test]
async fn only_an_accepted_port_for_kafka_restarts_the_brokers_and_an_older_one_is_named() {
    let model = Model::of(3).await;
    let lab = &model.lab;
    set(lab, "kafka", json!({}));
    model.finish().await;
    let template = || lab.api.get(STATEFUL_SET).unwrap()["spec"]["template"].take();
    let before = template();
    lab.api
        .put(DISCOVERY_PATH, json!({ "issuer": "https://api.example.com" }));
    lab.api.put(KEYS_PATH, json!({ "keys": [{ "kid": "one" }] }));
    set(lab, "authentication", json!({ "type": "Token" }));
    set(lab, "external", json!({ "type": "LoadBalancer" }));
    lab.settle().await;
    assert_eq!(template(), before);

    let kafka = json!({ "domain": "kafka.example.com" });
    set(lab, "external", json!({ "type": "LoadBalancer", "kafka": kafka }));
    lab.api.refuse(
        &format!("PATCH {SERVICE}"),
        422,
        "provided port is already allocated",
    );
    for _ in 0..5 {
        model.step().await;
    }
    assert!(model.brokers().history.is_empty());
    assert_eq!(lab.state(KIND), "False ApiRefused");
    assert!(lab.condition(KIND).message.contains("already allocated"));
    lab.api.refuse_no_more();
    assert_eq!(model.finish().await, ["restart 0", "restart 1", "restart 2"]);
}
