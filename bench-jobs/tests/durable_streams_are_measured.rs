//! The commands that measure durable streams, as they are run by hand.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::process::Command;

use felix_broker::{EmbeddedConfig, StreamClass, StreamSpec, embedded};
use serde_json::Value;

/// Runs a command with a folder for its data, which it must leave empty. Returns the object that it prints.
#[track_caller]
fn run(line: &str) -> Value {
    let folder = tempfile::tempdir().unwrap();
    let object = printed(&format!("{line} --data-dir {}", folder.path().display()));
    assert_eq!(folder.path().read_dir().unwrap().count(), 0, "{line}");
    object
}

#[track_caller]
fn printed(line: &str) -> Value {
    let mut command = Command::new(env!("CARGO_BIN_EXE_felix-bench"));
    let output = command.args(line.split(' ')).output().unwrap();
    let out = String::from_utf8_lossy(&output.stdout);
    let err = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{line}\n{out}\n{err}");
    out.lines()
        .find_map(|line| serde_json::from_str(line).ok())
        .unwrap()
}

#[test]
fn latency_starts_a_broker_with_a_durable_stream() {
    // More is published than the publisher may be ahead.
    let line = run("latency --class durable --print-json --row payload=4096,fanout=2,batch=64,total=4000");
    assert_eq!(line["workload"]["class"], "durable");
}

#[tokio::test(flavor = "multi_thread")]
async fn latency_asks_another_brokers_durable_stream_for_no_policy() {
    let broker = embedded(EmbeddedConfig::default()).await.unwrap();
    let spec = StreamSpec {
        class: StreamClass::Durable,
        ..StreamSpec::default()
    };
    broker.create_stream("felix-bench", spec).await.unwrap();
    let line = printed(&format!(
        "latency --address {} --ca {}/tls/ca.crt --policy block --print-json --row total=20,warmup=0",
        broker.addr(),
        broker.data_dir().display()
    ));
    assert_eq!(line["workload"]["class"], "durable");
    assert_eq!(line["workload"]["policy"], "none");
    assert!(!line.to_string().contains("allowBlock"), "{line}");
    broker.shutdown().await;
}
