//! What the Job of `spec.recovery` meets: an empty store and expired backups. And the backups of a cluster that has skipped its recovery.

use std::{path::Path, process::Command};

use crate::{
    backup::Backups,
    backup_lines::{values, without_streams},
    support::Broker,
};

#[tokio::test]
async fn only_a_store_without_a_stream_has_the_exit_code_for_an_empty_start() {
    let broker = Broker::start().await;
    let backups = Backups::new();
    backups.run(&broker, "restore URL --exclusive", 5).await;
    backups.run(&broker, "restore URL/missing --exclusive", 1).await;
    backups.run(&broker, "backup URL", 0).await;
    for mistake in ["--writer none", "--until 2020-01-01T00:00Z", "typo"] {
        backups
            .run(&broker, &format!("restore URL --exclusive {mistake}"), 1)
            .await;
    }
    broker.felix("streams delete payments --yes").ends(0).await;
    backups.run(&broker, "backup URL", 0).await;
    backups.run(&broker, "restore URL --exclusive", 5).await;
    for manifest in backups.files("/manifests/") {
        std::fs::write(manifest, "damaged").unwrap();
    }
    backups
        .run(&broker, "restore URL --exclusive --skip-damaged", 1)
        .await;
}

#[tokio::test]
async fn an_expired_backup_gives_an_empty_stream_and_keeps_its_records() {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/backup-1/.");
    let store = tempfile::tempdir().unwrap();
    let copied = Command::new("cp")
        .arg("-R")
        .arg(sample)
        .arg(store.path())
        .status();
    assert!(copied.unwrap().success());
    let url = format!("file://{}", store.path().display());
    let recover = format!("restore {url} --exclusive --json");

    let new = without_streams().await;
    let restored = new.felix(&recover).ends(0).await.json().remove(0);
    assert_eq!(restored["records"], 0);
    let note = restored["notes"][0].as_str().unwrap();
    new.felix(&recover).ends(0).await.noted(note);
    new.felix(&format!("backup {url} --keep 1ms"))
        .ends(0)
        .await
        .without("warning");

    // The next disaster finds one line of backups.
    let next = without_streams().await;
    next.felix(&recover).ends(0).await;
    let (_, advice) = note.split_once("restore it with ").unwrap();
    let flags = advice.replace("NAME", "expired");
    next.felix(&format!("restore {url} sample {flags}")).ends(0).await;
    assert!(values(&next, "expired").await.contains("two three"));
}

#[tokio::test]
async fn backups_warn_after_a_forgotten_recovery_until_the_next_one_would_work() {
    let old = Broker::start().await;
    let backups = Backups::new();
    old.felix("publish payments one").ends(0).await;
    let writer = backups.run(&old, "backup URL --json", 0).await.json()[0]["writer"].take();
    let choice = format!("--writer {}", writer.as_str().unwrap());

    let stray = Broker::start().await;
    backups
        .run(&stray, "backup URL", 0)
        .await
        .noted("backups of another cluster");
    stray.felix("publish payments stray").ends(0).await;
    backups.run(&stray, "backup URL", 0).await.noted(&choice);

    let recovered = without_streams().await;
    backups
        .run(&recovered, &format!("restore URL --exclusive {choice}"), 0)
        .await;
    let described = stray.felix("streams payments --json").ends(0).await.json();
    let copy = format!("payments {:.8}", described[0]["incarnation"].as_str().unwrap());
    backups
        .run(&recovered, "backup URL", 0)
        .await
        .noted(&format!("({copy})"));
    backups
        .run(&recovered, &format!("backup forget URL {copy}"), 0)
        .await;
    backups.run(&recovered, "backup URL", 0).await.without("warning");

    let next = without_streams().await;
    backups.run(&next, "restore URL --exclusive", 0).await;
    assert_eq!(values(&next, "payments").await, "one ");
    backups.run(&next, "backup URL", 0).await.without("warning");
}

#[tokio::test]
async fn a_stream_that_was_created_again_stops_no_recovery() {
    let old = Broker::start().await;
    let backups = Backups::new();
    old.felix("publish payments former").ends(0).await;
    backups.run(&old, "backup URL", 0).await;
    for line in [
        "streams delete payments --yes",
        "streams create payments --class durable",
        "publish payments latest",
    ] {
        old.felix(line).ends(0).await;
    }
    backups.run(&old, "backup URL", 0).await;
    for _ in 0..2 {
        let new = without_streams().await;
        backups
            .run(&new, "restore URL", 1)
            .await
            .noted("several lineages");
        backups
            .run(&new, "restore URL --exclusive", 0)
            .await
            .noted("another stream payments is left out");
        assert_eq!(values(&new, "payments").await, "latest ");
        for line in ["backup URL", "backup verify URL --exclusive"] {
            backups.run(&new, line, 0).await.without("warning");
        }
    }
}

#[tokio::test]
async fn a_stored_manifest_that_knows_of_foreign_lines_is_restored() {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/backup-foreign-lines");
    let broker = Broker::start().await;
    let line = format!(
        "restore file://{} --writer a6df98e9",
        sample.canonicalize().unwrap().display()
    );
    broker.felix(&line).ends(0).await;
    assert_eq!(values(&broker, "sample").await, "stray ");
}

#[tokio::test]
async fn a_stored_manifest_names_the_stream_that_no_run_has_copied() {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/backup-uncopied");
    let broker = Broker::start().await;
    let restore = format!("restore file://{}", sample.canonicalize().unwrap().display());
    let refused = broker.felix(&format!("{restore} orders")).ends(1).await;
    refused.noted("stream orders has failed in every run");
    let restored = broker.felix(&format!("{restore} --exclusive")).ends(0).await;
    restored.noted("has failed in every run since it was created");
    assert_eq!(values(&broker, "sample").await, "copied ");
}
