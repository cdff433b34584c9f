//! `felix-bench case --pattern`: workers, topics and requests, with Felix and with NATS where its client is built in.

use crate::support::{SECONDS, broker, case, measured};

/// Little may be in flight, so that the publisher must wait for the subscribers' progress many times.
const PACED: &str = "--batch 8 --in-flight 16384";

fn workers_share_the_records(target: &str) {
    let found = measured(&format!("--target {target} --pattern work --fanout 3 {PACED}"));
    let figure = |name| found[name].as_f64().unwrap();
    let in_window = figure("deliveriesPerSecond") * figure("seconds");
    assert!(
        (3.0 * figure("workerRecordsMean") - in_window).abs() < 0.5,
        "{found}"
    );
    assert!(figure("workerDeviationOverMean") >= 0.0, "{found}");
}

fn subscribers_get_their_topics(target: &str) {
    let found = measured(&format!(
        "--target {target} --pattern topics --topics 3 --fanout 6 --idle 20 {PACED}"
    ));
    let cost = |of| found[format!("brokerCpuNanosecondsPer{of}")].as_f64().unwrap();
    assert!(
        (cost("Published") - 2.0 * cost("Delivered")).abs() < 0.5,
        "{found}"
    );
}

fn requests_get_their_replies(target: &str) {
    let found = measured(&format!(
        "--target {target} --pattern requests --payload 64 --publishers 4 --fanout 2"
    ));
    for figure in ["repliesPerSecond", "p50Nanoseconds"] {
        assert!(found[figure].as_f64().unwrap() > 0.0, "{figure} in {found}");
    }
}

fn felix() -> String {
    format!("felix --broker {}", broker())
}

#[test]
fn a_felix_group_shares_the_records() {
    workers_share_the_records(&felix());
}

#[test]
fn felix_subscribers_get_their_keys() {
    subscribers_get_their_topics(&felix());
}

#[test]
fn felix_requests_get_their_replies() {
    requests_get_their_replies(&felix());
}

#[test]
fn a_case_runs_beside_idle_connections() {
    let found = measured(&format!("--target {} --idle-connections 4 {PACED}", felix()));
    assert_eq!(found["idleConnections"], 4, "{found}");
}

#[cfg(feature = "nats")]
#[test]
fn nats_has_each_pattern() {
    workers_share_the_records("jetstream");
    workers_share_the_records("nats");
    subscribers_get_their_topics("nats");
    requests_get_their_replies("nats");
}

#[test]
fn a_pattern_that_makes_no_sense_is_refused() {
    for (flags, remedy) in [
        ("--target felix --idle 5", "add --pattern topics"),
        ("--target nats --idle-connections 5", "use --target felix"),
        ("--target jetstream --pattern work --class quorum", "one server"),
        ("--target jetstream --pattern topics", "felix, nats or nats-plain"),
        ("--target felix --pattern topics --topics 2 --acked", "use --rate"),
        (
            "--target felix --pattern requests --class durable",
            "leave out --class",
        ),
        (
            "--target felix --pattern requests --batch 2",
            "leave out --acked, --batch",
        ),
    ] {
        let output = case(flags, SECONDS);
        let err = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && err.contains(remedy), "{flags}: {err}");
    }
}
