//! The compression of a stream: what the broker gets, and the status while it cannot have the field.

use super::*;

const NAME: &str = "stream-0";

async fn write(lab: &Lab, compression: Option<&str>) {
    let mut spec = json!({ "clusterRef": { "name": "demo" } });
    if let Some(compression) = compression {
        spec["compression"] = json!(compression);
    }
    lab.edit(&path(NAME), "/spec", spec);
    pass(Duration::from_secs(60)).await;
    lab.reconcile(NAME).await;
}

#[tokio::test]
async fn each_change_reaches_the_broker_and_none_is_sent_only_to_remove_a_codec() {
    let lab = lab(1).await;
    for (compression, sent) in [
        (Some("none"), json!(null)),
        (Some("zstd"), json!("zstd")),
        (Some("none"), json!("none")),
        (Some("lz4"), json!("lz4")),
        (None, json!("none")),
    ] {
        write(&lab, compression).await;
        assert_eq!(lab.ready(NAME), "Serving");
        assert_eq!(lab.held.0.lock().unwrap()[NAME]["spec"]["compression"], sent);
    }
}

#[tokio::test]
async fn held_formats_get_a_remedy() {
    let lab = lab_with(1, |asked| {
        let refusal = json!({ "code": "UpgradeInProgress", "message": "remove holdFormatsAt" });
        asked.body["spec"].get("compression").map(|_| (409, refusal))
    })
    .await;
    write(&lab, Some("zstd")).await;
    assert!(
        lab.message(NAME).contains("remove holdFormatsAt"),
        "{}",
        lab.message(NAME)
    );
    write(&lab, Some("none")).await;
    assert_eq!(lab.ready(NAME), "Serving");
}
