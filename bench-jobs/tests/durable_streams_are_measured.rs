//! `latency` and `case` on durable and quorum streams, as they are run by hand.

use felix_broker::{EmbeddedConfig, StreamClass, StreamSpec, embedded};

use crate::support::{broker, printed, run_in_folder};

#[test]
fn latency_starts_a_broker_with_a_durable_stream() {
    // More is published than the publisher may be ahead.
    let line =
        run_in_folder("latency --class durable --print-json --row payload=4096,fanout=2,batch=64,total=4000");
    assert_eq!(line["workload"]["class"], "durable");
}

#[tokio::test(flavor = "multi_thread")]
async fn latency_asks_another_brokers_durable_stream_for_no_policy() {
    let broker = embedded(EmbeddedConfig::default()).await.unwrap();
    let spec = StreamSpec {
        class: StreamClass::Durable,
        ..StreamSpec::memory()
    };
    broker.create_stream("felix-bench", spec).await.unwrap();
    let line = printed(&format!(
        "latency --address {} --ca {}/tls/ca.crt --write-into-stream --policy block --print-json --row total=20,warmup=0",
        broker.addr(),
        broker.data_dir().display()
    ));
    assert_eq!(line["workload"]["class"], "durable");
    assert_eq!(line["workload"]["policy"], "none");
    assert!(!line.to_string().contains("allowBlock"), "{line}");
    broker.shutdown().await;
}

#[test]
fn latency_names_the_transport_that_it_has_used() {
    for transport in ["udp", "tcp"] {
        let line = printed(&format!(
            "latency --transport {transport} --print-json --row total=20,warmup=0"
        ));
        assert_eq!(line["environment"]["transport"], transport);
    }
}

#[test]
fn latency_starts_three_brokers_for_a_quorum_stream() {
    let row = "payload=1024,fanout=2,batch=64,total=1000,warmup=0";
    let line = run_in_folder(&format!(
        "latency --class quorum --print-json --row {row} --broker {}",
        broker()
    ));
    assert_eq!(line["workload"]["class"], "quorum");
    assert_eq!(line["workload"]["policy"], "none");
}

#[test]
fn a_case_can_begin_with_retention_at_work() {
    // A case fails if a stall of the disk takes its whole window.
    let case = "case --target felix --class durable --payload 4096 --acked --warmup 0.05 --seconds 2";
    let found = run_in_folder(&format!(
        "{case} --transport tcp --retention-mib 1 --broker {}",
        broker()
    ));
    assert!(found["acksPerSecond"].as_f64().unwrap() > 0.0, "{found}");
}

/// `case` fails unless each record is acknowledged, and arrives once, in order and unchanged.
#[cfg(feature = "nats")]
#[test]
fn jetstream_delivers_what_it_takes_in_each_way() {
    for way in [
        "--ingest atomic",
        "--ingest fast --sync async",
        "--ingest fast --sync periodic --pattern work --keep-acked",
    ] {
        let load = "--class durable --batch 8 --in-flight 16384 --warmup 0.05 --seconds 0.1";
        let found = run_in_folder(&format!("case --target jetstream {load} {way}"));
        assert!(found["published"].as_u64().unwrap() >= 8, "{found}");
        assert_eq!(found["delivered"], found["published"], "{found}");
    }
}

#[test]
fn the_disk_takes_small_and_large_commits() {
    for bytes in [256, 100_000] {
        let found = run_in_folder(&format!("disk --write {bytes} --seconds 0.05"));
        assert!(found["syncedBytesPerSecond"].as_f64().unwrap() > 0.0, "{found}");
    }
}
