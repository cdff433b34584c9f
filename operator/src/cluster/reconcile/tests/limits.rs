//! The limits that the brokers get, and the conditions LimitsApplied and RetentionFits.

use std::sync::{Arc, Mutex};

use super::*;
use crate::testing::fake_broker::broker_info;

/// A cluster whose broker has the durable stream `orders`.
struct Limited {
    lab: Lab,
    broker: FakeBroker,
    /// The broker's limits.
    held: Arc<Mutex<Value>>,
}

/// A broker that `holds_formats` refuses limits.
async fn limited(held: Value, holds_formats: bool) -> Limited {
    let held = Arc::new(Mutex::new(held));
    let state = held.clone();
    let broker = FakeBroker::start(move |asked| {
        let mut held = state.lock().unwrap();
        let mut info = broker_info(&json!("none"));
        info["limits"] = held.clone();
        match asked.path {
            "/api/v1/broker" => (200, info),
            "/api/v1/limits" if holds_formats => (
                409,
                json!({ "code": "UpgradeInProgress", "message": "remove holdFormatsAt" }),
            ),
            "/api/v1/limits" => {
                *held = asked.body["spec"].clone();
                (200, json!({ "catalogueVersion": 2, "spec": *held }))
            }
            _ => (
                200,
                json!({ "streams": [{ "name": "orders", "owner": "me", "spec": { "class": "durable" } }] }),
            ),
        }
    })
    .await;
    let mut lab = lab(&spec());
    lab.context.admin_port = broker.address.port();
    lab.serve().await;
    lab.take_ca_of(&broker).await;
    lab.edit(POD, "/status/podIP", json!("127.0.0.1"));
    Limited { lab, broker, held }
}

impl Limited {
    /// Writes a spec with these fields. Returns the reason of LimitsApplied, and the number of requests that set limits.
    async fn write(&self, mut fields: Value) -> (Option<String>, usize) {
        fields["storage"] = spec()["storage"].clone();
        self.lab.edit(CLUSTER, "/spec", fields);
        self.lab.settle().await;
        let conditions = self.lab.cluster().unwrap().status.unwrap().conditions;
        let applied = conditions
            .into_iter()
            .find(|condition| condition.kind == "LimitsApplied");
        let requests = self.broker.take_requests();
        let puts = requests.iter().filter(|request| request.ends_with("/limits"));
        (applied.map(|applied| applied.reason), puts.count())
    }
}

fn reason(reason: &str) -> Option<String> {
    Some(reason.to_owned())
}

#[tokio::test]
async fn limits_are_sent_once_and_lifted_without_a_restart() {
    let cluster = limited(json!({}), false).await;
    assert_eq!(cluster.write(json!({})).await, (None, 0));
    let template = || cluster.lab.api.get(STATEFUL_SET).unwrap()["spec"].clone();
    let before = template();

    let retention = json!({ "defaultRetentionBytes": "2Mi" });
    assert_eq!(
        cluster
            .write(json!({ "limits": retention, "paused": true }))
            .await,
        (reason("Paused"), 0)
    );
    assert_eq!(
        cluster.write(json!({ "limits": retention })).await,
        (reason("Applied"), 1)
    );
    assert_eq!(
        *cluster.held.lock().unwrap(),
        json!({ "defaultRetentionBytes": 2 << 20 })
    );
    let connections = json!({ "connectionsPerIdentity": 5 });
    assert_eq!(
        cluster.write(json!({ "limits": connections })).await,
        (reason("NoIdentities"), 1)
    );
    assert_eq!(*cluster.held.lock().unwrap(), connections);
    assert_eq!(template(), before);

    assert_eq!(cluster.write(json!({})).await, (None, 1));
    assert_eq!(*cluster.held.lock().unwrap(), json!({}));
}

#[tokio::test]
async fn a_default_that_was_set_by_hand_is_removed_or_reported() {
    let cluster = limited(json!({}), false).await;
    cluster.write(json!({ "paused": true })).await;
    *cluster.held.lock().unwrap() = json!({ "defaultRetentionBytes": 2 << 20 });
    assert_eq!(
        cluster.write(json!({ "paused": true })).await,
        (reason("Paused"), 0)
    );
    assert_eq!(cluster.write(json!({})).await, (None, 1));
    assert_eq!(*cluster.held.lock().unwrap(), json!({}));
}

#[tokio::test]
async fn brokers_that_cannot_take_limits_stay_ready_and_the_condition_has_the_remedy() {
    let fields = json!({ "limits": { "defaultRetentionBytes": "2Mi" } });
    let held = limited(json!({}), true).await;
    assert_eq!(held.write(fields).await.0, reason("Refused"));
    assert!(
        held.lab
            .condition("LimitsApplied")
            .message
            .ends_with("remove holdFormatsAt")
    );
    assert_eq!(held.lab.condition("Ready").status, ConditionStatus::True);
}

#[tokio::test]
async fn a_stream_without_a_limit_is_named_and_causes_no_warning() {
    let cluster = limited(json!({}), false).await;
    cluster.write(json!({})).await;
    let fits = cluster.lab.condition("RetentionFits");
    assert!(
        fits.status == ConditionStatus::False && fits.message.ends_with("orders"),
        "{fits:?}"
    );
    assert_eq!(cluster.lab.condition("Ready").reason, "Serving");
    let mut objects = cluster.lab.api.all().into_values();
    let event = objects.find(|event| event["reason"] == "RetentionFitsUnlimited");
    assert_eq!(event.unwrap()["type"], "Normal");
}
