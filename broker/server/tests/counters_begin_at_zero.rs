//! Each counter that the chart's alerts and dashboards use has its series before its first event, because `increase()` misses what a
//! series has in its first sample.

use std::{collections::BTreeSet, fs, path::Path};

use felix_broker::reference;
use felix_client::SlowPolicy;
use serde_json::json;

use crate::{
    authentication::setup::{put_stream, start},
    groups::workers::{member_of, open},
    support::{STREAM, client_of, metric},
};

/// Only Linux counts it.
const UDP_DROPS: &str = "felix_udp_receive_dropped_packets_total";
/// Series that have to exist beside the first one of their counter.
const LATER_LABELS: [&str; 6] = [
    r#"felix_publish_requests_total{result="Overloaded"}"#,
    r#"felix_kafka_requests_total{api="JoinGroup"}"#,
    r#"felix_kafka_errors_total{api="Fetch",error="OffsetOutOfRange"}"#,
    r#"felix_kafka_closed_connections_total{reason="slow"}"#,
    r#"felix_limit_refusals_total{limit="forwarding"}"#,
    r#"felix_forbidden_total{action="manage"}"#,
];

/// The text of the alerts and of all dashboards.
fn queries() -> String {
    let chart = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../charts/felix");
    let dashboards = fs::read_dir(chart.join("dashboards")).unwrap();
    let files = dashboards.map(|entry| entry.unwrap().path());
    let files = files.chain([chart.join("alerts.yaml")]);
    files
        .map(|file| fs::read_to_string(file).unwrap().replace("\\\"", "\""))
        .collect()
}

/// The names of the series of the broker's counters and histograms.
fn counters() -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for row in reference::metrics_page().lines() {
        match Vec::from_iter(row.split('|').map(|cell| cell.trim_matches([' ', '`'])))[..] {
            [_, name, "counter", ..] => names.extend([name.to_owned()]),
            [_, name, "histogram", ..] => {
                names.extend(["bucket", "sum", "count"].map(|end| format!("{name}_{end}")))
            }
            _ => {}
        }
    }
    names
}

/// The matchers such as `outcome="given_up"` in the selector at the start of `text`, without those that Prometheus or Grafana fill in.
fn matchers(text: &str) -> Vec<&str> {
    let selector = text.strip_prefix('{').and_then(|rest| rest.split('}').next());
    let is_fixed = |matcher: &&str| matcher.contains("=\"") && !matcher.contains(['!', '$']);
    selector.unwrap_or_default().split(',').filter(is_fixed).collect()
}

#[tokio::test]
async fn a_broker_without_events_has_each_counter_of_the_alerts_and_dashboards() {
    // A rate limit and a group each bring a series of their own.
    let broker = start(|_| {}).await;
    put_stream(&broker, json!({ "publishBytesPerSecond": 1 << 20 })).await;
    let text = broker.metrics_text();
    let dropped = [SlowPolicy::DropNew, SlowPolicy::DropOld].map(|policy| {
        let policy = policy.as_str();
        format!("felix_subscribe_dropped_total{{stream=\"{STREAM}\",policy=\"{policy}\"}}")
    });
    for series in dropped.iter().map(String::as_str).chain(LATER_LABELS) {
        assert_eq!(metric(&text, series), Some(0), "{series}");
    }
    let client = client_of(&broker).await;
    let _member = open(member_of(&client, "workers")).await;
    let text = broker.metrics_text();
    let queries = queries();
    let mut used = BTreeSet::new();
    for name in counters() {
        for (at, _) in queries.match_indices(&name) {
            used.insert((name.clone(), matchers(&queries[at + name.len()..])));
        }
    }
    assert!(used.len() > 40, "{used:?}");
    used.retain(|(name, matchers)| {
        let is_wanted = |line: &str| {
            line.split(['{', ' ']).next() == Some(name)
                && matchers.iter().all(|matcher| line.contains(matcher.trim()))
        };
        !text.lines().any(is_wanted) && (cfg!(target_os = "linux") || name != UDP_DROPS)
    });
    assert!(used.is_empty(), "these have no series yet: {used:?}");
    broker.shutdown().await;
}
