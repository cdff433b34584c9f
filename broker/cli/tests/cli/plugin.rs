//! What only the plugin can meet. The other files run it beside `felix`.

use crate::support::{Broker, Running};

#[tokio::test]
async fn a_pod_that_gives_no_result_leaves_a_publish_unknown() {
    let broker = Broker::start().await;
    broker.plugin_with("/no/such", "publish orders one").ends(4).await;
    broker.plugin_with("/no/such", "tail orders").ends(3).await;
}

#[tokio::test]
async fn a_command_that_is_cut_off_fails_although_kubectl_succeeds() {
    let broker = Broker::start().await;
    let mut publish = broker.plugin("publish orders --context cut-input");
    publish.write("one\nhal").await;
    publish.ends(4).await.noted("unknown which records were stored");
    let stored = broker.felix("tail orders --exit").ends(0).await.text;
    assert!(!stored.contains("hal"), "{stored}");

    let published = broker.plugin("publish payments one two").ends(0).await;
    published.without("exit code");
    let tail = broker.plugin("tail payments --exit --context cut-output");
    assert_eq!(tail.ends(3).await.text, "on");
    // This command reads the pod's output itself.
    let create = broker.plugin("streams create audit --context cut-result");
    create.ends(3).await.noted("the connection to it broke");
}

#[tokio::test]
async fn a_pod_of_the_last_release_succeeds_without_saying_so() {
    let broker = Broker::start().await;
    let line = "publish orders one --context cut-result";
    broker.plugin(line).ends(4).await;
    broker.plugin(&format!("{line}-0.7.0")).ends(0).await;
    let mut publish = broker.plugin("publish orders --context cut-input-0.7.0");
    publish.write("one\nhal").await;
    publish.ends(4).await;
}

#[tokio::test]
async fn a_command_whose_output_has_no_reader_still_gives_its_result() {
    let broker = Broker::start().await;
    let mut command = broker.plugin("streams nowhere");
    command.0.stdout = None;
    command.ends(1).await.noted("there is no stream nowhere");
    // It is stopped, but only after it has got its request.
    let mut tail = broker.plugin("tail orders");
    tail.0.stdout = None;
    tail.ends(0).await.without("cannot read the command");
}

#[tokio::test]
async fn a_pod_on_a_dead_node_is_replaced_by_one_on_another() {
    let broker = Broker::start().await;
    let publish = broker.plugin("publish orders --context dead-node --timeout 10s");
    let ended = publish.fed("one\n").await.ends(0).await;
    ended.noted("the pod first on the node node-1 does not answer");
    assert_eq!(broker.felix("tail orders -e").ends(0).await.text, "one\n");
}

#[tokio::test]
async fn a_command_passes_over_brokers_that_terminate_or_refuse_connections() {
    let broker = Broker::start().await;
    let file = |name: &str| broker.0.data_dir().join(name);
    // A socket that is bound but does not listen refuses connections, and keeps its port.
    let refusing = tokio::net::TcpSocket::new_v4().unwrap();
    refusing.bind(([127, 0, 0, 1], 0).into()).unwrap();
    std::fs::write(file("refusing"), refusing.local_addr().unwrap().to_string()).unwrap();

    let listed = broker.plugin("streams --context restart").ends(0).await;
    assert!(listed.text.contains("payments"), "{}", listed.text);
    assert_eq!(
        std::fs::read_to_string(file("admin-api")).unwrap(),
        "--admin-api=demo-broker-1.demo-brokers.felix.svc:8443,demo-broker-2.demo-brokers.felix.svc:8443\n"
    );
    // This command asks the brokers on the plugin's own behalf.
    let refused = broker.plugin("streams create orders --context restart");
    refused.ends(1).await.noted("a stream orders that belongs to");
}

#[tokio::test]
async fn a_namespace_without_a_cluster_is_named_beside_one_that_has_it() {
    let broker = Broker::start().await;
    for (flag, tried) in [("", "shop"), (" -n other", "other")] {
        let ended = broker
            .plugin(&format!("streams --context empty{flag}"))
            .ends(1)
            .await;
        ended.noted(&format!(
            "the namespace {tried} has no FelixCluster; use --namespace felix"
        ));
    }
}

#[tokio::test]
async fn a_publish_that_finds_no_pod_says_that_no_line_is_stored() {
    let broker = Broker::start().await;
    let ended = broker
        .plugin("publish orders one -J --context empty")
        .ends(1)
        .await;
    assert_eq!(
        ended.json()[0]["linesNotStored"],
        serde_json::json!([{ "from": 1, "to": null }])
    );
}

#[tokio::test]
async fn the_page_of_a_benchmark_is_saved() {
    let broker = Broker::start().await;
    let page = broker.0.data_dir().join("report.html");
    let line = format!("bench --output {}", page.display());
    broker.felix(&line).ends(2).await.noted("felix-bench report");
    let failed = broker.plugin(&format!("{line} --context no-page"));
    failed.ends(1).await.noted("has left no page");
    assert!(!page.exists());
    broker.plugin(&line).ends(0).await;
    assert_eq!(std::fs::read_to_string(page).unwrap(), "<html>figures");
}

#[tokio::test]
async fn a_benchmark_names_no_stream_of_the_user_and_prints_its_whole_log() {
    let broker = Broker::start().await;
    let (whole, cut) = tokio::join!(
        broker.plugin("bench ledger").ends(0),
        broker.plugin("bench ledger --context no-log").ends(1)
    );
    assert_eq!(whole.text, "the first row, the last row\n");
    cut.noted("its output may be incomplete");
    let created = std::fs::read(broker.0.data_dir().join("felixstream")).unwrap();
    assert_eq!(
        serde_json::from_slice::<serde_json::Value>(&created).unwrap()["spec"],
        serde_json::json!({
            "clusterRef": { "name": "demo" },
            "stream": { "class": "quorum", "shards": 3, "compression": "lz4" },
            "latency": { "preset": "quick" },
        })
    );
    let refused = broker.plugin("bench ledger --context old-operator");
    refused.ends(1).await.noted("upgrade the operator");
    broker.plugin("bench ledger --write-into-stream").ends(2).await;
}

#[tokio::test]
async fn streams_are_created_and_deleted_through_their_felixstream() {
    let broker = Broker::start().await;
    let file = |name: &str| std::fs::read_to_string(broker.0.data_dir().join(name));
    for (line, words) in [
        ("streams delete audit --yes", "no FelixStream names audit, and"),
        (
            "streams delete orders --yes",
            "no FelixStream names orders: the brokers have",
        ),
        ("streams create orders", "a stream orders that belongs to"),
        ("streams create audit --context old-operator", "add --class"),
        ("streams create audit --context name-taken", "another was first"),
    ] {
        broker.plugin(line).ends(1).await.noted(words);
        assert!(file("felixstream").is_err(), "{line}");
    }

    let line = "streams create audit --class Durable --retention-age 36h --json";
    assert_eq!(broker.plugin(line).ends(0).await.json()[0]["created"], true);
    let manifest: serde_json::Value = serde_json::from_str(&file("felixstream").unwrap()).unwrap();
    assert_eq!(
        manifest["spec"],
        serde_json::json!({ "clusterRef": { "name": "demo" }, "class": "durable", "shards": 1, "retention": { "age": "1d12h" } })
    );
    broker
        .plugin("streams create audit --shards 2")
        .ends(1)
        .await
        .noted("exists, but not with --shards 2");

    broker
        .plugin("streams delete audit")
        .ends(2)
        .await
        .noted("add --yes");
    let line = "streams create audit --context no-operator --timeout 1ms";
    broker
        .plugin(line)
        .ends(3)
        .await
        .noted("is not ready: no answer from the broker");
    // Deleting a FelixStream that does not own the stream would leave the records on the broker.
    broker.felix("streams create audit").ends(0).await;
    let line = "streams delete audit --yes --context no-operator";
    broker.plugin(line).ends(1).await.noted("does not own its stream");
    assert!(file("felixstream.patch").is_err());
    // Without the operator's finalizer, the deletion would leave the records on the broker.
    let line = "streams delete audit --yes --context no-finalizer --timeout 1ms";
    broker
        .plugin(line)
        .ends(3)
        .await
        .noted("was not deleted: the operator has not acted");
    assert!(file("felixstream").is_ok());
    broker.plugin("streams delete audit --yes").ends(0).await;
    assert!(
        file("felixstream.patch")
            .unwrap()
            .contains(r#""deletionPolicy":"Delete""#)
    );
    assert!(file("felixstream").is_err());
}

#[tokio::test]
async fn deleting_a_stream_cancels_its_restore_with_or_without_a_felixstream() {
    let broker = Broker::start().await;
    let api = broker.admin_api();
    let request = felix_admin::BeginRestore {
        spec: serde_json::json!({ "class": "durable" }),
        default_retention_bytes: None,
        ends: vec![0],
    };
    broker.plugin("streams create audit").ends(0).await;
    // The first round also deletes the FelixStream.
    for _ in 0..2 {
        api.begin_restore("audit", &request).await.unwrap();
        let line = "streams delete audit --yes --context restoring";
        broker.plugin(line).ends(0).await;
        broker.felix("streams").ends(0).await.without("being restored");
    }
}

#[tokio::test]
async fn the_admin_token_goes_to_no_other_namespace() {
    let broker = Broker::start().await;
    let line = "subscriptions reset payments billing --to latest --yes --service-account shop/checkout";
    broker.plugin(line).ends(2).await.noted("the cluster's namespace");
}

#[tokio::test]
async fn a_named_tail_commits_only_what_the_plugin_has_printed() {
    let broker = Broker::start().await;
    broker.felix("publish payments a b").ends(0).await;
    // The pod's output arrives, but the plugin cannot write it.
    let mut tail = broker.plugin_command("tail payments --name audit --exit");
    let full = std::fs::File::options().write(true).open("/dev/full").unwrap();
    Running(tail.stdout(full).spawn().unwrap())
        .ends(1)
        .await
        .noted("cannot be written");
    assert_eq!(
        broker
            .plugin("tail payments --name audit --exit")
            .ends(0)
            .await
            .text,
        "a\nb\n"
    );
}
