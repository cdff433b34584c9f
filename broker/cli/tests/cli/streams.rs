//! `streams create`, `streams delete` and `streams NAME`.

use serde_json::json;

use crate::support::{BOTH, Broker, Running};

#[tokio::test]
async fn a_stream_is_created_with_its_flags_and_never_changed() {
    let broker = Broker::start().await;
    let line = "streams create audit --class DURABLE --shards 2 --retention-age 30D --retention-bytes 1.5GiB --ring-bytes 1Mi";
    assert_eq!(
        broker.felix(line).ends(0).await.text,
        "stream audit created (durable, 2 shards)\n"
    );
    let again = "streams create audit --class durable --shards 2 --json";
    assert_eq!(broker.felix(again).ends(0).await.json()[0]["created"], false);
    for (other, flag) in [
        (
            "streams create audit --class memory --shards 2".to_owned(),
            "exists with --class durable --shards 2",
        ),
        (
            format!("{again} --retention-age 90m"),
            "run `felix streams update audit --retention-age 1h30m`",
        ),
    ] {
        broker.felix(&other).ends(1).await.noted(flag);
    }
    let spec = &broker.felix("streams audit --json").ends(0).await.json()[0]["spec"];
    assert_eq!(
        spec["retention"],
        json!({ "ageSeconds": 30 * 86_400, "bytes": 3 << 29 })
    );
    assert_eq!(spec["ringBytes"], 1 << 20);

    broker
        .felix("streams create small --class memory --ring-bytes 64Ki")
        .ends(0)
        .await;
    broker.felix("publish small one").ends(0).await;
    assert_eq!(broker.felix("tail small --exit").ends(0).await.text, "one\n");
}

#[tokio::test]
async fn without_a_class_a_new_stream_is_durable_and_an_existing_one_is_accepted() {
    let broker = Broker::start().await;
    for (name, outcome) in [
        ("audit", "created (durable"),
        ("orders", "exists already (memory"),
    ] {
        let run = broker.felix(&format!("streams create {name}")).ends(0).await;
        assert_eq!(run.text, format!("stream {name} {outcome}, 1 shard)\n"));
    }
}

#[tokio::test]
async fn the_age_forever_of_a_compacted_stream_is_explained() {
    let broker = Broker::start().await;
    let warning = "keeps every replaced value";
    let line = "streams create menu --compacted --retention-age forever";
    broker.felix(line).ends(0).await.noted(warning);
    let line = "streams update menu --retention-age 1h --yes";
    broker.felix(line).ends(0).await.without(warning);
    let line = "streams update menu --retention-age forever";
    broker.felix(line).ends(0).await.noted(warning);
}

#[tokio::test]
async fn the_default_retention_is_no_other_value() {
    let broker = Broker::start().await;
    let line = "streams create payments --class durable --ring-bytes 64Mi --retention-age";
    broker.felix(&format!("{line} 7d")).ends(0).await;
    broker.felix(&format!("{line} 6d")).ends(1).await;
}

#[tokio::test]
async fn a_change_needs_the_admin_api_of_a_broker_at_another_port() {
    let broker = Broker::start().await;
    // Without a CA, no command can connect to the default admin API.
    let empty = tempfile::tempdir().unwrap();
    for line in [
        "streams create new --timeout 1ms",
        "streams delete orders -y",
        "subscriptions reset payments billing --to latest -y",
        "subscriptions delete payments billing -y",
    ] {
        let mut command = broker.command("felix", line);
        command
            .env_remove("FELIX_ADMIN_API")
            .env("FELIX_DATA_DIR", empty.path());
        Running(command.spawn().unwrap())
            .ends(2)
            .await
            .noted("--admin-api");
    }
}

#[tokio::test]
async fn wrong_flags_create_nothing() {
    let broker = Broker::start().await;
    for (flags, words) in [
        ("a/b", "letters"),
        ("new --class disk", "durable"),
        ("new --class quorum", "--class"),
        ("new --shards 0", "--shards"),
        ("new --shards 5000", "must be 1 to"),
        ("new --shards 100000", "--shards"),
        ("new --class memory --retention-age 1d", "leave out --class"),
        ("new --allow-block", "--class memory"),
        ("new --policy drop_old", "--class memory"),
        ("new --class durable --retention-age 7", "with its unit"),
        ("new --class durable --retention-age 6M", "m means minutes"),
        ("new --class durable --retention-age 5s", "--retention-age"),
        ("new --class durable --retention-bytes 10", "--retention-bytes"),
        ("new --ring-bytes lots", "64Mi"),
        ("new --ring-bytes 1", "--ring-bytes"),
    ] {
        broker
            .felix(&format!("streams create {flags}"))
            .ends(2)
            .await
            .noted(words);
    }
    broker
        .felix("streams new create other")
        .ends(2)
        .await
        .noted("streams create NAME");
    assert_eq!(
        broker.felix("streams").ends(0).await.rows(1),
        ["NAME", "orders", "payments"]
    );
}

#[tokio::test]
async fn create_waits_for_the_files_of_a_broker_that_is_starting() {
    let broker = Broker::start().await;
    let folder = tempfile::tempdir().unwrap();
    let directory = folder.path().join("felix-data");
    let create = |line| {
        Running(
            broker
                .command("felix", line)
                .env("FELIX_DATA_DIR", &directory)
                .spawn()
                .unwrap(),
        )
    };
    let mut patient = create("streams create new");
    patient.await_note("waiting for the broker").await;
    create("streams create new --timeout 1ms")
        .ends(1)
        .await
        .noted("--data-dir");
    std::os::unix::fs::symlink(broker.0.data_dir(), &directory).unwrap();
    patient.ends(0).await;
}

#[tokio::test]
async fn the_shards_of_a_stream_are_shown_whatever_its_name() {
    let broker = Broker::start().await;
    for name in ["create", "help"] {
        broker
            .felix(&format!("streams create {name} --class memory --shards 2"))
            .ends(0)
            .await;
        broker.felix(&format!("publish {name} a b c")).ends(0).await;
    }
    for run in BOTH {
        for line in ["streams -- create", "streams help", "streams show create"] {
            let rows = run(&broker, line).ends(0).await.rows(3);
            let shards = run(&broker, &line.replace("streams", "streams -J"))
                .ends(0)
                .await
                .json();
            let next = |shard: usize| shards[0]["shards"][shard]["nextOffset"].as_u64().unwrap();
            assert_eq!(next(0) + next(1), 3);
            assert_eq!(
                rows[..3],
                [
                    "SHARD FIRST NEXT".into(),
                    format!("0 0 {}", next(0)),
                    format!("1 0 {}", next(1))
                ]
            );
        }
        run(&broker, "streams nowhere")
            .ends(1)
            .await
            .noted("there is no stream nowhere");
    }
    broker.felix("streams delete create --yes").ends(0).await;
}

#[tokio::test]
async fn a_deletion_needs_a_confirmation() {
    let broker = Broker::start().await;
    // A pipe is no terminal, whatever it brings.
    let mut piped = broker.command("felix", "streams delete payments");
    let reply = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&reply, "y\n").unwrap();
    let piped = Running(piped.stdin(reply.reopen().unwrap()).spawn().unwrap());
    piped.ends(2).await.noted("add --yes");
    let deleted = broker.felix("streams delete payments -y --json").ends(0).await;
    assert_eq!(deleted.json(), [json!({ "stream": "payments", "deleted": true })]);
    broker
        .felix("streams delete payments -y")
        .ends(1)
        .await
        .noted("there is no stream");
    assert_eq!(broker.felix("streams").ends(0).await.rows(1), ["NAME", "orders"]);
}

#[tokio::test]
async fn a_stream_of_the_operator_is_not_deleted_behind_its_back() {
    let broker = Broker::start().await;
    let api = broker.admin_api();
    let request = felix_admin::PutStream {
        owner: "FelixStream/shop/audit".into(),
        catalogue_version: None,
        spec: json!({}),
    };
    api.put_stream("audit", &request).await.unwrap();
    broker
        .felix("streams delete audit -y")
        .ends(1)
        .await
        .noted("use `kubectl felix");
    broker
        .felix("streams update audit --ring-bytes 1Gi")
        .ends(1)
        .await
        .noted("the operator would undo");
    broker.felix("streams audit").ends(0).await;
}

#[tokio::test]
async fn a_listing_names_the_admin_api_that_it_has_guessed() {
    let broker = Broker::start().await;
    broker.felix("streams").ends(0).await.without("admin API");
    // Without a CA, the command ends before it connects.
    let empty = tempfile::tempdir().unwrap();
    let mut command = broker.command("felix", "streams");
    command
        .env_remove("FELIX_ADMIN_API")
        .env("FELIX_DATA_DIR", empty.path());
    let ended = Running(command.spawn().unwrap()).ends(1).await;
    ended.noted("127.0.0.1:8443 may belong to another broker");
}

#[tokio::test]
async fn concurrent_commands_create_each_stream_once() {
    let broker = Broker::start().await;
    let create = |number| broker.felix(&format!("streams create table-{} --class durable -J", number % 6));
    let mut created = 0;
    for running in Vec::from_iter((0..12).map(create)) {
        created += usize::from(running.ends(0).await.json()[0]["created"] == true);
    }
    assert_eq!(created, 6);
}

#[tokio::test]
async fn usage_errors_leave_out_the_flags_that_variables_have_set() {
    let broker = Broker::start().await;
    for line in [
        "tail",
        "streams create",
        "tail orders --raw --verbose",
        "tail orders --form 1",
    ] {
        broker
            .felix(line)
            .ends(2)
            .await
            .noted("Usage")
            .without("--address");
    }
    let created = broker.felix("streams create wide --partitions 3").ends(0).await;
    assert!(created.text.contains("3 shards"));
}

#[tokio::test]
async fn the_oldest_record_is_never_a_control_batch() {
    let broker = Broker::start().await;
    let oldest = async || {
        broker.felix("streams payments -J").ends(0).await.json()[0]["shards"][0]["oldestRecord"].clone()
    };
    broker.felix("tail payments --name early --exit").ends(0).await;
    assert!(oldest().await.is_null());
    let before = jiff::Timestamp::now();
    broker.felix("publish payments one").ends(0).await;
    assert!(
        oldest()
            .await
            .as_str()
            .unwrap()
            .parse::<jiff::Timestamp>()
            .unwrap()
            >= before
    );
}

#[tokio::test]
async fn the_words_of_other_tools_work_and_hide_no_stream() {
    let broker = Broker::start().await;
    broker.felix("produce orders a").ends(0).await;
    assert_eq!(
        broker.felix("consume -f orders -n 1 -c 1").ends(0).await.text,
        "a\n"
    );
    assert_eq!(
        broker.felix("topics ls").ends(0).await.rows(1),
        ["NAME", "orders", "payments"]
    );
    for (line, tip) in [
        ("topics describe", "`streams show NAME`"),
        ("groups describe", "`list STREAM`"),
        ("subscriptions ls", "`list STREAM`"),
    ] {
        broker.felix(line).ends(1).await.noted(tip);
    }
    broker.felix("topic create ls").ends(0).await;
    assert_eq!(broker.felix("streams ls").ends(0).await.rows(1)[0], "SHARD");
}
