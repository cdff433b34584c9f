//! `felix backup` and `felix restore`, with a folder as the store. `tests/backup` has several brokers, faults and a real S3 server.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use jiff::Timestamp;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{Broker, Ended};

pub(crate) struct Backups(TempDir);

impl Backups {
    pub(crate) fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    /// Runs `felix` with the store's URL in place of `URL`.
    pub(crate) async fn run(&self, broker: &Broker, line: &str, code: i32) -> Ended {
        let line = line.replace("URL", &format!("file://{}", self.0.path().display()));
        broker.felix(&line).ends(code).await
    }

    /// The files whose paths have `part`, sorted.
    pub(crate) fn files(&self, part: &str) -> Vec<PathBuf> {
        let mut found = files_in(self.0.path());
        found.retain(|path| path.to_str().unwrap().contains(part));
        found.sort();
        found
    }
}

fn files_in(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    entries
        .flat_map(|path| {
            if path.is_dir() {
                files_in(&path)
            } else {
                vec![path]
            }
        })
        .collect()
}

async fn run(broker: &Broker, line: &str) -> Ended {
    broker.felix(line).ends(0).await
}

/// The records of a stream, without its gaps.
async fn records(broker: &Broker, stream: &str) -> Vec<Value> {
    let mut all = run(broker, &format!("tail {stream} --exit --json")).await.json();
    all.retain(|record| record.get("offset").is_some());
    all.sort_by_key(|record| (record["shard"].as_u64(), record["offset"].as_u64()));
    all
}

async fn values(broker: &Broker, stream: &str) -> String {
    run(broker, &format!("tail {stream} --exit"))
        .await
        .text
        .replace('\n', " ")
}

#[tokio::test]
async fn other_users_can_read_neither_a_backup_nor_the_catalogue() {
    let broker = Broker::start().await;
    run(&broker, "publish payments secret").await;
    let backups = Backups::new();
    backups.run(&broker, "backup URL", 0).await;

    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    let files = backups.files("");
    assert!(files.len() > 1);
    for file in files {
        assert_eq!(mode(&file), 0o600, "{}", file.display());
        for folder in file
            .ancestors()
            .skip(1)
            .take_while(|path| *path != backups.0.path())
        {
            assert_eq!(mode(folder), 0o700, "{}", folder.display());
        }
    }
    assert_eq!(mode(&broker.0.data_dir().join("catalogue.json")), 0o600);
}

#[tokio::test]
async fn a_backup_leaves_out_the_stream_of_a_benchmark_and_no_other() {
    let broker = Broker::start().await;
    for name in [
        "felix-bench-0c9e4f52-7d1b-4a36-9f08-5b2c6d7e8a90",
        "felix-bench-results",
    ] {
        broker.stream(name, json!({ "class": "durable" })).await;
        run(&broker, &format!("publish {name} one")).await;
    }
    let backups = Backups::new();
    backups.run(&broker, "backup URL", 0).await;
    assert!(!backups.files("felix-bench-results").is_empty());
    assert_eq!(
        backups.files("felix-bench-"),
        backups.files("felix-bench-results")
    );
}

#[tokio::test]
async fn a_restored_stream_knows_the_ids_of_its_backup_and_no_later_ones() {
    let old = Broker::start().await;
    let new = Broker::start().await;
    let backups = Backups::new();
    run(
        &old,
        "streams create once --class durable --deduplication-window 100",
    )
    .await;
    run(&old, "publish once --id-prefix row- one two").await;
    backups.run(&old, "backup URL", 0).await;
    run(&old, "publish once --id-prefix row- one two three").await;
    backups.run(&new, "restore URL once", 0).await;
    let again = run(&new, "publish once --id-prefix row- one two three --json").await;
    assert_eq!(again.json()[0]["duplicates"], 2);
    assert_eq!(values(&new, "once").await, "one two three ");
}

#[tokio::test]
async fn a_new_cluster_gets_records_and_positions_and_then_a_gap() {
    let old = Broker::start().await;
    let backups = Backups::new();
    old.stream(
        "wide",
        json!({ "class": "durable", "shards": 3, "retention": { "ageSeconds": 3600 } }),
    )
    .await;
    run(&old, "publish wide -K = -H from=test a=1 b=2 c=3 d=4 e=5").await;
    run(&old, "publish payments one two").await;
    run(&old, "tail payments --name audit --from earliest --count 1").await;
    backups.run(&old, "backup URL", 0).await;
    run(&old, "tail payments --group billing --from earliest --count 2").await;
    run(&old, "publish payments three").await;
    backups.run(&old, "backup URL", 0).await;
    let objects = backups.files("/streams/");
    assert!(
        backups
            .run(&old, "backup URL", 0)
            .await
            .text
            .starts_with("2 streams backed up")
    );
    assert_eq!(
        (backups.files("/streams/"), backups.files("/manifests/").len()),
        (objects, 3)
    );
    run(&old, "publish payments lost").await;

    let new = Broker::start().await;
    backups
        .run(&new, "restore URL", 1)
        .await
        .noted("a stream of this name exists");
    run(&new, "streams delete payments --yes").await;
    backups
        .run(&new, "restore URL", 0)
        .await
        .noted("stream wide is there");
    assert_eq!(records(&new, "wide").await, records(&old, "wide").await);
    assert_eq!(
        records(&new, "payments").await,
        records(&old, "payments").await[..3]
    );
    assert_eq!(
        run(&new, "streams wide --json").await.json()[0]["spec"]["retention"]["ageSeconds"],
        3600
    );
    run(&new, "publish payments four").await;
    let named = run(&new, "tail payments --name audit --count 3")
        .await
        .noted("unknown number");
    assert_eq!(named.text, "two\nthree\nfour\n");
    let member = run(&new, "tail payments --group billing --count 2")
        .await
        .noted("unknown number");
    assert_eq!(member.text, "three\nfour\n");

    // The backup of a restored stream has its offset epoch.
    let second = Backups::new();
    second.run(&new, "backup URL", 0).await;
    second.run(&new, "restore URL payments --as again", 0).await;
    assert_eq!(records(&new, "again").await, records(&new, "payments").await);
    run(&new, "publish again five").await;
    assert!(records(&new, "again").await[4]["offset"].as_u64() >= Some(2_000_000_000_000_000));
}

#[tokio::test]
async fn a_restore_ends_at_a_time_and_repeats_what_was_read_since() {
    let broker = Broker::start().await;
    let backups = Backups::new();
    run(&broker, "publish payments one").await;
    run(&broker, "tail payments --name audit --from earliest --count 1").await;
    backups.run(&broker, "backup URL", 0).await;
    run(&broker, "publish payments two").await;
    let until = Timestamp::now();
    run(&broker, "publish payments three").await;
    run(&broker, "tail payments --name audit --count 2").await;
    backups.run(&broker, "backup URL", 0).await;
    backups
        .run(
            &broker,
            &format!("restore URL payments --as copy --until {until}"),
            0,
        )
        .await;
    assert_eq!(values(&broker, "copy").await, "one two ");
    assert_eq!(
        run(&broker, "tail copy --name audit --count 1").await.text,
        "two\n"
    );
    backups
        .run(&broker, "restore URL payments --as early --until 1d", 1)
        .await
        .noted("existed at the time");
}

#[tokio::test]
async fn a_restore_fails_if_a_mistake_stays() {
    for mistake in [
        "streams delete-records payments --all --yes",
        "publish payments wrong",
    ] {
        let broker = Broker::start().await;
        let backups = Backups::new();
        run(&broker, "publish payments one").await;
        backups.run(&broker, "backup URL", 0).await;
        let restore = format!("restore URL --until {}", Timestamp::now());
        backups.run(&broker, &restore, 0).await;
        run(&broker, mistake).await;
        backups.run(&broker, &restore, 1).await.noted("delete it");
        backups.run(&broker, "backup URL", 0).await;
        backups.run(&broker, &restore, 1).await.noted("delete it");
        run(&broker, "streams delete payments --yes").await;
        for _ in 0..2 {
            backups.run(&broker, &restore, 0).await;
        }
        assert_eq!(values(&broker, "payments").await, "one ");
    }
}

#[tokio::test]
async fn each_restore_names_the_records_that_no_backup_has_copied() {
    let broker = Broker::start().await;
    let backups = Backups::new();
    run(&broker, "publish payments one").await;
    backups.run(&broker, "backup URL", 0).await;
    run(&broker, "publish payments two").await;
    let restore = format!("restore URL --until {}", Timestamp::now());
    run(&broker, "streams delete-records payments --all --yes").await;
    backups.run(&broker, "backup URL", 0).await;
    run(&broker, "streams delete payments --yes").await;
    let note = "shard 0 lacks the records from offset 1 to 2, which were stored between";
    let first = backups.run(&broker, &restore, 0).await.noted(note).text;
    assert!(first.ends_with("1 record, 1 gap\n"), "{first}");
    backups.run(&broker, &restore, 0).await.noted(note);
}

#[tokio::test]
async fn pruning_keeps_the_newest_backup_of_a_deleted_stream() {
    let broker = Broker::start().await;
    let backups = Backups::new();
    broker.stream("gone", json!({ "class": "durable" })).await;
    for value in ["one", "two"] {
        run(&broker, &format!("publish gone {value}")).await;
        backups.run(&broker, "backup URL", 0).await;
    }
    run(&broker, "streams delete gone --yes").await;
    for _ in 0..2 {
        backups.run(&broker, "backup URL --keep 1ms", 0).await;
    }
    let listed = backups.run(&broker, "backup list URL --json", 0).await.json();
    let summary = |stream: &Value| json!([stream["name"], stream["backups"], stream["deleted"]]);
    assert!(
        listed
            .iter()
            .map(summary)
            .eq([json!(["gone", 1, true]), json!(["payments", 1, false])])
    );
    backups
        .run(&broker, "restore URL", 0)
        .await
        .noted("stream gone was deleted");
    backups.run(&broker, "restore URL gone", 0).await;
    assert_eq!(values(&broker, "gone").await, "one two ");
    let forget = format!(
        "backup forget URL gone {:.8}",
        listed[0]["incarnation"].as_str().unwrap()
    );
    backups.run(&broker, &forget, 0).await;
    assert!(backups.files("/gone/").is_empty());
    assert_eq!(
        backups.run(&broker, "backup verify URL", 0).await.rows(2),
        ["stream payments"]
    );
}

#[tokio::test]
async fn damage_is_found_refused_skipped_or_healed() {
    let broker = Broker::start().await;
    let backups = Backups::new();
    for value in ["one", "two", "three"] {
        run(&broker, &format!("publish payments {value}")).await;
        backups.run(&broker, "backup URL", 0).await;
    }
    let object = &backups.files(".batches")[1];
    let mut bytes = fs::read(object).unwrap();
    bytes[100] ^= 1;
    fs::write(object, bytes).unwrap();
    for said in ["is damaged", "lacks the offsets from 1 to 2"] {
        backups.run(&broker, "backup verify URL", 1).await.noted(said);
        backups
            .run(&broker, "restore URL payments --as copy", 1)
            .await
            .noted(said)
            .noted("--skip-damaged");
        assert!(
            !run(&broker, "streams")
                .await
                .without("being restored")
                .text
                .contains("copy")
        );
        fs::remove_file(object).ok();
    }
    backups
        .run(&broker, "restore URL payments --as copy --skip-damaged", 0)
        .await;
    assert_eq!(
        run(&broker, "tail copy --exit")
            .await
            .noted("unknown number")
            .text,
        "one\nthree\n"
    );
    backups.run(&broker, "backup URL --heal", 0).await;
    assert!(
        backups
            .run(&broker, "backup verify URL", 0)
            .await
            .text
            .contains("3 records intact, 0 gaps")
    );

    let manifest = backups.files("/manifests/").pop().unwrap();
    fs::write(&manifest, "{}").unwrap();
    backups
        .run(&broker, "restore URL payments --as older", 1)
        .await
        .noted("--skip-damaged");
    backups
        .run(&broker, "restore URL payments --as older --skip-damaged", 0)
        .await;
    backups
        .run(&broker, "backup list URL", 1)
        .await
        .noted(".json is damaged");
    assert!(
        backups
            .run(&broker, "backup URL", 1)
            .await
            .text
            .starts_with("3 streams backed up")
    );
}

#[tokio::test]
async fn a_restore_to_a_time_raises_the_limit_only_for_the_records_up_to_that_time() {
    const LIMIT: u64 = 2 << 20;
    const RECORD: usize = 300_000;
    let broker = Broker::start().await;
    let backups = Backups::new();
    let spec = json!({ "class": "durable", "retention": { "bytes": LIMIT } });
    broker.stream("full", spec).await;
    let publish = async |records: usize| {
        let lines = ("x".repeat(RECORD) + "\n").repeat(records);
        broker.felix("publish full").fed(&lines).await.ends(0).await;
        Timestamp::now()
    };
    publish(8).await;
    backups.run(&broker, "backup URL", 0).await;
    let early = publish(1).await;
    let late = publish(5).await;
    backups.run(&broker, "backup URL", 0).await;
    let restored_limit = async |name: &str, until: Timestamp| {
        let restore = format!("restore URL full --as {name} --until {until} --skip-damaged");
        backups.run(&broker, &restore, 0).await;
        let shown = run(&broker, &format!("streams {name} --json")).await;
        shown.json()[0]["spec"]["retention"]["bytes"].as_u64().unwrap()
    };
    assert_eq!(restored_limit("early", early).await, LIMIT);
    assert!(restored_limit("late", late).await > 14 * RECORD as u64);

    // A damaged object becomes a gap, which takes no space.
    let mut objects = backups.files("/streams/full/");
    objects.sort();
    fs::write(objects.last().unwrap(), vec![0; 6 * RECORD]).unwrap();
    assert_eq!(restored_limit("damaged", late).await, LIMIT);
}

#[tokio::test]
async fn retention_that_outruns_the_backup_fails_one_run_and_is_a_gap() {
    let broker = Broker::start().await;
    let backups = Backups::new();
    broker
        .stream(
            "short",
            json!({ "class": "durable", "retention": { "bytes": 1 << 20 } }),
        )
        .await;
    run(&broker, "publish short first").await;
    backups.run(&broker, "backup URL", 0).await;
    let line = "x".repeat(300_000) + "\n";
    while run(&broker, "streams short --json").await.json()[0]["shards"][0]["firstOffset"].as_u64() < Some(3)
    {
        broker.felix("publish short").fed(&line).await.ends(0).await;
    }
    backups
        .run(&broker, "backup URL", 1)
        .await
        .noted("retention has removed the offsets from 1 to");
    assert!(
        backups
            .run(&broker, "backup verify URL", 0)
            .await
            .text
            .contains("1 gap\n")
    );
    backups.run(&broker, "backup URL --keep 1ms", 0).await;
    assert!(backups.files("/00000000000000000000-").is_empty());
    backups.run(&broker, "restore URL short --as copy", 0).await;
    assert_eq!(
        records(&broker, "copy").await.last(),
        records(&broker, "short").await.last()
    );
}

#[tokio::test]
async fn a_wrong_store_is_explained() {
    let broker = Broker::start().await;
    let backups = Backups::new();
    backups
        .run(&broker, "backup bucket/felix", 2)
        .await
        .noted("s3://BUCKET/PREFIX");
    backups
        .run(&broker, "backup URL/unmounted", 1)
        .await
        .noted("check that the folder exists");
    backups
        .run(&broker, "restore URL", 1)
        .await
        .noted("has no backup");
    backups.run(&broker, "backup URL", 0).await;
    backups
        .run(&broker, "restore URL orders", 1)
        .await
        .noted("no backup of a stream orders");
    backups
        .run(&broker, "restore URL payments --as copy --class quorum", 1)
        .await
        .noted("needs 3 brokers");
}

#[tokio::test]
async fn the_first_format_is_restored() {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/backup-1");
    let broker = Broker::start().await;
    let url = format!("file://{}", sample.canonicalize().unwrap().display());
    run(&broker, &format!("backup verify {url}")).await;
    broker
        .felix(&format!("restore {url}"))
        .ends(1)
        .await
        .noted("older than the stream's retention");
    run(&broker, &format!("restore {url} --retention-age 36500d")).await;
    let fields = |record: &Value| {
        json!([
            record["offset"],
            record["key"],
            record["value"],
            record["headers"]
        ])
    };
    let expected: Value = serde_json::from_slice(&fs::read(sample.join("expected.json")).unwrap()).unwrap();
    assert_eq!(
        Value::from_iter(records(&broker, "sample").await.iter().map(fields)),
        expected
    );
    assert_eq!(
        run(&broker, "tail sample --name audit --count 1").await.text,
        "two\n"
    );
    assert_eq!(
        run(&broker, "tail sample --group billing --count 1").await.text,
        "three\n"
    );
}
