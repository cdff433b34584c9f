//! Asks the brokers whether they are ready for a growth: each parent needs a leader, the readers need room for the added shards, and no
//! group may have a stuck key.

use std::time::Duration;

use felix_access::printable;
use felix_catalogue::{Catalogue, ConnectionLimits, GrowthRefusal, ReaderLoad, StreamEntry, StuckJob};
use felix_core::FailedJobs;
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
    shards::streams::Stream,
};

/// The pause before the leaders are asked again. A new stream or a leader transfer must not fail a growth.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How long after a broker's start its former readers may still be away. Clients pause for up to 2 s between their attempts.
const RECONNECT_TIME: Duration = Duration::from_secs(3);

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

/// Checks that the present readers fit into the brokers on which the `grown` stream has its shards, and that no stuck key would hold up
/// the added ones. Returns whether there are any readers.
pub(super) async fn check_readers(
    context: &BrokerContext,
    catalogue: &Catalogue,
    name: &str,
    grown: &StreamEntry,
) -> Result<bool, GrowthRefusal> {
    let request = CountReaders {
        stream: name.to_owned(),
        growth: grown.planned_growth(),
        version: catalogue.version(),
    };
    let mut loads = ask_brokers(context, &request).await;
    if let Some(startup_ms @ 1..) = loads.iter().map(|load| load.startup_ms).max() {
        time::sleep(Duration::from_millis(startup_ms)).await;
        loads = ask_brokers(context, &request).await;
    }
    let limits = ConnectionLimits {
        bytes: CONNECTION_BYTES as u64,
        shards: MAX_QUIC_STREAMS.into(),
    };
    catalogue.check_reader_room(name, grown, &loads, limits)?;
    let stuck = StuckJob::worst(loads.iter().filter_map(|load| load.stuck_job.clone()));
    // Without cuts, no added shard waits for a parent.
    match stuck.filter(|_| grown.is_growing()) {
        Some(job) => Err(job.refusal()),
        None => Ok(loads.iter().any(|load| load.has_readers(name))),
    }
}

async fn ask_brokers(context: &BrokerContext, request: &CountReaders) -> Vec<ReaderLoad> {
    let mut loads = request_all_peers(context, request).await;
    loads.extend(request.serve(context).await);
    // The refusal names the same broker, whichever is asked.
    loads.sort_by_key(|load| load.broker);
    loads
}

/// The milliseconds until the readers that the stream had here before this broker's start are back. A younger stream had none.
fn startup_ms(context: &BrokerContext, catalogue: &Catalogue, stream: &Stream) -> u64 {
    let uptime = context.session_time();
    let started_at = Duration::from_nanos(context.clock.now().0).saturating_sub(uptime);
    let entry = catalogue.streams().get(stream.name().as_str());
    let is_older = entry.is_some_and(|entry| u128::from(entry.created_at_ms) < started_at.as_millis());
    if is_older && !stream.shards().is_empty() {
        RECONNECT_TIME.saturating_sub(uptime).as_millis() as u64
    } else {
        0
    }
}

/// The failed job in this broker's shards that speaks most against a growth. A member's report only names the key, because it has one
/// key of a shard, and ends with the connection.
fn worst_job(context: &BrokerContext, stream: &Stream) -> Option<StuckJob> {
    let now = context.session_clock.now();
    let mut worst = Vec::new();
    for (number, shard) in stream.shards() {
        worst.extend(shard.read_failed_jobs(now, |failed| {
            StuckJob::worst(failed.map(|jobs| stuck_job(number as u64, &jobs)))
        }));
    }
    StuckJob::worst(worst)
}

fn stuck_job(shard: u64, jobs: &FailedJobs<'_>) -> StuckJob {
    let reported = jobs.reported.as_ref();
    StuckJob {
        group: jobs.group.to_string(),
        key: reported.map(|stuck| printable(&String::from_utf8_lossy(&stuck.key))),
        shard,
        offset: reported.map_or(jobs.offsets.start, |stuck| stuck.offset).0,
        failures: jobs.failures,
        delay_seconds: jobs.delay.as_secs(),
        overdue_seconds: jobs.overdue.as_secs(),
        awaits_members: jobs.awaits_members,
    }
}

impl Serve<BrokerContext> for CountReaders {
    async fn serve(&self, context: &BrokerContext) -> Result<Self::Response, RequestError> {
        // The readers of every growth up to that version have to count.
        context.catalogue.until_applied(self.version).await;
        let catalogue = context.catalogue.current();
        let stream = find(context, &self.stream)?;
        let open = &context.subscriptions;
        let mut load = ReaderLoad {
            broker: context.catalogue.streams().broker(),
            led: stream.shards().len() as u64,
            free_bytes: context.connection_share.room_for_readers() as u64,
            free_shards: open.limit().saturating_sub(open.count()) as u64,
            startup_ms: startup_ms(context, &catalogue, &stream),
            stuck_job: worst_job(context, &stream),
            ..ReaderLoad::default()
        };
        context
            .sessions
            .count_readers(&catalogue, &stream, self.growth, &mut load)
            .await;
        Ok(load)
    }
}
