//! The flags, environment variables, metrics and installed objects of the last release still exist.

use std::{fs, path::PathBuf};

use clap::{CommandFactory, Parser};
use felix_operator::Cli;
use felix_released::text;
use serde::Deserialize;
use serde_json::Value;

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..")
}

#[test]
fn every_command_line_is_taken_and_run_has_a_variable_for_each_flag() {
    let command = Cli::command();
    let run = command.find_subcommand("run").unwrap();
    let mut variables = 0;
    for line in text("felix-operator.txt").lines() {
        let arguments = ["felix-operator"].into_iter().chain(line.split(' '));
        Cli::try_parse_from(arguments).unwrap_or_else(|error| panic!("{line}: {error}"));
        if !line.starts_with("run ") {
            continue;
        }
        for flag in line.split(' ').filter_map(|word| word.strip_prefix("--")) {
            let argument = run
                .get_arguments()
                .find(|argument| argument.get_long() == Some(flag));
            let name = flag
                .trim_start_matches("operator-")
                .replace('-', "_")
                .to_uppercase();
            let variable = format!("FELIX_OPERATOR_{name}");
            assert_eq!(argument.unwrap().get_env().unwrap(), variable.as_str());
            variables += 1;
        }
    }
    assert!(variables >= 15);
}

#[test]
fn every_metric_of_operator_and_benchmark_is_in_the_manual() {
    let pages = fs::read_dir(root().join("docs/src")).unwrap();
    let manual: String = pages
        .map(|page| page.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "md"))
        .map(|path| fs::read_to_string(path).unwrap())
        .collect();
    for line in text("metrics-operator.txt").lines() {
        let mut words = line.split(' ');
        let name = words.next().unwrap();
        let kind = words.next().unwrap();
        assert!(manual.contains(&format!("| `{name}` | {kind} |")), "{line}");
    }
}

/// The objects of a file.
fn objects(text: &str) -> Vec<Value> {
    let documents = serde_yaml::Deserializer::from_str(text);
    let objects = documents.map(|document| Value::deserialize(document).unwrap());
    objects.filter(|object| !object.is_null()).collect()
}

/// An upgrade changes objects in place, so they must keep their names and selectors.
#[test]
fn an_installation_can_be_upgraded() {
    for file in ["operator.yaml", "operator-all-namespaces.yaml", "teams.yaml"] {
        let today = objects(&fs::read_to_string(root().join("charts/plain").join(file)).unwrap());
        let released = objects(&text(file));
        assert!(released.len() >= 4);
        for old in &released {
            let kind = &old["kind"];
            let name = &old["metadata"]["name"];
            let new = today
                .iter()
                .find(|new| (&new["kind"], &new["metadata"]["name"]) == (kind, name));
            let new = new.unwrap_or_else(|| panic!("{file}: {kind} {name} is gone"));
            for field in ["/spec/selector", "/spec/ports", "/roleRef"] {
                assert_eq!(
                    old.pointer(field),
                    new.pointer(field),
                    "{file}: {kind} {name}{field}"
                );
            }
        }
    }
}
