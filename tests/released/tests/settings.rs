//! Settings that were written for a released version are taken, and mean what they did.

use std::{ffi::OsString, fs, path::Path};

use felix_broker::settings;
use felix_released::copies;
use serde_yaml::{Mapping, Value};

fn mapping(path: &Path) -> Mapping {
    serde_yaml::from_str(&fs::read_to_string(path).unwrap()).unwrap()
}

/// What `--print-config` prints.
fn printed(flags: &[String], variables: &[(String, String)]) -> Mapping {
    let line = ["felix-broker".to_owned()]
        .into_iter()
        .chain(flags.iter().cloned());
    let flags = settings::command().try_get_matches_from(line).unwrap();
    let variables = variables
        .iter()
        .map(|(name, value)| (OsString::from(name), OsString::from(value)));
    let read = settings::read(&flags, variables).unwrap();
    serde_yaml::from_str(&read.settings.to_yaml()).unwrap()
}

/// Every setting that was there has the value that it had. There may be more.
#[track_caller]
fn means(today: &Mapping, released: &Path) {
    let released = mapping(released);
    assert!(!released.is_empty());
    for (name, value) in &released {
        assert_eq!(today.get(name), Some(value), "{name:?}");
    }
}

/// Every setting, as a user writes it in a file.
fn written(file: &Path) -> Vec<(String, String)> {
    let text = |value: Value| match value.as_str() {
        Some(text) => text.to_owned(),
        None => serde_yaml::to_string(&value).unwrap().trim().to_owned(),
    };
    mapping(file)
        .into_iter()
        .map(|(name, value)| (text(name), text(value)))
        .collect()
}

#[test]
fn a_file_with_every_setting_is_taken() {
    for file in copies("settings.yaml") {
        let path = file.to_str().unwrap().to_owned();
        let by_flag = printed(&["--config".into(), path.clone(), "--print-config".into()], &[]);
        means(&by_flag, &file.with_file_name("settings-printed.yaml"));
        let by_variable = printed(&[], &[("FELIX_CONFIG".into(), path)]);
        means(&by_variable, &file.with_file_name("settings-printed.yaml"));
    }
}

#[test]
fn what_was_printed_is_a_file_that_means_the_same() {
    for file in copies("settings-printed.yaml") {
        let path = file.to_str().unwrap().to_owned();
        means(&printed(&["--config".into(), path], &[]), &file);
    }
}

#[test]
fn every_flag_is_taken() {
    for file in copies("settings.yaml") {
        let flags: Vec<_> = written(&file)
            .into_iter()
            .flat_map(|(name, value)| [format!("--{}", name.replace('_', "-")), value])
            .collect();
        means(
            &printed(&flags, &[]),
            &file.with_file_name("settings-printed.yaml"),
        );
    }
}

#[test]
fn every_variable_is_taken() {
    for file in copies("settings.yaml") {
        let variables: Vec<_> = written(&file)
            .into_iter()
            .map(|(name, value)| (format!("FELIX_{}", name.to_uppercase()), value))
            .collect();
        means(
            &printed(&[], &variables),
            &file.with_file_name("settings-printed.yaml"),
        );
    }
}

#[test]
fn where_nothing_is_set_ports_limits_and_places_are_the_same() {
    for defaults in copies("settings-defaults.yaml") {
        means(&printed(&[], &[]), &defaults);
    }
}

#[test]
fn variables_of_kubernetes_and_of_builds_are_no_settings() {
    let variables = [
        "FELIX_PORT",
        "FELIX_SERVICE_HOST",
        "FELIX_SERVICE_PORT_QUIC",
        "FELIX_DEMO_PORT_8443_TCP",
        "FELIX_CACHE",
        "FELIX_COMMIT",
        "FELIX_KUBE_BIN",
    ];
    let variables = variables.map(|name| (name.to_owned(), "tcp://10.96.0.1:5000".to_owned()));
    for defaults in copies("settings-defaults.yaml") {
        means(&printed(&[], &variables), &defaults);
    }
}
