//! The real client of the last release publishes to a compressed stream and reads it.

use felix_client::Record;
use serde_json::json;

use super::{
    test_cluster::{CLIENT_PORT, TestCluster},
    versions::released_program,
};
use crate::support::{process::command_of, within};

/// Long enough to be compressed, also alone in its batch.
fn value(name: &str) -> String {
    format!("{name},").repeat(500)
}

#[tokio::test]
async fn slow_test_the_client_of_the_last_release_uses_a_compressed_stream() {
    let Some(program) = released_program(&["--client"]) else {
        return;
    };
    let cluster = TestCluster::new().with_three_brokers().await;
    // The ring holds only the last batches, so the others come from the log.
    let spec = json!({"class": "quorum", "ringBytes": 65_536});
    cluster.put_stream(0, "events", spec.clone()).await;
    let client = cluster[0].client().await;
    let mut values = Vec::new();
    for codec in ["zstd", "lz4", "none", "zstd"] {
        cluster.set_codec("events", &spec, codec).await;
        let publisher = within(client.publisher("events").open()).await.unwrap();
        let saved = cluster.saved_bytes("events").await;
        for _ in 0..10 {
            let mut batch = publisher.batch();
            for _ in 0..5 {
                let value = value(&format!("{codec} {}", values.len()));
                batch.push(&Record::new(&value)).unwrap();
                values.push(value);
            }
            within(within(publisher.send_batch(batch)).await.unwrap())
                .await
                .unwrap();
        }
        assert!(
            codec == "none" || cluster.saved_bytes("events").await > saved,
            "{codec}"
        );
    }
    // The client begins at the leader and at both other brokers.
    for broker in 0..3 {
        let own = value(&format!("released {}", values.len()));
        values.push(own.clone());
        let mut command = command_of(&program);
        command.arg(cluster.address(broker, CLIENT_PORT).to_string());
        command.arg(cluster.volume(broker).with_file_name("peer-ca"));
        command.args(["events", &own, &values.len().to_string()]);
        let output = within(command.output()).await.unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "the client at b{broker}: {errors}");
        let printed = String::from_utf8(output.stdout).unwrap();
        assert!(
            printed.lines().eq(&values),
            "the client at b{broker} got other records"
        );
    }
}
