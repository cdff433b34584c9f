//! `felix-bench sweep`, and the targets and forms of `case` that sweeps need.

use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Output};

use serde_json::Value;

use crate::support::{SECONDS, broker, case, measured};

/// Little may be in flight, so that the publisher must wait for the subscribers' progress many times.
const PACED: &str = "--batch 8 --in-flight 16384";

/// Runs `felix-bench sweep`, and returns its result lines too.
fn sweep(flags: &str) -> (Output, Vec<Value>) {
    let results = tempfile::NamedTempFile::new().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_felix-bench"));
    command
        .arg("sweep")
        .args(flags.split(' '))
        .arg("--json")
        .arg(results.path());
    (command.output().unwrap(), crate::support::lines(results.path()))
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into()
}

fn has_copies_and_connections_of_their_own(target: &str) {
    let found = measured(&format!("--target {target} --copies 2 --fanout 3 {PACED}"));
    assert_eq!(found["copies"], 2);
    measured(&format!(
        "--target {target} --publishers 3 --own-connections {PACED}"
    ));
}

fn has_each_pattern_and_equal_shares(target: &str) {
    has_copies_and_connections_of_their_own(target);
    measured(&format!(
        "--target {target} --pattern topics --topics 3 --fanout 6 {PACED}"
    ));
    let found = measured(&format!(
        "--target {target} --pattern requests --publishers 4 --own-connections"
    ));
    assert!(found["repliesPerSecond"].as_f64() > Some(0.0), "{found}");
    // Each batch has two records for each worker.
    let found = measured(&format!("--target {target} --pattern work --fanout 4 {PACED}"));
    let share = found["published"].as_u64().unwrap() / 4;
    assert_eq!(found["shares"], Value::from([share; 4]));
    assert_eq!(found["shareDeviationOverMean"], 0.0);
}

#[test]
fn channels_have_each_pattern() {
    has_each_pattern_and_equal_shares("channels");
}

#[cfg(feature = "zmq")]
#[test]
fn libzmq_has_each_pattern_and_gives_its_workers_equal_shares() {
    has_each_pattern_and_equal_shares("zmq-ipc");
}

/// More is in flight than libzmq's default high-water marks allow, and the first record is sent as soon as all have connected.
#[cfg(feature = "zmq")]
#[test]
fn libzmq_loses_nothing_at_full_speed_or_to_a_slow_joiner() {
    measured("--target zmq-tcp --fanout 20 --batch 64 --in-flight 2097152");
}

#[cfg(not(feature = "zmq"))]
#[test]
fn a_build_without_libzmq_says_how_to_get_it() {
    let (output, lines) = sweep("work --systems zmq-ipc");
    assert_eq!((output.status.code(), lines.len()), (Some(2), 0));
    assert!(text(&output.stderr).contains("--features zmq"));
}

#[cfg(feature = "nats")]
#[test]
fn nats_has_copies_and_connections_of_their_own() {
    has_copies_and_connections_of_their_own("nats");
}

#[cfg(feature = "nats")]
#[test]
fn records_that_are_packed_into_one_message_of_nats_are_verified_one_by_one() {
    measured(&format!("--target nats-plain --pack --fanout 2 {PACED}"));
}

#[test]
fn felix_has_copies_and_times_outstanding_publishes() {
    let felix = format!("felix --broker {}", broker());
    has_copies_and_connections_of_their_own(&felix);
    let found = measured(&format!("--target {felix} --outstanding 16"));
    for figure in ["acksPerSecond", "ackP50Nanoseconds"] {
        assert!(found[figure].as_f64() > Some(0.0), "{figure} in {found}");
    }
}

#[test]
fn a_sweep_prints_a_table_and_a_line_for_each_run() {
    // Only a machine so busy that nothing arrives in a window needs the longer ones.
    let attempts = [0.1, 1.0, 10.0].into_iter();
    let mut attempts =
        attempts.map(|seconds| sweep(&format!("Work --systems channels --trials 2 --seconds {seconds}")));
    let (output, lines) = attempts
        .find(|(output, _)| !text(&output.stdout).contains("measure for longer"))
        .unwrap();
    let out = text(&output.stdout);
    let err = text(&output.stderr);
    assert!(
        output.status.success() && err.starts_with("6 runs take about"),
        "{out}{err}"
    );
    assert!(out.contains("channels: not encrypted, no acks, no loss"), "{out}");
    let runs = lines
        .iter()
        .map(|line| format!("{}/{}", line["trial"], line["x"]));
    assert!(runs.eq(["1/1", "1/8", "1/32", "2/1", "2/8", "2/32"]));
    for line in lines {
        assert!(line["recordsPerSecond"].as_f64() > Some(0.0), "{line}");
        assert_eq!(line["workerDeviationOverMean"], 0.0);
    }
}

#[test]
fn a_run_that_fails_is_shown_and_is_not_repeated() {
    let folder = tempfile::tempdir().unwrap();
    let broker = folder.path().join("broker");
    let starts = folder.path().join("starts");
    let script = format!(
        "#!/bin/sh\necho >>'{}'\necho out of order >&2\n",
        starts.display()
    );
    std::fs::write(&broker, script).unwrap();
    std::fs::set_permissions(&broker, PermissionsExt::from_mode(0o755)).unwrap();
    let (output, lines) = sweep(&format!(
        "rate --systems felix --trials 1 --broker {}",
        broker.display()
    ));
    let out = text(&output.stdout);
    assert_eq!(
        (output.status.code(), out.matches("1 of 1 FAILED").count()),
        (Some(1), 3),
        "{out}"
    );
    assert_eq!((lines.len(), std::fs::read(starts).unwrap().len()), (3, 3));
    assert!(
        lines[0]["failure"].as_str().unwrap().ends_with("out of order"),
        "{out}"
    );
}

#[test]
fn what_cannot_be_measured_is_refused_with_a_remedy() {
    for (flags, remedy) in [
        ("outstanding --systems channels", "add felix to --systems"),
        ("payload --broker /no/broker", "/no/broker does not exist"),
        (
            "shapes --systems disk --data-dir /no/folder",
            "--data-dir /no/folder must be",
        ),
        ("fanin", "fan-in"),
    ] {
        let (output, lines) = sweep(flags);
        assert_eq!((output.status.code(), lines.len()), (Some(2), 0), "{flags}");
        assert!(text(&output.stderr).contains(remedy), "{}", text(&output.stderr));
    }
    for (flags, remedy) in [
        ("--target nats --outstanding 4", "felix or jetstream"),
        ("--target felix --copies 2 --class quorum", "no quorum stream"),
    ] {
        let output = case(flags, SECONDS);
        assert!(
            !output.status.success() && text(&output.stderr).contains(remedy),
            "{flags}"
        );
    }
}
