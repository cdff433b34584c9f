//! The deduplication window of a stream.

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
