//! Fetch: reads the partitions in turn, and waits until there are enough records or the time is up. No cursor outlives the request.

mod caught_up;
mod order;
mod overtaken;
mod reading;

use std::{future::poll_fn, pin::pin, sync::atomic::AtomicBool, task::Poll, time::Duration};

use felix_broker_service::access::Action;
use felix_kafka_protocol::{
    ApiKey, ErrorCode,
    messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic, Fetched},
};
use felix_wire::{Incarnation, ShardId};
use parking_lot::Mutex;
use tokio::{time, time::Instant};

use super::client::Client;
use crate::{partition::Partition, topic_ids};
use reading::{Reading, Room};

pub(super) use caught_up::CaughtUpPartitions;
pub(super) use overtaken::OvertakenPartitions;

/// The longest wait for records, whatever the client asks for.
const MAX_WAIT: Duration = Duration::from_secs(30);
/// The same while other requests wait for memory. It is the default of Kafka's clients.
const MAX_CROWDED_WAIT: Duration = Duration::from_millis(500);
/// Timeout for one round over the partitions, which may wait for the disk and for memory.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// The highest `min_bytes`. What a request has gathered stays in memory while it waits for more.
const MAX_MIN_BYTES: usize = 64 << 10;
/// Maximum bytes of records in a response, unless its first batch is larger. Throughput gains nothing from more.
const MAX_RESPONSE_BYTES: u64 = 4 << 20;

/// See [`Partition::key`].
type Key = (Incarnation, ShardId);

/// What the last requests of a connection have shown about the next one.
#[derive(Default)]
pub(super) struct FetchHints {
    /// The partition to read first; see [`order`].
    due: Mutex<Option<Key>>,
    /// A payload had a codec that the client must not get. The log cannot tell Kafka's codecs apart.
    has_met_other_codec: AtomicBool,
}

/// A partition that was found, with what the request asks of it.
type Found = (FetchPartition, Result<Partition, ErrorCode>);

pub(super) async fn fetch(client: &Client, request: FetchRequest) -> FetchResponse {
    if request.session_id != 0 {
        return FetchResponse {
            error: ErrorCode::FetchSessionIdNotFound,
            topics: Vec::new(),
        };
    }
    let wait = Duration::from_millis(request.max_wait_ms.try_into().unwrap_or(0));
    let longest = if client.context.reserves.others.is_full() {
        MAX_CROWDED_WAIT
    } else {
        MAX_WAIT
    };
    let deadline = Instant::now() + wait.min(longest);
    let most = MAX_RESPONSE_BYTES.min(client.broker.budget().max_fetch_bytes()) as usize;
    let max_bytes = usize::try_from(request.max_bytes).unwrap_or(0).min(most);
    let min_bytes = usize::try_from(request.min_bytes).unwrap_or(0).min(MAX_MIN_BYTES);

    let found = find_all(client, request.topics, deadline).await;
    let partitions = found.iter().flat_map(|topic| &topic.partitions);
    let mut readings: Vec<_> = partitions
        .map(|(asked, partition)| {
            let partition = partition.as_ref().map_err(|error| *error);
            Reading::new(client, *asked, request.takes_zstd, request.isolation, partition)
        })
        .collect();
    let due = *client.fetch_hints.due.lock();
    let keys = Vec::from_iter(readings.iter().map(Reading::key));
    let indices = order::indices(&keys, due, rand::random());
    gather(client, &mut readings, &indices, min_bytes, max_bytes, deadline).await;
    let next_due = order::next_due(indices.iter().map(|index| readings[*index].outcome()), due);
    *client.fetch_hints.due.lock() = next_due;

    let mut fetched = readings
        .into_iter()
        .map(Reading::finish)
        .inspect(|fetched: &Fetched| {
            if fetched.error != ErrorCode::None {
                client.context.count_error(ApiKey::Fetch, fetched.error);
            }
        });
    let topics = found.iter().map(|topic| FetchTopic {
        name: topic.name.clone(),
        id: topic.id,
        partitions: fetched.by_ref().take(topic.partitions.len()).collect(),
    });
    FetchResponse {
        error: ErrorCode::None,
        topics: topics.collect(),
    }
}

async fn find_all(
    client: &Client,
    topics: Vec<FetchTopic<FetchPartition>>,
    deadline: Instant,
) -> Vec<FetchTopic<Found>> {
    let mut found = Vec::with_capacity(topics.len());
    for FetchTopic {
        name,
        id,
        partitions: asked,
    } in topics
    {
        let named = id.map(|id| topic_ids::name_to_fetch(client, id));
        let topic = named.as_ref().map_or(Some(name.as_str()), Option::as_deref);
        let mut partitions = Vec::with_capacity(asked.len());
        for asked in asked {
            let partition = match topic {
                Some(topic) => {
                    let partition = client.partition(topic, asked.index, Action::Read, deadline).await;
                    partition.map_err(|refusal| match id {
                        Some(id) => topic_ids::hide_from_stranger(client, topic, id, refusal.code),
                        None => refusal.code,
                    })
                }
                None => Err(ErrorCode::UnknownTopicId),
            };
            partitions.push((asked, partition));
        }
        found.push(FetchTopic { name, id, partitions });
    }
    found
}

/// Reads the partitions in the order of `indices`.
async fn gather(
    client: &Client,
    readings: &mut [Reading<'_>],
    indices: &[usize],
    min_bytes: usize,
    max_bytes: usize,
    deadline: Instant,
) {
    // Others may begin to wait for the memory of this request long after it came.
    let mut crowded = pin!(async {
        time::sleep(MAX_CROWDED_WAIT).await;
        while !client.context.reserves.others.is_full() {
            time::sleep(MAX_CROWDED_WAIT).await;
        }
    });
    loop {
        // Made before the round, so that no wake-up between reading and waiting is missed.
        let mut changes: Vec<_> = readings
            .iter()
            .filter_map(Reading::changed)
            .map(Box::pin)
            .collect();
        let round = async {
            let mut bytes = readings.iter().map(Reading::bytes).sum::<usize>();
            let mut has_reserved = false;
            for &index in indices {
                let reading = &mut readings[index];
                let before = reading.bytes();
                let most = client.broker.disk_reads().limit_while_short();
                let max_bytes = most.map_or(max_bytes, |most| max_bytes.min(most as usize));
                let room = if has_reserved {
                    Room::NONE
                } else {
                    Room {
                        bytes: max_bytes.saturating_sub(bytes),
                        is_first: bytes == 0,
                    }
                };
                reading.read(room).await;
                has_reserved |= reading.has_reserved();
                bytes = bytes - before + reading.bytes();
            }
            bytes
        };
        let bytes = time::timeout(READ_TIMEOUT, round).await.unwrap_or(usize::MAX);
        if bytes >= min_bytes || readings.iter().any(Reading::is_done) {
            return;
        }
        let changed = poll_fn(|cx| {
            let has_changed = changes
                .iter_mut()
                .any(|change| change.as_mut().poll(cx).is_ready());
            if has_changed {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        });
        if Instant::now() >= deadline {
            return;
        }
        tokio::select! {
            () = changed => {}
            () = time::sleep_until(deadline) => return,
            () = &mut crowded => return,
        }
    }
}
