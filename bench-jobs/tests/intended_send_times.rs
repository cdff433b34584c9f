//! `felix-bench latency --rate` while the broker or the benchmark itself is paused.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use felix_broker::{EmbeddedConfig, StreamSpec, embedded};
use felix_client::Client;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::process::Command;

/// Measures for four seconds and calls `disturb` with the benchmark's process once its first record has arrived. The broker runs on
/// the thread of the test.
async fn disturbed(results: &Path, disturb: impl AsyncFnOnce(Pid)) -> Value {
    let broker = embedded(EmbeddedConfig::default()).await.unwrap();
    broker
        .create_stream("felix-bench", StreamSpec::memory())
        .await
        .unwrap();
    let address = broker.addr().to_string();
    let client = Client::builder(&address)
        .ca_pem(broker.ca_pem())
        .connect()
        .await
        .unwrap();
    let mut records = client.subscribe("felix-bench").open().await.unwrap();
    let mut bench = Command::new(env!("CARGO_BIN_EXE_felix-bench"))
        .stdout(Stdio::null())
        .args(
            "latency --policy stream --rate 100 --total 400 --warmup 0 --write-into-stream --address"
                .split(' '),
        )
        .args([&address, "--ca"])
        .arg(broker.data_dir().join("tls/ca.crt"))
        .arg("--json")
        .arg(results)
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    tokio::select! {
        first = records.next() => drop(first.unwrap()),
        status = bench.wait() => panic!("the benchmark has ended with {status:?}"),
    }
    disturb(Pid::from_raw(bench.id().unwrap().try_into().unwrap()).unwrap()).await;
    assert!(bench.wait().await.unwrap().success());
    drop(records);
    client.close().await;
    broker.shutdown().await;
    serde_json::from_str(&std::fs::read_to_string(results).unwrap()).unwrap()
}

#[tokio::test]
async fn a_pause_of_the_broker_shows_in_the_latencies() {
    let results = tempfile::NamedTempFile::new().unwrap();
    let pause = async |_| std::thread::sleep(Duration::from_millis(500));
    let line = disturbed(results.path(), pause).await;
    // A publisher that waited for each ack would have one slow record, which p99 does not show.
    for figure in ["p999Nanoseconds", "p99Nanoseconds"] {
        assert!(line["result"][figure].as_u64() > Some(400_000_000), "{line}");
    }
}

#[tokio::test]
async fn a_generator_without_processor_time_gives_an_invalid_run_that_is_not_drawn() {
    let folder = tempfile::tempdir().unwrap();
    let results = folder.path().join("results.jsonl");
    let page = folder.path().join("page.html");
    let starve = async |bench| {
        kill_process(bench, Signal::STOP).unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;
        kill_process(bench, Signal::CONT).unwrap();
    };
    let line = disturbed(&results, starve).await;
    assert!(line["detail"]["invalid"].is_string(), "{line}");
    assert_eq!(line["detail"]["backlog"], false);
    let mut report = Command::new(env!("CARGO_BIN_EXE_felix-bench"));
    report.arg("report").arg(&results).arg("--output").arg(&page);
    assert!(report.status().await.unwrap().success());
    let page = std::fs::read_to_string(page).unwrap();
    assert!(page.contains("left out of figures and charts: 1 of 1"), "{page}");
    assert!(
        !page.contains("<svg") && !page.contains("Lowest median latency"),
        "{page}"
    );
}
