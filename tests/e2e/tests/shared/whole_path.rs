//! From `helm install` to benchmark results and dashboards, in a restricted namespace with a quota. The cluster is named `felix`.

mod known_load;

use anyhow::{Context, Result, ensure};
use felix_client::{Client, Record, SlowPolicy, Start};
use felix_e2e::{
    Kind, Prometheus, QUICK, Space, alert_expression, await_alert, benchmark, check_dashboards, cluster,
    poll, scenario, stream,
};
use felix_latency::units::time;
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::api::ListParams;
use serde_json::{Value, json};

#[test]
fn a_benchmark_in_a_restricted_namespace_says_the_same_everywhere() -> Result<()> {
    scenario("whole-path", async |space| {
        let prometheus = Prometheus::install(space).await?;
        space.install_operator(&[]).await?;
        let streams = [
            stream("bench", "felix", &json!({})),
            stream(
                "orders",
                "felix",
                &json!({ "ringBytes": 1 << 20, "slowSubscriber": { "windowBytes": 1 << 18 } }),
            ),
            stream("ledger", "felix", &json!({ "class": "durable" })),
            // The rate limit is never reached, but gives its panel a series.
            stream(
                known_load::STREAM,
                "felix",
                &json!({ "class": "durable", "publishBytesPerSecond": "100Mi" }),
            ),
        ];
        // Nothing listens at this port of the broker's own pod, so the keys of this issuer only grow older.
        let issuer = json!({ "name": "away", "url": "https://127.0.0.1:1", "audience": "felix", "caConfigMap": "kube-root-ca.crt" });
        let closed = json!({ "authentication": { "type": "Token", "issuers": [issuer] } });
        let ready = space.ready_cluster(&cluster("felix", &closed), &streams).await?;
        check_conditions(&ready.data)?;

        let two_pods = json!({ "pods": 2, "trials": 3, "transport": "tcp" });
        let status = &run_benchmark(space, "matrix", "bench", two_pods).await?;
        check_nodes(space, status).await?;
        check_stream_is_gone(space).await?;
        check_info(&prometheus).await?;
        let rows = status["rows"].as_array().context("the status has no rows")?;
        check_rows(rows)?;
        check_config_map(space, status, rows).await?;
        for row in rows {
            check_prometheus(&prometheus, &space.name, row).await?;
        }

        let durable = run_benchmark(space, "durable", "ledger", json!({})).await?;
        check_rows(durable["rows"].as_array().context("the status has no rows")?)?;
        eprintln!("whole-path: on a durable stream: {}", durable["message"]);

        check_alert_for_old_keys(&prometheus).await?;

        let client = space.connect_with_token("felix").await?;
        check_alert_for_abandoned_group(&prometheus, &client).await?;
        known_load::check(&prometheus, &client).await?;
        check_alert_for_counter(
            &prometheus,
            "FelixUdpPacketsDropped",
            "felix_udp_receive_dropped_packets_total",
        )
        .await?;
        check_alert_for_counter(
            &prometheus,
            "FelixConnectionsEvicted",
            "felix_connections_evicted_total",
        )
        .await?;
        check_alert_for_short_memory(&prometheus).await?;
        check_alert_for_many_connections(&prometheus).await?;
        let traffic = tokio::spawn(traffic(client));
        let asked = check_dashboards(&prometheus, has_data_here).await;
        ensure!(
            !traffic.is_finished(),
            "the traffic behind the dashboards broke off: {:?}",
            traffic.await
        );
        traffic.abort();
        eprintln!("whole-path: {} queries of dashboards found samples", asked?);
        Ok(())
    })
}

/// The scenario `benchmarks` checks the panels of sweeps, `turns` those that compare runs, and `teams` those of teams.
/// `dev/check/dashboards-drawn` checks those of schedules, alerts, backups, Kafka's clients, ids and failing conditions.
fn has_data_here(query: &str) -> bool {
    let elsewhere = [
        "$sweep",
        "felix_benchmark_previous_run",
        "$row",
        "ALERTS",
        "felix_cluster_broker_ready",
        "--lost",
        "[$__rate_interval]) > 0",
        "felix_kafka_gaps_total",
        "$team",
        "BackedUp",
        "felix_backup_",
        "felix_kafka_requests_total",
        "felix_kafka_errors_total",
        "felix_kafka_closed_connections_total",
        "felix_stream_oldest_id_age_seconds",
        "felix_stream_open_transaction_age_seconds",
    ];
    !elsewhere.iter().any(|part| query.contains(part))
}

async fn check_stream_is_gone(space: &Space) -> Result<()> {
    poll("the run's stream is gone", QUICK, async || {
        let of_run = ListParams::default().labels("felix.dev/benchmark=matrix");
        let streams = space.felix(Kind::Stream).list(&of_run).await?;
        Ok(streams.items.is_empty().then_some(()))
    })
    .await
}

async fn check_info(prometheus: &Prometheus<'_>) -> Result<()> {
    const INFO: &str = r#"felix_benchmark_info{benchmark="matrix",class="memory",transport="tcp"}"#;
    poll(INFO, QUICK, async || Ok(prometheus.query(INFO).await?.pop()))
        .await
        .map(drop)
}

/// The alert is inactive now, and would fire for keys that are an hour older.
async fn check_alert_for_old_keys(prometheus: &Prometheus<'_>) -> Result<()> {
    const ALERT: &str = "FelixIssuerKeysOld";
    const AGE: &str = "felix_issuer_keys_age_seconds";
    let later = alert_expression(ALERT)?.replace(AGE, &format!("({AGE} + 3600)"));
    let sample = poll(&later, QUICK, async || Ok(prometheus.query(&later).await?.pop())).await?;
    ensure!(sample.labels["issuer"] == "away", "{sample:?}");
    await_alert(prometheus, ALERT, false).await
}

/// The `counter` exists, and the alert would fire if it rose as often as the broker stores records. Its real value depends on this
/// machine's load.
async fn check_alert_for_counter(prometheus: &Prometheus<'_>, name: &str, counter: &str) -> Result<()> {
    let alert = alert_expression(name)?;
    let query = format!(
        "count({counter}) and on () ({})",
        alert.replace(counter, "felix_publish_records_total")
    );
    poll(&query, QUICK, async || Ok(prometheus.query(&query).await?.pop()))
        .await
        .map(drop)
}

/// The alert is inactive now, and would name the stream with the most memory for groups if each second were short.
async fn check_alert_for_short_memory(prometheus: &Prometheus<'_>) -> Result<()> {
    const ALERT: &str = "FelixMemoryShort";
    const RATE: &str = "rate(felix_memory_short_seconds_total[5m])";
    let short = alert_expression(ALERT)?.replace(RATE, &format!("({RATE} + 1)"));
    poll(&short, QUICK, async || {
        let mut samples = prometheus.query(&short).await?.into_iter();
        Ok(samples.find(|sample| sample.labels["kind"] == "groups" && sample.labels.contains_key("stream")))
    })
    .await?;
    await_alert(prometheus, ALERT, false).await
}

/// The alert is inactive now, and would name the pod if that had many more clients than the one of this test.
async fn check_alert_for_many_connections(prometheus: &Prometheus<'_>) -> Result<()> {
    const ALERT: &str = "FelixConnectionsNearLimit";
    const RATIO: &str = "felix_connections_used_ratio";
    let crowded = alert_expression(ALERT)?.replace(RATIO, &format!("{RATIO} * 10000"));
    poll(&crowded, QUICK, async || {
        let mut samples = prometheus.query(&crowded).await?.into_iter();
        Ok(samples.find(|sample| sample.labels.contains_key("pod")))
    })
    .await?;
    await_alert(prometheus, ALERT, false).await
}

/// The alert is silent while a group that lags has a member, and active without one. The group stays, for the dashboard's panels.
async fn check_alert_for_abandoned_group(prometheus: &Prometheus<'_>, client: &Client) -> Result<()> {
    const ALERT: &str = "FelixGroupWithoutMembers";
    const LAGS: &str = "felix_group_lag_records > 0";
    let billing = client.subscribe("ledger").group("billing");
    let member = billing.start(Start::Latest).open().await?;
    let publisher = client.publisher("ledger").open().await?;
    publisher.send(Record::new("unpaid")).await?.await?;
    poll(LAGS, QUICK, async || Ok(prometheus.query(LAGS).await?.pop())).await?;
    await_alert(prometheus, ALERT, false).await?;
    member.close().await?;
    await_alert(prometheus, ALERT, true).await
}

/// Runs four rows, and returns the status of a run that has passed.
async fn run_benchmark(space: &Space, name: &str, stream: &str, mut spec: Value) -> Result<Value> {
    let row = |payload: u32, fanout: u32| json!({ "payloadBytes": payload, "fanout": fanout, "batch": 1, "records": 1000, "warmupRecords": 100 });
    spec["latency"] = json!({ "rows": [row(0, 1), row(0, 10), row(1024, 1), row(1024, 10)] });
    space
        .apply(Kind::Benchmark, &benchmark(name, "felix", stream, &spec))
        .await?;
    let status = space.await_benchmark(name).await?;
    ensure!(
        status["phase"] == "Succeeded" && status["passed"] == true,
        "the benchmark: {status:#}"
    );
    space
        .await_condition((Kind::Benchmark, name), "Complete", ("True", None), QUICK)
        .await?;
    Ok(status)
}

/// The status names the nodes that Kubernetes has chosen. Which ones these are depends on other scenarios, too.
async fn check_nodes(space: &Space, status: &Value) -> Result<()> {
    let node = |pod: Pod| pod.spec.and_then(|spec| spec.node_name);
    let of_run = ListParams::default().labels("felix.dev/benchmark=matrix");
    // The list is sorted by name, and so by index.
    let nodes = Vec::from_iter(space.api::<Pod>().list(&of_run).await?.into_iter().map(node));
    let broker = node(space.broker_pod("felix").await?);
    eprintln!("whole-path: the broker runs on {broker:?}, and the load pods on {nodes:?}");
    ensure!(
        nodes.len() == 2
            && status["nodes"] == json!(nodes)
            && status["sharedNodeWithBroker"] == nodes.contains(&broker),
        "{status:#}"
    );
    Ok(())
}

fn check_conditions(cluster: &Value) -> Result<()> {
    let conditions = cluster["status"]["conditions"]
        .as_array()
        .context("no conditions")?;
    for expected in ["Ready", "Progressing", "StorageBound", "UdpBuffersGranted"] {
        let condition = conditions.iter().find(|condition| condition["type"] == expected);
        let condition = condition.with_context(|| format!("no condition {expected}"))?;
        let said = condition["reason"]
            .as_str()
            .is_some_and(|reason| !reason.is_empty());
        ensure!(said, "condition {expected} has no reason: {condition}");
    }
    Ok(())
}

fn check_rows(rows: &[Value]) -> Result<()> {
    ensure!(rows.len() == 4, "{} rows, expected 4", rows.len());
    for row in rows {
        for zero in ["dropped", "lost", "duplicates", "reordered"] {
            ensure!(row[zero] == 0, "{zero} is {} in {row}", row[zero]);
        }
        ensure!(
            row["passed"] == true && row["records"] == 1000,
            "the row did not pass: {row}"
        );
        let [p50, p99, p999] =
            ["p50Nanoseconds", "p99Nanoseconds", "p999Nanoseconds"].map(|p| row[p].as_i64().unwrap_or(0));
        ensure!(
            0 < p50 && p50 <= p99 && p99 <= p999,
            "quantiles out of order: {row}"
        );
    }
    Ok(())
}

async fn check_config_map(space: &Space, status: &Value, rows: &[Value]) -> Result<()> {
    let name = status["resultRefs"][0]["name"]
        .as_str()
        .context("no result is named")?;
    let data = space.api::<ConfigMap>().get(name).await?.data.unwrap_or_default();
    let summary: Value = serde_json::from_str(data.get("summary.json").context("no summary.json")?)?;
    for key in ["nodes", "sharedNodeWithBroker"] {
        ensure!(
            summary[key] == status[key],
            "{key} is {} in ConfigMap {name}",
            summary[key]
        );
    }
    let stored = summary["rows"].as_array().context("the summary has no rows")?;
    ensure!(
        stored.len() == rows.len(),
        "{} rows stored, {} in the status",
        stored.len(),
        rows.len()
    );
    for (row, stored) in rows.iter().zip(stored) {
        for (key, value) in row.as_object().into_iter().flatten() {
            ensure!(
                &stored[key] == value,
                "{key} is {value} in the status and {} in ConfigMap {name}",
                stored[key]
            );
        }
    }
    check_page(data.get("report.html").context("no report.html")?, status, rows)
}

/// Each row of the status is one line of a table, and the nodes are named.
fn check_page(page: &str, status: &Value, rows: &[Value]) -> Result<()> {
    for row in rows {
        let quantiles = ["p50Nanoseconds", "p99Nanoseconds", "p999Nanoseconds"];
        let figures = quantiles.map(|quantile| time(row[quantile].as_u64().unwrap_or(0)));
        let has_all = |html: &str| figures.iter().all(|figure| html.contains(figure));
        let mut table_rows = page
            .split("<tr")
            .filter_map(|rest| Some(rest.split_once("</tr>")?.0));
        ensure!(table_rows.any(has_all), "no row of the page has {figures:?}");
    }
    for node in status["nodes"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
    {
        ensure!(page.contains(node), "the page does not name {node}");
    }
    Ok(())
}

async fn check_prometheus(prometheus: &Prometheus<'_>, namespace: &str, row: &Value) -> Result<()> {
    let labels = format!(
        "namespace=\"{namespace}\",benchmark=\"matrix\",payload=\"{}\",fanout=\"{}\",batch=\"{}\"",
        row["payloadBytes"], row["fanout"], row["batch"]
    );
    let latency = |quantile: &str| {
        format!("felix_benchmark_delivery_latency_seconds{{{labels},quantile=\"{quantile}\"}}")
    };
    let rate = |name: &str| format!("felix_benchmark_{name}{{{labels}}}");
    let expected = [
        (latency("0.5"), &row["p50Nanoseconds"], 1e-9),
        (latency("0.99"), &row["p99Nanoseconds"], 1e-9),
        (latency("0.999"), &row["p999Nanoseconds"], 1e-9),
        (
            rate("delivered_records_per_second"),
            &row["deliveredPerSecond"],
            1.0,
        ),
        (
            rate("delivered_bytes_per_second"),
            &row["deliveredBytesPerSecond"],
            1.0,
        ),
        (
            rate("published_records_per_second"),
            &row["publishedPerSecond"],
            1.0,
        ),
        (rate("dropped_records"), &row["dropped"], 1.0),
    ];
    for (query, value, unit) in expected {
        let what = format!("one sample of {query}");
        let samples = poll(&what, QUICK, async || {
            let samples = prometheus.query(&query).await?;
            Ok(<[_; 1]>::try_from(samples).ok())
        });
        let [sample] = samples.await?;
        let expected = value.as_f64().context("not a number in the status")? * unit;
        let difference = (sample.value - expected).abs();
        ensure!(
            difference <= expected * 1e-9,
            "{query} is {}, the status says {expected}",
            sample.value
        );
    }
    Ok(())
}

/// Publishes and subscribes until it is aborted, with a subscription beside that never reads.
async fn traffic(client: Client) -> Result<()> {
    let publisher = client.publisher("orders").open().await?;
    let durable = client.publisher("ledger").open().await?;
    let _lagging = client
        .subscribe("ledger")
        .name("audit")
        .start(Start::Latest)
        .open()
        .await?;
    let _unread = client
        .subscribe("orders")
        .start(Start::Latest)
        .policy(SlowPolicy::DropNew)
        .open()
        .await?;
    let mut read = client
        .subscribe("orders")
        .start(Start::Latest)
        .policy(SlowPolicy::DropOld)
        .open()
        .await?;
    let reader = tokio::spawn(async move { while let Ok(Some(_)) = read.next().await {} });
    let mut pace = tokio::time::interval(std::time::Duration::from_millis(2));
    while !reader.is_finished() {
        pace.tick().await;
        publisher.send(Record::new(&[1; 512])).await?.await?;
        durable.send(Record::new(&[1; 512])).await?.await?;
    }
    anyhow::bail!("the reader ended")
}
