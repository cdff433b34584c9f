//! What programs ask a broker by HTTP is answered as it was: the admin API, the probes, the metrics.

use std::collections::{BTreeMap, BTreeSet};

use crate::support::{admin, get, within};
use felix_broker::{EmbeddedConfig, FullStreamSpec, StreamClass, StreamSpec, embedded, reference};
use felix_client::{Client, Record};
use felix_released::{VARYING_FIELDS, lost, text, texts};
use serde_json::Value;

/// These described mechanisms that are gone. Each has a line under "Before you upgrade" in the changelog.
const REMOVED_METRICS: [&str; 3] = [
    "felix_log_direct_segments_total",
    "felix_log_direct_segments_withheld",
    "felix_log_spare_files",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_admin_api_answers_as_it_did() {
    for exchanges in texts("admin-api") {
        let broker = embedded(EmbeddedConfig::default()).await.unwrap();
        let exchanges = exchanges.replace("$FELIX_ADMIN_API", &broker.admin_addr().to_string());
        let exchanges: Vec<Value> = serde_json::from_str(&exchanges).unwrap();
        assert!(exchanges.len() > 10);
        for exchange in exchanges {
            let method = exchange["method"].as_str().unwrap();
            let path = exchange["path"].as_str().unwrap();
            let (status, answer) = admin(&broker, method, path, &exchange["body"]).await;
            let place = format!("{method} {path} {}", exchange["body"]);
            assert_eq!(exchange["status"], status, "{place}: {answer}");
            // `atMs` is the time at which a stream has grown. The version does not rise for a `PUT` that only omits a longer age.
            let varying = [VARYING_FIELDS, &["atMs", "catalogueVersion"]].concat();
            let lost = lost(&exchange["answer"], &answer, &varying);
            assert!(lost.is_empty(), "{place}: {lost:#?}");
        }
        within(broker.shutdown()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn probes_and_metrics_are_where_they_were() {
    let broker = embedded(EmbeddedConfig::default()).await.unwrap();
    broker
        .create_stream("orders", StreamSpec::default())
        .await
        .unwrap();
    let durable = FullStreamSpec {
        class: StreamClass::Durable,
        publish_bytes_per_second: Some(1 << 20),
        max_bytes: Some(1 << 30),
        ..FullStreamSpec::default()
    };
    broker.put_stream("payments", durable).await.unwrap();
    let client = Client::builder(&broker.addr().to_string())
        .ca_pem(broker.ca_pem())
        .server_name("localhost");
    let client = within(client.connect()).await.unwrap();
    let subscription = within(client.subscribe("orders").open()).await.unwrap();
    let named = within(client.subscribe("payments").name("billing").open())
        .await
        .unwrap();
    let member = within(client.subscribe("orders").group("billing").open())
        .await
        .unwrap();
    let publisher = within(client.publisher("orders").open()).await.unwrap();
    within(within(publisher.send(Record::new("1"))).await.unwrap())
        .await
        .unwrap();

    let port = broker.addresses().metrics;
    for path in ["/livez", "/readyz"] {
        let (head, body) = get(port, path).await;
        assert!(head.starts_with("http/1.1 200 "), "{path}: {head}");
        assert_eq!(body, "ok\n", "{path}");
    }
    let (head, served) = get(port, "/metrics").await;
    assert!(
        head.contains("application/openmetrics-text; version=1.0.0"),
        "{head}"
    );
    assert!(served.ends_with("# EOF\n"));
    check_metrics(&served);
    drop((publisher, subscription, named, member));
    within(broker.shutdown()).await;
}

/// Every released metric is in the reference with its type and labels, and has the same in `served`. The broker shows many metrics
/// only once it has peers, teams or clients of Kafka.
fn check_metrics(served: &str) {
    let page = reference::metrics_page();
    let types: BTreeMap<_, _> = served
        .lines()
        .filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '))
        .collect();
    let mut seen = 0;
    for line in text("metrics-broker.txt").lines() {
        let mut words = line.split(' ');
        let name = words.next().unwrap();
        if REMOVED_METRICS.contains(&name) {
            assert!(!page.contains(name), "{name} is back");
            continue;
        }
        let kind = words.next().unwrap();
        let labels = Vec::from_iter(words.flat_map(|labels| labels.split(',')));
        let listed = Vec::from_iter(labels.iter().map(|label| format!("`{label}`"))).join(", ");
        assert!(
            page.contains(&format!("| `{name}` | {kind} | {listed} |")),
            "{line}"
        );
        let Some(served_kind) = types.get(name.strip_suffix("_total").unwrap_or(name)) else {
            continue;
        };
        assert_eq!(*served_kind, kind, "{name}");
        seen += 1;
        for series in served.lines() {
            if let Some(rest) = series.strip_prefix(&format!("{name}{{")) {
                let today = rest
                    .split("\",")
                    .filter_map(|label| Some(label.split_once('=')?.0));
                assert_eq!(
                    BTreeSet::from_iter(today),
                    labels.iter().copied().collect(),
                    "{series}"
                );
            }
        }
    }
    assert!(seen > 100, "{seen} metrics are served");
}
