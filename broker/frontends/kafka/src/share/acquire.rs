//! Takes records from the partitions of a share session in turn, and waits while none has any.

use std::{collections::BTreeMap, time::Duration};

use felix_broker_service::RequestError;
use felix_core::{Choice, Demand, TakenJobs};
use felix_kafka_protocol::{
    Refusal,
    messages::consumer_group_heartbeat::Partition as Key,
    share::{NextAcquisition, Settings},
};
use felix_wire::{Gap, GapReason};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::session::{Joined, ShareSession, count};
use crate::client::Client;

/// The longest wait of a request whose session may get nothing. Its consumer cannot acknowledge anything meanwhile.
const SHORT_WAIT: Duration = Duration::from_millis(50);
/// The interval at which a request looks again if nothing would wake it: for isolated records, in a log that has had nothing to
/// read, and in a shard that may have another leader.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The interval at which a request that waits looks whether other requests wait for its memory.
const CROWD_INTERVAL: Duration = Duration::from_millis(500);
/// A request may read logs for this long, even if it does not want to wait.
const MIN_READ_TIME: Duration = Duration::from_secs(1);
/// Timeout for one read of a log, which may wait for the disk and for memory.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// The most plain bytes of the batches from which one response has records. Each has to be unpacked and searched.
const MAX_WHOLE_BYTES: usize = 16 << 20;

/// What a request asks for.
#[derive(Clone, Copy)]
pub(super) struct FetchLimits {
    pub(super) records: u64,
    pub(super) bytes: u64,
    pub(super) deadline: Instant,
}

/// What the session's members hold for a response.
#[derive(Default)]
pub(super) struct Acquired {
    pub(super) jobs: BTreeMap<Key, Vec<TakenJobs>>,
    pub(super) are_isolated: bool,
    pub(super) errors: Vec<(Key, Refusal)>,
    records: u64,
    /// An estimate of the records' bytes.
    pub(super) bytes: u64,
    whole_bytes: usize,
}

pub(super) async fn acquire(
    client: &Client,
    session: &mut ShareSession,
    settings: &Settings,
    limits: FetchLimits,
) -> Acquired {
    let reads_until = limits.deadline.max(Instant::now() + MIN_READ_TIME);
    let mut acquired = Acquired::default();
    loop {
        session.end_expired_locks();
        if session.next_join().is_some_and(|time| time <= Instant::now()) {
            withdraw(session);
            // Boxed, because few requests need it.
            acquired.errors = Box::pin(session.join_pending(client, settings)).await;
        }
        let Some((choice, records)) = choose(session, limits.records).await else {
            withdraw(session);
            sleep_until(limits.deadline.min(Instant::now() + SHORT_WAIT)).await;
            // Another consumer may have taken the isolated records.
            let fetched = session
                .partitions
                .values()
                .filter(|partition| partition.is_fetched);
            let has_isolated = fetched
                .flat_map(|partition| &partition.joined)
                .any(|joined| joined.member.has_isolated());
            session.locks.see_isolated(has_isolated);
            break;
        };
        let mut round = Round {
            client,
            acquired: &mut acquired,
            choice,
            limits: FetchLimits {
                records,
                bytes: limits.bytes,
                deadline: reads_until,
            },
            has_isolated: false,
            look_at: Instant::now() + CROWD_INTERVAL,
        };
        round.run(session).await;
        let Round {
            has_isolated,
            mut look_at,
            ..
        } = round;
        session.locks.see_isolated(has_isolated);
        acquired.are_isolated = choice == Choice::Isolated;
        if !acquired.jobs.is_empty() || !acquired.errors.is_empty() {
            break;
        }
        let has_other_turn = has_isolated == (choice == Choice::OrdinaryUnlessIsolated);
        if has_other_turn && Instant::now() < reads_until {
            continue;
        }
        if Instant::now() >= limits.deadline {
            break;
        }
        if has_isolated {
            look_at = look_at.min(Instant::now() + RETRY_INTERVAL);
        }
        let look_at = look_at
            .min(limits.deadline)
            .min(session.next_join().unwrap_or(look_at));
        let is_woken = timeout_at(look_at, session.woken.notified()).await.is_ok();
        if !is_woken && (look_at == limits.deadline || client.context.reserves.others.is_full()) {
            break;
        }
    }
    withdraw(session);
    acquired
}

/// Which records the session takes now, and how many. `None` if it has to wait.
async fn choose(session: &mut ShareSession, max_records: u64) -> Option<(Choice, u64)> {
    match session.locks.next_acquisition(max_records) {
        NextAcquisition::Wait => None,
        NextAcquisition::Ordinary(records) => Some((Choice::OrdinaryUnlessIsolated, records)),
        NextAcquisition::Isolated(records) => {
            withdraw(session);
            match Box::pin(session.lease_isolation()).await {
                Some(true) => Some((Choice::Isolated, records)),
                Some(false) => None,
                // The other records do not wait for the coordinator.
                None => Some((Choice::Ordinary, records)),
            }
        }
    }
}

/// Ends all demands, so that no record waits for this session while it does not look.
fn withdraw(session: &mut ShareSession) {
    for partition in session.partitions.values_mut() {
        if let Ok(joined) = &mut partition.joined
            && std::mem::take(&mut joined.is_waiting)
        {
            // A member that has ended has no demand, and the next take reports its end.
            joined.member.withdraw().ok();
        }
    }
}

/// One look at each partition.
struct Round<'a> {
    client: &'a Client,
    acquired: &'a mut Acquired,
    choice: Choice,
    /// After its deadline, no log is read.
    limits: FetchLimits,
    has_isolated: bool,
    /// When a group has to be asked again, even if it wakes nobody.
    look_at: Instant,
}

impl Round<'_> {
    async fn run(&mut self, session: &mut ShareSession) {
        let fetched = session
            .partitions
            .iter()
            .filter(|(_, partition)| partition.is_fetched);
        let mut keys = Vec::from_iter(fetched.map(|(key, _)| *key));
        let served = keys.partition_point(|key| Some(*key) <= session.last_served);
        keys.rotate_left(served);
        for key in keys {
            let partition = session.partitions.get_mut(&key);
            let Some(Ok(joined)) = partition.map(|partition| &mut partition.joined) else {
                continue;
            };
            let is_first = self.acquired.jobs.is_empty();
            if let Err(error) = self.take_from(key, joined).await {
                self.acquired.jobs.remove(&key);
                self.acquired.errors.push((key, session.fail(key, error)));
            }
            if is_first && !self.acquired.jobs.is_empty() {
                session.last_served = Some(key);
            }
            if self.is_full() {
                return;
            }
        }
    }

    fn is_full(&self) -> bool {
        let acquired = &*self.acquired;
        acquired.records >= self.limits.records
            || acquired.bytes >= self.limits.bytes
            || acquired.whole_bytes >= MAX_WHOLE_BYTES
            || (self.choice == Choice::Isolated && acquired.records > 0)
    }

    /// Takes until the response is full, or the partition has nothing more at once.
    async fn take_from(&mut self, key: Key, joined: &mut Joined) -> Result<(), RequestError> {
        joined.check_right()?;
        while !self.is_full() {
            if joined.member.may_be_replaced() {
                joined.is_waiting = false;
                self.look_at = self.look_at.min(Instant::now() + RETRY_INTERVAL);
                return joined.member.withdraw();
            }
            let taken = joined.member.take(Demand {
                records: self.limits.records - self.acquired.records,
                bytes: self.limits.bytes - self.acquired.bytes,
                choice: self.choice,
            })?;
            self.has_isolated |= taken.has_isolated;
            joined.is_waiting = taken.jobs.is_empty() && taken.gaps.is_empty();
            for gap in taken.gaps {
                report_gap(self.client, joined, gap);
            }
            for jobs in taken.jobs {
                self.acquired.add(key, jobs);
            }
            if !joined.is_waiting {
                continue;
            }
            // Records that are acquired already do not wait for a disk.
            let may_read = self.acquired.jobs.is_empty() && Instant::now() < self.limits.deadline;
            let wait = match taken.read_from.filter(|_| may_read) {
                None => taken.poll_at.saturating_sub(self.client.broker.session_time()),
                Some(from) => match timeout(READ_TIMEOUT, joined.member.read_log(from)).await {
                    Ok(Ok(true)) => continue,
                    Ok(Ok(false)) | Err(_) => RETRY_INTERVAL,
                    Ok(Err(error)) => return Err(error),
                },
            };
            self.look_at = self.look_at.min(Instant::now() + wait.min(CROWD_INTERVAL));
            break;
        }
        Ok(())
    }
}

impl Acquired {
    fn add(&mut self, key: Key, jobs: TakenJobs) {
        let records = count(&jobs.offsets);
        let whole_bytes = jobs.batch.plain_len();
        self.records += records;
        self.bytes += (whole_bytes as u64 * records).div_ceil(jobs.batch.record_count().max(1).into());
        self.whole_bytes += whole_bytes;
        self.jobs.entry(key).or_default().push(jobs);
    }
}

/// Kafka's protocol cannot tell the consumer, so the broker's log and metrics have to.
#[expect(clippy::wildcard_enum_match_arm, reason = "the list of reasons is open")]
fn report_gap(client: &Client, joined: &Joined, gap: Gap) {
    let reason = match gap.reason {
        GapReason::Damaged => "damaged",
        GapReason::FormerIncarnation => "former_incarnation",
        _ => "not_kept",
    };
    client
        .context
        .metrics()
        .gaps
        .get_or_create(&[("reason", reason)])
        .inc();
    let partition = &joined.partition;
    tracing::warn!(
        stream = %partition.reader.stream().name(),
        group = %joined.member.group(),
        shard = %partition.reader.id(),
        from = partition.to_kafka(gap.from),
        to = gap.to.map(|to| partition.to_kafka(to)),
        reason,
        "a share group has passed a gap, and its consumer is not told that records may be lost"
    );
}
