//! `felix-bench case` as it is run by hand: every target that needs no more than this workspace, and NATS
//! where its client is built in.

use crate::support::{SECONDS, broker, case, measured};

#[test]
fn felix_in_three_processes() {
    let broker = broker();
    measured(&format!("--target felix --batch 64 --fanout 2 --broker {broker}"));
    let latency = measured(&format!("--target felix --acked --fanout 2 --broker {broker}"));
    assert!(latency["p50Nanoseconds"].as_u64() <= latency["p99Nanoseconds"].as_u64());
    assert!(latency["latencies"].as_u64().unwrap() > 0);
    measured(&format!("--target felix --publishers 8 --broker {broker}"));
}

#[test]
fn felix_over_tcp() {
    let tcp = format!("--target felix --transport TCP --batch 64 --broker {}", broker());
    assert_eq!(measured(&tcp)["transport"], "tcp");
    let auto = measured(&tcp.replace("TCP", "auto"));
    assert_eq!(auto["transport"], "auto");
    assert!(auto["carriedBy"].is_string(), "{auto}");
    let refused = case(&format!("{tcp} --lost 1"), SECONDS);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("use --packet-loss"));
}

#[test]
fn a_rate_decides_how_many_records_are_published() {
    let found = measured(&format!(
        "--target felix --rate 200 --publishers 2 --broker {}",
        broker()
    ));
    // The warm-up is 0.1 s.
    let due = 200.0 * (0.1 + found["seconds"].as_f64().unwrap());
    assert!(found["published"].as_f64().unwrap() <= due + 1.0, "{found}");
    assert!(
        found["backlog"].is_boolean() && found["p999Nanoseconds"].as_u64() > Some(0),
        "{found}"
    );
    assert_eq!(
        found["warnings"].to_string().contains("debug build"),
        cfg!(debug_assertions)
    );
}

#[test]
fn felix_with_a_durable_stream() {
    let durable = format!(
        "--target felix --class durable --data-dir {}",
        env!("CARGO_TARGET_TMPDIR")
    );
    measured(&format!("{durable} --acked --broker {}", broker()));
    let batches = measured(&format!("{durable} --batch 64 --broker {}", broker()));
    assert!(batches["acksPerSecond"].as_f64().unwrap() > 0.0, "{batches}");
}

#[test]
fn zstd_makes_a_quarter_to_a_sixth_of_the_events() {
    let found = measured(&format!(
        "--target felix --payload 1024 --batch 64 --compression ZSTD --broker {}",
        broker()
    ));
    assert!(
        (4.0..=6.0).contains(&found["compressionRatio"].as_f64().unwrap()),
        "{found}"
    );
    for part in ["publisher", "broker", "subscriber"] {
        assert!(
            found[format!("{part}CpuSecondsPerGigabyte")].as_f64() > Some(0.0),
            "{found}"
        );
    }
    let refused = case("--target nats --compression lz4", SECONDS);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("--compression needs --target felix"));
}

#[test]
fn felix_in_a_cluster() {
    for way in ["direct", "passed-on", "direct --copies 3"] {
        measured(&format!(
            "--target felix --batch 64 --cluster {way} --broker {}",
            broker()
        ));
    }
}

#[test]
fn behind_a_proxy_that_loses_reorders_and_duplicates() {
    let object = measured(&format!(
        "--target felix --batch 64 --lost 5 --late 5 --twice 5 --broker {}",
        broker()
    ));
    for fault in ["datagrams", "lost", "late", "twice"] {
        assert!(object["path"][fault].as_u64().unwrap() > 0, "{fault} in {object}");
    }
}

#[cfg(feature = "nats")]
#[test]
fn nats_with_and_without_tls() {
    let server = std::env::var_os("FELIX_BENCH_NATS_SERVER")
        .expect("set FELIX_BENCH_NATS_SERVER to what dev/measure/nats/build prints");
    assert!(std::path::Path::new(&server).is_file(), "{server:?} is no file");
    for target in ["nats", "nats-plain"] {
        measured(&format!("--target {target} --batch 64 --fanout 2"));
        measured(&format!("--target {target} --acked --fanout 2"));
        measured(&format!("--target {target} --publishers 8"));
    }
}

#[test]
fn a_case_that_makes_no_sense_is_refused() {
    for (flags, remedy) in [
        ("--target nats --lost 1", "leave out --lost"),
        ("--target nats --class durable", "leave out --class"),
        ("--target felix --class quorum --lost 1", "plain loopback"),
        ("--target felix --late 34", "between 0 and 33"),
    ] {
        let output = case(flags, SECONDS);
        assert!(!output.status.success());
        let err = String::from_utf8_lossy(&output.stderr);
        assert!(err.contains(remedy), "{err}");
    }
}
