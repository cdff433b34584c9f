//! A full disk refuses records and nothing else, whether records or a foreign file have filled it.

use std::{
    fs::{self, File},
    slice,
};

use felix_client::Start;
use felix_wire::{ErrorCode, Frame, StreamName};
use rustix::{
    fs::{FallocateFlags, fallocate, syncfs},
    io::Errno,
};
use serde_json::json;

use crate::{
    admin,
    bulk::{BULK, Bulk, DEAD_BYTES, until_series},
    image::Image,
    support::{
        STREAM, next_number, numbered,
        process::{self, Process},
        wire, within,
    },
};

/// A stream that is there to be deleted.
const OTHER: &str = "other";
/// The name of the foreign file.
pub(crate) const FOREIGN: &str = "foreign";

/// A broker whose two streams each take an eighth of the disk, and the number of records that each has.
async fn broker() -> (Image, Process, u64) {
    let image = Image::new(32 << 20);
    let records = image.bytes() / 830_000;
    let broker = process::start(&image.data_dir(), None).await;
    for name in [STREAM, OTHER] {
        admin::put(&broker, name, json!({"ringBytes": 1 << 20})).await;
        assert_eq!(publish(&broker, name, 0..records).await, records);
    }
    (image, broker, records)
}

/// Publishes small and large records that hold their offsets, until the disk is full. Returns the stream's end offset.
async fn publish(broker: &Process, name: &str, offsets: std::ops::Range<u64>) -> u64 {
    // The client library would keep the refusal to itself, and try again.
    let (_endpoint, connection, _send, _recv) = wire::greeted(broker).await;
    let producer = rand::random();
    let mut frame = wire::open_publish(producer);
    if let Frame::OpenPublish(open) = &mut frame {
        open.stream = StreamName::new(name).unwrap();
    }
    let (mut send, mut recv) = wire::opened_by(&connection, frame).await;
    for offset in offsets.clone() {
        let bytes = if offset.is_multiple_of(2) { 200_000 } else { 5000 };
        let batch = wire::batch(producer, offset - offsets.start, &numbered(offset, bytes));
        within(send.write_all(&batch)).await.unwrap();
        match wire::responses(&mut recv, 1).await[0] {
            Err(ErrorCode::StorageFull) => return offset,
            response => assert_eq!(response, Ok(offset)),
        }
    }
    offsets.end
}

/// Publishes until that is refused, and reads all back.
async fn fill_with_records(broker: &Process, end: &mut u64) {
    *end = publish(broker, STREAM, *end..u64::MAX).await;
    let client = broker.client().await;
    let mut subscription = within(client.subscribe(STREAM).start(Start::Earliest).open())
        .await
        .unwrap();
    for offset in 0..*end {
        assert_eq!(next_number(&mut subscription).await, offset);
    }
}

/// Takes every block that is left.
fn fill_with_foreign_file(image: &Image) {
    let file = File::options()
        .create(true)
        .append(true)
        .open(image.top().join(FOREIGN))
        .unwrap();
    for step in [1 << 20, 4096] {
        // Blocks that were freed lately can only be had after this.
        syncfs(&file).unwrap();
        let mut tries = std::iter::repeat_with(|| {
            fallocate(
                &file,
                FallocateFlags::empty(),
                file.metadata().unwrap().len(),
                step,
            )
        });
        assert_eq!(tries.find_map(Result::err), Some(Errno::NOSPC));
    }
    file.sync_all().unwrap();
}

/// Also takes the blocks that the broker frees when it finds its disk full.
pub(crate) async fn keep_full(image: &Image, broker: &Process) {
    fill_with_foreign_file(image);
    until_series(broker, DEAD_BYTES, |bytes| *bytes == 0).await;
    fill_with_foreign_file(image);
}

/// Space may come back bit by bit, so a record may be refused once more.
async fn expect_to_resume(broker: &Process, end: &mut u64) {
    let aim = *end + 4;
    within(async {
        while *end < aim {
            admin::shards_after(broker, STREAM, "full").await;
            *end = publish(broker, STREAM, *end..aim).await;
        }
    })
    .await;
}

/// Gives the shared files dead bytes.
async fn expire_records(broker: &Process, image: &Image) -> Bulk {
    admin::put(broker, BULK, Bulk::spec("durable")).await;
    let mut bulk = Bulk::default();
    let client = broker.client().await;
    let publisher = within(client.publisher(BULK).open()).await.unwrap();
    bulk.until_next_file(&publisher, slice::from_ref(image)).await;
    Bulk::until_retention_has_run(broker).await;
    bulk
}

/// `fill` is called wherever the broker may have given up space.
async fn restart_delete_and_shorten(fill: fn(&Image)) {
    let (image, mut broker, mut end) = broker().await;
    let bulk = expire_records(&broker, &image).await;
    for loses_power in [true, false] {
        fill(&image);
        fill_with_records(&broker, &mut end).await;
        until_series(&broker, DEAD_BYTES, |bytes| *bytes == 0).await;
        if loses_power {
            image.lose_power();
            broker.kill().await;
            image.mount_again();
        } else {
            assert!(broker.terminate().await.success());
        }
        fill(&image);
        broker = process::start(&image.data_dir(), None).await;
    }
    fill(&image);
    fill_with_records(&broker, &mut end).await;
    admin::delete(&broker, OTHER).await;
    expect_to_resume(&broker, &mut end).await;

    fill(&image);
    fill_with_records(&broker, &mut end).await;
    admin::put(
        &broker,
        STREAM,
        json!({"ringBytes": 1 << 20, "retention": {"bytes": 1 << 20}}),
    )
    .await;
    expect_to_resume(&broker, &mut end).await;
    bulk.check(&broker.client().await).await;
}

#[tokio::test]
async fn a_broker_restarts_and_frees_space_on_a_disk_that_records_have_filled() {
    restart_delete_and_shorten(|_| {}).await;
}

#[tokio::test]
async fn a_broker_restarts_and_frees_space_on_a_disk_that_a_foreign_file_keeps_full() {
    restart_delete_and_shorten(fill_with_foreign_file).await;
}

#[tokio::test]
async fn publishing_resumes_when_a_foreign_file_is_removed() {
    let (image, broker, mut end) = broker().await;
    fill_with_foreign_file(&image);
    fill_with_records(&broker, &mut end).await;
    fs::remove_file(image.top().join(FOREIGN)).unwrap();
    expect_to_resume(&broker, &mut end).await;
}
