//! A small pod serves 2,000 durable streams, also after a kill, and large batches with many readers behind the ring.

use std::{fs, os::unix::fs::MetadataExt, path::Path, time::Instant};

use felix_client::{Record, Start};
use serde_json::json;
use tokio::task::JoinSet;

use crate::{
    pod::Pod,
    support::{next_number, numbered, publish_with, within},
};

const STREAMS: u64 = 2000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_thousand_durable_streams_take_a_record_each_also_after_a_kill() {
    let pod = Pod::start(&[]).await;
    for stream in 0..STREAMS {
        pod.create_stream(&name(stream), json!({ "class": "durable" }))
            .await;
    }
    publish_to_each(&pod, 0).await;
    let killed = Instant::now();
    let pod = pod.kill_and_start().await;
    pod.until_metric("felix_log_shards{state=\"open\"}", |open| open == STREAMS)
        .await;
    eprintln!("all logs are open {:.1?} after the kill", killed.elapsed());
    publish_to_each(&pod, 1).await;
    let client = pod.client(1 << 20).await;
    for stream in 0..STREAMS {
        let mut subscription = within(client.subscribe(&name(stream)).start(Start::Earliest).open())
            .await
            .unwrap();
        for offset in 0..2 {
            assert_eq!(next_number(&mut subscription).await, offset * STREAMS + stream);
        }
    }
    pod.check().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shared_files_are_read_by_fast_and_stalled_subscribers_within_the_memory_limit() {
    const RECORD_BYTES: usize = 16 << 10;
    const RECORDS: u64 = 12_288;
    let pod = Pod::start(&[]).await;
    pod.create_stream("large", json!({ "class": "durable" })).await;
    let client = pod.client(64 << 20).await;
    let publisher = within(client.publisher("large").open()).await.unwrap();
    publish_with(&publisher, 0..RECORDS, RECORD_BYTES).await;
    let in_shared_files = pod.metric("felix_log_journal_bytes{state=\"live\"}").await;
    assert!(
        in_shared_files >= RECORDS * RECORD_BYTES as u64,
        "large batches were settled"
    );
    let mut stalled = Vec::new();
    let mut readers = JoinSet::new();
    for number in 0..18 {
        let client = pod.client(64 << 20).await;
        let opened = client.subscribe("large").start(Start::Earliest).open();
        let mut subscription = within(opened).await.unwrap();
        if number < 16 {
            stalled.push((client, subscription));
            continue;
        }
        readers.spawn(async move {
            for expected in 0..RECORDS {
                assert_eq!(next_number(&mut subscription).await, expected);
            }
            drop(client);
        });
    }
    readers.join_all().await;
    pod.check().await;
}

fn name(stream: u64) -> String {
    format!("stream-{stream}")
}

/// Gives each stream its record at this offset, and prints what the broker takes then.
async fn publish_to_each(pod: &Pod, offset: u64) {
    let client = pod.client(1 << 20).await;
    for stream in 0..STREAMS {
        let publisher = within(client.publisher(&name(stream)).open()).await.unwrap();
        let record = Record::new(numbered(offset * STREAMS + stream, 256));
        let ack = within(publisher.send(record)).await.unwrap();
        assert_eq!(within(ack).await.unwrap().offset, offset);
        within(publisher.close()).await.unwrap();
    }
    let files = fs::read_dir(format!("/proc/{}/fd", pod.broker.id()))
        .unwrap()
        .count();
    let memory = pod.resident_bytes() >> 20;
    let disk = disk_bytes(pod.data_dir()) >> 20;
    eprintln!(
        "{STREAMS} durable streams take {memory} MiB of memory, {files} open files and {disk} MiB of the disk"
    );
    assert!(files < 1024, "many systems allow a process 1,024 open files");
}

/// The blocks of a file or of a whole folder. The broker may rename files meanwhile.
fn disk_bytes(path: &Path) -> u64 {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let below: u64 = entries.map(|entry| disk_bytes(&entry.path())).sum();
    below + fs::metadata(path).map_or(0, |metadata| metadata.blocks() * 512)
}
