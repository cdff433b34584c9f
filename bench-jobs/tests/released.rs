//! Command lines and results of released versions: `felix-bench` takes them, and results keep what others read from them.

use std::{fs, process::Command};

use clap::{CommandFactory, Parser};
use felix_bench::cli::Cli;
use felix_released::{copies, text};
use serde_json::Value;

use crate::support::lines;

fn run(arguments: &[&str]) {
    let output = Command::new(env!("CARGO_BIN_EXE_felix-bench"))
        .args(arguments)
        .output()
        .unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{arguments:?}: {error}");
}

/// Whether a command line was only for the developers of Felix. The manual has never shown these.
fn is_experiment(line: &str) -> bool {
    let commands = ["compare", "durable", "limits", "pairs", "quorum", "table"];
    let of_case = ["--layout", "--through-path", "--target relay"];
    commands.iter().any(|command| line.starts_with(command)) || of_case.iter().any(|flag| line.contains(flag))
}

#[test]
fn every_command_line_and_variable_is_taken() {
    let kept = text("felix-bench.txt");
    let lines = Vec::from_iter(kept.lines().filter(|line| !is_experiment(line)));
    assert!(lines.len() > 20);
    for line in lines {
        let arguments = ["felix-bench"].into_iter().chain(line.split(' '));
        Cli::try_parse_from(arguments).unwrap_or_else(|error| panic!("{line}: {error}"));
    }
    let command = Cli::command();
    let mut arguments = command.find_subcommand("case").unwrap().get_arguments();
    let variable = Some("FELIX_BENCH_NATS_SERVER".as_ref());
    assert!(arguments.any(|argument| argument.get_env() == variable));
}

/// No program writes these sections and this figure any more.
#[test]
fn results_of_former_experiments_are_shown() {
    let page = tempfile::NamedTempFile::new().unwrap();
    let results = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../tests/released/bench-experiments-1/results.jsonl"
    );
    run(&[
        "report",
        results,
        "--all-sessions",
        "--output",
        page.path().to_str().unwrap(),
    ]);
    let text = fs::read_to_string(page.path()).unwrap();
    for shown in [
        "The limits of the machine",
        "Against another build",
        "total CPU time per record",
    ] {
        assert!(text.contains(shown), "{shown}\n{text}");
    }
}

#[test]
fn results_become_a_page() {
    let page = tempfile::NamedTempFile::new().unwrap();
    for results in copies("results.jsonl") {
        run(&[
            "report",
            results.to_str().unwrap(),
            "--output",
            page.path().to_str().unwrap(),
        ]);
        let text = fs::read_to_string(page.path()).unwrap();
        for line in lines(&results) {
            let model = line["environment"]["cpuModel"].as_str().unwrap();
            assert!(text.contains("<html") && text.contains(model), "{text}");
        }
    }
}

/// Names of fields that are gone, or hold something of another type.
fn gone(released: &Value, today: &Value, place: &str, found: &mut Vec<String>) {
    if std::mem::discriminant(released) != std::mem::discriminant(today) {
        found.push(format!("{place} was {released}, is {today}"));
    }
    for (name, value) in released.as_object().into_iter().flatten() {
        gone(value, &today[name], &format!("{place}/{name}"), found);
    }
}

#[test]
fn results_have_every_field_that_they_had() {
    let directory = tempfile::tempdir().unwrap();
    let written = directory.path().join("results.jsonl");
    let row = "payload=0,fanout=1,batch=1,total=20,warmup=0";
    run(&[
        "latency",
        "--embedded",
        "--row",
        row,
        "--json",
        written.to_str().unwrap(),
    ]);
    let today = &lines(&written)[0];
    for results in copies("results.jsonl") {
        let released = &lines(&results)[0];
        let mut found = Vec::new();
        gone(released, today, "", &mut found);
        assert!(found.is_empty(), "{found:#?}");
        assert_eq!(released["schema"], today["schema"]);
    }
}
