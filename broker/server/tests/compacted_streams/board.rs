//! A publisher of updates and deletions that knows the table which its readers have to end with.

use std::{collections::BTreeMap, path::Path};

use felix_client::{Client, Delivery, Gap, Received, Record, Start, SubscribeBuilder, Subscription};
use serde_json::{Value, json};

use crate::support::{STREAM, logs::first_offset, number_of, numbered, within};

pub(crate) const KEYS: u64 = 2000;
pub(crate) const VALUE_BYTES: usize = 400;

/// The number of each key's latest update.
pub(crate) type Table = BTreeMap<Vec<u8>, u64>;

/// A stream that keeps next to no history.
pub(crate) fn spec(class: &str, compaction: &Value) -> Value {
    let retention = json!({"bytes": 1 << 20});
    json!({"class": class, "ringBytes": 1 << 20, "retention": retention, "compaction": compaction})
}

pub(crate) fn apply(table: &mut Table, record: &Received) {
    let key = record.key.as_ref().unwrap().to_vec();
    table.remove(&key);
    table.extend((!record.deletes).then(|| (key, number_of(&record.value))));
}

#[derive(Default)]
pub(crate) struct Board {
    pub(crate) table: Table,
    updates: u64,
}

impl Board {
    /// The first updates write each key once. Later ones leave a tenth of the keys alone, and some delete theirs.
    pub(crate) async fn update(&mut self, client: &Client, updates: u64) {
        let publisher = within(client.publisher(STREAM).open()).await.unwrap();
        for number in self.updates..self.updates + updates {
            let any = (number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) % (KEYS * 9 / 10);
            let key = format!("key-{}", if number < KEYS { number } else { any }).into_bytes();
            let record = if number >= KEYS && number % 17 == 0 {
                self.table.remove(&key);
                Record::deletion(key)
            } else {
                self.table.insert(key.clone(), number);
                Record::new(numbered(number, VALUE_BYTES)).key(key)
            };
            drop(within(publisher.send(record)).await.unwrap());
        }
        self.updates += updates;
        within(publisher.close()).await.unwrap();
    }

    /// Publishes until retention has removed the first segment that a volume has now.
    pub(crate) async fn update_until_removal(&mut self, client: &Client, volume: &Path) {
        self.update(client, KEYS).await;
        let first = first_offset(volume);
        self.update(client, 3 * KEYS).await;
        within(async {
            while first_offset(volume) == first {
                self.update(client, 20).await;
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            }
        })
        .await;
    }
}

pub(crate) fn late_joiner(client: &Client) -> SubscribeBuilder {
    client.subscribe(STREAM).start(Start::Earliest).until_end()
}

#[derive(Default)]
pub(crate) struct Reading {
    pub(crate) table: Table,
    pub(crate) records: u64,
    pub(crate) gaps: Vec<Gap>,
}

impl Reading {
    /// What a subscription with `until_end` delivers.
    pub(crate) async fn of(subscribe: SubscribeBuilder) -> Self {
        let mut reading = Self::default();
        reading
            .read(&mut within(subscribe.open()).await.unwrap(), u64::MAX)
            .await;
        reading
    }

    pub(crate) async fn read(&mut self, subscription: &mut Subscription, at_most: u64) {
        for _ in 0..at_most {
            match within(subscription.next()).await.unwrap() {
                Some(Delivery::Record(record)) => {
                    apply(&mut self.table, &record);
                    self.records += 1;
                }
                Some(Delivery::Gap(gap)) => self.gaps.push(gap),
                None => return,
            }
        }
    }

    pub(crate) fn assert_has(&self, table: &Table) {
        assert_eq!(self.gaps, []);
        assert!(
            self.table == *table,
            "{} keys in place of {}",
            self.table.len(),
            table.len()
        );
    }
}
