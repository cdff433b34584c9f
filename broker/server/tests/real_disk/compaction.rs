//! A compacted stream on a volume that has no space for its next snapshot loses no key, and deleting keys frees the volume.

use std::{collections::BTreeMap, fs::File, time::Duration};

use felix_client::{Client, Delivery, Publisher, Record, Start};
use serde_json::json;
use tokio::time::timeout;

use crate::{
    admin,
    bulk::counter,
    full::{FOREIGN, fill_with_foreign_file},
    image::Image,
    site::until,
    support::{STREAM, number_of, numbered, process, within},
};

const KEYS: u64 = 120;
const VALUE_BYTES: usize = 100_000;
const FAILURES: &str = "felix_compaction_failures_total";

/// The number of each key's latest update.
type Table = BTreeMap<u64, u64>;

/// Sends a record, and shortens the foreign file only as far as that needs.
async fn send(publisher: &Publisher, record: Record<'_>, foreign: Option<&File>) {
    let mut receipt = within(publisher.send(record)).await.unwrap();
    within(async {
        loop {
            if let Ok(stored) = timeout(Duration::from_millis(200), &mut receipt).await {
                return stored.unwrap();
            }
            if let Some(file) = foreign {
                file.set_len(file.metadata().unwrap().len() - (512 << 10))
                    .unwrap();
                file.sync_all().unwrap();
            }
        }
    })
    .await;
}

async fn read_table(client: &Client) -> Table {
    let late_joiner = client.subscribe(STREAM).start(Start::Earliest).until_end();
    let (mut subscription, mut table) = (within(late_joiner.open()).await.unwrap(), Table::new());
    while let Some(delivery) = within(subscription.next()).await.unwrap() {
        let Delivery::Record(record) = delivery else {
            panic!("a late joiner gets a gap")
        };
        let key = number_of(record.key.as_ref().unwrap());
        table.remove(&key);
        table.extend((!record.deletes).then(|| (key, number_of(&record.value))));
    }
    table
}

#[tokio::test]
async fn a_full_volume_loses_no_key_and_is_freed_by_deletions() {
    let image = Image::new(128 << 20);
    let broker = process::start(&image.data_dir(), None).await;
    let spec = json!({"ringBytes": 1 << 20, "retention": {"bytes": 1 << 20}, "compaction": {}});
    admin::put(&broker, STREAM, spec).await;
    let client = broker.client().await;
    let (publisher, mut table) = (
        within(client.publisher(STREAM).open()).await.unwrap(),
        Table::new(),
    );
    let mut foreign = None;
    for number in 0.. {
        if counter(&broker, FAILURES).await > 0 {
            break;
        }
        assert!(number < 10 * KEYS, "every round has had space");
        if number == 2 * KEYS {
            fill_with_foreign_file(&image);
            foreign = File::options().write(true).open(image.top().join(FOREIGN)).ok();
        }
        let record = Record::new(numbered(number, VALUE_BYTES)).key(numbered(number % KEYS, 8));
        send(&publisher, record, foreign.as_ref()).await;
        table.insert(number % KEYS, number);
    }
    assert_eq!(read_table(&client).await, table);

    for key in table.split_off(&1).into_keys() {
        send(&publisher, Record::deletion(numbered(key, 8)), foreign.as_ref()).await;
    }
    // The estimate of the next snapshot is larger than the last one. Only measuring it shows that it fits.
    let log_bytes = async || {
        admin::shards_after(&broker, STREAM, "opening").await[0]["bytes"]
            .as_u64()
            .unwrap()
    };
    until(log_bytes, |bytes| *bytes < KEYS * VALUE_BYTES as u64 / 2).await;
    assert_eq!(read_table(&client).await, table);
}
