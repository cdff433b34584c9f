//! Settings that were written for the last release are taken, and mean what they did.

use std::ffi::OsString;

use felix_broker::settings;
use felix_released::{changed_defaults, path};
use serde_yaml::{Mapping, Value};

fn mapping(name: &str) -> Mapping {
    serde_yaml::from_str(&felix_released::text(name)).unwrap()
}

/// The released defaults, with those that were changed on purpose.
fn defaults() -> Mapping {
    let mut defaults = mapping("settings-defaults.yaml");
    for (name, today) in changed_defaults::SETTINGS {
        defaults.insert((*name).into(), serde_yaml::from_str(today).unwrap());
    }
    defaults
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
fn means(today: &Mapping, released: &Mapping) {
    assert!(!released.is_empty());
    for (name, value) in released {
        assert_eq!(today.get(name), Some(value), "{name:?}");
    }
}

/// Every setting, as a user writes it in a file.
fn written() -> Vec<(String, String)> {
    let text = |value: Value| match value.as_str() {
        Some(text) => text.to_owned(),
        None => serde_yaml::to_string(&value).unwrap().trim().to_owned(),
    };
    mapping("settings.yaml")
        .into_iter()
        .map(|(name, value)| (text(name), text(value)))
        .collect()
}

#[test]
fn a_file_with_every_setting_is_taken() {
    let file = path("settings.yaml").display().to_string();
    let by_flag = printed(&["--config".into(), file.clone(), "--print-config".into()], &[]);
    means(&by_flag, &mapping("settings-printed.yaml"));
    let by_variable = printed(&[], &[("FELIX_CONFIG".into(), file)]);
    means(&by_variable, &mapping("settings-printed.yaml"));
}

#[test]
fn what_was_printed_is_a_file_that_means_the_same() {
    let file = path("settings-printed.yaml").display().to_string();
    means(
        &printed(&["--config".into(), file], &[]),
        &mapping("settings-printed.yaml"),
    );
}

#[test]
fn every_flag_is_taken() {
    let flags: Vec<_> = written()
        .into_iter()
        .flat_map(|(name, value)| [format!("--{}", name.replace('_', "-")), value])
        .collect();
    means(&printed(&flags, &[]), &mapping("settings-printed.yaml"));
}

#[test]
fn every_variable_is_taken() {
    let variables: Vec<_> = written()
        .into_iter()
        .map(|(name, value)| (format!("FELIX_{}", name.to_uppercase()), value))
        .collect();
    means(&printed(&[], &variables), &mapping("settings-printed.yaml"));
}

#[test]
fn where_nothing_is_set_ports_limits_and_places_are_the_same() {
    means(&printed(&[], &[]), &defaults());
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
    means(&printed(&[], &variables), &defaults());
}
