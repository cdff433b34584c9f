//! ShareFetch: stores its acknowledgements, and then responds with the records that its session acquires.

use std::{collections::BTreeMap, time::Duration};

use felix_core::TakenJobs;
use felix_kafka_protocol::{
    ApiKey, ErrorCode, OVERHEAD_PER_RECORD, Refusal, append_records,
    messages::{
        consumer_group_heartbeat::Partition as Key,
        share_fetch::{AcquiredRecords, ShareFetchRequest, ShareFetchResponse, SharePartition},
    },
    share::{Delivery, Settings, Settlements},
};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{
    acknowledge,
    acquire::{Acquired, FetchLimits, acquire},
    registry::InUse,
    session::{Joined, ShareSession, count, joined_in},
    settings, settlements,
};
use crate::client::Client;

/// The longest wait for records, whatever the client asks for.
const MAX_WAIT: Duration = Duration::from_secs(30);
/// Maximum bytes of records in a response, unless its first record is larger.
const MAX_RESPONSE_BYTES: u64 = 4 << 20;
/// The longest wait for the memory of a response. No lock of the session can end meanwhile.
const RESERVE_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause before a session is refused for good. Java's consumer asks again at once.
const REFUSAL_PAUSE: Duration = Duration::from_millis(500);

type Partitions = BTreeMap<Key, SharePartition>;

pub(crate) async fn fetch(client: &Client, request: ShareFetchRequest) -> ShareFetchResponse {
    let settings = settings::read(&client.context, &request.session.group_id);
    let partitions = handle(client, &request, &settings).await;
    let outcomes = partitions.iter().flatten();
    let outcomes = outcomes.flat_map(|(_, partition)| [&partition.fetched, &partition.acknowledged]);
    for refusal in outcomes.filter_map(|outcome| outcome.as_ref().err()) {
        client.context.count_error(ApiKey::ShareFetch, refusal.code);
    }
    if let Err(Refusal { code, .. }) = partitions {
        client.context.count_error(ApiKey::ShareFetch, code);
        if !matches!(
            code,
            ErrorCode::ShareSessionNotFound | ErrorCode::InvalidShareSessionEpoch
        ) {
            sleep(REFUSAL_PAUSE).await;
        }
    }
    ShareFetchResponse {
        lock_ms: settings.lock_ms(),
        partitions,
    }
}

async fn handle(
    client: &Client,
    request: &ShareFetchRequest,
    settings: &Settings,
) -> Result<Partitions, Refusal> {
    let wait = Duration::from_millis(request.max_wait_ms.try_into().unwrap_or(0));
    let deadline = Instant::now() + wait.min(MAX_WAIT);
    let mut in_use = InUse::find(client, &request.session).await?;
    for key in request.partitions.keys() {
        in_use.session.add(*key)?;
    }
    let mut partitions = Partitions::new();
    for (key, outcome) in acknowledge::apply(client, &mut in_use, settings, &request.partitions).await {
        partitions.entry(key).or_default().acknowledged = outcome;
    }
    let session = &mut *in_use.session;
    session.forget(&request.forgotten);
    let is_fetching = session.partitions.values().any(|partition| partition.is_fetched);
    if let Ok(records @ 1..) = u64::try_from(request.max_records)
        && is_fetching
        && !in_use.is_closing
        && timeout_at(deadline, client.broker.disk_reads().wait_for_capacity())
            .await
            .is_ok()
    {
        let limits = FetchLimits {
            records,
            bytes: max_bytes(client, request),
            deadline,
        };
        let acquired = acquire(client, session, settings, limits).await;
        deliver(client, session, settings, acquired, &mut partitions).await;
    }
    in_use.keep()?;
    Ok(partitions)
}

fn max_bytes(client: &Client, request: &ShareFetchRequest) -> u64 {
    let broker = &client.broker;
    let most = MAX_RESPONSE_BYTES.min(broker.budget().max_fetch_bytes());
    let most = most.min(broker.disk_reads().limit_while_short().unwrap_or(most));
    u64::try_from(request.max_bytes).unwrap_or(0).min(most).max(1)
}

/// Puts the acquired records into the response, and locks them. Those without an attempt left are discarded instead.
async fn deliver(
    client: &Client,
    session: &mut ShareSession,
    settings: &Settings,
    acquired: Acquired,
    partitions: &mut Partitions,
) {
    for (key, refusal) in acquired.errors {
        partitions.entry(key).or_default().fetched = Err(refusal);
    }
    if acquired.jobs.is_empty() {
        return;
    }
    // All requests that have waited for records have passed the check for memory long ago.
    let reads = client.broker.disk_reads();
    let reserved = timeout(RESERVE_TIMEOUT, reads.reserve(acquired.bytes)).await;
    let reserved = reserved.unwrap_or_else(|_| reads.hold(acquired.bytes));
    session.delivered_at = Instant::now();
    let mut decided = Vec::new();
    for (key, mut all) in acquired.jobs {
        let Ok(joined) = joined_in(&session.partitions, key) else {
            continue;
        };
        let rules = settings::rules(client, settings, joined);
        all.sort_unstable_by_key(|jobs| jobs.offsets.start);
        let mut settlements = Settlements::default();
        let mut converted = Converted::with_capacity(&all);
        for jobs in all {
            let delivery = Delivery {
                offsets: jobs.offsets.clone(),
                attempt: jobs.attempt,
                was_lost: jobs.was_lost,
                is_isolated: acquired.are_isolated,
            };
            if let Some(exhausted) = delivery.exhausted(rules) {
                settlements.discarded.push(exhausted);
            } else if converted.add(client, joined, &jobs, delivery.count()).await {
                session
                    .locks
                    .deliver(key, &delivery, rules, client.broker.session_time());
            } else {
                settlements.lost.push(jobs.offsets);
            }
        }
        converted.finish(client, joined, partitions.entry(key).or_default());
        if settlements != Settlements::default() {
            decided.push((key, settlements));
        }
    }
    drop(reserved);
    // The consumer knows nothing of these records. If their settlements are lost, they are decided again.
    settlements::carry_out(client, session, decided).await;
}

/// The records of one partition in Kafka's format.
struct Converted {
    bytes: Vec<u8>,
    acquired: Vec<AcquiredRecords>,
    records: u64,
}

impl Converted {
    fn with_capacity(all: &[TakenJobs]) -> Self {
        let estimate = |jobs: &TakenJobs| {
            let each = jobs.batch.plain_len() / jobs.batch.record_count().max(1) as usize;
            (each + OVERHEAD_PER_RECORD) * count(&jobs.offsets) as usize
        };
        Self {
            bytes: Vec::with_capacity(all.iter().map(estimate).sum()),
            acquired: Vec::new(),
            records: 0,
        }
    }

    /// Returns false if the batch cannot be read.
    async fn add(&mut self, client: &Client, joined: &Joined, jobs: &TakenJobs, delivery_count: i16) -> bool {
        let partition = &joined.partition;
        // The unpacker logs its failures.
        let Ok(plain) = client.broker.unpacker().unpack(&jobs.batch).await else {
            return false;
        };
        let Ok(records @ 1..) =
            append_records(&mut self.bytes, &plain, jobs.offsets.clone(), partition.base())
        else {
            return false;
        };
        self.records += u64::from(records);
        let first = partition.to_kafka(jobs.offsets.start);
        let last = partition.to_kafka(jobs.offsets.end) - 1;
        match self.acquired.last_mut() {
            Some(before) if before.last + 1 == first && before.delivery_count == delivery_count => {
                before.last = last;
            }
            Some(_) | None => self.acquired.push(AcquiredRecords {
                first,
                last,
                delivery_count,
            }),
        }
        true
    }

    fn finish(self, client: &Client, joined: &Joined, response: &mut SharePartition) {
        let bytes = self.bytes.len() as u64;
        // A job's age says nothing about the broker's latency, because it may have waited for a consumer.
        let reader = &joined.partition.reader;
        reader.count_delivered(&client.broker, client.peer.lane, self.records, bytes, None);
        response.records = self.bytes.into();
        response.acquired = self.acquired;
    }
}
