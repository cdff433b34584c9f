//! `--compression`, the ratio in `felix streams`, and backups and restores of compressed streams.

use std::{fs, ops::Range, path::Path};

use felix_broker::EmbeddedConfig;
use felix_client::Record;
use felix_kafka_protocol::StoredPayload;
use felix_wire::Batch;
use serde_json::Value;

use crate::{
    backup::Backups,
    port_forward_kafka::{Kafka, produce_batch},
    support::{Broker, Ended, in_time},
};

async fn run(broker: &Broker, line: &str) -> Ended {
    broker.felix(line).ends(0).await
}

/// Lines that are long enough to be compressed, even if each is a batch of its own.
fn lines(numbers: Range<u32>) -> String {
    let line = |number| format!("{number}:{}\n", " two beers".repeat(400));
    numbers.map(line).collect()
}

async fn publish(broker: &Broker, stream: &str, numbers: Range<u32>) {
    let publishing = broker.felix(&format!("publish {stream}"));
    publishing.fed(lines(numbers)).await.ends(0).await;
}

async fn values(broker: &Broker, stream: &str) -> String {
    run(broker, &format!("tail {stream} --exit")).await.text
}

async fn stored_bytes(broker: &Broker, stream: &str) -> usize {
    let shown = run(broker, &format!("streams {stream} --json")).await.json();
    shown[0]["shards"][0]["bytes"].as_u64().unwrap() as usize
}

/// The last two cells in the stream's row of `felix streams`.
async fn codec_and_ratio(broker: &Broker, stream: &str) -> (String, Option<f64>) {
    let table = run(broker, "streams").await.text;
    let row = table.lines().find(|row| row.starts_with(stream)).unwrap();
    let mut cells = row.split_whitespace().rev();
    let ratio = cells.next().unwrap().parse().ok();
    (cells.next().unwrap().to_owned(), ratio)
}

fn newest_format(backups: &Backups) -> Value {
    let manifest = fs::read(backups.files("/manifests/").last().unwrap()).unwrap();
    serde_json::from_slice::<Value>(&manifest).unwrap()["format"].clone()
}

#[tokio::test]
async fn the_codec_can_change_and_the_list_shows_its_ratio() {
    let broker = Broker::start().await;
    assert!(!run(&broker, "streams").await.text.contains("RATIO"));
    for (stream, class) in [("kept", "durable"), ("live", "memory")] {
        let create = format!("streams create {stream} --class {class} --compression LZ4");
        let created = run(&broker, &create).await.text;
        assert_eq!(
            created,
            format!("stream {stream} created ({class}, lz4, 1 shard)\n")
        );
        assert_eq!(codec_and_ratio(&broker, stream).await, ("lz4".to_owned(), None));
        publish(&broker, stream, 0..20).await;
        let updated = run(&broker, &format!("streams update {stream} --compression zstd")).await;
        assert!(updated.text.contains("compression zstd"), "{}", updated.text);
        publish(&broker, stream, 20..40).await;
        let (codec, ratio) = codec_and_ratio(&broker, stream).await;
        assert!(codec == "zstd" && ratio > Some(5.0), "{codec} {ratio:?}");
        assert!(
            run(&broker, &format!("streams {stream}"))
                .await
                .text
                .contains("RATIO")
        );
    }
    run(&broker, "streams update kept --compression off").await;
    assert_eq!(codec_and_ratio(&broker, "kept").await, ("none".to_owned(), None));
    assert_eq!(values(&broker, "kept").await, lines(0..40));
    publish(&broker, "payments", 0..1).await;
    assert_eq!(
        codec_and_ratio(&broker, "payments").await,
        ("none".to_owned(), None)
    );
}

#[tokio::test]
async fn the_ratio_is_exact_if_records_differ_in_size() {
    let broker = Broker::start().await;
    run(&broker, "streams update payments --compression zstd").await;
    let client = in_time(broker.client().connect()).await.unwrap();
    let publisher = in_time(client.publisher("payments").open()).await.unwrap();
    let send = async |value: String| {
        let ack = in_time(publisher.send(Record::new(value))).await.unwrap();
        in_time(ack).await.unwrap();
    };
    for number in 0..40 {
        send(format!("ping {number}")).await;
    }
    assert_eq!(codec_and_ratio(&broker, "payments").await.1, Some(1.0));
    send(lines(0..50)).await;
    let metrics = broker.0.metrics_text();
    let counter = |name: &str| {
        let series = format!("felix_stream_published_{name}_total{{stream=\"payments\"}} ");
        let value = metrics
            .lines()
            .find_map(|line| line.strip_prefix(series.as_str()));
        value.unwrap().parse::<f64>().unwrap()
    };
    let exact = counter("plain_bytes") / counter("bytes");
    let shown = codec_and_ratio(&broker, "payments").await.1.unwrap();
    assert!(
        exact > 5.0 && (shown - exact).abs() < 0.1,
        "{shown} is not {exact}"
    );
}

#[tokio::test]
async fn a_refusal_names_the_flag_and_the_remedy() {
    let broker = Broker::start().await;
    run(&broker, "streams create table --class durable --compacted").await;
    for (line, words) in [
        ("create logs --compression gzip", "zstd, lz4, none"),
        (
            "create board --class durable --compacted --compression lz4",
            "compacted",
        ),
        ("update table --compression zstd", "compacted"),
    ] {
        let ended = broker.felix(&format!("streams {line}")).ends(2).await;
        ended.noted("--compression").noted(words);
    }
    run(&broker, "streams create plain --class memory --compression none").await;
}

#[tokio::test]
async fn a_backup_and_its_restore_stay_compressed() {
    let broker = Broker::start().await;
    let backups = Backups::new();
    publish(&broker, "payments", 0..1).await;
    backups.run(&broker, "backup URL", 0).await;
    assert_eq!(newest_format(&backups), 1);

    run(&broker, "streams update payments --compression lz4").await;
    publish(&broker, "payments", 1..200).await;
    backups.run(&broker, "backup URL", 0).await;
    // The next run finds the objects of an interrupted one, and does not read them.
    for folder in ["/manifests/", "/latest/"] {
        fs::remove_file(backups.files(folder).last().unwrap()).unwrap();
    }
    backups.run(&broker, "backup URL", 0).await;
    backups.run(&broker, "backup verify URL", 0).await;
    assert_eq!(newest_format(&backups), 2);
    backups.run(&broker, "restore URL payments --as copy", 0).await;
    assert_eq!(values(&broker, "copy").await, lines(0..200));
    assert!(stored_bytes(&broker, "copy").await < lines(0..200).len() / 8);
    assert_eq!(codec_and_ratio(&broker, "copy").await.0, "lz4");
}

#[tokio::test]
async fn compressed_batches_are_restored_after_the_codec_is_gone() {
    let broker = Broker::start().await;
    let backups = Backups::new();
    run(&broker, "streams create logs --class durable --compression zstd").await;
    publish(&broker, "logs", 0..50).await;
    run(&broker, "streams update logs --compression none").await;
    backups.run(&broker, "backup URL", 0).await;
    assert_eq!(newest_format(&backups), 2);
    backups.run(&broker, "restore URL logs --as copy", 0).await;
    assert!(stored_bytes(&broker, "copy").await < lines(0..50).len() / 8);
}

/// A stored batch with three records for each of Kafka's codecs.
fn kafka_samples() -> [Batch; 4] {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/kafka-payloads-1");
    let read = |name: &str| Batch::check(fs::read(folder.join(name)).unwrap().into()).unwrap();
    ["gzip", "snappy", "lz4", "zstd"].map(read)
}

/// For each of the samples, whether the only compressed object of a stream has its payload.
fn has_kafka_samples(backups: &Backups, stream: &str) -> [bool; 4] {
    let mut objects = backups.files(&format!("/streams/{stream}/"));
    objects.retain(|path| path.extension().is_some_and(|kind| kind == "compressed"));
    assert_eq!(objects.len(), 1, "{objects:?}");
    let object = fs::read(&objects[0]).unwrap();
    kafka_samples().map(|sample| {
        let payload = sample.payload();
        object.windows(payload.len()).any(|bytes| bytes == payload)
    })
}

#[tokio::test]
async fn the_payloads_of_kafka_producers_are_backed_up_and_restored_as_they_are() {
    let mut config = EmbeddedConfig::default();
    config.settings.kafka_bind = Some(([127, 0, 0, 1], 0).into());
    config.settings.kafka_plaintext = Some(true);
    let broker = Broker::start_with(config).await;
    run(&broker, "streams create logs --class durable --compression lz4").await;
    let mut kafka = Kafka::connect(&broker.0.kafka_addr().unwrap().to_string()).await;
    for sample in kafka_samples() {
        let mut batch = Vec::new();
        let base = -sample.base_offset().0.cast_signed();
        StoredPayload::of(&sample).unwrap().append_to(&mut batch, base);
        let request = produce_batch("logs", -1, batch.into());
        kafka.produced(&request).await.unwrap();
    }
    run(&broker, "streams update logs --compression none").await;
    let backups = Backups::new();
    backups.run(&broker, "backup URL", 0).await;
    backups.run(&broker, "backup verify URL", 0).await;
    assert_eq!(newest_format(&backups), 2);
    assert_eq!(has_kafka_samples(&backups, "logs"), [true; 4]);

    backups.run(&broker, "restore URL logs --as copy", 0).await;
    assert_eq!(values(&broker, "copy").await, values(&broker, "logs").await);
    // One backup has the first batch whole, and the other one begins within it.
    run(&broker, "streams delete-records logs --before 1 --yes").await;
    let later = Backups::new();
    for (backups, name) in [(&later, "cut"), (&backups, "whole")] {
        backups.run(&broker, "backup URL", 0).await;
        let restore = format!("restore URL logs --as {name}");
        backups.run(&broker, &restore, 0).await;
        assert_eq!(values(&broker, name).await, values(&broker, "logs").await);
    }
    assert_eq!(has_kafka_samples(&later, "copy"), [true; 4]);
    assert_eq!(has_kafka_samples(&later, "logs"), [false, true, true, true]);
}

#[tokio::test]
async fn a_deletion_may_end_within_a_compressed_batch() {
    let broker = Broker::start().await;
    run(&broker, "streams create logs --class durable --compression zstd").await;
    let client = in_time(broker.client().connect()).await.unwrap();
    let publisher = in_time(client.publisher("logs").open()).await.unwrap();
    let mut batch = publisher.batch();
    for line in lines(0..10).lines() {
        batch.push(&Record::new(line)).unwrap();
    }
    let ack = in_time(publisher.send_batch(batch)).await.unwrap();
    in_time(ack).await.unwrap();
    // One backup has the whole batch, and the other one begins within it.
    let (whole, cut) = (Backups::new(), Backups::new());
    whole.run(&broker, "backup URL", 0).await;
    run(&broker, "streams delete-records logs --before 4 --yes").await;
    for (backups, name) in [(whole, "whole"), (cut, "cut")] {
        backups.run(&broker, "backup URL", 0).await;
        backups
            .run(&broker, &format!("restore URL logs --as {name}"), 0)
            .await;
        assert_eq!(values(&broker, name).await, lines(4..10));
    }
}

/// Its stream has batches with LZ4 and with zstd.
#[tokio::test]
async fn the_sample_of_format_2_is_restored() {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/backup-2");
    let url = format!("file://{}", sample.canonicalize().unwrap().display());
    let broker = Broker::start().await;
    run(&broker, &format!("restore {url} --retention-age 36500d")).await;
    assert_eq!(values(&broker, "logs").await, lines(0..30));
    assert_eq!(codec_and_ratio(&broker, "logs").await, ("zstd".to_owned(), None));
    assert!(stored_bytes(&broker, "logs").await < lines(0..30).len() / 5);
}
