//! The bounded table of the subscribers and groups that have lost records lately. It has no IO and no clock.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    time::{Duration, Instant},
};

use felix_admin::Loss;

use crate::shards::streams::OTHERS;

/// Maximum number of rows of subscribers, and of sums for further ones. A row takes less than 1 KiB.
const MAX_ROWS: usize = 500;
/// A row is removed this long after its last loss.
const KEPT_FOR: Duration = Duration::from_secs(24 * 3600);
/// For this time after its last loss, a row does not make way for smaller ones.
const PROTECTED_FOR: Duration = Duration::from_secs(3600);
/// Rows with a loss in this time are listed first, because they may be why an alert fires.
const RECENT: Duration = Duration::from_secs(15 * 60);
/// Minimum time between two lines of the log for one row.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of members that the row of a group names.
pub(in crate::auth) const MAX_MEMBERS: usize = 8;
const REASONS: [&str; 4] = ["drop_new", "drop_old", "not_kept", "damaged"];

/// A client as lists and the log name it.
#[derive(Clone)]
pub(in crate::auth) struct Identified {
    pub(in crate::auth) pod: Option<String>,
    pub(in crate::auth) who: Option<String>,
    pub(in crate::auth) address: SocketAddr,
    pub(in crate::auth) agent: String,
}

impl Identified {
    /// The port is left out, so that a client which reconnects keeps its row.
    pub(in crate::auth) fn key(&self) -> (IpAddr, &Option<String>, &Option<String>, &str) {
        (self.address.ip(), &self.pod, &self.who, &self.agent)
    }
}

/// A client has lost further records.
pub(in crate::auth) struct Event<'a> {
    pub(in crate::auth) client: Identified,
    pub(in crate::auth) stream: &'a str,
    /// The name of its subscription.
    pub(in crate::auth) name: Option<&'a str>,
    pub(in crate::auth) reason: &'static str,
    pub(in crate::auth) records: u64,
    /// All that its connection has lost.
    pub(in crate::auth) records_of_connection: u64,
}

/// A group has lost further records, or is overtaken.
pub(super) struct GroupEvent<'a> {
    pub(super) stream: String,
    pub(super) group: String,
    pub(super) members: &'a [Identified],
    pub(super) reason: &'static str,
    pub(super) records: u64,
    /// See [`Row::overtaken`].
    pub(super) overtaken: u64,
}

/// Each lost record is in exactly one row, until that expires.
#[derive(Default)]
pub(in crate::auth) struct LossTable {
    /// Sorted by [`Row::cause`].
    rows: Vec<Row>,
    /// The sums of the rows that had to make way.
    sums: Vec<Row>,
}

struct Row {
    /// `None` for a group, and in a sum.
    client: Option<Identified>,
    group: Option<String>,
    /// See [`Loss::members`].
    members: BTreeSet<String>,
    who_of_members: Option<String>,
    stream: String,
    reason: &'static str,
    records: u64,
    /// The records that are gone ahead of a group, and whose gap no member has got yet. They are found anew each time instead of being
    /// added up, because each later leader of the shard finds them too.
    overtaken: u64,
    /// With this, a client that has had to make way comes back with its whole weight.
    records_of_connection: u64,
    first: Instant,
    last: Instant,
    logged_at: Option<Instant>,
    logged_records: u64,
}

impl Row {
    fn new(stream: &str, reason: &'static str, now: Instant) -> Self {
        Self {
            client: None,
            group: None,
            members: BTreeSet::new(),
            who_of_members: None,
            stream: stream.to_owned(),
            reason,
            records: 0,
            overtaken: 0,
            records_of_connection: 0,
            first: now,
            last: now,
            logged_at: None,
            logged_records: 0,
        }
    }

    /// `None` if the loss has expired in the `age` of its list, or has an unknown reason.
    fn restored(loss: Loss, age: Duration, now: Instant) -> Option<Self> {
        let reason = REASONS.into_iter().find(|reason| *reason == loss.reason)?;
        let time = |seconds| now.checked_sub(age.checked_add(Duration::from_secs(seconds))?);
        let last = time(loss.last_seconds_ago).filter(|last| now - *last < KEPT_FOR)?;
        Some(Self {
            client: loss.address.map(|address| Identified {
                pod: loss.pod,
                who: loss.who.clone(),
                address,
                agent: loss.agent,
            }),
            group: loss.group,
            members: loss.members,
            who_of_members: loss.who,
            records: loss.lost_records,
            logged_records: loss.lost_records,
            first: time(loss.first_seconds_ago).unwrap_or(last),
            ..Self::new(&loss.stream, reason, last)
        })
    }

    const fn total(&self) -> u64 {
        self.records + self.overtaken
    }

    fn cause(&self) -> (&str, &'static str) {
        (&self.stream, self.reason)
    }

    fn loss(&self, now: Instant) -> Loss {
        let client = self.client.as_ref();
        Loss {
            pod: client.and_then(|client| client.pod.clone()),
            who: client.map_or(&self.who_of_members, |client| &client.who).clone(),
            address: client.map(|client| client.address),
            agent: client.map(|client| client.agent.clone()).unwrap_or_default(),
            group: self.group.clone(),
            members: self.members.clone(),
            stream: self.stream.clone(),
            reason: self.reason.to_owned(),
            lost_records: self.total(),
            first_seconds_ago: (now - self.first).as_secs(),
            last_seconds_ago: (now - self.last).as_secs(),
            connected: false,
        }
    }
}

impl LossTable {
    /// The table that [`Self::to_keep`] has described `age` ago.
    pub(super) fn restored(losses: Vec<Loss>, age: Duration, now: Instant) -> Self {
        let all = losses
            .into_iter()
            .filter_map(|loss| Row::restored(loss, age, now));
        let (mut rows, mut sums): (Vec<_>, Vec<_>) =
            all.partition(|row| row.client.is_some() || row.group.is_some());
        rows.truncate(MAX_ROWS);
        sums.truncate(MAX_ROWS + REASONS.len());
        rows.sort_by(|one, other| one.cause().cmp(&other.cause()));
        Self { rows, sums }
    }

    pub(in crate::auth) fn record(&mut self, event: Event<'_>, now: Instant) {
        let row = self.row(Some(&event.client), event.name, (event.stream, event.reason), now);
        row.client = Some(event.client);
        row.records += event.records;
        row.records_of_connection = event.records_of_connection;
        row.last = now;
    }

    /// The groups that the `events` do not show as overtaken no longer are.
    pub(super) fn record_groups(&mut self, events: &[GroupEvent<'_>], now: Instant) {
        for row in self.rows.iter_mut().filter(|row| row.overtaken > 0) {
            let is_own = |event: &GroupEvent<'_>| {
                row.stream == event.stream && row.group.as_ref() == Some(&event.group)
            };
            if !events.iter().any(|event| event.overtaken > 0 && is_own(event)) {
                row.overtaken = 0;
            }
        }
        for event in events {
            let row = self.row(None, Some(&event.group), (&event.stream, event.reason), now);
            if event.records > 0 || event.overtaken > row.overtaken {
                row.last = now;
            }
            row.records += event.records;
            if event.overtaken > 0 {
                row.overtaken = event.overtaken;
            }
            if let Some(member) = event.members.first() {
                row.who_of_members.clone_from(&member.who);
                let name = |member: &Identified| {
                    member
                        .pod
                        .clone()
                        .unwrap_or_else(|| member.address.ip().to_string())
                };
                row.members = event.members.iter().map(name).collect();
            }
        }
        self.rows.retain(|row| row.total() > 0);
    }

    /// Adds the row if it is missing.
    fn row(
        &mut self,
        client: Option<&Identified>,
        group: Option<&str>,
        cause: (&str, &'static str),
        now: Instant,
    ) -> &mut Row {
        let key = client.map(Identified::key);
        let is_own = |row: &Row| {
            row.client.as_ref().map(Identified::key) == key
                && row.group.as_deref() == group
                && row.cause() == cause
        };
        if let Some(index) = self.rows.iter().position(is_own) {
            return &mut self.rows[index];
        }
        if self.rows.len() >= MAX_ROWS {
            self.make_room(now);
        }
        let row = Row {
            group: group.map(str::to_owned),
            ..Row::new(cause.0, cause.1, now)
        };
        let index = self.rows.partition_point(|row| row.cause() < cause);
        self.rows.insert(index, row);
        &mut self.rows[index]
    }

    /// Adds one row to its sum: an old one, or else the smallest of the stream with the most rows. So a crowd displaces only itself.
    fn make_room(&mut self, now: Instant) {
        let chunks = self.rows.chunk_by(|one, other| one.cause() == other.cause());
        let ranks = chunks.flat_map(|chunk| {
            chunk.iter().map(|row| {
                let is_protected = now - row.last < PROTECTED_FOR;
                (
                    is_protected,
                    Reverse(chunk.len()),
                    row.total().max(row.records_of_connection),
                )
            })
        });
        let Some((_, index)) = ranks.zip(0..).min() else {
            return;
        };
        let mut row = self.rows.remove(index);
        if self.sums.len() >= MAX_ROWS && self.sums.iter().all(|sum| sum.cause() != row.cause()) {
            OTHERS.clone_into(&mut row.stream);
        }
        if let Some(sum) = self.sums.iter_mut().find(|sum| sum.cause() == row.cause()) {
            sum.records += row.records;
            sum.first = sum.first.min(row.first);
            sum.last = sum.last.max(row.last);
        } else if row.records > 0 {
            self.sums.push(Row {
                records: row.records,
                first: row.first,
                logged_at: row.logged_at,
                logged_records: row.logged_records.min(row.records),
                ..Row::new(&row.stream, row.reason, row.last)
            });
        }
    }

    /// All rows. None of them counts as connected.
    pub(in crate::auth) fn list(&self, now: Instant) -> Vec<Loss> {
        self.rows
            .iter()
            .chain(&self.sums)
            .map(|row| row.loss(now))
            .collect()
    }

    /// What the next process needs. It finds the overtaken groups itself.
    pub(super) fn to_keep(&self, now: Instant) -> Vec<Loss> {
        let rows = self.rows.iter().chain(&self.sums).filter(|row| row.records > 0);
        let kept = |row: &Row| Loss {
            lost_records: row.records,
            ..row.loss(now)
        };
        rows.map(kept).collect()
    }

    /// Removes the rows that have expired, and returns those that the log should show now.
    pub(in crate::auth) fn take_due(&mut self, now: Instant, most: usize) -> Vec<Loss> {
        for rows in [&mut self.rows, &mut self.sums] {
            rows.retain(|row| now - row.last < KEPT_FOR || row.overtaken > 0);
        }
        self.take(now, most, LOG_INTERVAL)
    }

    /// The rows with losses that the log has not shown, however lately it has named them.
    pub(in crate::auth) fn take_unlogged(&mut self, now: Instant, most: usize) -> Vec<Loss> {
        self.take(now, most, Duration::ZERO)
    }

    /// Those with the most records that the log has not shown come first.
    fn take(&mut self, now: Instant, most: usize, interval: Duration) -> Vec<Loss> {
        let is_due = |row: &&mut Row| {
            row.total() > row.logged_records && row.logged_at.is_none_or(|time| now - time >= interval)
        };
        let mut due = Vec::from_iter(self.rows.iter_mut().chain(&mut self.sums).filter(is_due));
        due.sort_by_key(|row| Reverse(row.total() - row.logged_records));
        let mut losses = Vec::new();
        for row in due.into_iter().take(most) {
            row.logged_at = Some(now);
            row.logged_records = row.total();
            losses.push(row.loss(now));
        }
        losses
    }
}

/// Adds up the rows that several brokers have of one subscriber. Recent losses come first, and among them the largest.
pub(in crate::auth) fn merge(losses: impl IntoIterator<Item = Loss>) -> Vec<Loss> {
    let mut merged = BTreeMap::new();
    for loss in losses {
        let ip = loss.address.map(|address| address.ip());
        let client = ip.map(|ip| (loss.pod.clone(), loss.who.clone(), ip, loss.agent.clone()));
        let key = (
            loss.stream.clone(),
            loss.reason.clone(),
            loss.group.clone(),
            client,
        );
        let add = |sum: &mut Loss| {
            sum.lost_records += loss.lost_records;
            sum.first_seconds_ago = sum.first_seconds_ago.max(loss.first_seconds_ago);
            sum.last_seconds_ago = sum.last_seconds_ago.min(loss.last_seconds_ago);
            sum.connected |= loss.connected;
            sum.who = sum.who.take().or_else(|| loss.who.clone());
            sum.members = sum
                .members
                .union(&loss.members)
                .take(MAX_MEMBERS)
                .cloned()
                .collect();
        };
        merged.entry(key).and_modify(add).or_insert(loss);
    }
    let mut losses = Vec::from_iter(merged.into_values());
    losses.sort_by_key(|loss| {
        (
            loss.last_seconds_ago > RECENT.as_secs(),
            Reverse(loss.lost_records),
        )
    });
    losses
}

#[cfg(test)]
mod tests;
