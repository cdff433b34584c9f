//! Serves a get: the latest record of one key, and the version up to which that is known.

use std::{sync::Arc, time::Duration};

use felix_core::{FoundRecord, Shard};
use felix_log::Reader;
use felix_wire::{ErrorCode, Get, GetResponse, Nanos, Offset, Version};
use tokio::time;

use crate::{
    base::{pool::Permit, request_error::RequestError},
    context::BrokerContext,
    service::local_shard::{LocalShard, check_lease},
    shards::{memory_account::HeldByWrite, shard::ShardHandle, streams::Stream},
    subscriptions::latest_record::{KeyReader, undecided},
};

/// After this time a get is refused with the reason, and its client asks again. Clients leave a leader that is silent for 2 s.
const TIMEOUT: Duration = Duration::from_millis(1500);
/// The permit of a get's QUIC stream covers a record of this many bytes.
const SMALL_RECORD_BYTES: usize = 4 << 10;

/// The response to a get. A large record counts in the memory budget until this is dropped.
pub struct KeyLookup<'a> {
    /// The frame that precedes the record.
    pub response: GetResponse,
    /// The latest committed record of the key, if the shard has one.
    pub record: Option<FoundRecord>,
    context: &'a BrokerContext,
    held: Option<(Permit, HeldByWrite<'a>)>,
}

impl<'a> KeyLookup<'a> {
    /// Searches the shard. The caller has checked the client's right to subscribe.
    pub async fn run(
        context: &'a BrokerContext,
        stream: &Stream,
        LocalShard(shard): &LocalShard,
        request: &Get,
    ) -> Result<Self, RequestError> {
        check_layout(stream, shard, request)?;
        check_lease(context, shard)?;
        let mut reader = KeyReader::new(context, shard, &request.key, &context.key_searches.turn_of_gets);
        let searching = async {
            close_if_left(context, stream, shard, request).await?;
            let mut lookup = Self::search(context, shard, request, &mut reader).await?;
            if lookup.response.lacks_oldest && request.asks_all_shards {
                lookup.response.removed_until = Box::pin(removed_until(context, shard)).await;
            }
            Ok::<_, RequestError>(lookup)
        };
        let lookup = time::timeout(TIMEOUT, searching).await;
        let lookup = lookup.map_err(|_| timed_out(reader.awaited))??;
        context.metrics.gets.inc();
        Ok(lookup)
    }

    async fn search(
        context: &'a BrokerContext,
        shard: &ShardHandle,
        request: &Get,
        reader: &mut KeyReader<'_>,
    ) -> Result<Self, RequestError> {
        let unsent = &context.key_searches.unsent;
        let mut permit = None;
        let mut permitted_bytes = SMALL_RECORD_BYTES;
        loop {
            let latest = reader.find(Offset::ZERO).await?;
            let bytes = latest.record.as_ref().map_or(0, |record| record.batch.len());
            if bytes > permitted_bytes {
                drop(permit);
                permit = unsent.try_acquire_many(bytes.min(unsent.limit()));
                if permit.is_none() {
                    // Nothing counts the record yet, so it must not be kept during the wait.
                    drop(latest);
                    permit = Some(unsent.acquire(bytes).await);
                    permitted_bytes = bytes;
                    continue;
                }
            }
            let response = GetResponse {
                version: Version {
                    incarnation: shard.incarnation,
                    shard: request.shard,
                    offset: latest.end,
                },
                has_record: latest.record.is_some(),
                is_after_gap: latest.is_after_gap,
                lacks_oldest: latest.lacks_oldest,
                removed_until: Nanos(0),
                is_compacted: latest.is_compacted,
                owner: context.as_owner(),
            };
            return Ok(Self {
                response,
                record: latest.record,
                context,
                held: permit.map(|permit| (permit, context.memory.hold(bytes as u64))),
            });
        }
    }

    /// Whether others wait for the memory of its record.
    pub fn is_needed(&self) -> bool {
        let is_short = self.context.key_searches.unsent.is_short();
        self.held
            .as_ref()
            .is_some_and(|(_, held)| is_short || held.is_needed())
    }
}

/// In a former shard, the fence keeps publishers from adding the key once the client has a version of its new shard.
async fn close_if_left(
    context: &BrokerContext,
    stream: &Stream,
    shard: &ShardHandle,
    request: &Get,
) -> Result<(), RequestError> {
    let has_grown = shard.disk_log().is_some() && stream.growths().last_count() == Some(request.shards);
    if has_grown && request.has_moved {
        shard.fence(request.shards, context.clock.now()).await?;
    }
    Ok(())
}

/// A time after which none of the shard's removed records was appended.
async fn removed_until(context: &BrokerContext, shard: &ShardHandle) -> Nanos {
    let Some(log) = shard.disk_log() else {
        return shard
            .oldest_time_in_ring()
            .unwrap_or_else(|| shard.read_core(Shard::last_append_time));
    };
    let deleted = shard.deleted();
    let first = log.first_offset().max(deleted.below);
    // A deletion that has ended in a gap does not know its time.
    if first == deleted.below && deleted.last_time < Nanos(u64::MAX) {
        return deleted.last_time;
    }
    let mut reader = Reader::new(Arc::clone(log));
    let oldest = context
        .disk_reads
        .run_blocking(move || reader.first_time_from(first));
    // An empty log has no oldest batch.
    let oldest = oldest.await.ok().flatten();
    let until = oldest.unwrap_or_else(|| shard.read_core(Shard::last_append_time));
    let retention = log.retention();
    if retention.bytes.is_some() {
        return until;
    }
    // In a quiet shard, the oldest batch is far younger than what the age has removed.
    let age = u64::try_from(retention.age.as_nanos()).unwrap_or(u64::MAX);
    // A former retention or a deletion may have removed younger records.
    let removed_otherwise = log.retention_changed_at().max(deleted.last_time);
    match context.clock.now().0.checked_sub(age) {
        Some(expired) => until.min(Nanos(expired).max(removed_otherwise)),
        None => until,
    }
}

/// Fails if the client may have chosen the wrong shard for its key.
fn check_layout(stream: &Stream, shard: &ShardHandle, request: &Get) -> Result<(), RequestError> {
    let name = stream.name();
    if request.incarnation != stream.incarnation() {
        let message = format!("stream {name} has a new incarnation; ask for its metadata again");
        return Err(RequestError::new(ErrorCode::StreamEnded, message));
    }
    if request.shards > stream.shard_count() {
        let message = format!("the broker does not know yet that stream {name} has grown; try again");
        return Err(RequestError::new(ErrorCode::NotLeader, message));
    }
    // The log may know of a growth before this broker's catalogue does.
    if request.shards < stream.shard_count() || shard.read_core(|core| core.is_fenced(request.shards)) {
        let message = format!("stream {name} has grown; ask for its metadata again");
        let mut refused = RequestError::new(ErrorCode::ShardsGrown, message);
        refused.refusal.detail = stream.shard_count().into();
        return Err(refused);
    }
    if stream.has_kafka_partitioner() && !request.asks_all_shards {
        let message = format!(
            "stream {name} has `partitioner: kafka`, so a key may be in any shard, and this client asks only one; upgrade it to 0.8.0"
        );
        return Err(RequestError::new(ErrorCode::UnsupportedVersion, message));
    }
    Ok(())
}

fn timed_out(awaited: Option<Offset>) -> RequestError {
    match awaited {
        Some(offset) => undecided(offset),
        None => RequestError::new(
            ErrorCode::Overloaded,
            "the search for the key has not ended yet, because the shard is large or many gets wait for the disk; try again, or use a table",
        ),
    }
}
