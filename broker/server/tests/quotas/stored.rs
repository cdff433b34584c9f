//! Limits in the catalogue: every version opens `tests/released/catalogue-limits`.

use std::{fs, path::Path, process::Command};

use serde_json::json;

use crate::{
    authentication::setup::{get, put, start},
    support::client_of,
};

#[tokio::test]
async fn stored_limits_apply_after_a_start() {
    let directory = tempfile::tempdir().unwrap();
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/catalogue-limits/.");
    let copied = Command::new("cp")
        .arg("-R")
        .arg(sample)
        .arg(directory.path())
        .status();
    assert!(copied.unwrap().success());
    // The log has no file yet, and git keeps no empty folder.
    fs::create_dir_all(directory.path().join("logs/2fab14924789e533328cc1df30dc8530-0")).unwrap();
    let broker = start(|config| config.data_dir = Some(directory.path().to_owned())).await;
    let limits = json!({"defaultRetentionBytes": 4 << 20, "connectionsPerIdentity": 3});
    assert_eq!(get(&broker, "limits").await["spec"], limits);
    assert_eq!(get(&broker, "broker").await["limits"], limits);

    // The stream was created under another default, and keeps that when its owner sends back the spec.
    let stream = get(&broker, "streams/orders").await["stream"].take();
    assert_eq!(stream["defaultRetentionBytes"], 2 << 20);
    let lift = async {
        let mut spec = stream["spec"].clone();
        spec["publishBytesPerSecond"].take();
        let (_, response) = put(
            &broker,
            "streams/orders",
            json!({"owner": stream["owner"], "spec": spec}),
        )
        .await;
        assert_eq!(response["stream"]["defaultRetentionBytes"], 2 << 20, "{response}");
    };
    super::rate::sheds_until_lifted(&client_of(&broker).await, lift).await;
}
