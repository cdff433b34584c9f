//! Where trust comes from, and the replacement of the CA in whole reconciles.

use super::{authentication::served, *};
use crate::{
    k8s::names::{REPLACE_CA, REPLACE_CA_DELAY},
    testing::fake_broker::certificates,
};

const BUNDLE: &str = "/api/v1/namespaces/ns/configmaps/demo-ca";

fn ask_for_new_ca(lab: &Lab) {
    let annotations = json!({ REPLACE_CA: "now", REPLACE_CA_DELAY: "0s" });
    lab.edit(CLUSTER, "/metadata/annotations", annotations);
}

fn bundle(lab: &Lab) -> String {
    let bundle = lab.api.get(BUNDLE).unwrap();
    bundle["data"]["ca.crt"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn the_operator_does_not_trust_the_config_map_and_puts_it_right() {
    let served = served().await;
    let lab = &served.lab;
    served.write(json!({ "paused": true })).await;
    let right = bundle(lab);
    lab.edit(BUNDLE, "/data/ca.crt", json!(certificates().0));
    served.broker.take_requests();
    lab.settle().await;
    assert!(!served.broker.take_requests().is_empty());
    served.write(json!({})).await;
    assert_eq!(bundle(lab), right);
}

#[tokio::test]
async fn the_old_ca_stays_while_a_broker_shows_its_certificate() {
    let served = served().await;
    let lab = &served.lab;
    ask_for_new_ca(lab);
    lab.settle().await;
    let reported = lab.condition("CaReplaced");
    assert!(reported.message.starts_with("step 2 of 3"), "{reported:?}");
    assert!(bundle(lab).contains(&served.broker.ca));
    assert_eq!(
        lab.reconcile().await.unwrap(),
        Action::requeue(Duration::from_secs(3))
    );

    lab.api.remove(POD);
    lab.settle().await;
    assert_eq!(lab.condition("CaReplaced").status, ConditionStatus::True);
    assert!(!bundle(lab).contains(&served.broker.ca));
}

#[tokio::test]
async fn a_deleted_ca_is_recreated_and_the_old_one_stays_for_clients() {
    let lab = lab(&spec());
    lab.settle().await;
    let old = bundle(&lab);
    lab.api.remove(CA);
    lab.settle().await;
    assert!(bundle(&lab).ends_with(&old) && bundle(&lab) != old);
    assert_eq!(lab.condition("CaReplaced").reason, "WaitingForClients");
}
