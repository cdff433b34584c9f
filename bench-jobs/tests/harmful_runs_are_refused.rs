//! A run that could harm others ends before it begins.

use std::process::Command;

/// What `felix-bench` says as it fails with this exit code.
fn refusal(line: &str, code: i32) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_felix-bench"));
    let output = command.env_clear().args(line.split(' ')).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(code), "{line}: {errors}");
    errors
}

#[test]
fn no_command_writes_into_a_running_brokers_stream_without_the_flag() {
    for command in [
        "latency",
        "latency --trials 2",
        "sweep fan-in",
        "case --target felix",
    ] {
        let errors = refusal(
            &format!("{command} --address 127.0.0.1:1 --ca none --stream payments"),
            2,
        );
        assert!(errors.contains("add --write-into-stream"), "{command}: {errors}");
    }
}

#[test]
fn a_run_that_does_not_fit_the_disk_says_so() {
    // This file system has no free space. Each command checks before it starts a broker.
    for (command, code) in [("latency", 2), ("case --target felix", 1)] {
        let errors = refusal(&format!("{command} --class durable --data-dir /proc"), code);
        assert!(errors.contains("the run needs up to"), "{command}: {errors}");
    }
}
