//! Builds the ConfigMap with the brokers' configuration file.

use std::net::SocketAddr;

use felix_crds::{LogFormat, LogLevel};
use k8s_openapi::api::core::v1::ConfigMap;
use serde_json::{Map, Value, json};

use super::metadata::owned;
use crate::{
    cluster::validated::ValidatedCluster,
    k8s::{
        difference::hex_digest,
        names::{ADMIN_PORT, METRICS_PORT, QUIC_PORT, string_map},
    },
};

/// Where the configuration, the certificate and the token are mounted.
pub(super) const CONFIG_FOLDER: &str = "/etc/felix";
/// Where the volume is mounted.
pub(super) const DATA_FOLDER: &str = "/var/lib/felix";
/// The key in the ConfigMap, and the file name.
pub(super) const CONFIG_FILE: &str = "config.yaml";

/// The ConfigMap.
pub(super) fn config_map(cluster: &ValidatedCluster) -> ConfigMap {
    ConfigMap {
        metadata: owned(cluster, cluster.names.config()),
        data: Some(string_map([(CONFIG_FILE, config_file(cluster).as_str())])),
        ..ConfigMap::default()
    }
}

/// A hash of the file. It is in the pod template, so that a changed setting restarts the brokers.
pub(super) fn digest(config: &ConfigMap) -> String {
    hex_digest(&json!(config.data))
}

fn config_file(cluster: &ValidatedCluster) -> String {
    let config = &cluster.config;
    let mut settings = Map::new();
    let mut set = |key: &str, value: Value| {
        settings.insert(key.to_owned(), value);
    };
    let any = |port: u16| json!(SocketAddr::new(cluster.wildcard_address, port));
    set("admin_bind", any(ADMIN_PORT));
    set("admin_token_file", json!(format!("{CONFIG_FOLDER}/admin/token")));
    set("cluster_id", json!(cluster.cluster_id));
    set("data_dir", json!(DATA_FOLDER));
    set("log_format", json!(log_format(config.log_format)));
    set("log_level", json!(log_level(config.log_level)));
    set("max_connections", json!(config.max_connections));
    set("max_record_bytes", json!(config.max_record_bytes));
    // Absent settings are left to the broker's defaults, so that the file of a cluster without them does not change.
    for (name, value) in [
        (
            "ack_eliciting_threshold",
            config.ack_eliciting_threshold.map(i64::from),
        ),
        ("catch_up_bytes_per_second", config.catch_up_bytes_per_second),
        ("initial_mtu", config.initial_mtu.map(i64::from)),
        ("lanes", config.lanes.map(i64::from)),
        ("memory_budget", config.memory_budget_bytes),
        ("mtu_upper_bound", config.mtu_upper_bound.map(i64::from)),
    ] {
        if let Some(value) = value {
            set(name, json!(value));
        }
    }
    set("metrics_bind", any(METRICS_PORT));
    set("quic_bind", any(QUIC_PORT));
    set("shutdown_drain_timeout_ms", json!(cluster.stop.drain * 1000));
    set("tls_cert", json!(format!("{CONFIG_FOLDER}/tls/tls.crt")));
    set("tls_key", json!(format!("{CONFIG_FOLDER}/tls/tls.key")));
    let [receive, send] = cluster.udp_buffers.requested();
    set("udp_recv_buffer", json!(receive));
    set("udp_send_buffer", json!(send));
    as_yaml(&settings)
}

/// One line a setting. JSON values are YAML values, and all of ours are scalars.
fn as_yaml(settings: &Map<String, Value>) -> String {
    let mut lines: Vec<String> = settings
        .iter()
        .map(|(key, value)| format!("{key}: {value}\n"))
        .collect();
    lines.sort();
    lines.concat()
}

fn log_format(format: LogFormat) -> &'static str {
    match format {
        LogFormat::Json => "json",
        LogFormat::Text => "text",
    }
}

fn log_level(level: LogLevel) -> &'static str {
    match level {
        LogLevel::Error => "error",
        LogLevel::Warn => "warn",
        LogLevel::Info => "info",
        LogLevel::Debug => "debug",
        LogLevel::Trace => "trace",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::test_support::validated;

    #[test]
    fn brokers_listen_where_a_probe_to_their_pod_arrives() {
        let mut cluster = validated();
        for (any, listens) in [("0.0.0.0", "0.0.0.0"), ("::", "[::]")] {
            cluster.wildcard_address = any.parse().unwrap();
            let file = config_file(&cluster);
            for (name, port) in [("admin_bind", 8443), ("metrics_bind", 8080), ("quic_bind", 5000)] {
                let line = format!("{name}: \"{listens}:{port}\"");
                assert!(file.lines().any(|l| l == line), "{line} is not in\n{file}");
            }
        }
    }

    /// A setting that the broker does not know would keep it from starting.
    #[test]
    fn the_broker_knows_every_setting_that_is_written() {
        let mut cluster = validated();
        let smallest = config_file(&cluster);
        cluster.config.memory_budget_bytes = Some(1 << 26);
        cluster.config.ack_eliciting_threshold = Some(0);
        cluster.config.catch_up_bytes_per_second = Some(1 << 28);
        cluster.config.initial_mtu = Some(1400);
        cluster.config.lanes = Some(2);
        cluster.config.mtu_upper_bound = Some(6500);
        let full = config_file(&cluster);
        for line in [
            "ack_eliciting_threshold: 0",
            "catch_up_bytes_per_second: 268435456",
            "initial_mtu: 1400",
            "lanes: 2",
            "mtu_upper_bound: 6500",
        ] {
            assert!(full.lines().any(|l| l == line), "{line} is not in\n{full}");
            assert!(!smallest.contains(line), "{line} was not asked for");
        }
        // Brokers keep their image when the operator is upgraded.
        let released = felix_released::text("settings.yaml");
        for line in smallest.lines() {
            let (name, _) = line.split_once(": ").unwrap();
            let known = released
                .lines()
                .any(|line| line.starts_with(&format!("{name}: ")));
            assert!(known, "a broker of the last release does not know {name}");
        }
        let page = include_str!("../../../../docs/src/settings.md");
        for line in full.lines() {
            let (name, _) = line.split_once(": ").unwrap();
            assert!(
                page.contains(&format!("`{name}`")),
                "{name} is not on the page of the broker's settings"
            );
        }
    }
}
