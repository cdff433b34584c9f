//! Several processes of `felix-bench` on one stream, as the pods of a Job.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use felix_admin::{PutStream, StreamSpec};
use felix_broker::{EmbeddedBroker, EmbeddedConfig, embedded};
use felix_client::{Client, Delivery, Subscription};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, Command};

/// A row that goes on until a test ends it. Its records have a size that no other record has.
const ENDLESS: &str = "--row payload=77,fanout=2,rate=50,total=100000,warmup=0";

/// A broker with one stream, and a folder for the results of each pod.
struct Setup {
    broker: EmbeddedBroker,
    folder: TempDir,
}

impl Setup {
    async fn new(spec: Value) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let config = EmbeddedConfig {
            data_dir: Some(folder.path().join("broker")),
            ..EmbeddedConfig::default()
        };
        let broker = embedded(config).await.unwrap();
        let spec = serde_json::from_value(spec).unwrap();
        broker.put_stream("load", spec).await.unwrap();
        Self { broker, folder }
    }

    async fn memory() -> Self {
        Self::new(json!({ "class": "memory", "shards": 3, "slowSubscriber": { "allowBlock": true } })).await
    }

    fn pod(&self, index: u32, flags: &str) -> Child {
        let address = self.broker.addr().to_string();
        let ca = self.broker.data_dir().join("tls/ca.crt");
        pod(
            &address,
            &ca,
            &self.folder.path().join(index.to_string()),
            index,
            flags,
        )
    }

    fn file(&self, name: &str) -> String {
        std::fs::read_to_string(self.folder.path().join("0").join(name)).unwrap()
    }

    fn summary(&self) -> Value {
        serde_json::from_str(&self.file("summary.json")).unwrap()
    }

    fn lines(&self) -> Vec<Value> {
        let text = self.file("results.jsonl");
        text.lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect()
    }

    async fn watch(&self) -> Subscription {
        watch(
            &self.broker.addr().to_string(),
            &self.broker.data_dir().join("tls/ca.crt"),
        )
        .await
    }
}

fn pod(address: &str, ca: &Path, results: &Path, index: u32, flags: &str) -> Child {
    Command::new(env!("CARGO_BIN_EXE_felix-bench"))
        .args(flags.split(' '))
        .args([
            "--write-into-stream",
            "--stream",
            "load",
            "--address",
            address,
            "--ca",
        ])
        .arg(ca)
        .args([format!("--pod-index={index}"), format!("--node=node-{index}")])
        .arg("--results-dir")
        .arg(results)
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap()
}

async fn watch(address: &str, ca: &Path) -> Subscription {
    let client = Client::builder(address).ca_file(ca).connect().await.unwrap();
    client.subscribe("load").open().await.unwrap()
}

/// Waits until a record on the stream is the wanted one. The pod must not end before.
async fn until_published(stream: &mut Subscription, pod: &mut Child, is_wanted: impl Fn(&[u8]) -> bool) {
    loop {
        tokio::select! {
            next = stream.next() => if matches!(next.unwrap(), Some(Delivery::Record(record)) if is_wanted(&record.value)) {
                return;
            },
            status = pod.wait() => panic!("the pod has ended with {status:?}"),
        }
    }
}

fn is_endless(value: &[u8]) -> bool {
    value.len() == 77
}

/// Checks the exit code, and returns the last line of standard error, which the operator quotes.
async fn ends(pod: Child, code: i32) -> String {
    let output = pod.wait_with_output().await.unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{errors}");
    errors.lines().last().unwrap_or_default().to_owned()
}

#[track_caller]
fn assert_names(text: &str, words: &str) {
    assert!(text.contains(words), "{words:?} is missing from {text:?}");
}

#[tokio::test]
async fn pods_share_each_row_and_all_files_have_the_same_figures() {
    let setup = Setup::memory().await;
    let flags = "latency --pods 3 --attempt a --trials 3 --broker-nodes node-2,other \
                 --row payload=100,fanout=4,total=50,warmup=5 --row payload=0,fanout=1,batch=8,total=1001,warmup=0";
    let pods = [0, 1, 2].map(|index| setup.pod(index, flags));
    for pod in pods {
        ends(pod, 0).await;
    }
    let summary = setup.summary();
    let lines = setup.lines();
    let page = setup.file("report.html");
    assert_eq!(summary["nodes"], json!(["node-0", "node-1", "node-2"]));
    assert_eq!(summary["class"], "memory");
    assert_eq!(
        (&summary["sharedNodeWithBroker"], &summary["passed"]),
        (&json!(true), &json!(true))
    );
    assert_eq!(lines.len(), 6);
    assert!(page.contains("a memory stream with 2 brokers"), "{page}");
    for (index, deliveries) in [(0, 200), (1, 1001)] {
        let trials: Vec<_> = lines.iter().skip(index).step_by(2).collect();
        for (line, trial) in trials.iter().zip(1..) {
            assert_eq!(
                (&line["trial"], &line["detail"]["deliveredRecords"]),
                (&json!(trial), &json!(deliveries))
            );
            assert!(
                !line["detail"]["warnings"]
                    .to_string()
                    .contains("other publishers")
            );
        }
        for figure in ["p50Nanoseconds", "p99Nanoseconds", "deliveredPerSecond"] {
            let mut values: Vec<_> = trials
                .iter()
                .map(|line| line["result"][figure].as_u64().unwrap())
                .collect();
            values.sort_unstable();
            assert!(values[0] > 0);
            assert_eq!(summary["rows"][index][figure], values[1], "{figure}");
        }
    }
    assert_names(
        &page,
        &felix_latency::units::time(summary["rows"][0]["p50Nanoseconds"].as_u64().unwrap()),
    );
    assert_names(&page, "node-0, node-1, node-2");
    assert!(
        !setup.folder.path().join("1").exists(),
        "pod 0 alone writes results"
    );
}

#[tokio::test]
async fn a_late_pod_is_waited_for_and_those_of_another_attempt_are_ignored() {
    let setup = Setup::new(json!({ "class": "durable", "shards": 2 })).await;
    let flags =
        |attempt| format!("latency --pods 2 --attempt {attempt} --row fanout=2,batch=4,total=100,warmup=8");
    // An earlier run with the very same id leaves its records and messages in the log.
    for pod in [0, 1].map(|index| setup.pod(index, &flags("now"))) {
        ends(pod, 0).await;
    }
    let earlier = setup.lines()[0]["session"].clone();
    let mut stream = setup.watch().await;
    let is_of = |attempt| {
        move |value: &[u8]| String::from_utf8_lossy(value).contains(&format!("\"attempt\":\"{attempt}\""))
    };
    let mut first = setup.pod(0, &flags("now"));
    until_published(&mut stream, &mut first, is_of("now")).await;
    let mut stale = setup.pod(1, &flags("stale"));
    until_published(&mut stream, &mut stale, is_of("stale")).await;
    ends(setup.pod(1, &flags("now")), 0).await;
    ends(first, 0).await;
    let line = &setup.lines()[0];
    assert_ne!(line["session"], earlier);
    assert_eq!(line["detail"]["deliveredRecords"], 200);
    assert!(
        stale.try_wait().unwrap().is_none(),
        "it still waits for its own pod 0"
    );
}

#[tokio::test]
async fn a_pod_that_never_comes_is_named() {
    let setup = Setup::memory().await;
    let reason = ends(setup.pod(0, "latency --pods 2 --attempt a --join-seconds 1"), 1).await;
    assert_names(&reason, "pod 1 did not say \"ready\" within 1 s");
    let summary = setup.summary();
    assert_names(summary["failure"].as_str().unwrap(), "pod 1 did not say");
    assert_eq!(
        (&summary["nodes"], &summary["passed"]),
        (&json!(["node-0", ""]), &json!(false))
    );
}

/// The text of `/metrics`, whose address is the first line of a pod's standard error.
async fn scrape(pod: &mut Child) -> String {
    let mut line = String::new();
    BufReader::new(pod.stderr.as_mut().unwrap())
        .read_line(&mut line)
        .await
        .unwrap();
    let address = line.split('/').nth(2).unwrap();
    let mut connection = tokio::net::TcpStream::connect(address).await.unwrap();
    connection
        .write_all(b"GET /metrics HTTP/1.0\r\n\r\n")
        .await
        .unwrap();
    let mut text = String::new();
    connection.read_to_string(&mut text).await.unwrap();
    text
}

#[tokio::test]
async fn a_killed_pod_is_named_and_the_rows_before_keep_the_figures_of_the_metrics() {
    let setup = Setup::memory().await;
    let mut stream = setup.watch().await;
    let flags = format!(
        "latency --pods 2 --attempt a --stall-seconds 10 --metrics-bind 127.0.0.1:0 --row fanout=2,total=20,warmup=0 {ENDLESS}"
    );
    let [mut first, mut second] = [0, 1].map(|index| setup.pod(index, &flags));
    until_published(&mut stream, &mut first, is_endless).await;
    let metrics = scrape(&mut first).await;
    second.kill().await.unwrap();
    assert_names(&ends(first, 1).await, "pod 1 on node-1 has been silent");
    let summary = setup.summary();
    assert_names(
        summary["failure"].as_str().unwrap(),
        "pod 1 on node-1 has been silent",
    );
    let rows = &summary["rows"];
    assert_eq!(
        (&rows[0]["passed"], &rows[1]["passed"]),
        (&json!(true), &json!(false))
    );
    let metric = |name: &str| {
        metrics
            .lines()
            .find_map(|line| line.strip_prefix(name)?.trim().parse::<f64>().ok())
    };
    let labels = r#"payload="0",fanout="2",batch="1""#;
    let rate = metric(&format!(
        "felix_benchmark_delivered_records_per_second{{{labels}}}"
    ));
    let p99 = metric(&format!(
        "felix_benchmark_delivery_latency_seconds{{{labels},quantile=\"0.99\"}}"
    ));
    assert_eq!(rate, rows[0]["deliveredPerSecond"].as_f64());
    assert_eq!(
        p99.map(|seconds| (seconds * 1e9).round()),
        rows[0]["p99Nanoseconds"].as_f64()
    );
}

#[tokio::test]
async fn a_pod_that_is_stopped_tells_the_others() {
    let setup = Setup::memory().await;
    let mut stream = setup.watch().await;
    let flags = format!("latency --pods 2 --attempt a {ENDLESS}");
    let [first, mut second] = [0, 1].map(|index| setup.pod(index, &flags));
    until_published(&mut stream, &mut second, is_endless).await;
    kill_process(
        Pid::from_raw(first.id().unwrap().try_into().unwrap()).unwrap(),
        Signal::TERM,
    )
    .unwrap();
    for pod in [first, second] {
        assert_names(&ends(pod, 1).await, "pod 0 on node-0 was stopped");
    }
    assert_eq!(setup.summary()["passed"], false);
}

/// A broker with the stream as a process of its own, and its address.
async fn start_broker(data: &Path) -> (Child, String) {
    let mut broker = Command::new(crate::support::broker())
        // The broker refuses variables that begin with FELIX_ and are no setting.
        .env_clear()
        .args(["--quic-bind", "--admin-bind", "--metrics-bind"].map(|flag| format!("{flag}=127.0.0.1:0")))
        .args(["--log-format=json", "--log-level=info", "--data-dir"])
        .arg(data)
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut log = BufReader::new(broker.stderr.as_mut().unwrap()).lines();
    let fields = loop {
        let line: Value = serde_json::from_str(&log.next_line().await.unwrap().unwrap()).unwrap();
        if line["fields"]["admin"].is_string() {
            break line["fields"].clone();
        }
    };
    let admin = felix_admin::Client::new(felix_admin::Config {
        address: fields["admin"].as_str().unwrap(),
        server_name: "localhost",
        ca_pem: &std::fs::read(data.join("tls/ca.crt")).unwrap(),
        token: &std::fs::read_to_string(data.join("admin/token")).unwrap(),
        connect_timeout: Duration::from_secs(60),
        request_timeout: Duration::from_secs(60),
    });
    let request = PutStream {
        owner: "test".to_owned(),
        catalogue_version: None,
        spec: StreamSpec {
            class: felix_admin::StreamClass::Memory,
            ..StreamSpec::default()
        },
    };
    admin.unwrap().put_stream("load", &request).await.unwrap();
    (broker, fields["quic"].as_str().unwrap().to_owned())
}

#[tokio::test]
async fn slow_test_a_killed_broker_is_named_by_one_pod_and_by_several() {
    let folder = tempfile::tempdir().unwrap();
    let (mut broker, address) = start_broker(folder.path()).await;
    let ca = folder.path().join("tls/ca.crt");
    let mut stream = watch(&address, &ca).await;
    let start = |name, index, flags: String| pod(&address, &ca, &folder.path().join(name), index, &flags);
    let mut alone = start(
        "alone",
        0,
        "latency --policy stream --row payload=78,rate=50,total=100000".into(),
    );
    until_published(&mut stream, &mut alone, |value| value.len() == 78).await;
    let flags = format!("latency --policy stream --pods 2 --attempt a {ENDLESS}");
    let [mut first, second] = [0, 1].map(|index| start("together", index, flags.clone()));
    until_published(&mut stream, &mut first, is_endless).await;
    broker.kill().await.unwrap();
    let words = format!("the connection to the broker at {address} was lost");
    for pod in [alone, first, second] {
        assert_names(&ends(pod, 1).await, &words);
    }
    for name in ["alone", "together"] {
        let summary = std::fs::read_to_string(folder.path().join(name).join("summary.json")).unwrap();
        assert_names(&summary, &words);
        let summary: Value = serde_json::from_str(&summary).unwrap();
        assert_eq!(
            summary["rows"][0]["lost"], 0,
            "what was not published is not lost"
        );
    }
}

/// Runs a sweep. On a busy machine nothing may arrive in a short window, so it is then run again with a longer one.
async fn sweep(setup: &Setup, name: &str, pods: u32) {
    for seconds in ["0.25", "2", "10"] {
        let flags = format!(
            "sweep {name} --trials 1 --seconds {seconds} --pods {pods} --attempt {name}-{seconds} --stall-seconds 60 --transport tcp"
        );
        let mut started: Vec<_> = (0..pods).map(|index| setup.pod(index, &flags)).collect();
        let first = started.remove(0).wait_with_output().await.unwrap();
        for pod in started {
            ends(pod, 0).await;
        }
        let errors = String::from_utf8_lossy(&first.stderr);
        if !setup.file("results.jsonl").contains("measure for longer") {
            return assert!(first.status.success(), "{errors}{}", setup.file("summary.json"));
        }
    }
    panic!("nothing arrives");
}

#[tokio::test]
async fn slow_test_sweeps_run_on_the_one_stream_and_their_points_are_the_rows() {
    let setup = Setup::memory().await;
    for (name, pods, values) in [
        ("fan-in", 2, [1, 8, 64]),
        ("topics", 2, [1, 10, 100]),
        ("work", 1, [1, 8, 32]),
    ] {
        sweep(&setup, name, pods).await;
        let summary = setup.summary();
        let lines = setup.lines();
        assert_eq!((&summary["sweep"], lines.len()), (&json!(name), 3));
        assert_eq!(summary["class"], lines[0]["class"]);
        for ((line, row), x) in lines.iter().zip(summary["rows"].as_array().unwrap()).zip(values) {
            assert_eq!(
                (&line["kind"], &line["system"]),
                (&json!("sweep"), &json!("felix"))
            );
            assert_eq!(
                (&line["x"], &row["x"], &row["passed"]),
                (&json!(x), &json!(x), &json!(true))
            );
            assert!(row["records"].as_u64() > Some(0));
            if row["invalid"] == false {
                let rate = line["recordsPerSecond"].as_f64().unwrap();
                assert!(
                    (row["deliveredPerSecond"].as_f64().unwrap() - rate).abs() <= 0.501,
                    "{row} {line}"
                );
            }
        }
    }
}

#[tokio::test]
async fn sweeps_that_need_more_are_refused_with_the_reason() {
    let setup = Setup::new(json!({ "class": "durable" })).await;
    for (flags, code, words) in [
        ("sweep shapes", 2, "a stream of each class"),
        ("sweep publishers", 2, "a stream for each publisher"),
        ("sweep work --pods 2 --attempt a", 2, "needs one pod"),
        ("sweep rate,payload", 2, "name one sweep"),
        ("sweep requests", 1, "needs a memory stream"),
    ] {
        assert_names(&ends(setup.pod(0, flags), code).await, words);
    }
    assert_names(
        setup.summary()["failure"].as_str().unwrap(),
        "needs a memory stream",
    );
}
