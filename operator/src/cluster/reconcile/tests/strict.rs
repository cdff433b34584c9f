//! What strict Kubernetes clusters demand: a security context, annotations of claims and ServiceAccount, and a NetworkPolicy.

use super::*;
use crate::{cluster::network::network_policy::may_watch, runtime::context::WatchTarget};

const POLICIES: &str = "/apis/networking.k8s.io/v1/namespaces/ns/networkpolicies";
const POLICY: &str = "/apis/networking.k8s.io/v1/namespaces/ns/networkpolicies/demo-broker";
const ACCOUNT: &str = "/api/v1/namespaces/ns/serviceaccounts/demo-broker";

fn spec_with(field: &str, value: Value) -> Value {
    let mut spec = spec();
    spec[field] = value;
    spec
}

fn annotated(annotations: Value) -> Value {
    let mut spec = spec();
    spec["storage"]["annotations"] = annotations;
    spec
}

impl Lab {
    async fn change_spec(&self, spec: Value) {
        self.edit(CLUSTER, "/spec", spec);
        self.settle().await;
    }

    fn at(&self, path: &str, pointer: &str) -> Value {
        self.api
            .get(path)
            .unwrap()
            .pointer(pointer)
            .cloned()
            .unwrap_or_default()
    }
}

#[tokio::test]
async fn a_security_context_replaces_the_ids_and_the_broker_can_read_its_files() {
    let lab = lab(&spec());
    lab.settle().await;
    let restricted = json!({ "runAsNonRoot": true, "seccompProfile": { "type": "RuntimeDefault" } });
    let mut with_ids = restricted.clone();
    with_ids["runAsUser"] = json!(1_000_660_000);
    with_ids["fsGroup"] = json!(7);
    // Projected files belong to root, and to fsGroup if there is one.
    for (written, expected, mode) in [
        (json!({}), restricted, 0o444),
        (
            json!({ "runAsUser": 1_000_660_000, "fsGroup": 7 }),
            with_ids,
            0o440,
        ),
    ] {
        lab.change_spec(spec_with("podSecurityContext", written)).await;
        let pod = lab.at(STATEFUL_SET, "/spec/template/spec");
        assert_eq!(pod["securityContext"], expected);
        assert_eq!(pod["volumes"][0]["projected"]["defaultMode"], mode);
    }
}

#[tokio::test]
async fn annotations_and_the_policy_come_and_go_without_a_restart() {
    let lab = lab(&spec());
    lab.serve().await;
    let before = (
        lab.at(STATEFUL_SET, "/spec"),
        lab.at(STATEFUL_SET, "/metadata/annotations/felix.dev~1spec-hash"),
    );
    let mut strict = annotated(json!({ "backup": "daily" }));
    strict["serviceAccount"] = json!({ "annotations": { "owner": "a" } });
    strict["networkPolicy"] = json!({});
    for (spec, is_set) in [(strict, true), (spec(), false)] {
        lab.change_spec(spec).await;
        assert_eq!(
            lab.at(CLAIM, "/metadata/annotations/backup"),
            json!(is_set.then_some("daily"))
        );
        assert_eq!(
            lab.at(ACCOUNT, "/metadata/annotations/owner"),
            json!(is_set.then_some("a"))
        );
        assert_eq!(lab.api.get(POLICY).is_some(), is_set);
        assert_eq!(lab.at(STATEFUL_SET, "/spec"), before.0);
        assert_eq!(
            lab.at(STATEFUL_SET, "/metadata/annotations/felix.dev~1spec-hash"),
            before.1
        );
        assert!(lab.api.get(POD).is_some());
    }
}

#[tokio::test]
async fn a_claim_is_created_with_its_annotations_and_keeps_those_of_others() {
    let lab = lab(&annotated(json!({ "backup": "daily", "tier": "1" })));
    lab.serve().await;
    let template = lab.at(STATEFUL_SET, "/spec/volumeClaimTemplates");
    assert_eq!(template[0]["metadata"]["annotations"]["backup"], "daily");
    let mut claim = lab.api.get(CLAIM).unwrap();
    claim["metadata"]["annotations"]["theirs"] = json!("1");
    lab.api.put(CLAIM, claim);

    lab.change_spec(annotated(json!({ "tier": "2" }))).await;
    lab.edit(CLAIM, "/metadata/annotations/tier", json!("edited"));
    lab.settle().await;
    let now = lab.at(CLAIM, "/metadata/annotations");
    assert_eq!(
        json!([now["backup"], now["tier"], now["theirs"]]),
        json!([null, "2", "1"])
    );

    lab.change_spec(spec()).await;
    let left = json!({ "theirs": "1", "felix.dev/requested-storage": "size=1Gi class=\"fast\"" });
    assert_eq!(lab.at(CLAIM, "/metadata/annotations"), left);
    assert_eq!(
        lab.at(STATEFUL_SET, "/spec/volumeClaimTemplates"),
        template,
        "it is immutable"
    );
}

#[tokio::test]
async fn annotations_reach_the_template_if_a_claim_is_still_to_be_created() {
    // An admission policy has refused the first claim, or the cluster scales up.
    for has_claim in [false, true] {
        let lab = lab(&spec());
        let mut changed = annotated(json!({ "backup": "daily" }));
        if has_claim {
            lab.serve().await;
            changed["replicas"] = json!(3);
        }
        lab.settle().await;
        let uid = lab.at(STATEFUL_SET, "/metadata/uid");
        lab.change_spec(changed).await;
        assert_ne!(lab.at(STATEFUL_SET, "/metadata/uid"), uid);
        let pointer = "/spec/volumeClaimTemplates/0/metadata/annotations/backup";
        assert_eq!(lab.at(STATEFUL_SET, pointer), "daily");
        assert_eq!(lab.api.get(CLAIM).is_some(), has_claim);
    }
}

#[tokio::test]
async fn only_a_cluster_that_asks_for_a_policy_needs_the_permission() {
    let target = WatchTarget::Namespace("ns".to_owned());
    for asks in [false, true] {
        let lab = lab(&spec_with("networkPolicy", json!(asks.then_some(json!({})))));
        assert!(may_watch(&lab.context, &target).await);
        for path in [POLICIES, POLICY] {
            lab.api.refuse(
                &format!("GET {path}"),
                403,
                "cannot get resource \"networkpolicies\"",
            );
        }
        assert!(!may_watch(&lab.context, &target).await);
        assert_eq!(lab.reconcile().await.is_err(), asks);
        assert_eq!(lab.condition("Ready").message.contains("networkpolicies"), asks);
        assert_eq!(
            lab.api.get(STATEFUL_SET).is_none(),
            asks,
            "no broker starts unprotected"
        );
    }
}

#[tokio::test]
async fn a_policy_of_the_user_with_that_name_is_neither_deleted_nor_changed() {
    let lab = lab(&spec());
    lab.api.put(
        POLICY,
        json!({ "metadata": { "name": "demo-broker" }, "spec": {} }),
    );
    let before = lab.api.get(POLICY);
    lab.settle().await;
    lab.edit(CLUSTER, "/spec", spec_with("networkPolicy", json!({})));
    lab.reconcile().await.unwrap_err();
    assert_eq!(lab.condition("Ready").reason, "NameTaken");
    assert_eq!(lab.api.get(POLICY), before);
}

#[tokio::test]
async fn the_policy_admits_outside_clients_only_once_the_brokers_require_tokens() {
    let rules = |lab: &Lab| lab.at(POLICY, "/spec/ingress").as_array().unwrap().len();
    let mut spec = spec_with("networkPolicy", json!({}));
    let lab = lab(&spec);
    lab.settle().await;
    let closed = rules(&lab);
    spec["authentication"] = json!({ "type": "Token" });
    spec["external"] = json!({ "type": "LoadBalancer" });
    lab.change_spec(spec.clone()).await;
    assert_eq!(rules(&lab), closed);

    let served = authentication::served().await;
    served.write(spec).await;
    assert_eq!(rules(&served.lab), closed + 1);
}
