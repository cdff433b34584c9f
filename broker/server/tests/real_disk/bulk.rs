//! A stream of large records with a small retention, so that faults also hit large commits, and the closing and erasing of shared files.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Mutex},
    time::Duration,
};

use felix_client::{Client, Delivery, PublishError, Publisher, Record, Start};
use felix_wire::GapReason;
use serde_json::{Value, json};
use tokio::{task::JoinHandle, time::sleep};

use crate::{
    files,
    image::Image,
    support::{metric, next, number_of, process::Process, within},
    test_cluster::until,
};

pub(crate) const BULK: &str = "bulk";
pub(crate) const DEAD_BYTES: &str = "felix_log_journal_bytes{state=\"dead\"}";

/// All unacknowledged records together are smaller than the retention, so it never removes the last acknowledged one.
const IN_FLIGHT: usize = 6;
const RETAINED_BYTES: u64 = 2 << 20;

/// What clients have observed of the stream.
#[derive(Default)]
pub(crate) struct Bulk {
    sent: u64,
    /// The number of the record at each offset.
    observed: Arc<Mutex<BTreeMap<u64, u64>>>,
}

/// Each block of a record differs from the same block of all others, so a block that is left from an older one shows.
fn value(number: u64) -> Vec<u8> {
    number
        .to_le_bytes()
        .repeat(20_000 + number as usize * 997 % 10_000)
}

fn observe(observed: &Mutex<BTreeMap<u64, u64>>, offset: u64, number: u64) {
    let before = *observed.lock().unwrap().entry(offset).or_insert(number);
    assert_eq!(before, number, "offset {offset} of {BULK} has two records");
}

pub(crate) async fn counter(broker: &Process, series: &str) -> u64 {
    metric(&broker.metrics_text().await, series).unwrap()
}

pub(crate) async fn until_series(broker: &Process, series: &str, holds: impl Fn(&u64) -> bool) {
    until(
        async || (series, counter(broker, series).await),
        |(_, value)| holds(value),
    )
    .await;
}

/// The series with the size of a stream's logs.
pub(crate) fn log_bytes(stream: &str) -> String {
    format!(r#"felix_log_bytes{{stream="{stream}"}}"#)
}

impl Bulk {
    pub(crate) fn spec(class: &str) -> Value {
        json!({"class": class, "ringBytes": 1 << 20, "retention": {"bytes": RETAINED_BYTES}})
    }

    /// Publishes records of some 200 KB in the background, until one fails.
    pub(crate) fn publish(
        &mut self,
        publisher: &Publisher,
        records: u64,
    ) -> JoinHandle<Result<(), PublishError>> {
        let publisher = publisher.clone();
        let observed = Arc::clone(&self.observed);
        let mut numbers = self.sent..self.sent + records;
        self.sent = numbers.end;
        tokio::spawn(async move {
            let mut acks = VecDeque::new();
            loop {
                for number in numbers.by_ref().take(IN_FLIGHT - acks.len()) {
                    acks.push_back((number, publisher.send(Record::new(value(number))).await?));
                }
                let Some((number, ack)) = acks.pop_front() else {
                    return Ok(());
                };
                observe(&observed, ack.await?.offset, number);
            }
        })
    }

    /// Waits for an ack of the records that [`Self::publish`] has just been given, so that the others are under way.
    pub(crate) async fn until_next_ack(&self) {
        let count = || self.observed.lock().unwrap().len();
        let before = count();
        within(async {
            while count() == before {
                sleep(Duration::from_millis(1)).await;
            }
        })
        .await;
    }

    /// Publishes more than the retention keeps, and until the broker on each of these disks has gone on to another shared file.
    pub(crate) async fn until_next_file(&mut self, publisher: &Publisher, disks: &[Image]) {
        let newest = |disk: &Image| files::shared(&disk.data_dir()).pop();
        within(async {
            self.publish(publisher, 2 * IN_FLIGHT as u64)
                .await
                .unwrap()
                .unwrap();
            let before = Vec::from_iter(disks.iter().map(newest));
            for (disk, before) in disks.iter().zip(before) {
                while newest(disk) <= before {
                    self.publish(publisher, IN_FLIGHT as u64).await.unwrap().unwrap();
                }
            }
        })
        .await;
    }

    /// Waits until retention has little left to free, so that a disk stays full once it is filled.
    pub(crate) async fn until_retention_has_run(broker: &Process) {
        until_series(broker, &log_bytes(BULK), |bytes| *bytes < 2 * RETAINED_BYTES).await;
    }

    /// Checks that the stream has all observed records from some offset on, and has lost the earlier ones only to its retention.
    pub(crate) async fn check(&self, client: &Client) {
        let observed = self.observed.lock().unwrap().clone();
        let Some((&last, _)) = observed.last_key_value() else {
            return;
        };
        let mut subscription = within(client.subscribe(BULK).start(Start::Earliest).open())
            .await
            .unwrap();
        // Unknown at the beginning and after a gap.
        let mut expected = None;
        loop {
            let record = match next(&mut subscription).await {
                Delivery::Record(record) => record,
                Delivery::Gap(gap) => {
                    assert_eq!(gap.reason, GapReason::NotKept, "{gap:?}");
                    expected = None;
                    continue;
                }
            };
            let offset = record.offset;
            let number = number_of(&record.value);
            assert!(
                record.value == value(number),
                "offset {offset} of {BULK} has other bytes than were sent"
            );
            assert!(
                offset <= expected.unwrap_or(last),
                "{BULK} goes on at {offset}; expected {expected:?}, and at most {last}"
            );
            observe(&self.observed, offset, number);
            if offset == last {
                return;
            }
            expected = observed.range(offset + 1..).next().map(|(offset, _)| *offset);
        }
    }
}
