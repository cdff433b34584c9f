//! Deleting a stream or its records takes their bytes out of the shared files, and frees a full volume. A power loss meanwhile costs no
//! other stream a record.

use std::{
    env,
    future::pending,
    time::{Duration, Instant},
};

use tokio::time::sleep;

use crate::{
    admin,
    bulk::{DEAD_BYTES, counter},
    files,
    image::Image,
    interleaved::{self, SMALL_BYTES, Stream, publish},
    support::{
        process::{self, Process},
        within,
    },
    test_cluster::until,
};

/// It is no multiple of a block, so each hole has partial blocks.
const LARGE_BYTES: usize = 65_000;
/// The labels of the records in the deleted streams begin with this.
const DELETED: &str = "<deleted";
/// The target is a minute for 10 GB.
const TIME_PER_GIGABYTE: Duration = Duration::from_secs(6);

async fn expect_whole(broker: &Process, streams: &[Stream]) {
    let client = broker.client().await;
    for stream in streams {
        assert!(stream.read(&client).await.is_empty(), "{} has gaps", stream.name);
    }
}

async fn free_full_volume(what: &str, delete: impl AsyncFn(&Process, &str)) {
    let image = Image::new(32 << 20);
    let data_dir = image.data_dir();
    let broker = process::start(&data_dir, None).await;
    let mut streams = [
        Stream::create(&broker, "deleted-small", SMALL_BYTES).await,
        Stream::create(&broker, "deleted-large", LARGE_BYTES).await,
        Stream::create(&broker, "kept-small", SMALL_BYTES).await,
        Stream::create(&broker, "kept-large", LARGE_BYTES).await,
    ];
    assert!(!publish(&broker, &mut streams, u64::MAX).await);
    let (deleted, kept) = streams.split_at_mut(2);
    assert!(!files::containing(&data_dir, DELETED).is_empty());

    let when_full = files::bytes_of_logs(&data_dir);
    let deleting = async {
        for stream in &*deleted {
            delete(&broker, stream.name).await;
        }
        pending().await
    };
    let erasure_has_begun = async {
        while files::bytes_of_logs(&data_dir) > when_full - deleted[1].bytes() / 4 {
            sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::select! {
        () = deleting => {}
        () = within(erasure_has_begun) => {}
    }
    image.lose_power();
    broker.kill().await;
    image.mount_again();
    let unerased = files::containing(&data_dir, DELETED).len();

    let broker = interleaved::restart(&data_dir, kept).await;
    until(async || files::containing(&data_dir, DELETED), Vec::is_empty).await;
    println!(
        "{what}: {unerased} files had deleted bytes after the power loss; the logs have shrunk from {} to {} KiB",
        when_full >> 10,
        files::bytes_of_logs(&data_dir) >> 10
    );
    for stream in &*kept {
        admin::shards_after(&broker, stream.name, "full").await;
    }
    let rounds = deleted[1].offsets.len() as u64 / 2;
    assert!(publish(&broker, kept, rounds).await, "the volume is full again");
    expect_whole(&broker, kept).await;
}

#[tokio::test]
async fn deleting_a_stream_frees_a_full_volume_through_a_power_loss() {
    free_full_volume("deleted streams", admin::delete).await;
}

#[tokio::test]
async fn deleting_records_frees_a_full_volume_through_a_power_loss() {
    free_full_volume("deleted records", admin::delete_records).await;
}

/// This uses the temporary folder itself, because an image would add the time of a second file system.
#[tokio::test]
#[ignore = "writes twice GIGABYTES to the temporary folder; make test-long runs it"]
async fn a_large_stream_is_erased_in_time() {
    let gigabytes: u32 = env::var("GIGABYTES").map_or(1, |text| text.parse().expect("GIGABYTES is a number"));
    let folder = tempfile::tempdir().unwrap();
    let data_dir = folder.path();
    let broker = process::start(data_dir, None).await;
    let mut streams = [
        Stream::create(&broker, "deleted", LARGE_BYTES).await,
        Stream::create(&broker, "kept", LARGE_BYTES).await,
    ];
    let rounds = u64::from(gigabytes) * 1_000_000_000 / LARGE_BYTES as u64;
    assert!(
        publish(&broker, &mut streams, rounds).await,
        "the temporary folder is full; lower GIGABYTES, or set TMPDIR"
    );
    let before = files::bytes_of_logs(data_dir);

    let began = Instant::now();
    let target = TIME_PER_GIGABYTE * gigabytes;
    admin::delete(&broker, "deleted").await;
    while files::bytes_of_logs(data_dir) > before * 2 / 3 || counter(&broker, DEAD_BYTES).await > 0 {
        assert!(began.elapsed() < 10 * target, "the stream is not erased");
        sleep(Duration::from_millis(100)).await;
    }
    let time = began.elapsed();
    println!(
        "a stream of {gigabytes} GB is erased in {time:.1?}; the logs have shrunk from {} to {} MiB",
        before >> 20,
        files::bytes_of_logs(data_dir) >> 20
    );
    assert_eq!(files::containing(data_dir, DELETED), []);
    expect_whole(&broker, &streams[1..]).await;
    assert!(time <= target, "the target is {target:?}");
}
