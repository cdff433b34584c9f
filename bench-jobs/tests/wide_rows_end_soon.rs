//! A row of `latency` with many subscribers does not wait for their connections one by one.

use std::process::Command;
use std::time::{Duration, Instant};

/// A closed QUIC connection lingers for three probe timeouts, each of which includes the ack delay of 25 ms.
const LINGER: Duration = Duration::from_millis(75);

#[test]
fn slow_test_a_wide_row_closes_its_connections_together() {
    let fanout = 300;
    let row = format!("payload=0,fanout={fanout},total=2,warmup=0");
    let began = Instant::now();
    let output = Command::new(env!("CARGO_BIN_EXE_felix-bench"))
        .args(["latency", "--row", &row])
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(began.elapsed() < fanout * LINGER, "{:?}", began.elapsed());
}
