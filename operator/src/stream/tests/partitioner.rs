//! The partitioner of a stream: what the broker gets, and the status if it has another.

use super::*;

const NAME: &str = "stream-0";

async fn write(lab: &Lab, partitioner: &str) {
    let spec = json!({ "clusterRef": { "name": "demo" }, "partitioner": partitioner });
    lab.edit(&path(NAME), "/spec", spec);
    lab.reconcile(NAME).await;
}

#[tokio::test]
async fn the_default_partitioner_is_left_out() {
    for (partitioner, sent) in [("kafka", Some(json!("kafka"))), ("felix", None)] {
        let lab = lab(1).await;
        write(&lab, partitioner).await;
        assert_eq!(lab.ready(NAME), "Serving");
        assert_eq!(
            lab.held.0.lock().unwrap()[NAME]["spec"].get("partitioner"),
            sent.as_ref()
        );
        pass(Duration::from_secs(60)).await;
        lab.count_from_here();
        lab.reconcile(NAME).await;
        assert_eq!(lab.broker.take_requests(), ["GET /api/v1/streams"]);
    }
}

#[tokio::test]
async fn a_refused_partitioner_names_the_remedy() {
    let lab = lab_with(1, |asked| {
        let refusal =
            json!({ "code": "Immutable", "message": "delete the stream", "field": "spec.partitioner" });
        asked.body["spec"].get("partitioner").map(|_| (409, refusal))
    })
    .await;
    lab.reconcile(NAME).await;
    write(&lab, "kafka").await;
    assert_ne!(lab.ready(NAME), "Serving");
    let message = lab.message(NAME);
    assert!(message.contains("with partitioner: \"felix\""), "{message}");
}
