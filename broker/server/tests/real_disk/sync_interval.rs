//! Power loss, `kill -9` and an orderly stop in turn, while a stream with a sync interval is written. Each acknowledged record is read
//! or lies in a gap, and no offset is used twice.

use std::{collections::BTreeMap, env};

use felix_client::{Delivery, Start};
use felix_wire::{ErrorCode, GapReason};
use serde_json::json;

use crate::{
    admin,
    image::Image,
    support::{
        STREAM, next, number_of, numbered,
        process::{self, Process},
        wire, within,
    },
};

/// Batches that the producer has under way.
const IN_FLIGHT: u64 = 4;
/// A new image is made after this number of rounds, so that it has space for all records.
const ROUNDS_PER_IMAGE: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    PowerLoss,
    Kill,
    Stop,
}

#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    acknowledged: usize,
    read: usize,
    in_gaps: usize,
    gaps: usize,
}

/// The number of the record that was acknowledged with each offset.
type Acks = BTreeMap<u64, u64>;

fn value(number: u64) -> Vec<u8> {
    numbered(number, number as usize * 997 % 3000)
}

#[tokio::test]
async fn each_acknowledged_record_is_read_or_lies_in_a_gap() {
    let crashes: usize = env::var("ROUNDS").map_or(12, |text| text.parse().expect("ROUNDS is a number"));
    // A round takes longer than one of the other tests, because a power loss shows only at the next sync.
    let rounds = (crashes / 5).max(4);
    let endings = [Ending::PowerLoss, Ending::Kill, Ending::PowerLoss, Ending::Stop];
    let endings = Vec::from_iter(endings.into_iter().cycle().take(rounds));
    let mut counts = Counts::default();
    for endings in endings.chunks(ROUNDS_PER_IMAGE) {
        end_on_new_image(endings, &mut counts).await;
    }
    eprintln!("{rounds} rounds with a sync interval: {counts:?}");
    assert!(counts.gaps > 0 && counts.acknowledged == counts.read + counts.in_gaps);
}

async fn end_on_new_image(endings: &[Ending], counts: &mut Counts) {
    let image = Image::new(128 << 20);
    let mut broker = process::start(&image.data_dir(), None).await;
    admin::put(&broker, STREAM, json!({"syncIntervalSeconds": 1})).await;
    let mut end = 0;
    for (producer, &ending) in (1..).zip(endings) {
        let acks = publish_until(ending, broker, &image, producer).await;
        assert_eq!(acks.keys().next(), Some(&end), "the offsets are not dense");
        broker = process::start(&image.data_dir(), None).await;
        let before = *counts;
        end = read_back(&broker, &acks, counts).await;
        assert!(
            ending != Ending::Stop || counts.gaps == before.gaps,
            "an orderly stop has left a gap"
        );
    }
    broker.kill().await;
}

/// After a power loss the broker keeps running, until it refuses a record.
async fn publish_until(ending: Ending, broker: Process, image: &Image, producer: u64) -> Acks {
    let (_endpoint, connection, _send, _recv) = wire::greeted(&broker).await;
    let (mut send, mut recv) = wire::publisher_of(&connection, producer.into()).await;
    let number = |sequence: u64| (producer << 32) + sequence;
    let ends_at = rand::random_range(1..2000);
    let mut acks = Acks::new();
    let mut sent = 0;
    'publishing: loop {
        while sent < acks.len() as u64 + IN_FLIGHT {
            let batch = wire::batch(producer.into(), sent, &value(number(sent)));
            within(send.write_all(&batch)).await.unwrap();
            sent += 1;
        }
        for response in wire::responses(&mut recv, 1).await {
            if response == Err(ErrorCode::LogFailed) && acks.len() >= ends_at {
                break 'publishing;
            }
            let former = acks.insert(response.unwrap(), number(acks.len() as u64));
            assert_eq!(former, None, "an offset is used twice");
            if acks.len() == ends_at {
                if ending != Ending::PowerLoss {
                    break 'publishing;
                }
                image.lose_power();
            }
        }
    }
    if ending == Ending::Stop {
        connection.close(0_u32.into(), b"");
        assert!(broker.terminate().await.success());
    } else {
        broker.kill().await;
    }
    if ending != Ending::Kill {
        image.mount_again();
    }
    acks
}

/// Reads from the first of these records on, and returns where the shard ends.
async fn read_back(broker: &Process, acks: &Acks, counts: &mut Counts) -> u64 {
    let shard = &admin::shards_after(broker, STREAM, "opening").await[0];
    assert!(
        shard["state"] == "open" && shard["damaged"] == json!([]),
        "{shard}"
    );
    let end = shard["nextOffset"].as_u64().unwrap();
    assert!(
        acks.range(end..).next().is_none(),
        "acknowledged offsets will be used again: {shard}"
    );
    counts.acknowledged += acks.len();

    let mut offset = *acks.keys().next().unwrap();
    let client = broker.client().await;
    let builder = client.subscribe(STREAM).start(Start::Offset(offset));
    let mut subscription = within(builder.open()).await.unwrap();
    while offset < end {
        match next(&mut subscription).await {
            Delivery::Record(record) => {
                let number = number_of(&record.value);
                assert!(
                    record.offset == offset && record.value == value(number),
                    "at {offset}"
                );
                if let Some(acknowledged) = acks.get(&offset) {
                    assert_eq!(number, *acknowledged, "offset {offset} has two records");
                    counts.read += 1;
                }
                offset += 1;
            }
            Delivery::Gap(gap) => {
                assert_eq!(
                    (gap.from, gap.to, gap.reason),
                    (offset, Some(end), GapReason::Damaged)
                );
                counts.in_gaps += acks.range(offset..).count();
                counts.gaps += 1;
                offset = end;
            }
        }
    }
    end
}
