//! The ages of open transactions. The shards report them also while the coordinator is down, but only the coordinator knows their ids.

use std::{cmp::Reverse, collections::BTreeSet, sync::Arc, time::Duration};

use felix_admin::Transaction;
use felix_core::Shard;
use felix_wire::{Nanos, Offset};
use prometheus_client::registry::Registry;

use super::{gauges, register};
use crate::{
    base::metrics::table::{KAFKA_TRANSACTION_AGE, STREAM_TRANSACTION_AGE},
    shards::streams::{MAX_SERIES, Stream},
};

/// Younger transactions have no series with their id, because Flink takes a new id for each checkpoint.
const NAMED_FROM_SECONDS: u64 = 300;

/// Labels, and an age in seconds.
type Age<const LABELS: usize> = ([(&'static str, String); LABELS], u64);

#[derive(Debug)]
pub(crate) struct TransactionSeries {
    of_streams: Vec<Age<1>>,
    named: Vec<Age<3>>,
}

impl TransactionSeries {
    /// The oldest of the `transactions` comes first.
    pub(super) fn of(streams: &[Arc<Stream>], transactions: &[Transaction], now: Nanos) -> Self {
        let mut of_streams = Vec::from_iter(streams.iter().filter_map(|stream| oldest_in(stream, now)));
        of_streams.sort_by_key(|(_, seconds)| Reverse(*seconds));
        of_streams.truncate(MAX_SERIES);
        Self {
            of_streams,
            named: named(transactions),
        }
    }

    pub(super) fn register(&self, registry: &mut Registry) {
        register(registry, &STREAM_TRANSACTION_AGE, gauges(self.of_streams.clone()));
        register(registry, &KAFKA_TRANSACTION_AGE, gauges(self.named.clone()));
    }
}

/// `None` if this broker's shards of the stream have never had a transaction.
fn oldest_in(stream: &Stream, now: Nanos) -> Option<Age<1>> {
    let mut oldest = None;
    for (_, shard) in stream.shards() {
        if shard.read_core(Shard::last_marker_end) > Offset::ZERO {
            let since = shard.open_transactions().first().map_or(now, |open| open.since);
            oldest = oldest.max(Some(Duration::from_nanos(now.0.saturating_sub(since.0))));
        }
    }
    oldest.map(|age| ([("stream", stream.name().to_string())], age.as_secs()))
}

/// A series for the oldest transaction of each stream.
fn named(transactions: &[Transaction]) -> Vec<Age<3>> {
    let mut streams = BTreeSet::new();
    let mut series = Vec::new();
    for transaction in transactions {
        let seconds = transaction.age_ms / 1000;
        for shard in &transaction.shards {
            if seconds >= NAMED_FROM_SECONDS && series.len() < MAX_SERIES && streams.insert(&shard.stream) {
                let labels = [
                    ("stream", shard.stream.clone()),
                    ("transactional_id", transaction.id.clone()),
                    ("client", transaction.client.clone()),
                ];
                series.push((labels, seconds));
            }
        }
    }
    series
}

#[cfg(test)]
pub(super) mod tests {
    use felix_admin::TransactionShard;

    use super::*;

    pub(crate) fn example() -> TransactionSeries {
        let transaction = |id: &str, stream: &str, age_ms| Transaction {
            id: id.into(),
            age_ms,
            shards: vec![TransactionShard {
                stream: stream.into(),
                ..TransactionShard::default()
            }],
            ..Transaction::default()
        };
        TransactionSeries {
            of_streams: vec![([("stream", "orders".into())], 900)],
            named: named(&[
                transaction("a\"b", "orders", 900_000),
                transaction("later", "orders", 800_000),
                transaction("young", "clicks", 1000),
            ]),
        }
    }

    #[test]
    fn only_an_old_transaction_that_holds_up_a_stream_is_named() {
        let mut registry = Registry::default();
        example().register(&mut registry);
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
        assert_eq!(
            Vec::from_iter(text.lines().filter(|line| line.starts_with("felix_kafka"))),
            [r#"felix_kafka_transaction_age_seconds{stream="orders",transactional_id="a\"b",client=""} 900"#]
        );
    }
}
