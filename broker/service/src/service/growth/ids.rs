//! Gives each added shard that this broker leads the ids of its parent. The shard's log says how far that has come, so the next leader
//! goes on from there, and a restored shard begins again.

use std::time::Duration;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use felix_core::IdCursor;
use felix_wire::{ErrorCode, Offset, ShardId};
use futures::StreamExt as _;
use tokio::time;

use super::{FIRST_PAUSE, LONGEST_PAUSE};
use crate::{
    base::request_error::RequestError,
    cluster::shard_leader::ShardLeader,
    context::BrokerContext,
    peers::requests::IdPageQuery,
    shards::{lookup::find_shard, streams::Stream},
};

/// Maximum number of shards that hold a page at a time.
const MAX_PARALLEL: usize = 16;
/// A shard that waits for its parent or its log lets the others go on after this time.
const TURN: Duration = Duration::from_secs(3);

/// Never returns. It has to poll, because an election does not change the catalogue.
pub(super) async fn run(context: &BrokerContext) {
    let mut newest = context.catalogue.watch();
    let mut pause = FIRST_PAUSE;
    loop {
        let catalogue = newest.borrow_and_update().clone();
        let mut heirs = Vec::new();
        for (name, entry) in catalogue.streams() {
            let shards = (0..entry.spec.shards.into()).filter(|shard| entry.inherits_ids(*shard));
            heirs.extend(shards.map(|shard| (context.catalogue.streams().get(name), ShardId(shard))));
        }
        let has_heirs = !heirs.is_empty();
        let turns = futures::stream::iter(heirs).for_each_concurrent(MAX_PARALLEL, |(stream, shard)| async move {
            if let Some(stream) = stream
                && let Ok(Err(error)) = time::timeout(TURN, inherit(context, &stream, shard)).await
                && error.refusal.code != ErrorCode::NotLeader
            {
                let message = format_args!(
                    "shard {shard} of stream {} takes no records until it has stored its parent's ids: {}",
                    stream.name(),
                    error.message
                );
                context.warnings.warn("inherited ids", message);
            }
        });
        turns.await;
        tokio::select! {
            Ok(()) = newest.changed() => pause = FIRST_PAUSE,
            () = time::sleep(pause), if has_heirs => pause = LONGEST_PAUSE.min(2 * pause),
            else => return std::future::pending().await,
        }
    }
}

/// Appends the missing pages, as far as the parent gives them.
async fn inherit(context: &BrokerContext, stream: &Stream, id: ShardId) -> Result<(), RequestError> {
    let Some(shard) = stream.location(id).and_then(|location| location.shard) else {
        return Ok(());
    };
    while let Some(from) = shard.next_id_page()?
        && let Some(parent) = stream.growths().all().parent(id)
    {
        let query = IdPageQuery {
            stream: stream.name().to_string(),
            incarnation: stream.incarnation().to_string(),
            child: id.0,
            from: (from.shard, from.offset.0),
        };
        let page = if let Some(cluster) = context.cluster.as_deref()
            && let Some((_, page)) = ShardLeader::request(cluster, stream, parent.shard, &query).await?
        {
            page
        } else {
            read_page(context, &query)?
        };
        let Some(page) = page.and_then(|page| BASE64_STANDARD.decode(page).ok()) else {
            break;
        };
        shard.append_id_page(&page, context.clock.now()).await?;
        tokio::task::yield_now().await;
    }
    Ok(())
}

/// The response to [`IdPageQuery`].
pub(crate) fn read_page(
    context: &BrokerContext,
    query: &IdPageQuery,
) -> Result<Option<String>, RequestError> {
    let catalogue = context.catalogue.current();
    let streams = context.catalogue.streams();
    if let Some(stream) = streams.get_incarnation(&query.stream, &query.incarnation)
        && let Some(entry) = catalogue.streams().get(&query.stream)
        && let Some(growth) = entry.growth_of(query.child)
        && let Some(parent) = stream.growths().all().parent(ShardId(query.child))
        && let Some(cut) = parent.cut
    {
        let handle = find_shard(&stream, parent.shard)?;
        // A deposed leader may lack ids below the cut, and then cannot sync a fence.
        let is_fenced = handle.try_fence(growth.to.into(), context.clock.now())?.is_some();
        let lacks_ids = entry.inherits_ids(parent.shard.0) && handle.next_id_page()?.is_some();
        if is_fenced && !lacks_ids {
            let (shard, offset) = query.from;
            let from = IdCursor {
                shard,
                offset: Offset(offset),
            };
            return Ok(Some(BASE64_STANDARD.encode(handle.id_page(from, cut)?)));
        }
    }
    Ok(None)
}
