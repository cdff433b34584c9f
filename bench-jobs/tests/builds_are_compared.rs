//! `felix-experiments compare`, and the scripts around it.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::json;

const BENCH: &str = env!("CARGO_BIN_EXE_felix-bench");

/// A build whose `felix-bench case` always prints the same figures.
fn build(parent: &Path, name: &str, broker_time: f64, verified: bool) -> PathBuf {
    let run = json!({
        "payloadBytes": 256, "deliveriesPerSecond": 1000, "cpuSecondsPerGigabyte": 1.0 + broker_time,
        "brokerCpuSecondsPerGigabyte": broker_time, "verified": verified,
    });
    let program =
        format!("#!/bin/sh\nif [ \"$1\" = case ]; then echo '{run}'; else echo 'felix-bench 1.0'; fi");
    let folder = parent.join(name);
    std::fs::create_dir(&folder).unwrap();
    // Another process writes it: a file that this one has open for writing could not be run while other tests fork.
    let write = r#"printf '%s\n' "$0" >felix-bench && chmod +x felix-bench && touch felix-broker"#;
    assert!(
        Command::new("sh")
            .args(["-c", write, &program])
            .current_dir(&folder)
            .status()
            .unwrap()
            .success()
    );
    folder
}

/// The exit code, and all that was printed.
fn outcome(output: std::io::Result<Output>) -> (i32, String) {
    let output = output.unwrap();
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.code().unwrap(), printed)
}

fn compare(folder: &Path, flags: &str) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_felix-experiments"));
    command
        .args(["compare", "--case", "throughput"])
        .args(flags.split(' '));
    outcome(command.current_dir(folder).output())
}

#[test]
fn the_exit_code_tells_the_verdict() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    build(folder, "usual", 1.0, true);
    build(folder, "it's-costly", 1.25, true);
    build(folder, "lossy", 1.0, false);
    for (flags, code, said) in [
        ("usual usual --pairs 14", 0, "No difference seen."),
        (
            "it's-costly usual --pairs 14",
            0,
            "Better: broker's CPU time per record in throughput (-20 %).",
        ),
        (
            "usual it's-costly --pairs 14 --json a.jsonl --markdown a.md",
            3,
            "Worse: broker's CPU time",
        ),
        ("usual it's-costly --pairs 3", 4, "Too little data"),
        ("usual lossy", 1, "a run of the candidate failed"),
        ("usual nowhere", 2, "nowhere/felix-bench does not exist"),
    ] {
        let (found, printed) = compare(folder, flags);
        assert!(
            found == code && printed.contains(said),
            "{flags}: {found}\n{printed}"
        );
    }

    let read = |name: &str| std::fs::read_to_string(folder.join(name)).unwrap();
    assert!(
        read("a.md").contains("| 256 ns | 320 ns | 1.250 | 1.250 to 1.250 |"),
        "{}",
        read("a.md")
    );
    let lines = crate::support::lines(&folder.join("a.jsonl"));
    let verdicts: Vec<_> = lines.iter().map(|line| &line["verdict"]).collect();
    assert_eq!(verdicts, ["noDifferenceSeen", "worse", "noDifferenceSeen"]);
    let (code, printed) = outcome(
        Command::new(BENCH)
            .args(["report", "a.jsonl"])
            .current_dir(folder)
            .output(),
    );
    assert_eq!(code, 0, "{printed}");
    assert!(read("report.html").contains("1.25×"));
}

/// Runs a script of `dev` with the folder of the programs under test.
fn script(name: &str, arguments: &[&str]) -> (i32, String) {
    let broker = PathBuf::from(crate::support::broker());
    let mut command = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("../dev").join(name));
    outcome(command.arg(broker.parent().unwrap()).args(arguments).output())
}

#[test]
#[cfg(target_os = "linux")]
fn slow_test_the_broker_that_burns_processor_time_is_measured() {
    let (code, printed) = script(
        "check/test-compare",
        &["0", "1", "--pairs", "1", "--case", "latency"],
    );
    // One pair is too little data for the verdict that the script demands.
    assert_eq!(code, 1, "{printed}");
    assert!(
        printed.contains("0 of 1 are worse; 1 had too little data"),
        "{printed}"
    );
}

#[test]
#[cfg(target_os = "linux")]
fn slow_test_the_scripts_of_the_workflows_run_in_a_fresh_clone() {
    let (code, printed) = script("ci/test", &[]);
    assert_eq!(code, 0, "{printed}");
}
