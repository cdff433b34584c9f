//! The commands that measure durable and quorum streams, as they are run by hand.

#[allow(dead_code, reason = "other tests use the rest")]
use std::process::Command;

use crate::support::broker;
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
fn the_probes_sync() {
    for (probe, bytes) in [("disk", 256), ("disk-append", 256), ("disk-append", 100_000)] {
        let found = run(&format!(
            "limits --json --probe {probe} --write {bytes} --seconds 0.05"
        ));
        assert!(found["syncsPerSecond"].as_f64().unwrap() > 0.0, "{found}");
    }
}

#[test]
fn each_publisher_has_a_shard_of_its_own() {
    let found = run(&format!(
        "durable acks --shards 66 --seconds 0.05 --broker {}",
        broker()
    ));
    assert_eq!(found["shards"], 66);
    assert!(found["acksPerSecond"].as_f64().unwrap() > 0.0, "{found}");
}

#[cfg(target_os = "linux")]
#[test]
fn the_past_is_read_from_where_it_was_asked_for() {
    let broker = broker();
    for from in ["ring", "cache", "disk"] {
        let found = run(&format!(
            "durable read --from {from} --log-mib 2 --seconds 0.05 --broker {broker}"
        ));
        assert_eq!(found["bytesReadFromLog"] == 0, from == "ring", "{found}");
        assert!(found["ackP99Nanoseconds"].as_u64().unwrap() > 0, "{found}");
    }
}

#[test]
fn a_log_that_is_kept_is_not_filled_again() {
    let line = format!("durable start --log-mib 2 --broker {}", broker());
    let fresh = run(&line)["records"].as_u64().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let keeping = format!("{line} --keep --data-dir {}", folder.path().display());
    assert_eq!(printed(&keeping)["records"], fresh);
    let again = printed(&keeping)["records"].as_u64().unwrap();
    assert!(fresh < again && again < 2 * fresh, "{fresh}, then {again}");
}

/// Runs `felix-bench quorum` with one record in flight, and with batches.
fn three_replicas_acknowledge(target: &str) {
    for load in ["--batch 1", "--payload 4096 --batch 64 --batches-in-flight 4"] {
        let found = run(&format!("quorum --target {target} {load} --seconds 0.05"));
        for figure in ["acksPerSecond", "ackedBytesPerSecond", "ackP50Nanoseconds"] {
            assert!(found[figure].as_f64().unwrap() > 0.0, "{figure} in {found}");
        }
    }
}

#[test]
fn three_brokers_acknowledge() {
    three_replicas_acknowledge(&format!("felix --publishers 2 --broker {}", broker()));
}

#[test]
fn latency_starts_three_brokers_for_a_quorum_stream() {
    let row = "payload=1024,fanout=2,batch=64,total=1000,warmup=0";
    let line = run(&format!(
        "latency --class quorum --print-json --row {row} --broker {}",
        broker()
    ));
    assert_eq!(line["workload"]["class"], "quorum");
    assert_eq!(line["workload"]["policy"], "none");
}

#[test]
fn the_sink_acknowledges() {
    three_replicas_acknowledge("sink");
}

#[test]
fn measurements_can_begin_with_retention_at_work() {
    let broker = broker();
    for command in [
        "quorum --target sink --payload 4096 --batch 64 --batches-in-flight 4 --seconds 0.05",
        "durable acks --shards 2 --payload 100000 --seconds 0.05",
        // A case fails if a stall of the disk takes its whole window.
        "case --target felix --class durable --payload 4096 --acked --warmup 0.05 --seconds 2",
    ] {
        let found = run(&format!(
            "{command} --transport tcp --retention-mib 1 --broker {broker}"
        ));
        assert!(found["acksPerSecond"].as_f64().unwrap() > 0.0, "{found}");
    }
}

#[cfg(feature = "nats")]
#[test]
fn jetstream_acknowledges_with_three_replicas() {
    three_replicas_acknowledge("jetstream --publishers 2");
}

#[cfg(feature = "nats")]
#[test]
fn jetstream_has_a_stream_for_each_shard() {
    let found = run("durable acks --target jetstream --shards 3 --seconds 0.05");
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
        let found = run(&format!("case --target jetstream {load} {way}"));
        assert!(found["published"].as_u64().unwrap() >= 8, "{found}");
        assert_eq!(found["delivered"], found["published"], "{found}");
    }
}

#[test]
fn a_late_joiner_is_timed_with_every_key() {
    let peers = ["jetstream-last", "jetstream-all"]
        .into_iter()
        .filter(|_| cfg!(feature = "nats"));
    for from in peers.chain(["felix"]) {
        let found = run(&format!(
            "durable join --keys 5000 --from {from} --broker {}",
            broker()
        ));
        assert!(
            (5000..=15_000).contains(&found["records"].as_u64().unwrap()),
            "{found}"
        );
        assert!(found["caughtUpNanoseconds"].as_u64().unwrap() > 0, "{found}");
    }
}
