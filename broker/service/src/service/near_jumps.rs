//! Finds the records next to offset jumps, so that lags can leave out the control batches on both sides of a jump.
//!
//! A Kafka consumer commits the offset after its last record, so it would never pass them.

use std::time::Duration;

use felix_wire::Offset;
use tokio::time::timeout;

use super::reader::ShardReader;
use crate::{base::request_error::RequestError, context::BrokerContext};

/// Half of what the coordinator waits for a peer. The next search goes on with the remaining shards, whose lags are higher until then.
const SEARCH_TIMEOUT: Duration = Duration::from_millis(500);

/// Searches this broker's shards of one stream, or of all. It reads a log only once for each jump.
pub async fn search(context: &BrokerContext, stream: Option<&str>) {
    let live = context.catalogue.streams();
    let mut streams = stream.map_or_else(|| live.all(), |name| Vec::from_iter(live.get(name)));
    // An internal stream has no records, so a search would pass all of its log.
    streams.retain(|stream| !stream.name().is_internal());
    let searching = async {
        for stream in streams {
            for reader in ShardReader::all_of(&stream) {
                // After a failure the next search tries again.
                search_shard(context, &reader).await.ok();
            }
        }
    };
    timeout(SEARCH_TIMEOUT, Box::pin(searching)).await.ok();
}

async fn search_shard(context: &BrokerContext, reader: &ShardReader) -> Result<(), RequestError> {
    let shard = &reader.shard;
    let jumps = shard.jumps();
    if jumps.ranges().is_empty() {
        return Ok(());
    }
    shard.check_log()?;
    let is_edge = |offset: Offset| {
        jumps
            .ranges()
            .iter()
            .any(|jump| [jump.start, jump.end].contains(&offset))
    };
    let is_due = |offset: Offset| is_edge(offset) && !shard.records_near_jumps().contains_key(&offset);
    shard.records_near_jumps().retain(|edge, _| is_edge(*edge));
    let (mut parts, last) = jumps.split(reader.offsets()?);
    if !last.is_empty() {
        parts.push(last);
    }
    for part in parts {
        if is_due(part.end) {
            let end = reader.search_end_of_records(context, part.clone(), 1).await?;
            shard.records_near_jumps().insert(part.end, end);
        }
        if is_due(part.start) {
            let first = reader.next_records(context, part.clone()).await?;
            let start = first.map_or(part.end, |records| records.start);
            shard.records_near_jumps().insert(part.start, start);
        }
    }
    Ok(())
}
