//! Parses `summary.json`, which the benchmark's Job writes to the results ConfigMap, into the fields of the status.

use felix_crds::{BenchmarkEnvironment, Figure, LatencyResult};
use serde::Deserialize;

/// The key of the results ConfigMap that holds the summary.
pub(crate) const SUMMARY_KEY: &str = "summary.json";

/// The schema version that this operator reads.
const SCHEMA: u32 = 1;

/// Maximum number of rows in a status.
const MAX_ROWS: usize = 64;

/// What felix-bench says after "pod N on NODE" about a pod that has left a run.
const LOST_POD: [&str; 2] = [" was stopped by a signal", " has been silent for"];

/// The index of the pod that has left the run, if this failure of felix-bench names one.
pub(crate) fn lost_pod(failure: &str) -> Option<u32> {
    let (before, _) = LOST_POD.iter().find_map(|words| failure.split_once(words))?;
    before.rsplit_once("pod ")?.1.split(' ').next()?.parse().ok()
}

/// A summary that cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SummaryError {
    /// The text is not the document that was expected.
    #[error("{SUMMARY_KEY} cannot be read: {0}")]
    Unreadable(#[from] serde_json::Error),
    /// Another version of the benchmark wrote it.
    #[error("{SUMMARY_KEY} has schema {found}, this operator reads {SCHEMA}: use images of one version")]
    OtherSchema {
        /// The schema that it names.
        found: u32,
    },
}

/// What a run measured and where.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Summary {
    /// Whether every row passed.
    pub(crate) passed: bool,
    /// Why the run ended early, or why its first failed row failed.
    pub(crate) failure: Option<String>,
    /// What may make the figures mean less than they seem.
    pub(crate) warnings: Vec<String>,
    /// The figures, row by row.
    pub(crate) rows: Vec<LatencyResult>,
    /// Where the run took place.
    pub(crate) environment: BenchmarkEnvironment,
}

impl Summary {
    /// Reads the document.
    pub(crate) fn parse(json: &str) -> Result<Self, SummaryError> {
        let document: Document = serde_json::from_str(json)?;
        if document.schema != SCHEMA {
            return Err(SummaryError::OtherSchema {
                found: document.schema,
            });
        }
        Ok(Self {
            passed: document.passed && document.rows.iter().all(|row| row.passed),
            failure: document.failure.and_then(|failure| text(failure, 400)),
            warnings: document.warnings,
            rows: document.rows.into_iter().take(MAX_ROWS).map(measured).collect(),
            environment: environment(document.tool, document.environment, document.class),
        })
    }
}

#[derive(Deserialize)]
struct Document {
    schema: u32,
    tool: Tool,
    environment: Environment,
    #[serde(default)]
    class: String,
    rows: Vec<LatencyResult>,
    passed: bool,
    failure: Option<String>,
    #[serde(default)]
    warnings: Vec<String>,
}

#[derive(Deserialize)]
struct Tool {
    version: String,
    commit: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Environment {
    kernel: String,
    cpus: i64,
    cpu_model: String,
    node: String,
    udp_receive_granted_bytes: i64,
    udp_send_granted_bytes: i64,
    mtu: i64,
    transport: String,
    stream_shards: Option<u16>,
    stream_compression: String,
}

/// The row without the times that are no latencies.
fn measured(row: LatencyResult) -> LatencyResult {
    LatencyResult {
        p50_nanoseconds: row.figure(Figure::P50),
        p99_nanoseconds: row.figure(Figure::P99),
        p999_nanoseconds: row.figure(Figure::P999),
        ..row
    }
}

/// The Job leaves unknown values empty or 0, and the status omits them.
fn environment(tool: Tool, found: Environment, class: String) -> BenchmarkEnvironment {
    BenchmarkEnvironment {
        broker_version: None,
        tool_version: text(tool.version, 64),
        tool_commit: text(tool.commit, 64),
        kernel: text(found.kernel, 128),
        cpus: i32::try_from(found.cpus)
            .ok()
            .filter(|n| (1..=65_536).contains(n)),
        cpu_model: text(found.cpu_model, 128),
        node: text(found.node, 253),
        udp_receive_granted_bytes: Some(found.udp_receive_granted_bytes).filter(|n| *n > 0),
        udp_send_granted_bytes: Some(found.udp_send_granted_bytes).filter(|n| *n > 0),
        mtu_bytes: i32::try_from(found.mtu).ok().filter(|n| (1..=65_535).contains(n)),
        transport: text(found.transport, 16),
        stream_shards: found.stream_shards.map(i32::from),
        stream_compression: text(found.stream_compression, 16),
        stream_class: text(class, 16),
    }
}

fn text(found: String, max_chars: usize) -> Option<String> {
    (!found.is_empty()).then(|| found.chars().take(max_chars).collect())
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A summary of one row, passed or not.
    pub(crate) fn document(passed: bool) -> String {
        serde_json::json!({
            "schema": 1,
            "tool": { "version": "0.1.0", "commit": "abc" },
            "environment": {
                "kernel": "6.18", "cpus": 2, "cpuModel": "Model", "node": "node-1", "memoryLimitBytes": 1,
                "udpReceiveGrantedBytes": 4_194_304, "udpSendGrantedBytes": 4_194_304, "mtu": 0, "profile": "release",
            },
            "rows": [{
                "payloadBytes": 1024, "fanout": 10, "batch": 1, "records": 5000, "p50Nanoseconds": 110_000,
                "p99Nanoseconds": 220_000, "p999Nanoseconds": 330_000, "deliveredPerSecond": 100_000,
                "deliveredBytesPerSecond": 102_400_000, "publishedPerSecond": 10_000, "dropped": 0,
                "lost": if passed { 0 } else { 3 }, "duplicates": 0, "reordered": 0, "passed": passed,
            }],
            "passed": passed,
        })
        .to_string()
    }

    #[test]
    fn figures_are_copied_and_what_is_unknown_is_left_out() {
        let summary = Summary::parse(&document(true)).unwrap();
        assert!(summary.passed);
        assert_eq!(summary.rows[0].p999_nanoseconds, Some(330_000));
        assert_eq!(summary.environment.udp_receive_granted_bytes, Some(4_194_304));
        assert_eq!(summary.environment.mtu_bytes, None);
        assert_eq!(summary.environment.stream_class, None);
    }

    #[test]
    fn a_latency_that_was_not_measured_is_absent() {
        for (from, to) in [(r#""batch":1"#, r#""batch":64"#), ("110000", "0")] {
            let summary = Summary::parse(&document(true).replace(from, to)).unwrap();
            assert_eq!(summary.rows[0].p50_nanoseconds, None, "{to}");
        }
    }

    #[test]
    fn class_and_transport_are_copied() {
        let mut document: serde_json::Value = serde_json::from_str(&document(true)).unwrap();
        document["class"] = "quorum".into();
        document["environment"]["transport"] = "tcp".into();
        let found = Summary::parse(&document.to_string()).unwrap().environment;
        assert_eq!(found.stream_class.as_deref(), Some("quorum"));
        assert_eq!(found.transport.as_deref(), Some("tcp"));
    }

    #[test]
    fn a_row_that_failed_fails_the_run_whatever_the_document_says() {
        let mut document: serde_json::Value = serde_json::from_str(&document(false)).unwrap();
        document["passed"] = true.into();
        let summary = Summary::parse(&document.to_string()).unwrap();
        assert!(!summary.passed);
    }

    #[test]
    fn a_summary_of_a_released_benchmark_is_read() {
        let summary = Summary::parse(include_str!("../../../tests/released/0.1.0/summary.json")).unwrap();
        assert!(summary.passed);
        assert_eq!(
            (summary.rows.len(), summary.rows[0].p50_nanoseconds),
            (2, Some(7_299_071))
        );
        assert_eq!(summary.environment.mtu_bytes, Some(6500));
    }

    #[test]
    fn the_benchmark_uses_the_words_that_name_a_lost_pod() {
        let [stopped, silent] = LOST_POD;
        assert!(include_str!("../../../bench-jobs/latency/src/pods/link.rs").contains(stopped));
        assert!(include_str!("../../../bench-jobs/latency/src/pods/protocol.rs").contains(silent));
    }

    #[test]
    fn another_schema_is_refused_by_number() {
        let error = Summary::parse(&document(true).replace(r#""schema":1"#, r#""schema":7"#)).unwrap_err();
        assert!(error.to_string().contains("schema 7"), "{error}");
    }
}
