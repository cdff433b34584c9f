//! A small pod serves 2,000 durable streams, also after a kill.

use std::{fs, os::unix::fs::MetadataExt, path::Path, time::Instant};

use felix_client::{Record, Start};
use serde_json::json;

use crate::{
    pod::Pod,
    support::{next_number, numbered, within},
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
    let (memory, disk) = (pod.resident_bytes() >> 20, disk_bytes(pod.data_dir()) >> 20);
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
