//! `kubectl felix status`, `report`, `restart` and `start-empty`. The tests write what the operator would.

use std::{
    fs,
    io::{BufRead, BufReader, Write},
    net::{SocketAddr, TcpListener},
    thread,
};

use serde_json::{Value, json};

use crate::support::{Broker, Running};

const CLUSTERS: &str = "felixclusters.felix.dev";
const STREAMS: &str = "felixstreams.felix.dev";

fn plugin(broker: &Broker, line: &str) -> Running {
    broker.plugin(&format!("--context files {line}"))
}

/// A running command never sees half of the file.
fn write(broker: &Broker, file: &str, content: &impl ToString) {
    let folder = broker.0.data_dir();
    fs::write(folder.join("next"), content.to_string()).unwrap();
    fs::rename(folder.join("next"), folder.join(file)).unwrap();
}

fn calls(broker: &Broker) -> String {
    fs::read_to_string(broker.0.data_dir().join("calls")).unwrap()
}

fn object(name: &str, spec: &Value, [kind, status, reason]: [&str; 3]) -> Value {
    json!({
        "metadata": { "name": name, "namespace": "felix", "uid": "uid-1" },
        "spec": spec,
        "status": { "conditions": [{ "type": kind, "status": status, "reason": reason, "message": "advice\u{1b}[2J" }] },
    })
}

#[tokio::test]
async fn only_an_empty_store_can_be_confirmed_and_only_with_consent() {
    let broker = Broker::start().await;
    let spec = json!({ "recovery": { "url": "s3://backups/felix" } });
    let set = |status, reason| {
        write(
            &broker,
            CLUSTERS,
            &object("demo", &spec, ["Recovered", status, reason]),
        )
    };
    for reason in ["Retrying", "Failed", "Skipped", "Complete"] {
        set("False", reason);
        plugin(&broker, "start-empty --yes").ends(1).await.noted("advice");
    }
    set("False", "NoBackup");
    plugin(&broker, "start-empty")
        .ends(2)
        .await
        .noted("s3://backups/felix has no backup");
    set("False", "Restoring");
    let mut running = plugin(&broker, "start-empty --yes");
    running.await_note("the recovery reads").await;
    assert!(!calls(&broker).contains("annotate"));

    set("False", "NoBackup");
    running.await_note("confirmed").await;
    assert!(calls(&broker).contains("demo felix.dev/start-empty=uid-1\n"));
    set("True", "Complete");
    running.ends(0).await.harmless();
}

#[tokio::test]
async fn a_restart_needs_consent_and_a_cluster_that_runs() {
    let broker = Broker::start().await;
    for (spec, line, code, words) in [
        (json!({ "paused": true }), "restart --yes", 1, "spec.paused"),
        (json!({ "replicas": 0 }), "restart --yes", 1, "spec.replicas"),
        (json!({}), "restart", 2, "add --yes"),
    ] {
        write(
            &broker,
            CLUSTERS,
            &object("demo", &spec, ["Ready", "True", "Serving"]),
        );
        plugin(&broker, line).ends(code).await.noted(words);
    }
    assert!(!calls(&broker).contains("annotate"));
    let ended = plugin(&broker, "restart --yes --json").ends(0).await;
    assert_eq!(ended.json()[0]["done"], false);
    assert!(calls(&broker).contains("demo felix.dev/restarted-at=2"));
}

#[tokio::test]
async fn a_team_sees_its_streams_and_a_cluster_only_its_own() {
    let broker = Broker::start().await;
    plugin(&broker, "status")
        .ends(1)
        .await
        .noted("has no FelixCluster");
    let elsewhere = json!({ "clusterRef": { "name": "demo", "namespace": "platform" } });
    write(
        &broker,
        STREAMS,
        &object("orders", &elsewhere, ["Ready", "False", "OverBudget"]),
    );
    let screen = plugin(&broker, "status").ends(0).await.harmless().text;
    assert!(
        screen.contains("- FelixStream felix/orders: OverBudget (Ready): advice"),
        "{screen}"
    );

    write(
        &broker,
        CLUSTERS,
        &object("demo", &json!({}), ["Ready", "False", "NoPod"]),
    );
    let status = &plugin(&broker, "status --json").ends(0).await.json()[0];
    assert_eq!(status["streams"], 0);
    assert_eq!(status["problems"][0]["reason"], "NoPod");
    assert_eq!(status["notes"][0]["reason"], "OperatorNotChecked");
}

#[tokio::test]
async fn a_team_gets_its_budget_a_report_and_advice_for_the_other_commands() {
    let broker = Broker::start().await;
    let shared = json!({ "clusterRef": { "name": "shared", "namespace": "platform" } });
    let mut stream = object("orders", &shared, ["Ready", "True", "Serving"]);
    stream["metadata"]["annotations"] = json!({ "note": "hidden-text" });
    stream["status"]["connection"] = json!({ "address": "shared.platform.svc:5000" });
    stream["status"]["team"] = json!({ "used": { "disk": "168Mi" }, "budget": { "disk": "1Gi" } });
    write(&broker, STREAMS, &stream);
    write(&broker, "events", &json!({ "message": "an event" }));
    plugin(&broker, "streams")
        .ends(1)
        .await
        .noted("--namespace platform if you have rights");

    let file = broker.0.data_dir().join("report.txt");
    plugin(&broker, &format!("report --output {}", file.display()))
        .ends(0)
        .await;
    let report = fs::read_to_string(file).unwrap();
    for words in ["168Mi of 1Gi", "ClusterNotChecked", "orders", "an event"] {
        assert!(report.contains(words), "{words:?} is not in {report}");
    }
    assert!(!report.contains("hidden"), "{report}");

    let own = object("demo", &json!({}), ["Ready", "True", "Serving"]);
    write(&broker, CLUSTERS, &own);
    let ended = plugin(&broker, "status --cluster shared --json").ends(0).await;
    assert_eq!(ended.json()[0]["streams"], 1);
    plugin(&broker, "status --cluster typo").ends(2).await;
}

/// Answers one request. An embedded broker has no port for metrics.
fn serve_metrics() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        let (mut connection, _) = listener.accept().unwrap();
        let mut request = BufReader::new(&connection).lines();
        assert!(request.any(|line| line.unwrap().is_empty()));
        connection
            .write_all(b"HTTP/1.0 200 OK\r\n\r\nfelix_ready 1\n")
            .unwrap();
    });
    address
}

#[tokio::test]
async fn a_report_has_what_can_be_read_and_no_credential() {
    let broker = Broker::start().await;
    let ready = ["Ready", "True", "Serving"];
    let spec = json!({ "backup": { "env": [{ "name": "AWS_SESSION_TOKEN", "value": "hidden-token" }] } });
    write(&broker, CLUSTERS, &object("demo", &spec, ready));
    let mut pod = object("demo-broker-0", &json!({}), ready);
    pod["metadata"]["labels"] = json!({ "app.kubernetes.io/component": "broker" });
    pod["status"]["containerStatuses"] = json!([{ "restartCount": 1 }]);
    write(&broker, "pods", &pod);
    let event =
        |name| json!({ "involvedObject": { "namespace": "felix", "name": name }, "message": "an event" });
    write(
        &broker,
        "events",
        &format!("{},{}", event("demo"), event("hidden-application")),
    );
    write(&broker, "log", &"the store refuses hidden-token");
    write(&broker, "metrics", &serve_metrics());

    let file = broker.0.data_dir().join("report.txt");
    let line = format!("report --json --output {}", file.display());
    let ended = plugin(&broker, &line).ends(0).await;
    assert_eq!(
        ended.json()[0]["missing"],
        json!(["previous log of demo-broker-0"])
    );
    plugin(&broker, &line).ends(1).await.noted("already exists");
    let report = fs::read_to_string(file).unwrap();
    for words in [
        "AWS_SESSION_TOKEN",
        "felix/demo: an event",
        "the store refuses REDACTED",
        "the node does not answer",
        "\nfelix_ready 1\n",
    ] {
        assert!(report.contains(words), "{words:?} is not in {report}");
    }
    assert!(!report.contains("hidden"), "{report}");
    assert!(!calls(&broker).contains("secret"));
}
