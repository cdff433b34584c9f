//! Tests of the table of losses.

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
        name: None,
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

#[test]
fn an_overtaken_group_counts_once_across_its_gap_and_a_restart_and_keeps_its_members() {
    let now = Instant::now();
    let worker = [event("worker", 1, "jobs", 0).client];
    let billing = |members, records, overtaken| GroupEvent {
        stream: "jobs".to_owned(),
        group: "billing".to_owned(),
        members,
        reason: "not_kept",
        records,
        overtaken,
    };
    let mut table = LossTable::default();
    table.record_groups(&[billing(&[], 0, 30)], now);
    table.record_groups(&[billing(&[], 0, 40)], now);
    assert_eq!(table.take_due(now, 9)[0].lost_records, 40);
    table.record_groups(&[billing(&worker, 40, 0)], now);
    assert_eq!(table.list(now)[0].lost_records, 40);
    table.record_groups(&[billing(&[], 0, 5)], now);
    let mut table = LossTable::restored(table.to_keep(now), Duration::ZERO, now);
    table.record_groups(&[billing(&[], 0, 5)], now);
    let losses = table.list(now);
    assert_eq!((losses.len(), losses[0].lost_records), (1, 45));
    assert_eq!(losses[0].members, ["worker".to_owned()].into());
}
