//! A run of `latency --trials` that is killed in the middle and resumed has each trial once.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::support::lines;

const ROWS: &str = "--row payload=0,total=20,warmup=2 --row payload=64,batch=8,total=64,warmup=8";

fn latency(file: &Path, flags: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_felix-bench"));
    command
        .arg("latency")
        .args(ROWS.split(' '))
        .args(flags.split(' '));
    command.arg("--json").arg(file);
    command
}

#[test]
fn killed_in_the_middle_and_resumed_the_matrix_has_each_trial_once() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("results.jsonl");
    let mut first = latency(&file, "--trials 3")
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut said = BufReader::new(first.stderr.take().unwrap())
        .lines()
        .map(Result::unwrap);
    assert!(said.any(|line| line.contains("6 of 6 trials to measure, about")));
    assert!(said.any(|line| line.starts_with("[3/6] trial 2")));
    first.kill().unwrap();
    first.wait().unwrap();
    // The pipe ends when the trial that was running has ended, too.
    said.for_each(drop);

    // However late the kill came, it is made to look as if it had hit the writing of the fourth line.
    let text = std::fs::read_to_string(&file).unwrap();
    let kept: String = text.split_inclusive('\n').take(3).collect();
    std::fs::write(&file, format!("{kept}{}", &kept[..100])).unwrap();

    let refused = latency(&file, "--trials 3 --resume --sub-conns 1")
        .output()
        .unwrap();
    let why = String::from_utf8_lossy(&refused.stderr);
    assert_eq!(refused.status.code(), Some(2), "{why}");
    assert!(why.contains("--sub-conns was the default and is 1"), "{why}");

    // The second time, nothing is left to measure.
    for left in ["3 of 6", "0 of 6"] {
        let resumed = latency(&file, "--trials 3 --resume").output().unwrap();
        let [table, said] = [&resumed.stdout, &resumed.stderr].map(|bytes| String::from_utf8_lossy(bytes));
        assert!(resumed.status.success() && said.contains(left), "{said}");
        assert_eq!(table.matches("3 of 3").count(), 2, "{table}");
    }

    assert!(std::fs::read_to_string(&file).unwrap().starts_with(&kept));
    let lines = lines(&file);
    let trial =
        |line: &Value| [&line["trial"], &line["result"]["batch"]].map(|number| number.as_u64().unwrap());
    let trials: Vec<_> = lines.iter().map(trial).collect();
    assert_eq!(trials, [[1, 1], [1, 8], [2, 1], [2, 8], [3, 1], [3, 8]]);
    assert!(lines.iter().all(|line| line["session"] == lines[0]["session"]));
}
