//! The bounded table of the subscribers that have lost records lately. It has no IO and no clock.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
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
    fn key(&self) -> (IpAddr, &Option<String>, &Option<String>, &str) {
        (self.address.ip(), &self.pod, &self.who, &self.agent)
    }
}

/// A client has lost further records.
pub(in crate::auth) struct Event<'a> {
    pub(in crate::auth) client: Identified,
    pub(in crate::auth) stream: &'a str,
    pub(in crate::auth) reason: &'static str,
    pub(in crate::auth) records: u64,
    /// All that its connection has lost.
    pub(in crate::auth) records_of_connection: u64,
}

/// Each lost record is in exactly one row, until that expires.
#[derive(Default)]
pub(in crate::auth) struct LossTable {
    /// Sorted by [`Row::group`].
    rows: Vec<Row>,
    /// The sums of the rows that had to make way.
    sums: Vec<Row>,
}

struct Row {
    /// `None` in a sum.
    client: Option<Identified>,
    stream: String,
    reason: &'static str,
    records: u64,
    /// With this, a client that has had to make way comes back with its whole weight.
    records_of_connection: u64,
    first: Instant,
    last: Instant,
    logged_at: Option<Instant>,
    logged_records: u64,
}

impl Row {
    fn group(&self) -> (&str, &'static str) {
        (&self.stream, self.reason)
    }

    fn loss(&self, now: Instant) -> Loss {
        let client = self.client.as_ref();
        Loss {
            pod: client.and_then(|client| client.pod.clone()),
            who: client.and_then(|client| client.who.clone()),
            address: client.map(|client| client.address),
            agent: client.map(|client| client.agent.clone()).unwrap_or_default(),
            stream: self.stream.clone(),
            reason: self.reason.to_owned(),
            lost_records: self.records,
            first_seconds_ago: (now - self.first).as_secs(),
            last_seconds_ago: (now - self.last).as_secs(),
            connected: false,
        }
    }
}

impl LossTable {
    pub(in crate::auth) fn record(&mut self, event: Event<'_>, now: Instant) {
        let group = (event.stream, event.reason);
        let key = Some(event.client.key());
        let is_own = |row: &&mut Row| row.client.as_ref().map(Identified::key) == key && row.group() == group;
        if let Some(row) = self.rows.iter_mut().find(is_own) {
            row.client = Some(event.client);
            row.records += event.records;
            row.records_of_connection = event.records_of_connection;
            row.last = now;
            return;
        }
        if self.rows.len() >= MAX_ROWS {
            self.make_room(now);
        }
        let row = Row {
            client: Some(event.client),
            stream: event.stream.to_owned(),
            reason: event.reason,
            records: event.records,
            records_of_connection: event.records_of_connection,
            first: now,
            last: now,
            logged_at: None,
            logged_records: 0,
        };
        let index = self.rows.partition_point(|row| row.group() < group);
        self.rows.insert(index, row);
    }

    /// Adds one row to its sum: an old one, or else the smallest of the stream with the most rows. So a crowd displaces only itself.
    fn make_room(&mut self, now: Instant) {
        let groups = self.rows.chunk_by(|one, other| one.group() == other.group());
        let ranks = groups.flat_map(|group| {
            group.iter().map(|row| {
                let is_protected = now - row.last < PROTECTED_FOR;
                (
                    is_protected,
                    Reverse(group.len()),
                    row.records.max(row.records_of_connection),
                )
            })
        });
        let Some((_, index)) = ranks.zip(0..).min() else {
            return;
        };
        let mut row = self.rows.remove(index);
        if self.sums.len() >= MAX_ROWS && self.sums.iter().all(|sum| sum.group() != row.group()) {
            OTHERS.clone_into(&mut row.stream);
        }
        if let Some(sum) = self.sums.iter_mut().find(|sum| sum.group() == row.group()) {
            sum.records += row.records;
            sum.first = sum.first.min(row.first);
            sum.last = sum.last.max(row.last);
        } else {
            self.sums.push(Row { client: None, ..row });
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

    /// Removes the rows that have expired, and returns those that the log should show now.
    pub(in crate::auth) fn take_due(&mut self, now: Instant, most: usize) -> Vec<Loss> {
        for rows in [&mut self.rows, &mut self.sums] {
            rows.retain(|row| now - row.last < KEPT_FOR);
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
            row.records > row.logged_records && row.logged_at.is_none_or(|time| now - time >= interval)
        };
        let mut due = Vec::from_iter(self.rows.iter_mut().chain(&mut self.sums).filter(is_due));
        due.sort_by_key(|row| Reverse(row.records - row.logged_records));
        let mut losses = Vec::new();
        for row in due.into_iter().take(most) {
            row.logged_at = Some(now);
            row.logged_records = row.records;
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
        let client = (loss.pod.clone(), loss.who.clone(), ip, loss.agent.clone());
        let key = (loss.stream.clone(), loss.reason.clone(), client);
        let add = |sum: &mut Loss| {
            sum.lost_records += loss.lost_records;
            sum.first_seconds_ago = sum.first_seconds_ago.max(loss.first_seconds_ago);
            sum.last_seconds_ago = sum.last_seconds_ago.min(loss.last_seconds_ago);
            sum.connected |= loss.connected;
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
mod tests {
    use super::*;

    fn event<'a>(pod: &str, port: u16, stream: &'a str, records: u64) -> Event<'a> {
        Event {
            client: Identified {
                pod: Some(pod.to_owned()),
                who: Some("shop/default".to_owned()),
                address: ([10, 0, 0, 1], port).into(),
                agent: String::new(),
            },
            stream,
            reason: "drop_new",
            records,
            records_of_connection: records,
        }
    }

    fn pods(losses: &[Loss]) -> Vec<(&str, u64)> {
        let named = losses
            .iter()
            .filter_map(|loss| Some((loss.pod.as_deref()?, loss.lost_records)));
        named.collect()
    }

    #[test]
    fn a_pod_has_one_row_across_reconnects_and_brokers_and_recent_losers_come_first() {
        let start = Instant::now();
        let now = start + 2 * RECENT;
        let (mut one, mut other) = (LossTable::default(), LossTable::default());
        one.record(event("earlier", 1, "prices", 900), start);
        one.record(event("b", 1, "prices", 6), now);
        for port in 1..=5 {
            one.record(event("a", port, "prices", 1), now);
        }
        other.record(event("a", 9, "prices", 2), start);
        assert_eq!(one.rows.len(), 3);
        let merged = merge([one.list(now), other.list(now)].concat());
        assert_eq!(pods(&merged), [("a", 7), ("b", 6), ("earlier", 900)]);
        assert_eq!(
            (merged[0].first_seconds_ago, merged[0].last_seconds_ago),
            (1800, 0)
        );
        one.take_due(start + KEPT_FOR, 0);
        assert_eq!(one.rows.len(), 2);
    }

    #[test]
    fn a_crowd_displaces_neither_the_worst_loser_nor_that_of_another_stream_and_the_sum_stays() {
        let now = Instant::now();
        let mut table = LossTable::default();
        table.record(event("worst", 1, "prices", 50), now);
        table.record(event("elsewhere", 1, "alarms", 1), now);
        for number in 0..700 {
            table.record(event(&number.to_string(), 1, "prices", 10), now);
        }
        let losses = table.list(now);
        assert_eq!(losses.len(), MAX_ROWS + 1);
        assert!(pods(&losses).contains(&("worst", 50)) && pods(&losses).contains(&("elsewhere", 1)));
        assert_eq!(losses.iter().map(|loss| loss.lost_records).sum::<u64>(), 7051);
    }

    #[test]
    fn the_sums_of_many_streams_are_bounded_too() {
        let now = Instant::now();
        let mut table = LossTable::default();
        for number in 0..2 * MAX_ROWS + 3 {
            table.record(event("a", 1, &number.to_string(), 1), now);
        }
        let losses = merge(table.list(now));
        assert_eq!(losses.len(), 2 * MAX_ROWS + 1);
        assert_eq!((losses[0].stream.as_str(), losses[0].lost_records), (OTHERS, 3));
    }

    #[test]
    fn the_log_gets_the_largest_loss_first_and_each_row_once_a_minute_until_it_has_the_total() {
        let start = Instant::now();
        let mut table = LossTable::default();
        table.record(event("small", 1, "prices", 1), start);
        table.record(event("large", 1, "prices", 5), start);
        assert_eq!(pods(&table.take_due(start, 1)), [("large", 5)]);
        table.record(event("large", 2, "prices", 5), start);
        assert_eq!(pods(&table.take_due(start, 9)), [("small", 1)]);
        assert_eq!(pods(&table.take_due(start + LOG_INTERVAL, 9)), [("large", 10)]);
        table.record(event("large", 3, "prices", 1), start + LOG_INTERVAL);
        assert_eq!(
            pods(&table.take_unlogged(start + LOG_INTERVAL, 9)),
            [("large", 11)]
        );
        assert_eq!(table.take_due(start + 3 * LOG_INTERVAL, 9), []);
    }
}
