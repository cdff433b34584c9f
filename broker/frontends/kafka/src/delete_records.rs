//! DeleteRecords: deletes the records of partitions below an offset.

use std::time::Duration;

use felix_admin::KAFKA_OWNER;
use felix_broker_service::{access::Action, streams::deletion};
use felix_catalogue::StreamEntry;
use felix_kafka_protocol::{
    ApiKey, ErrorCode, Refusal,
    messages::{
        Topic,
        delete_records::{DeleteRecordsRequest, DeleteRecordsResponse, HIGH_WATERMARK},
    },
};
use futures::future::join_all;
use tokio::{time, time::Instant};

use super::{
    client::{Client, stream_name},
    topics::{may_manage, report},
};

/// The bounds of a request's timeout. A deletion that has timed out may never be written, so it gets some time in any case.
const MIN_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_TIMEOUT: Duration = Duration::from_secs(60);
/// The deletions of this many partitions share their syncs.
const PARTITIONS_AT_ONCE: usize = 16;

pub(super) async fn delete_records(client: &Client, request: DeleteRecordsRequest) -> DeleteRecordsResponse {
    let timeout = Duration::from_millis(request.timeout_ms.try_into().unwrap_or(0));
    let deadline = Instant::now() + timeout.clamp(MIN_TIMEOUT, MAX_TIMEOUT);
    let mut topics = Vec::new();
    for Topic {
        name,
        partitions: offsets,
    } in request.topics
    {
        let mut partitions = Vec::new();
        for some in offsets.chunks(PARTITIONS_AT_ONCE) {
            let outcomes = join_all(some.iter().map(|asked| respond(client, &name, *asked, deadline)));
            partitions.extend(outcomes.await);
            tokio::task::consume_budget().await;
        }
        topics.push(Topic { name, partitions });
    }
    DeleteRecordsResponse(topics)
}

async fn respond(
    client: &Client,
    topic: &str,
    (index, offset): (i32, i64),
    deadline: Instant,
) -> (i32, Result<i64, ErrorCode>) {
    let deleted = time::timeout_at(deadline, delete(client, topic, index, offset, deadline)).await;
    let timed_out = |_| {
        Err(Refusal::new(
            ErrorCode::RequestTimedOut,
            "the deletion has timed out",
        ))
    };
    let outcome = deleted.unwrap_or_else(timed_out).map_err(|refusal| {
        // The response has no place for the message.
        report(client, ApiKey::DeleteRecords, topic, &refusal);
        refusal.code
    });
    (index, outcome)
}

/// Returns the low watermark.
async fn delete(
    client: &Client,
    topic: &str,
    index: i32,
    offset: i64,
    deadline: Instant,
) -> Result<i64, Refusal> {
    let context = &client.broker;
    may_manage(client, &stream_name(topic)?)?;
    let partition = client.partition(topic, index, Action::Metadata, deadline).await?;
    check_owner(client, topic)?;
    deletion::check(partition.reader.stream())
        .map_err(|message| Refusal::new(ErrorCode::PolicyViolation, message))?;
    let below = if offset == HIGH_WATERMARK {
        partition
            .reader
            .end_of_records(context, partition.reader.offsets()?)
            .await?
    } else {
        let below = partition.to_felix(offset);
        let below =
            below.ok_or_else(|| Refusal::new(ErrorCode::OffsetOutOfRange, "the offset is negative"))?;
        deletion::check_within(&partition.reader, below, partition.reader.offsets()?.end).await?;
        below
    };
    let who = client.session.owner();
    let agent = format!("kafka/{}", client.id);
    deletion::delete(context, &partition.reader, below, who.as_deref(), &agent).await?;
    // The first offset is lower if the offsets just before `below` have no record.
    Ok(partition.to_kafka(partition.reader.offsets()?.start.max(below)))
}

/// Refuses a stream that Kafka's clients have not created.
fn check_owner(client: &Client, topic: &str) -> Result<(), Refusal> {
    let is_foreign = |entry: &StreamEntry| entry.owner.as_deref() != Some(KAFKA_OWNER);
    let catalogue = client.broker.catalogue().current();
    if catalogue.streams().get(topic).is_some_and(is_foreign) {
        let message = "Kafka's clients have not created this stream; use `felix streams delete-records`";
        return Err(Refusal::new(ErrorCode::PolicyViolation, message));
    }
    Ok(())
}
