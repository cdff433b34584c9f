//! `felix-experiments durable` and `table`, as they are run by hand.

use serde_json::Value;

use crate::support::{broker, lines, printed_by, run_program_in_folder};

const EXPERIMENTS: &str = env!("CARGO_BIN_EXE_felix-experiments");

#[track_caller]
fn run_in_folder(line: &str) -> Value {
    run_program_in_folder(EXPERIMENTS, line)
}

#[test]
fn the_table_runs_the_felix_bench_beside_it() {
    let folder = tempfile::tempdir().unwrap();
    let output = std::process::Command::new(EXPERIMENTS)
        .args("table --only patterns/crowd/fanout --pairs 1 --mtu 65536 --broker".split(' '))
        .arg(broker())
        .current_dir(&folder)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let lines = lines(&folder.path().join("table.jsonl"));
    assert_eq!([&lines[0]["a"]["fanout"], &lines[0]["b"]["fanout"]], [10, 1]);
    assert_eq!(lines[1]["measured"]["pairs"], 1);
}

#[test]
fn each_publisher_has_a_shard_of_its_own() {
    let found = run_in_folder(&format!(
        "durable acks --shards 66 --seconds 0.05 --broker {}",
        broker()
    ));
    assert!(found["acksPerSecond"].as_f64().unwrap() > 0.0, "{found}");
}

#[test]
fn a_log_that_is_kept_is_not_filled_again() {
    let line = format!("durable start --log-mib 2 --broker {}", broker());
    let fresh = run_in_folder(&line)["records"].as_u64().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let keeping = format!("{line} --keep --data-dir {}", folder.path().display());
    assert_eq!(printed_by(EXPERIMENTS, &keeping)["records"], fresh);
    let again = printed_by(EXPERIMENTS, &keeping)["records"].as_u64().unwrap();
    assert!(fresh < again && again < 2 * fresh, "{fresh}, then {again}");
}

/// Runs a quorum stream with one record in flight, and with batches.
fn three_replicas_acknowledge(target: &str) {
    for load in ["--batch 1", "--payload 4096 --batch 64 --batches-in-flight 4"] {
        let found = run_in_folder(&format!(
            "durable acks --class quorum --target {target} {load} --seconds 0.05"
        ));
        for figure in ["acksPerSecond", "ackedBytesPerSecond", "ackP50Nanoseconds"] {
            assert!(found[figure].as_f64().unwrap() > 0.0, "{figure} in {found}");
        }
    }
}

#[test]
fn three_brokers_acknowledge() {
    three_replicas_acknowledge(&format!("felix --publishers 2 --broker {}", broker()));
}

#[cfg(feature = "nats")]
#[test]
fn jetstream_acknowledges_with_three_replicas() {
    three_replicas_acknowledge("jetstream --publishers 2");
}

#[cfg(feature = "nats")]
#[test]
fn jetstream_has_a_stream_for_each_shard() {
    let found = run_in_folder("durable acks --target jetstream --shards 3 --seconds 0.05");
    assert!(found["acksPerSecond"].as_f64().unwrap() > 0.0, "{found}");
}

#[test]
fn a_late_joiner_is_timed_with_every_key() {
    let mut systems = vec!["felix"];
    if cfg!(feature = "nats") {
        systems.extend(["jetstream-last", "jetstream-all"]);
    }
    for from in systems {
        let found = run_in_folder(&format!(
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
