//! Every target of `felix-bench case` on a loopback whose packets are as small as those of pods' networks. Each case runs in a
//! network namespace of its own, which needs root: `dev/check/small-packets` runs these tests.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[allow(dead_code, reason = "other tests use the rest")]
mod support;

use support::{broker, measured};

/// What Ethernet carries, and the least that a path of QUIC with IPv6 carries.
const PACKETS: [u32; 2] = [1500, 1280];

#[test]
fn felix_connects_with_small_packets() {
    let broker = broker();
    for mtu in PACKETS {
        measured(&format!(
            "--target felix --mtu {mtu} --batch 64 --fanout 2 --broker {broker}"
        ));
        measured(&format!("--target felix --mtu {mtu} --acked --broker {broker}"));
    }
}

#[test]
fn both_transports_meet_the_same_loss_and_delay() {
    for transport in ["udp", "tcp"] {
        let felix = format!("--target felix --transport {transport} --broker {}", broker());
        let lossy = measured(&format!(
            "{felix} --packet-loss 1 --payload 1024 --batch 64 --in-flight 2000000"
        ));
        let count = |name| lossy["path"][name].as_u64().unwrap();
        // Each record crosses the path twice, in packets of at most 1,500 bytes.
        let bytes = lossy["published"].as_u64().unwrap() * 1024;
        assert!(count("packets") > 2 * bytes / 1500, "{lossy}");
        assert!(count("lost") > 0 || count("packets") < 3000, "{lossy}");

        let slow = measured(&format!("{felix} --packet-delay 20 --acked"));
        assert!(slow["p50Nanoseconds"].as_u64().unwrap() >= 39_000_000, "{slow}");
        assert_eq!(slow["path"]["lost"], 0);
    }
}

/// A loopback takes all that it is given, so only a limited rate makes the send buffer of a socket fill up.
#[test]
fn everything_arrives_while_the_send_buffer_of_the_broker_is_full() {
    let slow = "ip link set lo mtu 1500 up && tc qdisc add dev lo root tbf rate 4mbit burst 8k limit 64m";
    for load in ["--batch 64 --fanout 2 --in-flight 200000", "--acked --fanout 100"] {
        let output = std::process::Command::new("unshare")
            .args([
                "--net",
                "sh",
                "-c",
                &format!(r#"{slow} && "$@" && nstat -asz UdpSndbufErrors"#),
                "-",
            ])
            .args([env!("CARGO_BIN_EXE_felix-bench"), "case", "--broker", &broker()])
            .args("--target felix --payload 1024 --seconds 3 --broker-arg=--udp-send-buffer=65536".split(' '))
            .args(["--broker-arg=--lanes=1", "--broker-arg=--mtu-upper-bound=1452"])
            .args(load.split(' '))
            .output()
            .unwrap();
        let said = String::from_utf8_lossy(&output.stdout);
        assert!(
            output.status.success() && said.contains(r#""verified":true"#),
            "{output:?}"
        );
        let times_full = said
            .split_whitespace()
            .skip_while(|word| *word != "UdpSndbufErrors")
            .nth(1);
        assert_ne!(times_full.unwrap(), "0", "{load}");
    }
}

#[cfg(feature = "nats")]
#[test]
fn nats_connects_with_small_packets() {
    for mtu in PACKETS {
        for target in ["nats", "nats-plain", "jetstream"] {
            measured(&format!("--target {target} --mtu {mtu} --batch 64 --fanout 2"));
        }
    }
}

#[cfg(feature = "nats")]
#[test]
fn nats_with_tls_is_reached_through_the_lossy_path() {
    let lossy = measured("--target nats --packet-loss 1 --batch 64 --in-flight 2000000");
    assert_eq!(lossy["path"]["tcpCongestionControl"], "cubic");
}
