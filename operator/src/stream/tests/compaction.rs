//! A compacted stream: what the broker gets, and the status if it keeps a plain stream of that name.

use super::*;

const NAME: &str = "stream-0";

async fn write(lab: &Lab, compacted: bool) {
    let mut spec = json!({ "clusterRef": { "name": "demo" }, "class": "durable", "compacted": compacted });
    if compacted {
        spec["deletionRetention"] = json!("1d");
    }
    lab.edit(&path(NAME), "/spec", spec);
    lab.reconcile(NAME).await;
}

#[tokio::test]
async fn only_a_compacted_stream_is_sent_with_the_field() {
    for (compacted, sent) in [
        (true, Some(json!({ "deletionRetentionSeconds": 86_400 }))),
        (false, None),
    ] {
        let lab = lab(1).await;
        write(&lab, compacted).await;
        assert_eq!(lab.ready(NAME), "Serving");
        assert_eq!(
            lab.held.0.lock().unwrap()[NAME]["spec"].get("compaction"),
            sent.as_ref()
        );
    }
}

#[tokio::test]
async fn refused_compaction_names_the_remedy() {
    let lab = lab_with(1, |asked| {
        let refusal =
            json!({ "code": "Immutable", "message": "delete the stream", "field": "spec.compaction" });
        let compaction = asked.body["spec"].get("compaction");
        compaction.map(|_| (409, refusal))
    })
    .await;
    write(&lab, false).await;
    write(&lab, true).await;
    assert_ne!(lab.ready(NAME), "Serving");
    assert!(
        lab.message(NAME).contains("with compacted: false"),
        "{}",
        lab.message(NAME)
    );
}

#[tokio::test]
async fn a_compacted_stream_that_keeps_every_replaced_value_says_so() {
    for (is_compacted, retention, is_told) in [
        (true, json!({ "age": "forever" }), true),
        (true, json!({ "age": "forever", "bytes": "1Gi" }), false),
        (true, json!({}), false),
        (false, json!({ "age": "forever" }), false),
    ] {
        let lab = lab(1).await;
        let spec =
            json!({ "clusterRef": { "name": "demo" }, "compacted": is_compacted, "retention": retention });
        lab.edit(&path(NAME), "/spec", spec);
        lab.reconcile(NAME).await;
        assert_eq!(lab.ready(NAME), "Serving");
        let conditions = lab.stream(NAME).status.unwrap().conditions;
        let tells = |message: &str| message.contains("keeps every replaced value");
        assert_eq!(
            conditions.iter().any(|c| tells(&c.message)),
            is_told,
            "{retention}"
        );
    }
}
