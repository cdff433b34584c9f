//! ListOffsets: the first offset of a partition, its end, or the first record whose timestamp is the highest, or at or after a time.

use std::time::Duration;

use felix_broker_service::{access::Action, read::timestamp_search};
use felix_kafka_protocol::{
    ApiKey, ErrorCode, NANOS_PER_MILLI, Refusal,
    messages::{
        Topic,
        list_offsets::{
            EARLIEST, LATEST, ListOffsetsRequest, ListOffsetsResponse, ListedOffset, MAX_TIMESTAMP,
            OffsetQuery,
        },
        transactional::IsolationLevel,
    },
};
use felix_wire::{Nanos, Offset};
use tokio::{time, time::Instant};

use super::client::Client;

/// Timeout for all partitions of a request. It is shorter than the clients' own timeout.
const TIMEOUT: Duration = Duration::from_secs(20);
/// No timestamp, or no offset.
const NONE: i64 = -1;

pub(super) async fn list_offsets(client: &Client, request: ListOffsetsRequest) -> ListOffsetsResponse {
    let deadline = Instant::now() + TIMEOUT;
    let mut topics = Vec::new();
    for Topic {
        name,
        partitions: queries,
    } in request.topics
    {
        let mut partitions = Vec::new();
        for query in queries {
            let found =
                time::timeout_at(deadline, find(client, &name, query, request.isolation, deadline)).await;
            let found = found.map_or(Err(ErrorCode::RequestTimedOut), |found| {
                found.map_err(|refusal| refusal.code)
            });
            let error = found
                .err()
                .inspect(|error| client.context.count_error(ApiKey::ListOffsets, *error));
            let (offset, timestamp) = found.unwrap_or((NONE, NONE));
            partitions.push(ListedOffset {
                index: query.index,
                error: error.unwrap_or(ErrorCode::None),
                timestamp,
                offset,
            });
            tokio::task::consume_budget().await;
        }
        topics.push(Topic { name, partitions });
    }
    ListOffsetsResponse { topics }
}

/// An offset and its timestamp.
async fn find(
    client: &Client,
    topic: &str,
    query: OffsetQuery,
    isolation: IsolationLevel,
    deadline: Instant,
) -> Result<(i64, i64), Refusal> {
    let context = &client.broker;
    // As in Kafka, whoever may see a topic may see its offsets.
    let partition = client
        .partition(topic, query.index, Action::Metadata, deadline)
        .await?;
    let to_kafka = |(offset, timestamp): (Offset, Nanos)| {
        (
            partition.to_kafka(offset),
            (timestamp.0 / NANOS_PER_MILLI).cast_signed(),
        )
    };
    let mut offsets = partition.reader.offsets()?;
    if isolation == IsolationLevel::ReadCommitted {
        offsets.end = partition.reader.stable_end(&offsets);
    }
    match (query.timestamp, u64::try_from(query.timestamp)) {
        (EARLIEST, _) => {
            let earliest = partition.to_kafka(offsets.start);
            client.overtaken.note_earliest(partition.key(), earliest);
            Ok((earliest, NONE))
        }
        (LATEST, _) => Ok((
            partition.to_kafka(partition.reader.end_of_records(context, offsets).await?),
            NONE,
        )),
        (MAX_TIMESTAMP, _) => {
            let end = partition.reader.end_of_records(context, offsets).await?;
            let found = timestamp_search::find_highest(context, &partition.reader, end).await?;
            Ok(found.map_or((NONE, NONE), to_kafka))
        }
        (_, Ok(millis)) => {
            // No record can have a timestamp that overflows.
            let Some(wanted) = millis.checked_mul(NANOS_PER_MILLI) else {
                return Ok((NONE, NONE));
            };
            let found = timestamp_search::find(context, &partition.reader, Nanos(wanted)).await?;
            let found = found.filter(|(offset, _)| *offset < offsets.end);
            Ok(found.map_or((NONE, NONE), to_kafka))
        }
        (_, Err(_)) => Err(Refusal::new(
            ErrorCode::UnsupportedVersion,
            "the timestamp is negative",
        )),
    }
}
