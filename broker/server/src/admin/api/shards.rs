//! `GET /api/v1/streams/{name}/shards`: the state, the offsets and the placement of each shard, collected from all brokers.

use std::{collections::BTreeMap, io, ops::Range, sync::Arc};

use axum::{
    Json,
    extract::{Path, State},
};
use felix_admin::{OffsetRange, Placement, Shard, ShardList};
use felix_log::{Read, Reader, is_offset_jump};
use felix_wire::{Batch, Nanos, Offset};

use super::{Api, error::ApiError, peers::request_all_peers};
use crate::{
    admin::context::AdminContext,
    peers::protocol::AdminRequest,
    shards::{shard::ShardHandle, streams::Stream},
};

/// The search for a shard's first record makes at most this many reads of this size. Most shards have one in the first read.
const MAX_SEARCH_READS: usize = 32;
const SEARCH_READ_BYTES: usize = 16 << 10;

/// One for each shard. `None` without peers, or if the stream was deleted meanwhile.
fn placements(broker: &AdminContext, stream: &Stream) -> Option<Vec<Placement>> {
    let (cluster, catalogue) = (broker.cluster.as_ref()?, broker.catalogue.current());
    let entry = catalogue.streams().get(stream.name().as_str())?;
    let contact = |key| catalogue.members().get(&key).map(|member| &member.contact);
    let id = |key| contact(key).map(|contact| contact.id.clone());
    let placements = entry
        .shards
        .iter()
        .zip(cluster.leaders_of(entry))
        .map(|(shard, leader)| Placement {
            leader: leader.and_then(id),
            leader_name: leader.and_then(contact).map(|contact| contact.name.clone()),
            preferred_leader: shard.replicas.as_ref().and_then(|_| id(shard.broker)),
            replicas: shard.holders().filter_map(id).collect(),
            moving: shard.is_moving(),
            incarnation: stream.incarnation_of(shard.incarnation_version).to_string(),
        });
    Some(placements.collect())
}

/// Lists all shards. One is `waiting` if no broker reports it.
pub(super) async fn list(
    State(api): State<Api>,
    Path(name): Path<String>,
) -> Result<Json<ShardList>, ApiError> {
    let (broker, stream) = (&api.broker, &api.live_stream(&name)?);
    let mut parts: Vec<ShardList> =
        request_all_peers(broker, AdminRequest::Shards(stream.name().to_string())).await;
    parts.push(local(broker, stream).await);
    let mut reported: BTreeMap<_, _> = parts
        .into_iter()
        .flat_map(|part| part.shards)
        .map(|view| (view.shard, view))
        .collect();
    let mut placements = placements(broker, stream).into_iter().flatten();
    let shards = (0..stream.shard_count()).map(|number| {
        let shard = number as usize;
        let waiting = || Shard {
            shard,
            state: "waiting".to_owned(),
            ..Shard::default()
        };
        Shard {
            placement: placements.next(),
            ..reported.remove(&shard).unwrap_or_else(waiting)
        }
    });
    Ok(Json(ShardList {
        shards: shards.collect(),
    }))
}

/// The shards of this broker.
pub(super) async fn local(broker: &AdminContext, stream: &Stream) -> ShardList {
    let mut shards = Vec::new();
    for (number, shard) in stream.shards() {
        let oldest = oldest_time(broker, &shard)
            .await
            .and_then(|time| jiff::Timestamp::from_nanosecond(time.0.into()).ok());
        let status = shard.status();
        let only_control_batches = has_only_control_batches(broker, &shard, status.offsets.clone()).await;
        shards.push(Shard {
            shard: number,
            state: status.state.name().to_owned(),
            placement: None,
            failure: status.failure.or(status.stall_reason),
            first_offset: status.offsets.start.0,
            next_offset: status.offsets.end.0,
            bytes: status.bytes,
            oldest_record: oldest.map(|time| time.to_string()),
            damaged: describe_ranges(&status.damaged),
            jumps: describe_ranges(shard.jumps().ranges()),
            only_control_batches,
        });
    }
    ShardList { shards }
}

fn describe_ranges(ranges: &[Range<Offset>]) -> Vec<OffsetRange> {
    let describe = |range: &Range<Offset>| OffsetRange {
        from: range.start.0,
        to: range.end.0,
    };
    ranges.iter().map(describe).collect()
}

/// The append time of the oldest record. `None` if there is none, or if the disk fails: that is when the rest of the response is needed
/// most.
async fn oldest_time(broker: &AdminContext, shard: &ShardHandle) -> Option<Nanos> {
    let Some(log) = shard.disk_log() else {
        return shard.oldest_time_in_ring();
    };
    let mut reader = Reader::new(Arc::clone(log));
    broker
        .disk_reads
        .search(move || reader.oldest_time())
        .await
        .ok()?
}

/// Whether these offsets of the shard are known to have no record. Elections, groups and named subscriptions take offsets too.
async fn has_only_control_batches(
    broker: &AdminContext,
    shard: &ShardHandle,
    offsets: Range<Offset>,
) -> bool {
    let Some(log) = shard.disk_log() else {
        return false;
    };
    // A compacted shard begins before its log, and has the records in between in its snapshot.
    if offsets.is_empty() || offsets.start < log.first_offset() {
        return false;
    }
    let mut reader = Reader::new(Arc::clone(log));
    let search = broker
        .disk_reads
        .search(move || reads_only_control_batches(&mut reader, offsets));
    search.await.unwrap_or(false)
}

fn reads_only_control_batches(reader: &mut Reader, offsets: Range<Offset>) -> io::Result<bool> {
    let mut next = offsets.start;
    for _ in 0..MAX_SEARCH_READS {
        next = match reader.read(next, SEARCH_READ_BYTES)? {
            Read::Batches(batches) if batches.iter().all(Batch::is_control) => {
                batches.last().map_or(next, Batch::next_offset)
            }
            Read::Gap(gap) => match gap.to {
                Some(to) if is_offset_jump(gap.from, to) => to,
                Some(_) | None => return Ok(false),
            },
            Read::Batches(_) => return Ok(false),
        };
        if next >= offsets.end {
            return Ok(true);
        }
    }
    Ok(false)
}
