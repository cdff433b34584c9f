//! Which backup a restore takes when several clusters have written to one store. The model test in `broker/backup` has many more histories.

use std::path::Path;

use crate::{backup::Backups, support::Broker};

pub(crate) async fn values(broker: &Broker, stream: &str) -> String {
    let read = broker.felix(&format!("tail {stream} --exit")).ends(0).await;
    read.text.replace('\n', " ")
}

pub(crate) async fn without_streams() -> Broker {
    let broker = Broker::start().await;
    broker.felix("streams delete payments --yes").ends(0).await;
    broker
}

#[tokio::test]
async fn a_line_goes_on_in_a_recovered_cluster_until_it_forks() {
    let old = Broker::start().await;
    let new = without_streams().await;
    let backups = Backups::new();
    old.felix("publish payments one").ends(0).await;
    let writer = backups.run(&old, "backup URL --json", 0).await.json()[0]["writer"].clone();
    backups.run(&new, "restore URL", 0).await;
    new.felix("publish payments two").ends(0).await;
    backups
        .run(&new, "backup URL --keep 1ms", 0)
        .await
        .without("warning");
    let listed = backups.run(&new, "backup list URL --json", 0).await.json();
    assert_eq!(
        (&listed[0]["writer"], &listed[1]["restoredFrom"]),
        (&writer, &listed[0]["incarnation"])
    );
    backups.run(&new, "restore URL payments --as newest", 0).await;
    assert_eq!(values(&new, "newest").await, "one two ");

    // The old cluster was not lost, so the new one is a drill.
    old.felix("publish payments three").ends(0).await;
    for broker in [&old, &new] {
        let run = backups.run(broker, "backup URL", 0).await;
        run.noted("warning: another cluster writes to this prefix");
    }
    let third = without_streams().await;
    let writer = writer.as_str().unwrap();
    let refused = backups.run(&third, "restore URL", 1).await;
    refused.noted("--writer ID").noted(writer);
    let files = backups.files("");
    for _ in 0..2 {
        backups
            .run(&third, &format!("restore URL --writer {writer:.6}"), 0)
            .await;
    }
    assert_eq!(values(&third, "payments").await, "one three ");
    assert_eq!(backups.files(""), files);
}

#[tokio::test]
async fn a_stream_with_another_history_fails_the_restore() {
    let old = Broker::start().await;
    let new = Broker::start().await;
    let backups = Backups::new();
    old.felix("publish payments one").ends(0).await;
    backups.run(&old, "backup URL", 0).await;
    new.felix("publish payments probe").ends(0).await;
    backups
        .run(&new, "restore URL", 1)
        .await
        .noted("was not restored from this backup");
    backups.run(&new, "backup URL", 0).await;
    backups
        .run(&new, "restore URL", 1)
        .await
        .noted("several lineages");
    backups
        .run(&new, "backup verify URL", 0)
        .await
        .noted("several lineages");
}

#[tokio::test]
async fn a_stale_drill_fails_the_restore_unless_the_user_accepts_it() {
    let real = Broker::start().await;
    let drill = without_streams().await;
    let backups = Backups::new();
    real.felix("publish payments one").ends(0).await;
    backups.run(&real, "backup URL", 0).await;
    backups.run(&drill, "restore URL", 0).await;
    let time = backups.run(&real, "backup URL --json", 0).await.json()[0]["time"].clone();
    backups.run(&drill, "restore URL", 0).await.without("may lack");

    real.felix("publish payments two").ends(0).await;
    backups.run(&real, "backup URL", 0).await;
    backups
        .run(&drill, "restore URL", 1)
        .await
        .noted("--allow-incomplete");
    let file = tempfile::NamedTempFile::new().unwrap();
    let line = format!(
        "restore URL --allow-incomplete --warnings-file {}",
        file.path().display()
    );
    backups.run(&drill, &line, 0).await.noted("may lack records");
    let warnings = std::fs::read_to_string(file.path()).unwrap();
    assert!(warnings.starts_with("stream payments: it was restored as of an earlier time"));
    let line = format!("restore URL --until {}", time.as_str().unwrap());
    backups.run(&drill, &line, 0).await.without("may lack");

    let late = without_streams().await;
    backups.run(&late, "restore URL", 0).await;
    backups.run(&late, &line, 1).await.noted("after --until");

    // The line forks once the drill has written to the store.
    backups.run(&drill, "backup URL", 0).await;
    backups
        .run(&drill, "restore URL", 1)
        .await
        .noted("may lack records");
}

#[tokio::test]
async fn a_restored_stream_that_was_created_after_until_fails_the_restore() {
    let old = Broker::start().await;
    let new = without_streams().await;
    let backups = Backups::new();
    old.felix("publish payments one").ends(0).await;
    let time = backups.run(&old, "backup URL --json", 0).await.json()[0]["time"].clone();
    old.felix("streams create refunds --class durable").ends(0).await;
    old.felix("publish refunds two").ends(0).await;
    backups.run(&old, "backup URL", 0).await;
    backups.run(&new, "restore URL", 0).await;
    let line = format!("restore URL --until {}", time.as_str().unwrap());
    backups.run(&new, &line, 1).await.noted("stream refunds (");
    new.felix("streams delete refunds --yes").ends(0).await;
    backups.run(&new, &line, 0).await;
}

#[tokio::test]
async fn a_stream_from_another_store_or_writer_is_named_or_fails_the_restore() {
    let wrong = without_streams().await;
    let right = Broker::start().await;
    let new = without_streams().await;
    let of_wrong = Backups::new();
    let of_right = Backups::new();
    wrong.felix("streams create drafts --class durable").ends(0).await;
    wrong.felix("publish drafts one").ends(0).await;
    right.felix("publish payments two").ends(0).await;
    of_wrong.run(&wrong, "backup URL", 0).await;
    let writer = of_right.run(&right, "backup URL --json", 0).await.json()[0]["writer"].clone();
    of_wrong.run(&new, "restore URL --exclusive", 0).await;
    for (line, code) in [("restore URL", 0), ("restore URL --exclusive", 1)] {
        let run = of_right.run(&new, line, code).await;
        run.noted("stream drafts was restored from a backup that is not in this store");
    }
    of_right.run(&wrong, "backup URL", 0).await;
    let line = format!("restore URL --exclusive --writer {}", writer.as_str().unwrap());
    let run = of_right.run(&new, &line, 1).await;
    run.noted("stream drafts was restored from a backup of another writer");
    new.felix("streams delete drafts --yes").ends(0).await;
    of_right.run(&new, &line, 0).await;
}

#[tokio::test]
async fn a_stream_from_the_former_store_of_its_line_fails_the_restore() {
    let first = Broker::start().await;
    let second = without_streams().await;
    let third = without_streams().await;
    let former = Backups::new();
    let present = Backups::new();
    first.felix("publish payments one").ends(0).await;
    former.run(&first, "backup URL", 0).await;
    former.run(&second, "restore URL", 0).await;
    second.felix("publish payments two").ends(0).await;
    present.run(&second, "backup URL", 0).await;
    former.run(&third, "restore URL", 0).await;
    for line in ["restore URL", "restore URL --exclusive --allow-incomplete"] {
        let run = present.run(&third, line, 1).await;
        run.noted("does not record that it comes from this backup");
    }
}

#[tokio::test]
async fn an_unfinished_restore_of_another_stream_is_named_or_cancelled() {
    let old = Broker::start().await;
    let new = without_streams().await;
    let backups = Backups::new();
    backups.run(&old, "backup URL", 0).await;
    let request = felix_admin::BeginRestore {
        spec: serde_json::json!({"class": "durable"}),
        ends: vec![0],
        default_retention_bytes: None,
    };
    new.admin_api()
        .begin_restore_from("drafts", 1, &request)
        .await
        .unwrap();
    let run = backups.run(&new, "restore URL", 0).await;
    run.noted("another restore of stream drafts is not finished");
    let run = backups.run(&new, "restore URL --exclusive", 0).await;
    run.noted("the unfinished restore of stream drafts is cancelled");
    new.felix("streams create drafts").ends(0).await;
}

#[tokio::test]
async fn a_repeated_restore_says_again_what_the_first_has_left_out_or_changed() {
    let old = Broker::start().await;
    let new = without_streams().await;
    let backups = Backups::new();
    for value in ["one", "two"] {
        old.felix(&format!("publish payments {value}")).ends(0).await;
        backups.run(&old, "backup URL", 0).await;
    }
    std::fs::remove_file(&backups.files(".batches")[0]).unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    let line = format!(
        "restore URL --skip-damaged --retention-age 300d --warnings-file {}",
        file.path().display()
    );
    let warnings = async |broker: &Broker| {
        backups.run(broker, &line, 0).await;
        std::fs::read_to_string(file.path()).unwrap()
    };
    let first = warnings(&new).await;
    assert!(
        first.contains("its retention is") && first.contains("damaged or missing object"),
        "{first}"
    );
    assert_eq!(warnings(&new).await, first);
    assert_eq!(warnings(&old).await, "");
}

#[tokio::test]
async fn the_listed_time_restores_its_backup() {
    let broker = Broker::start().await;
    let backups = Backups::new();
    broker.felix("publish payments one two").ends(0).await;
    broker
        .felix("tail payments --name audit --from earliest --count 1")
        .ends(0)
        .await;
    backups.run(&broker, "backup URL", 0).await;
    let listed = backups.run(&broker, "backup list URL", 0).await.text;
    let time = listed
        .split_whitespace()
        .find(|word| word.ends_with('Z'))
        .unwrap();
    backups
        .run(
            &broker,
            &format!("restore URL payments --as copy --until {time}"),
            0,
        )
        .await;
    assert_eq!(
        broker
            .felix("tail copy --name audit --count 1")
            .ends(0)
            .await
            .text,
        "two\n"
    );
}

/// Its stream was backed up, restored into a second cluster, and lost a volume there. Its other shard has failed in the last run.
#[tokio::test]
async fn the_sample_with_writers_is_restored() {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/backup-writers");
    let url = format!("file://{}", sample.canonicalize().unwrap().display());
    let broker = Broker::start().await;
    let verified = broker.felix(&format!("backup verify {url}")).ends(0).await;
    verified.without("warning");
    let restored = broker
        .felix(&format!("restore {url} --retention-age 36500d"))
        .ends(0)
        .await;
    restored
        .noted("has the backed-up records that it had lost")
        .noted("may lack records that were stored between")
        .noted("has failed in later backups");
    let read = values(&broker, "sample").await;
    let mut read = Vec::from_iter(read.split_whitespace());
    read.sort_unstable();
    read.dedup();
    assert_eq!(read, ["after-loss", "after-restore", "first"]);
}
