//! Streams that get their records in turn, so that those lie side by side in the shared files. A record names its stream and its offset
//! throughout, so a search finds any piece of it.

use std::path::Path;

use felix_client::{Client, Delivery, GapReason, Start};
use felix_wire::{ErrorCode, Frame, StreamName};
use memchr::memmem;
use serde_json::json;

use crate::{
    admin,
    support::{
        next,
        process::{self, Process},
        wire, within,
    },
};

/// Records of this size are settled when their shared file is closed.
pub(crate) const SMALL_BYTES: usize = 500;

/// A stream with one shard, and what was acknowledged in it.
#[derive(Clone)]
pub(crate) struct Stream {
    pub(crate) name: &'static str,
    record_bytes: usize,
    /// The offsets of the acknowledged records. They may jump after damage.
    pub(crate) offsets: Vec<u64>,
}

impl Stream {
    /// Creates a durable stream whose retention removes nothing.
    pub(crate) async fn create(broker: &Process, name: &'static str, record_bytes: usize) -> Self {
        admin::put(broker, name, json!({"ringBytes": 1 << 20})).await;
        Self {
            name,
            record_bytes,
            offsets: Vec::new(),
        }
    }

    /// The text that the record with this number repeats.
    pub(crate) fn label(&self, number: usize) -> String {
        format!("<{} {number}>", self.name)
    }

    fn value(&self, number: usize) -> Vec<u8> {
        let label = self.label(number);
        label.repeat(self.record_bytes / label.len()).into_bytes()
    }

    /// How many of the acknowledged records these contents of files have with all their bytes.
    pub(crate) fn count_intact(&self, contents: &[Vec<u8>]) -> usize {
        let is_intact = |number: &usize| {
            let (label, value) = (self.label(*number), self.value(*number));
            contents.iter().any(|bytes| {
                memmem::find(bytes, label.as_bytes()).is_some_and(|start| bytes[start..].starts_with(&value))
            })
        };
        (0..self.offsets.len()).filter(is_intact).count()
    }

    /// The size of the acknowledged values.
    pub(crate) fn bytes(&self) -> u64 {
        (self.offsets.len() * self.record_bytes) as u64
    }

    /// Checks that each acknowledged record is delivered as it was sent, or lies in a gap. Returns the numbers of those in gaps.
    pub(crate) async fn read(&self, client: &Client) -> Vec<usize> {
        let opening = client.subscribe(self.name).start(Start::Offset(0)).open();
        let mut subscription = within(opening).await.unwrap();
        let mut lost = Vec::new();
        let mut gap_offsets = 0..0;
        for (number, offset) in self.offsets.iter().copied().enumerate() {
            let delivered = loop {
                if gap_offsets.contains(&offset) {
                    break None;
                }
                match next(&mut subscription).await {
                    Delivery::Record(record) => break Some(record),
                    Delivery::Gap(gap) => {
                        assert_eq!(gap.reason, GapReason::Damaged, "{}: {gap}", self.name);
                        gap_offsets = gap.from..gap.to.unwrap();
                    }
                }
            };
            let Some(record) = delivered else {
                lost.push(number);
                continue;
            };
            let label = self.label(number);
            assert_eq!(record.offset, offset, "{label} is missing without a gap");
            assert!(
                record.value == self.value(number),
                "{label} has other bytes than were sent"
            );
        }
        lost
    }
}

/// Gives each stream one record in each round. Returns false as soon as the volume is full.
pub(crate) async fn publish(broker: &Process, streams: &mut [Stream], rounds: u64) -> bool {
    // The client library would keep a refusal to itself, and try again.
    let (_endpoint, connection, _send, _recv) = wire::greeted(broker).await;
    let producer = rand::random();
    let mut publishers = Vec::new();
    for stream in &*streams {
        let mut frame = wire::open_publish(producer);
        if let Frame::OpenPublish(open) = &mut frame {
            open.stream = StreamName::new(stream.name).unwrap();
        }
        publishers.push(wire::opened_by(&connection, frame).await);
    }
    for round in 0..rounds {
        for (stream, (send, _)) in streams.iter().zip(&mut publishers) {
            let batch = wire::batch(producer, round, &stream.value(stream.offsets.len()));
            within(send.write_all(&batch)).await.unwrap();
        }
        let mut is_full = false;
        for (stream, (_, recv)) in streams.iter_mut().zip(&mut publishers) {
            let response = wire::responses(recv, 1).await[0];
            if response == Err(ErrorCode::StorageFull) {
                is_full = true;
                continue;
            }
            let offset = response.unwrap();
            assert!(
                stream.offsets.last().is_none_or(|last| *last < offset),
                "offset {offset} of {} is used again",
                stream.name
            );
            stream.offsets.push(offset);
        }
        if is_full {
            return false;
        }
    }
    true
}

/// Starts a broker on the data directory of a former one, and waits until the logs of these streams are open.
pub(crate) async fn restart(data_dir: &Path, streams: &[Stream]) -> Process {
    let broker = process::start(data_dir, None).await;
    for stream in streams {
        admin::shards_after(&broker, stream.name, "opening").await;
    }
    broker
}
