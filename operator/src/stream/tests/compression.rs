//! The compression of a stream: what the broker gets, and the status while it cannot have the field.

use super::*;

const NAME: &str = "stream-0";

async fn write(lab: &Lab, compression: &str) {
    let spec = json!({ "clusterRef": { "name": "demo" }, "compression": compression });
    lab.edit(&path(NAME), "/spec", spec);
    pass(Duration::from_secs(60)).await;
    lab.reconcile(NAME).await;
}

#[tokio::test]
async fn each_change_reaches_the_broker_and_none_is_left_out() {
    let lab = lab(1).await;
    for (compression, sent) in [
        ("zstd", json!("zstd")),
        ("lz4", json!("lz4")),
        ("none", json!(null)),
    ] {
        write(&lab, compression).await;
        assert_eq!(lab.ready(NAME), "Serving");
        assert_eq!(lab.held.0.lock().unwrap()[NAME]["spec"]["compression"], sent);
    }
}

#[tokio::test]
async fn older_brokers_and_held_formats_get_a_remedy() {
    for (status, code, message, remedy) in [
        (
            422,
            "Invalid",
            "spec: unknown field `compression`",
            "spec.compression needs brokers of 0.5.0",
        ),
        (
            409,
            "UpgradeInProgress",
            "remove holdFormatsAt",
            "remove holdFormatsAt",
        ),
    ] {
        let lab = lab_with(1, move |asked| {
            let refusal = (status, json!({ "code": code, "message": message }));
            asked.body["spec"].get("compression").map(|_| refusal)
        })
        .await;
        write(&lab, "zstd").await;
        assert!(lab.message(NAME).contains(remedy), "{}", lab.message(NAME));
        write(&lab, "none").await;
        assert_eq!(lab.ready(NAME), "Serving");
    }
}
