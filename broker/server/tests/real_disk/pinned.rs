//! Quiet streams that keep their records do not pin the space of a busy one with a short retention.

use rustix::fs::statvfs;
use serde_json::json;

use crate::{
    admin,
    bulk::{counter, log_bytes, until_series},
    image::Image,
    interleaved::{SMALL_BYTES, Stream, publish},
    support::process,
    test_cluster::until,
};

const BUSY_BYTES: usize = 200_000;
/// These records are just too large to be settled, so the partial blocks around them weigh the most.
const QUIET_BYTES: usize = 15_000;
const RETAINED_BYTES: u64 = 1 << 20;
const ROUNDS_BETWEEN_CHECKS: u64 = 32;
/// The open file, one that is being settled, and one of dead bytes.
const FEW_FILES: u64 = 3;

fn used_bytes(image: &Image) -> u64 {
    let volume = statvfs(image.top()).unwrap();
    (volume.f_blocks - volume.f_bfree) * volume.f_frsize
}

#[tokio::test]
async fn the_volume_holds_little_more_than_the_live_bytes() {
    let image = Image::new(64 << 20);
    let broker = process::start(&image.data_dir(), None).await;
    let mut streams = [
        Stream::create(&broker, "busy", BUSY_BYTES).await,
        Stream::create(&broker, "quiet", QUIET_BYTES).await,
        Stream::create(&broker, "quiet-and-small", SMALL_BYTES).await,
    ];
    let spec = json!({"ringBytes": 1 << 20, "retention": {"bytes": RETAINED_BYTES}});
    admin::put(&broker, "busy", spec).await;
    let when_empty = used_bytes(&image);
    let shared_file = counter(&broker, "felix_volume_size_bytes").await / 32;
    let (mut used, mut live) = (0, 0);
    while streams[0].bytes() < image.bytes() {
        assert!(publish(&broker, &mut streams, ROUNDS_BETWEEN_CHECKS).await);
        until_series(&broker, &log_bytes("busy"), |bytes| *bytes < 3 * RETAINED_BYTES).await;
        live = counter(&broker, &log_bytes("busy")).await + streams[1].bytes() + streams[2].bytes();
        let most = live * 13 / 10 + FEW_FILES * shared_file;
        let since_empty = async || used_bytes(&image).saturating_sub(when_empty);
        used = until(since_empty, |used| *used <= most).await;
    }
    println!(
        "after {} KiB of a busy stream, {} KiB are live and take {} KiB; a shared file has {} KiB",
        streams[0].bytes() >> 10,
        live >> 10,
        used >> 10,
        shared_file >> 10
    );
    let client = broker.client().await;
    for quiet in &streams[1..] {
        assert!(quiet.read(&client).await.is_empty(), "{} has gaps", quiet.name);
    }
}
