//! The pattern `keyed` and its presets, on brokers that the benchmark starts and on a given stream.

use felix_broker::{EmbeddedBroker, EmbeddedConfig, embedded};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::Command;
use tokio::task::block_in_place;

use crate::support::{SECONDS, broker, case, lines, measured};

const KEYED: &str = "--target felix --pattern keyed --publishers 2 --own-connections";

/// A broker with a durable stream of five shards, and the flags that name it.
async fn given(folder: &TempDir) -> (EmbeddedBroker, String) {
    let config = EmbeddedConfig {
        data_dir: Some(folder.path().join("broker")),
        ..EmbeddedConfig::default()
    };
    let broker = embedded(config).await.unwrap();
    let spec = json!({ "class": "durable", "shards": 5, "retention": { "bytes": 64 << 20 } });
    broker
        .put_stream("load", serde_json::from_value(spec).unwrap())
        .await
        .unwrap();
    let ca = broker.data_dir().join("tls/ca.crt");
    let flags = format!(
        "--address {} --ca {} --stream load --write-into-stream",
        broker.addr(),
        ca.display()
    );
    (broker, flags)
}

#[test]
fn consumers_divide_the_shards_even_if_some_get_none() {
    let found = measured(&format!(
        "{KEYED} --shards 2 --fanout 3 --in-flight 65536 --broker {}",
        broker()
    ));
    assert_eq!(found["shards"], 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backlog_is_read_from_a_given_stream() {
    let folder = tempfile::tempdir().unwrap();
    let (broker, address) = given(&folder).await;
    let data = broker.data_dir().display();
    let flags =
        format!("{KEYED} {address} --fanout 2 --payload 8192 --rate 500 --backlog-mib 1 --evict {data}");
    let found = block_in_place(|| measured(&flags));
    assert_eq!(
        (&found["class"], &found["shards"]),
        (&json!("durable"), &json!(5))
    );
    let number = |name: &str| found["catchUp"][name].as_f64().unwrap();
    assert!(number("backlogBytes") >= 1_048_576.0, "{found}");
    assert!(
        (number("bytesPerSecond") * number("seconds")).round() >= number("backlogBytes"),
        "{found}"
    );
    assert!(number("ackP99Nanoseconds") > 0.0, "{found}");
    assert!(found["ackP99Nanoseconds"].as_u64() > Some(0), "{found}");
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_test_the_presets_measure_a_given_stream_at_shares_of_its_highest_rate() {
    let folder = tempfile::tempdir().unwrap();
    let (_broker, address) = given(&folder).await;
    for (sweep, shares, figure) in [
        ("open-messaging", json!([50, 80, 100]), "ackP99Nanoseconds"),
        ("backlog --backlog-mib 4", json!([50, 100]), "catchUpPerSecond"),
    ] {
        let flags = format!("sweep {sweep} {address} --trials 1 --seconds 2 --consumers 3 --results-dir");
        let mut command = Command::new(env!("CARGO_BIN_EXE_felix-bench"));
        let output = command
            .args(flags.split(' '))
            .arg(folder.path())
            .output()
            .await
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        let summary = &lines(&folder.path().join("summary.json"))[0];
        let rows = summary["rows"].as_array().unwrap();
        assert_eq!(Value::from_iter(rows.iter().map(|row| row["x"].clone())), shares);
        assert_eq!(summary["environment"]["streamShards"], 5);
        assert!(rows[0][figure].as_u64() > Some(0), "{summary}");
    }
}

#[test]
fn flags_that_do_not_fit_are_refused_by_name() {
    for (flags, words) in [
        ("felix --shards 4", "add --pattern keyed"),
        ("channels --pattern keyed", "needs --target felix"),
        ("felix --pattern keyed --batch 8", "leave out --acked, --batch"),
        ("felix --pattern keyed --backlog-mib 1", "--rate"),
        (
            "felix --pattern keyed --backlog-mib 1 --rate 9",
            "durable or quorum",
        ),
        ("felix --pattern keyed --stream load", "--address"),
    ] {
        let output = case(&format!("--target {flags}"), SECONDS);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(
            !output.status.success() && errors.contains(words),
            "{flags}: {errors}"
        );
    }
}
