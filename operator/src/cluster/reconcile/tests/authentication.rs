//! The keys and rules that a broker gets, and the status when that fails.

use std::sync::{Arc, Mutex};

use super::*;
use crate::{
    k8s::signing_keys::{DISCOVERY_PATH, KEYS_PATH, SigningKeys},
    testing::fake_broker::{FakeBroker, broker_info},
};

/// A cluster whose broker answers.
pub(super) struct Served {
    pub(super) lab: Lab,
    pub(super) broker: FakeBroker,
    /// The body of the last PUT.
    pub(super) put: Arc<Mutex<Value>>,
    /// The error with which it responds to a PUT that has users, or rules for them. Null: it takes them.
    pub(super) refusal_of_users: Arc<Mutex<Value>>,
}

/// The cluster is open, and has the stream `orders` of the FelixStream `first`.
pub(super) async fn served() -> Served {
    served_by(env!("CARGO_PKG_VERSION")).await
}

/// The same, with a broker that reports this version.
pub(super) async fn served_by(version: &'static str) -> Served {
    let put = Arc::new(Mutex::new(json!({ "spec": { "type": "none" } })));
    let refusal_of_users = Arc::<Mutex<Value>>::default();
    let state = put.clone();
    let refusal = refusal_of_users.clone();
    let broker = FakeBroker::start(move |asked| {
        let mut put = state.lock().unwrap();
        if asked.method == "PUT" {
            let refusal = refusal.lock().unwrap().clone();
            if !refusal.is_null() && asked.body["spec"].to_string().contains("password") {
                return (409, refusal);
            }
            *put = asked.body;
        }
        let answer = match asked.path {
            "/api/v1/broker" => {
                let mut info = broker_info(&put["spec"]["type"]);
                info["version"] = json!(version);
                info
            }
            "/api/v1/authentication" => json!({ "spec": put["spec"] }),
            _ => json!({ "streams": [{
                "name": "orders", "incarnation": "1", "owner": "FelixStream/ns/first",
                "spec": { "class": "memory", "shards": 1, "ringBytes": 1,
                          "slowSubscriber": { "policy": "drop_new", "windowBytes": 1, "allowBlock": false } },
            }] }),
        };
        (200, answer)
    })
    .await;
    let mut lab = lab(&spec());
    lab.context.admin_port = broker.address.port();
    lab.serve().await;
    lab.take_ca_of(&broker).await;
    lab.edit(POD, "/status/podIP", json!("127.0.0.1"));
    lab.api
        .put(DISCOVERY_PATH, json!({ "issuer": "https://api.example.com" }));
    lab.api.put(KEYS_PATH, json!({ "keys": [{ "kid": "one" }] }));
    Served {
        lab,
        broker,
        put,
        refusal_of_users,
    }
}

impl Served {
    /// Writes a spec with these fields, and lets the operator carry it out.
    pub(super) async fn write(&self, mut fields: Value) {
        fields["storage"] = spec()["storage"].clone();
        self.lab.edit(CLUSTER, "/spec", fields);
        self.lab.settle().await;
    }

    pub(super) async fn set(&self, authentication: Value) {
        self.write(json!({ "authentication": authentication })).await;
    }

    pub(super) fn document(&self) -> Value {
        self.put.lock().unwrap()["spec"].clone()
    }

    /// The column and the reason of Ready.
    pub(super) fn reported(&self) -> String {
        let column = self.lab.cluster().unwrap().status.unwrap().authentication;
        format!("{:?} {}", column.unwrap(), self.lab.condition("Ready").reason)
    }

    pub(super) async fn a_minute_later(&self) -> Action {
        tokio::time::advance(Duration::from_secs(60)).await;
        self.lab.reconcile().await.unwrap()
    }
}

fn rules(account: &str) -> Value {
    json!([{ "serviceAccount": account, "may": ["publish"] }])
}

#[tokio::test]
async fn types_change_without_a_restart_and_the_owners_rules_come_with_them() {
    let served = served().await;
    let api = &served.lab.api;
    for name in ["first", "second"] {
        let spec = json!({ "clusterRef": { "name": "demo" }, "streamName": "orders", "access": rules(&format!("shop/{name}")) });
        let path = format!("/apis/felix.dev/v1alpha1/namespaces/ns/felixstreams/{name}");
        api.put(
            &path,
            json!({ "metadata": { "name": name, "namespace": "ns" }, "spec": spec }),
        );
    }
    let template = || api.get(STATEFUL_SET).unwrap()["spec"].clone();
    let before = template();
    served
        .set(json!({ "type": "Audit", "access": rules("ops/*") }))
        .await;
    let kubernetes =
        json!({ "issuer": "https://api.example.com", "audience": "demo.ns.svc", "keys": [{ "kid": "one" }] });
    let expected = json!({
        "spec": { "type": "audit", "access": rules("ops/*"), "kubernetes": kubernetes },
        "streams": { "orders": rules("shop/first") },
    });
    assert_eq!(*served.put.lock().unwrap(), expected);
    assert_eq!(served.reported(), "Audit Serving");
    served.set(json!({ "type": "Token" })).await;
    assert_eq!(served.reported(), "Token Serving");
    assert_eq!(served.put.lock().unwrap()["streams"], expected["streams"]);
    assert_eq!(template(), before);
    served
        .set(json!({ "type": "None", "access": rules("ops/*") }))
        .await;
    assert_eq!(served.document(), json!({ "type": "none" }));
    assert_eq!(served.reported(), "Open Serving");
}

#[tokio::test]
async fn keys_are_read_each_minute_and_only_a_change_is_written() {
    let served = served().await;
    served.set(json!({ "type": "Token" })).await;
    served.broker.take_requests();
    assert_eq!(
        served.a_minute_later().await,
        Action::requeue(Duration::from_secs(60))
    );
    assert!(
        served
            .broker
            .take_requests()
            .iter()
            .all(|request| request.starts_with("GET"))
    );
    served.lab.edit(KEYS_PATH, "/keys/0/kid", json!("two"));
    served.a_minute_later().await;
    assert_eq!(served.document()["kubernetes"]["keys"], json!([{ "kid": "two" }]));
    assert!(served.lab.api.take_writes().is_empty());
}

#[tokio::test]
async fn the_last_good_keys_outlast_an_emptied_broker_and_a_restart_of_the_operator() {
    let mut served = served().await;
    served.set(json!({ "type": "Token" })).await;
    let good = served.document();
    served.lab.edit(KEYS_PATH, "/keys", json!([]));
    *served.put.lock().unwrap() = json!({ "spec": { "type": "none" } });
    served.a_minute_later().await;
    assert_eq!(served.document(), good);

    served.lab.context.signing_keys = SigningKeys::default();
    served
        .set(json!({ "type": "Token", "access": rules("ops/*") }))
        .await;
    assert_eq!(served.document()["kubernetes"], good["kubernetes"]);
    assert_eq!(served.document()["access"], rules("ops/*"));
    assert_eq!(served.reported(), "Token KeysUnreadable");
    assert_eq!(
        served.lab.condition("AuthenticationApplied").reason,
        "KeysUnreadable"
    );
}

#[tokio::test]
async fn without_any_keys_the_broker_is_closed_all_the_same() {
    let served = served().await;
    served
        .lab
        .api
        .refuse(&format!("GET {KEYS_PATH}"), 403, "forbidden");
    served.set(json!({ "type": "Token" })).await;
    assert_eq!(served.reported(), "Token KeysUnreadable");
}

#[tokio::test]
async fn an_issuer_counts_only_with_its_own_ca() {
    const CONFIG_MAP: &str = "/api/v1/namespaces/ns/configmaps/company-ca";
    let served = served().await;
    let issuer = json!({ "name": "company", "url": "https://login.example.com", "audience": "felix", "caConfigMap": "company-ca" });
    let access = json!([{ "user": "company:ann", "may": ["publish"] }]);
    served
        .set(json!({ "type": "Token", "issuers": [issuer], "access": access }))
        .await;
    assert_eq!(served.reported(), "Token CaMissing");
    assert!(served.document()["issuers"].is_null() && served.document()["access"].is_null());
    let ca = served.broker.ca.as_str();
    for (text, reported) in [(ca, "Token Serving"), ("no certificate", "Token CaMissing")] {
        served
            .lab
            .api
            .put(CONFIG_MAP, json!({ "data": { "ca.crt": text } }));
        served.lab.settle().await;
        assert_eq!(served.reported(), reported);
        assert_eq!(served.document()["issuers"][0]["caPem"], ca);
        assert_eq!(served.document()["access"], access);
    }
}

#[tokio::test]
async fn a_broker_that_stays_open_is_shown_as_open() {
    let mut served = served().await;
    served
        .write(json!({ "authentication": { "type": "Token" }, "paused": true }))
        .await;
    assert_eq!(served.reported(), "Open Paused");
    served.set(json!({ "type": "None" })).await;
    assert_eq!(served.reported(), "Open Serving");
    let stranger = FakeBroker::start(|_| (500, Value::Null)).await;
    served.lab.context.admin_port = stranger.address.port();
    served.set(json!({ "type": "Token" })).await;
    assert_eq!(served.reported(), "Open NoAnswer");
}
