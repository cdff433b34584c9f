//! The part of felix-bench's command line that follows from the spec of a FelixBenchmark. Pure.

use felix_crds::{BenchmarkTransport, FelixBenchmarkSpec, LatencySpec, SweepSpec};

/// The subcommand, with the name of its sweep.
pub(crate) fn subcommand(spec: &FelixBenchmarkSpec) -> Vec<String> {
    match &spec.sweep {
        Some(sweep) => vec!["sweep".to_owned(), sweep.name.clone()],
        None => vec!["latency".to_owned()],
    }
}

/// The flags that say what to measure, and how. `attempt` tells this run's messages on the stream from those of other runs.
///
/// Defaults give no flag, because the image may be of a release that does not know it.
pub(crate) fn flags(spec: &FelixBenchmarkSpec, attempt: &str) -> Vec<String> {
    let mut flags: Vec<String> = spec.latency.iter().flat_map(rows).collect();
    flags.extend(spec.sweep.iter().flat_map(shape));
    // A sweep that is run by hand has several trials by default.
    if spec.trials > 1 || spec.sweep.is_some() {
        flags.push(format!("--trials={}", spec.trials));
    }
    if spec.pods > 1 {
        flags.extend([
            format!("--pods={}", spec.pods),
            "--pod-index=$(JOB_COMPLETION_INDEX)".to_owned(),
            format!("--attempt={attempt}"),
            // A pod may wait long for a node. The Job's deadline limits that.
            "--join-seconds=86400".to_owned(),
        ]);
    }
    match spec.transport {
        BenchmarkTransport::Auto => {}
        BenchmarkTransport::Udp => flags.push("--transport=udp".to_owned()),
        BenchmarkTransport::Tcp => flags.push("--transport=tcp".to_owned()),
    }
    flags
}

fn shape(sweep: &SweepSpec) -> impl Iterator<Item = String> {
    let counts = [
        ("publishers", sweep.publishers),
        ("consumers", sweep.consumers),
        ("keys", sweep.keys),
        ("payload", sweep.payload_bytes),
    ];
    let backlog = sweep
        .backlog_bytes
        .map(|bytes| format!("--backlog-mib={}", bytes >> 20));
    let flags = counts
        .into_iter()
        .filter_map(|(flag, count)| Some(format!("--{flag}={}", count?)));
    flags.chain(backlog)
}

fn rows(latency: &LatencySpec) -> impl Iterator<Item = String> {
    let preset = latency
        .preset
        .map(|preset| format!("--preset={}", preset.as_str()));
    let rows = latency.rows.iter().flatten().map(|row| {
        format!(
            "--row=payload={},fanout={},batch={},total={},warmup={}",
            row.payload_bytes, row.fanout, row.batch, row.records, row.warmup_records
        )
    });
    preset.into_iter().chain(rows)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn line(mut spec: Value) -> String {
        spec["clusterRef"] = json!({ "name": "c" });
        spec["streamRef"] = json!({ "name": "s" });
        let spec = serde_json::from_value(spec).unwrap();
        [subcommand(&spec), flags(&spec, "uid")].concat().join(" ")
    }

    #[test]
    fn only_what_a_spec_asks_for_becomes_a_flag() {
        let quick = json!({ "preset": "quick" });
        assert_eq!(line(json!({ "latency": quick })), "latency --preset=quick");
        assert_eq!(
            line(json!({ "latency": quick, "trials": 3, "pods": 2, "transport": "tcp" })),
            "latency --preset=quick --trials=3 --pods=2 --pod-index=$(JOB_COMPLETION_INDEX) --attempt=uid --join-seconds=86400 --transport=tcp"
        );
        assert_eq!(
            line(json!({ "sweep": { "name": "fan-in" }, "transport": "udp" })),
            "sweep fan-in --trials=1 --transport=udp"
        );
        let sweep = json!({ "name": "backlog", "publishers": 2, "consumers": 3, "keys": 4, "payloadBytes": 5, "backlogBytes": "6Gi" });
        assert_eq!(
            line(json!({ "sweep": sweep })),
            "sweep backlog --publishers=2 --consumers=3 --keys=4 --payload=5 --backlog-mib=6144 --trials=1"
        );
    }
}
