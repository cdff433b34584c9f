//! Asks the brokers whether they are ready for a growth: each parent needs a leader, and the readers need room for the added shards.

use std::time::Duration;

use felix_catalogue::{Catalogue, ConnectionLimits, GrowthRefusal, ReaderLoad, StreamEntry};
use tokio::time;

use crate::{
    base::{
        memory::{CONNECTION_BYTES, MAX_QUIC_STREAMS},
        request_error::RequestError,
    },
    context::BrokerContext,
    peers::requests::{CheckLogs, CountReaders},
    service::{
        leaders::request_shards,
        peers::{PEER_TIMEOUT, Serve, find, request_all_peers},
    },
};

/// The pause before the leaders are asked again. A new stream or a leader transfer must not fail a growth.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Waits a moment until each shard of a stream has a leader whose log has not failed.
pub(super) async fn check_leaders(context: &BrokerContext, name: &str) -> Result<(), GrowthRefusal> {
    let mut awaited = 0;
    let all_respond = async {
        while ask_leaders(context, name, &mut awaited).await.is_none() {
            time::sleep(RETRY_PAUSE).await;
        }
    };
    let outcome = time::timeout(PEER_TIMEOUT, all_respond).await;
    outcome.map_err(|_| GrowthRefusal::NoLeader(awaited))
}

/// If this fails or is dropped, `awaited` is the shard that is the reason.
async fn ask_leaders(context: &BrokerContext, name: &str, awaited: &mut u32) -> Option<()> {
    let stream = context.catalogue.streams().get(name)?;
    let request = CheckLogs(Some(name.to_owned()));
    for (leader, shards) in stream.shards_by_leader() {
        *awaited = shards.first()?.0;
        let mut unhealthy = request_shards(context, &stream, leader, &shards, &request)
            .await
            .ok()?;
        let logs = unhealthy.remove(name).unwrap_or_default();
        let failed = [logs.failed_shards, logs.unreadable_shards].concat();
        if let Some(shard) = shards.iter().find(|shard| failed.contains(&(shard.0 as usize))) {
            *awaited = shard.0;
            return None;
        }
    }
    Some(())
}

/// Checks that the present readers fit into the brokers on which the `grown` stream has its shards.
pub(super) async fn check_readers(
    context: &BrokerContext,
    catalogue: &Catalogue,
    name: &str,
    grown: &StreamEntry,
) -> Result<(), GrowthRefusal> {
    let request = CountReaders {
        stream: name.to_owned(),
        growth: grown.planned_growth(),
    };
    let mut loads = request_all_peers(context, &request).await;
    loads.extend(request.serve(context).await);
    // The refusal names the same broker, whichever is asked.
    loads.sort_by_key(|load| load.broker);
    let limits = ConnectionLimits {
        bytes: CONNECTION_BYTES as u64,
        shards: MAX_QUIC_STREAMS.into(),
    };
    catalogue.check_reader_room(grown, &loads, limits)
}

impl Serve<BrokerContext> for CountReaders {
    async fn serve(&self, context: &BrokerContext) -> Result<Self::Response, RequestError> {
        let stream = find(context, &self.stream)?;
        let open = &context.subscriptions;
        let mut load = ReaderLoad {
            broker: context.catalogue.streams().broker(),
            led: stream.shards().len() as u64,
            free_bytes: context.connection_share.room_for_readers() as u64,
            free_shards: open.limit().saturating_sub(open.count()) as u64,
            ..ReaderLoad::default()
        };
        context
            .sessions
            .count_readers(&stream, self.growth, &mut load)
            .await;
        Ok(load)
    }
}
