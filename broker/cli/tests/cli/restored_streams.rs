//! A restored stream is an ordinary stream: its counts and lags are right, and only consumers from before the restore get its gap.

use std::path::Path;

use felix_admin::{KAFKA_OWNER, PutStream};
use serde_json::json;

use crate::{
    backup::Backups,
    support::{Broker, Ended, in_time},
};

async fn run(broker: &Broker, line: &str) -> Ended {
    broker.felix(line).ends(0).await
}

/// The values that `tail` prints, with the reason of each gap in its place.
async fn tail(broker: &Broker, arguments: &str) -> String {
    let printed = run(broker, &format!("tail {arguments} --json")).await.json();
    let words = printed.iter().map(|line| {
        line["value"]
            .as_str()
            .or_else(|| line["gap"]["reason"].as_str())
            .unwrap()
    });
    Vec::from_iter(words).join(" ")
}

/// The stream `copy` has the restored records `a`, `b` and `c`, and the new record `d`. Its name `audit` and its group `billing` have
/// handled `a`.
async fn restored() -> Broker {
    let broker = Broker::start().await;
    let backups = Backups::new();
    run(&broker, "publish payments a b c").await;
    tail(&broker, "payments --name audit --from earliest --count 1").await;
    tail(&broker, "payments --group billing --from earliest --count 1").await;
    backups.run(&broker, "backup URL", 0).await;
    backups.run(&broker, "restore URL payments --as copy", 0).await;
    run(&broker, "publish copy d").await;
    broker
}

#[tokio::test]
async fn counts_and_lags_leave_out_the_jump() {
    let broker = restored().await;
    let stream = &run(&broker, "streams copy --json").await.json()[0];
    assert!(stream["losses"].is_null() && stream["restoredAt"].is_string());
    assert_eq!(stream["shards"][0]["jumps"][0]["to"], json!(10_u64.pow(15)));
    assert_eq!(run(&broker, "streams").await.rows(4)[1], "copy durable 1 4");
    // The lags are upper limits, because control batches take offsets too.
    for (line, row, least) in [("subscriptions copy", "audit", 3), ("groups copy", "billing", 3)] {
        let text = run(&broker, line).await.text;
        let row = text.lines().find(|line| line.starts_with(row)).unwrap();
        let cell = row.split(' ').find_map(|cell| cell.strip_prefix("<=")).unwrap();
        assert!((least..100).contains(&cell.parse::<u64>().unwrap()), "{text}");
    }
}

#[tokio::test]
async fn only_readers_from_before_the_restore_get_its_gap() {
    let broker = restored().await;
    for older in ["--name audit", "--group billing", "--from 1"] {
        let read = tail(&broker, &format!("copy {older} --count 3")).await;
        assert_eq!(read, "b c damaged d", "{older}");
    }
    for later in ["--quiet", "--name late", "--group late"] {
        let read = tail(&broker, &format!("copy {later} --from earliest --count 4")).await;
        assert_eq!(read, "a b c d", "{later}");
    }
}

#[tokio::test]
async fn a_table_and_a_get_report_the_restore_until_a_key_is_written_again() {
    let broker = Broker::start().await;
    let backups = Backups::new();
    run(&broker, "streams create menu --class durable --compacted").await;
    run(&broker, "publish menu -K = beer=4 wine=7").await;
    backups.run(&broker, "backup URL", 0).await;
    backups.run(&broker, "restore URL menu --as copy", 0).await;
    run(&broker, "publish copy -K = wine=8").await;
    let client = in_time(broker.client().connect()).await.unwrap();
    let table = in_time(client.table("copy").open()).await.unwrap();
    assert_eq!(table.gaps().len(), 1);
    for (key, after_gap) in [("beer", true), ("wine", false), ("tea", true)] {
        let entry = in_time(client.get("copy", key)).await.unwrap();
        let of_table = table.entry(key).unwrap();
        assert_eq!(
            (entry.after_gap, of_table.after_gap),
            (after_gap, after_gap),
            "{key}"
        );
        assert_eq!(entry.value, of_table.value);
    }
}

#[tokio::test]
async fn a_consumer_that_the_backup_may_lack_begins_at_the_restore_and_is_told() {
    let broker = restored().await;
    for consumer in ["--name", "--group"] {
        let line = format!("tail copy {consumer} fresh --from latest --count 1");
        let ended = run(&broker, &line).await.noted("for an hour after a restore");
        assert_eq!(ended.noted("unknown number").text, "d\n");
    }
}

#[tokio::test]
async fn the_backup_of_a_restored_stream_has_a_gap_that_later_readers_do_not_get() {
    let broker = restored().await;
    let backups = Backups::new();
    backups.run(&broker, "backup URL", 0).await;
    let ended = backups.run(&broker, "restore URL copy --as again", 0).await;
    assert!(!backups.files(".gap").is_empty());
    assert!(ended.text.contains(" 0 gaps"), "{}", ended.text);
    ended.without("lack");
    let verified = backups.run(&broker, "backup verify URL", 0).await.text;
    assert!(!verified.contains(" 1 gap"), "{verified}");
    run(&broker, "publish again e").await;
    assert_eq!(tail(&broker, "again --exit").await, "a b c d e");
}

/// The command that restores the sample with the topic `windows`.
fn restore_of_topic() -> String {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/backup-topic");
    let sample = sample.canonicalize().unwrap();
    format!("restore file://{} --retention-age 36500d", sample.display())
}

#[tokio::test]
async fn a_topic_of_kafkas_clients_is_theirs_again_and_its_copy_is_not() {
    let first = Broker::start().await;
    run(&first, &restore_of_topic()).await;
    let backups = Backups::new();
    backups.run(&first, "backup URL", 0).await;
    let second = Broker::start().await;
    backups.run(&second, "restore URL windows", 0).await;
    backups.run(&second, "restore URL windows --as copy", 0).await;
    let topic = &run(&second, "streams windows --json").await.json()[0];
    assert_eq!(topic["owner"], "kafka");
    assert_eq!(
        topic["topicSettings"],
        json!({"cleanup.policy": "compact,delete", "segment.bytes": "52428800"})
    );
    assert!(run(&second, "streams copy --json").await.json()[0]["owner"].is_null());
}

#[tokio::test]
async fn a_topic_comes_back_as_it_was_declared() {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/backup-declared-topic");
    let sample = sample.canonicalize().unwrap();
    let first = Broker::start().await;
    run(
        &first,
        &format!("restore file://{} --class durable", sample.display()),
    )
    .await;
    let backups = Backups::new();
    backups.run(&first, "backup URL", 0).await;
    let second = Broker::start().await;
    backups.run(&second, "restore URL logs", 0).await;
    let topic = &run(&second, "streams logs --json").await.json()[0];
    assert_eq!(topic["topicReplicas"], 2);
    assert_eq!(
        topic["topicSettings"],
        json!({"cleanup.policy": "delete", "compression.type": "gzip", "min.cleanable.dirty.ratio": "0.10", "retention.ms": "-1"})
    );
}

#[tokio::test]
async fn a_topic_keeps_the_time_of_its_deletions_when_its_history_grows() {
    let broker = Broker::start().await;
    let spec = json!({"class": "durable", "compaction": {"deletionRetentionSeconds": 3605}});
    let request = PutStream {
        spec,
        owner: KAFKA_OWNER.to_owned(),
        catalogue_version: None,
    };
    let api = broker.admin_api();
    api.put_stream_at("table", None, &request).await.unwrap();
    let deletion_seconds = async || {
        let spec = api.stream("table").await.unwrap().unwrap().stream.spec;
        spec.compaction.unwrap().deletion_retention_seconds
    };
    run(&broker, "streams update table --retention-age 2h").await;
    assert_eq!(deletion_seconds().await, Some(7205));
    let backups = Backups::new();
    backups.run(&broker, "backup URL", 0).await;
    run(&broker, "streams delete table --yes").await;
    backups
        .run(&broker, "restore URL table --retention-age 3h", 0)
        .await;
    assert_eq!(deletion_seconds().await, Some(10_805));
}

#[tokio::test]
async fn the_last_records_are_counted_across_the_jump() {
    let broker = restored().await;
    for (flags, expected) in [
        ("-n 1", "d"),
        ("-n 3", "b c d"),
        ("-n 9", "a b c d"),
        ("-n 2 --name late", "c d"),
    ] {
        assert_eq!(tail(&broker, &format!("copy {flags} --exit")).await, expected);
    }
}
