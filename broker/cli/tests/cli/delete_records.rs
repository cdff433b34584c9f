//! `felix streams delete-records`, and what backups make of a deletion.

use felix_client::Record;
use jiff::Timestamp;
use serde_json::json;

use crate::{
    backup::Backups,
    support::{Broker, Ended},
};

async fn run(broker: &Broker, line: &str) -> Ended {
    broker.felix(line).ends(0).await
}

/// Publishes each letter as a record, all in one batch.
async fn publish_batch(broker: &Broker, letters: &str) {
    let client = broker.client().connect().await.unwrap();
    let publisher = client.publisher("payments").open().await.unwrap();
    let mut batch = publisher.batch();
    for letter in letters.chars() {
        batch.push(&Record::new(letter.to_string())).unwrap();
    }
    publisher.send_batch(batch).await.unwrap().await.unwrap();
}

async fn letters(broker: &Broker, stream: &str) -> String {
    let printed = run(broker, &format!("tail {stream} --exit")).await;
    printed.text.replace('\n', "")
}

#[tokio::test]
async fn records_are_deleted_by_offset_by_time_or_all() {
    let broker = Broker::start().await;
    run(&broker, "publish payments a b c").await;
    let between = Timestamp::now();
    run(&broker, "publish payments d e").await;
    let unconfirmed = broker
        .felix("streams delete-records payments --before 1")
        .ends(2)
        .await;
    unconfirmed.noted("delete the records before offset 1 in payments");

    let delete =
        async |flags: &str| run(&broker, &format!("streams delete-records payments --yes {flags}")).await;
    assert_eq!(
        delete("--before 1").await.text,
        "records deleted: shard 0 of payments now begins at offset 1, and began at 0\n"
    );
    assert_eq!(
        delete("--before 1").await.text,
        "nothing to delete: shard 0 of payments begins at offset 1\n"
    );
    assert_eq!(letters(&broker, "payments").await, "bcde");
    delete(&format!("--before {between}")).await;
    let since = run(&broker, &format!("tail payments --exit --from {between}")).await;
    assert_eq!(since.without("gap").text, "d\ne\n");
    assert_eq!(
        delete("--all --json").await.json(),
        [
            json!({ "stream": "payments", "shards": [{ "shard": 0, "formerFirstOffset": 3, "firstOffset": 5 }] })
        ]
    );
    assert_eq!(letters(&broker, "payments").await, "");
}

#[tokio::test]
async fn a_wrong_request_says_what_to_write() {
    let broker = Broker::start().await;
    broker
        .stream("wide", json!({ "class": "durable", "shards": 2 }))
        .await;
    broker
        .stream("menu", json!({ "class": "durable", "compaction": {} }))
        .await;
    broker.stream("fleeting", json!({})).await;
    for (flags, code, words) in [
        ("payments", 2, "--before"),
        ("payments --all --before 3", 2, "cannot be used with"),
        ("payments --before latest", 2, "--all deletes all records"),
        ("payments --before 9", 2, "--before: the shard ends at offset 0"),
        ("payments --before 2999-01-01T00:00Z", 2, "is in the future"),
        ("wide --before 0", 2, "--shard is missing"),
        ("wide --all --shard 2", 2, "last shard is 1"),
        ("menu --all", 1, "publish a deletion for each key"),
        ("fleeting --all", 1, "a memory stream"),
        ("missing --all", 1, "there is no stream missing"),
    ] {
        let line = format!("streams delete-records --yes {flags}");
        broker.felix(&line).ends(code).await.noted(words);
    }
}

#[tokio::test]
async fn a_restore_keeps_records_deleted_unless_it_goes_back_to_an_earlier_time() {
    let broker = Broker::start().await;
    let backups = Backups::new();
    let restored = async |name: &str, flags: &str| {
        backups
            .run(&broker, &format!("restore URL payments --as {name}{flags}"), 0)
            .await;
        letters(&broker, name).await
    };
    publish_batch(&broker, "abcde").await;
    backups.run(&broker, "backup URL", 0).await;
    let before = Timestamp::now();
    run(&broker, "streams delete-records payments --before 3 --yes").await;
    backups.run(&broker, "backup URL", 0).await;
    assert_eq!(restored("newest", "").await, "de");
    assert_eq!(restored("earlier", &format!(" --until {before}")).await, "abcde");

    // The first three of these are deleted before any run has copied them. That is no failure.
    publish_batch(&broker, "fghij").await;
    run(&broker, "streams delete-records payments --before 9 --yes").await;
    backups.run(&broker, "backup URL", 0).await;
    backups.run(&broker, "backup verify URL", 0).await;
    assert_eq!(restored("latest", "").await, "ij");
    assert_eq!(letters(&broker, "payments").await, "ij");
}

#[tokio::test]
async fn a_deletion_in_a_restored_stream_ends_before_the_offset_jump() {
    let broker = Broker::start().await;
    let backups = Backups::new();
    publish_batch(&broker, "abc").await;
    backups.run(&broker, "backup URL", 0).await;
    for name in ["all", "before"] {
        backups
            .run(&broker, &format!("restore URL payments --as {name}"), 0)
            .await;
    }
    for flags in [
        "all --all".to_owned(),
        format!("before --before {}", Timestamp::now()),
    ] {
        let deleted = run(&broker, &format!("streams delete-records --yes {flags}")).await;
        assert!(
            deleted.text.contains("now begins at offset 3,"),
            "{}",
            deleted.text
        );
    }
}
