//! The deduplication window of a stream: what the broker gets, and the status if it is too old.

use super::*;

const NAME: &str = "stream-0";

async fn write(lab: &Lab) {
    let spec = json!({ "clusterRef": { "name": "demo" }, "deduplicationWindow": 5000 });
    lab.edit(&path(NAME), "/spec", spec);
    lab.reconcile(NAME).await;
}

#[tokio::test]
async fn the_window_is_sent_only_if_it_is_set() {
    let lab = lab(1).await;
    let held = || {
        lab.held.0.lock().unwrap()[NAME]["spec"]
            .get("deduplicationWindow")
            .cloned()
    };
    lab.reconcile(NAME).await;
    assert_eq!(held(), None);
    pass(Duration::from_secs(60)).await;
    write(&lab).await;
    assert_eq!(lab.ready(NAME), "Serving");
    assert_eq!(held(), Some(json!(5000)));
}

#[tokio::test]
async fn an_older_broker_gets_a_remedy() {
    let lab = lab_with(1, |asked| {
        let refusal = json!({ "code": "Invalid", "message": "spec: unknown field `deduplicationWindow`" });
        asked.body["spec"]
            .get("deduplicationWindow")
            .map(|_| (422, refusal))
    })
    .await;
    write(&lab).await;
    let message = lab.message(NAME);
    assert!(
        message.contains("spec.deduplicationWindow needs brokers of 0.4.0"),
        "{message}"
    );
}
