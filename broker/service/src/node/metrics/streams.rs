//! The metrics of streams: what each takes, delivers and stores. The busiest streams have their own series, and the others share one.

use std::{
    cmp::{Ordering, Reverse},
    collections::HashMap,
    time::Duration,
};

use felix_core::Shard;
use felix_wire::{Nanos, StreamName};
use parking_lot::Mutex;
use prometheus_client::registry::Registry;

use super::{counters, gauges, register};
use crate::{
    base::metrics::{
        Traffic,
        table::{
            STREAM_DELIVERED_BYTES, STREAM_DELIVERED_RECORDS, STREAM_OLDEST_ID_AGE, STREAM_PUBLISHED_BYTES,
            STREAM_PUBLISHED_PLAIN_BYTES, STREAM_PUBLISHED_RECORDS, STREAM_SHARDS_LED, STREAM_STORED_BYTES,
        },
    },
    shards::streams::{MAX_SERIES, OTHERS, Stream},
};

/// Bytes count half towards a stream's activity after this time. So the choice of series does not depend on how often the broker is
/// scraped, or by how many scrapers.
const HALF_LIFE: Duration = Duration::from_secs(60);
/// A stream takes the series of another only if it is this many times as active. Streams that are about equally busy would otherwise
/// take turns, and `rate()` needs a series in several scrapes.
const HYSTERESIS: f64 = 2.0;

/// What a scrape reads of one stream.
pub(super) struct Reading {
    name: StreamName,
    /// Since the last scrape.
    traffic: Traffic,
    stored_bytes: u64,
    shards_led: u64,
    /// In seconds, for the shard whose ids reach back least far.
    oldest_id_age: Option<u64>,
}

impl Reading {
    /// Resets the stream's counters.
    pub(super) fn take(stream: &Stream, now: Nanos) -> Self {
        let shards = stream.shards();
        let oldest_id = stream.spec().deduplication_window.and_then(|_| {
            shards
                .iter()
                .filter_map(|(_, shard)| shard.read_core(Shard::oldest_id))
                .max()
        });
        Self {
            name: stream.name().clone(),
            traffic: stream.counters().take(),
            stored_bytes: shards.iter().map(|(_, shard)| shard.status().bytes).sum(),
            shards_led: shards.len() as u64,
            oldest_id_age: oldest_id.map(|time| Duration::from_nanos(now.0.saturating_sub(time.0)).as_secs()),
        }
    }
}

/// The values of one stream, or of all others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StreamSeries {
    pub(super) stream: String,
    pub(super) traffic: Traffic,
    pub(super) stored_bytes: u64,
    pub(super) shards_led: u64,
    pub(super) oldest_id_age: Option<u64>,
}

/// Turns the readings of each scrape into series. The traffic between two scrapes is added either to the stream's series or to
/// [`OTHERS`], and never moves. So no counter falls or jumps when a stream gains or loses its series.
#[derive(Default)]
pub(crate) struct StreamMetrics(Mutex<State>);

#[derive(Default)]
struct State {
    /// The streams of the last scrape.
    streams: HashMap<StreamName, Counted>,
    others: Traffic,
    scraped_at: Duration,
}

#[derive(Default)]
struct Counted {
    /// The traffic of the times in which the stream had its own series.
    total: Traffic,
    /// Bytes published and delivered, which decay with [`HALF_LIFE`].
    activity: f64,
    has_series: bool,
}

impl StreamMetrics {
    /// The series for the readings of all streams. `now` is the broker's uptime.
    pub(super) fn series(&self, readings: Vec<Reading>, now: Duration) -> Vec<StreamSeries> {
        let state = &mut *self.0.lock();
        let decay = 0.5_f64.powf(now.saturating_sub(state.scraped_at).div_duration_f64(HALF_LIFE));
        state.scraped_at = now;
        let mut ranked = Vec::with_capacity(readings.len());
        for reading in readings {
            let mut counted = state.streams.remove(&reading.name).unwrap_or_default();
            let bytes = reading.traffic.published_bytes + reading.traffic.delivered_bytes;
            counted.activity = counted.activity * decay + bytes as f64;
            ranked.push((reading, counted));
        }
        // The streams without a reading have been deleted.
        state.streams.clear();
        let has_others = ranked.len() > MAX_SERIES;
        if has_others {
            ranked.select_nth_unstable_by(MAX_SERIES, busiest_first);
        }
        let mut series = Vec::new();
        let mut stored_by_others = 0;
        let mut led_of_others = 0;
        let mut age_of_others = None;
        for (rank, (reading, mut counted)) in ranked.into_iter().enumerate() {
            counted.has_series = rank < MAX_SERIES;
            if counted.has_series {
                counted.total += reading.traffic;
                series.push(StreamSeries {
                    stream: reading.name.to_string(),
                    traffic: counted.total,
                    stored_bytes: reading.stored_bytes,
                    shards_led: reading.shards_led,
                    oldest_id_age: reading.oldest_id_age,
                });
            } else {
                state.others += reading.traffic;
                stored_by_others += reading.stored_bytes;
                led_of_others += reading.shards_led;
                age_of_others = reading.oldest_id_age.into_iter().chain(age_of_others).min();
            }
            state.streams.insert(reading.name, counted);
        }
        series.extend(has_others.then(|| StreamSeries {
            stream: OTHERS.to_owned(),
            traffic: state.others,
            stored_bytes: stored_by_others,
            shards_led: led_of_others,
            oldest_id_age: age_of_others,
        }));
        series
    }
}

/// Among idle streams, those with a series keep it, and then the largest come first.
fn busiest_first(one: &(Reading, Counted), other: &(Reading, Counted)) -> Ordering {
    fn when_equal((reading, counted): &(Reading, Counted)) -> impl Ord {
        let name = reading.name.as_str();
        (!counted.has_series, Reverse(reading.stored_bytes), name)
    }
    let weight = |counted: &Counted| counted.activity * if counted.has_series { HYSTERESIS } else { 1.0 };
    let by_activity = weight(&other.1).total_cmp(&weight(&one.1));
    by_activity.then_with(|| when_equal(one).cmp(&when_equal(other)))
}

pub(super) fn register_streams(registry: &mut Registry, streams: &[StreamSeries]) {
    let label = |series: &StreamSeries| [("stream", series.stream.clone())];
    let mut counter = |row, value: fn(&Traffic) -> u64| {
        let values = streams
            .iter()
            .map(|series| (label(series), value(&series.traffic)));
        register(registry, row, counters(values));
    };
    counter(&STREAM_PUBLISHED_RECORDS, |traffic| traffic.published_records);
    counter(&STREAM_PUBLISHED_BYTES, |traffic| traffic.published_bytes);
    counter(&STREAM_PUBLISHED_PLAIN_BYTES, |traffic| {
        traffic.published_plain_bytes
    });
    counter(&STREAM_DELIVERED_RECORDS, |traffic| traffic.delivered_records);
    counter(&STREAM_DELIVERED_BYTES, |traffic| traffic.delivered_bytes);
    let stored = streams.iter().map(|series| (label(series), series.stored_bytes));
    register(registry, &STREAM_STORED_BYTES, gauges(stored));
    let led = streams.iter().map(|series| (label(series), series.shards_led));
    register(registry, &STREAM_SHARDS_LED, gauges(led));
    let ages = streams
        .iter()
        .filter_map(|series| Some((label(series), series.oldest_id_age?)));
    register(registry, &STREAM_OLDEST_ID_AGE, gauges(ages));
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// A broker that is scraped every 30 s. Its streams are named by their numbers, and each stores one byte.
    #[derive(Default)]
    struct Scraper {
        metrics: StreamMetrics,
        now: Duration,
    }

    impl Scraper {
        fn series(&mut self, streams: usize, published: impl Fn(usize) -> u64) -> Vec<StreamSeries> {
            let reading = |number: usize| Reading {
                name: StreamName::new(&format!("orders-{number}")).unwrap(),
                traffic: Traffic {
                    published_bytes: published(number),
                    ..Traffic::default()
                },
                stored_bytes: 1,
                shards_led: 2,
                oldest_id_age: None,
            };
            self.now += Duration::from_secs(30);
            self.metrics.series((0..streams).map(reading).collect(), self.now)
        }

        /// The published bytes of each series.
        fn scrape(&mut self, streams: usize, published: impl Fn(usize) -> u64) -> BTreeMap<String, u64> {
            let series = self.series(streams, published).into_iter();
            series
                .map(|series| (series.stream, series.traffic.published_bytes))
                .collect()
        }
    }

    #[test]
    fn a_busy_stream_is_seen_among_ten_thousand_in_a_small_scrape() {
        let mut scraper = Scraper::default();
        assert!(!scraper.scrape(10_000, |_| 0).contains_key("orders-9999"));
        let series = scraper.series(10_000, |number| if number == 9999 { 7 } else { 0 });
        let mut registry = Registry::default();
        register_streams(&mut registry, &series);
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
        assert!(text.contains("felix_stream_published_bytes_total{stream=\"orders-9999\"} 7\n"));
        assert!(text.contains("felix_stream_stored_bytes{stream=\"_others\"} 9000\n"));
        assert!(text.contains("felix_stream_shards_led{stream=\"_others\"} 18000\n"));
        let samples = text.lines().filter(|line| !line.starts_with('#')).count();
        assert_eq!(samples, 7 * (MAX_SERIES + 1));
        assert!(text.len() < 450 << 10, "{} bytes", text.len());
    }

    #[test]
    fn counters_neither_fall_nor_jump_while_streams_gain_and_lose_their_series() {
        let mut scraper = Scraper::default();
        let mut last = BTreeMap::new();
        let streams = 3 * MAX_SERIES;
        for round in 0..24 {
            // Each third of the streams is busy for four scrapes, and then the next.
            let busy = round / 4 % 3;
            let published = |number| if number / MAX_SERIES == busy { 1000 } else { 1 };
            let scraped = scraper.scrape(streams, published);
            let mut increase = 0;
            for (stream, value) in &scraped {
                let more = value - last.insert(stream.clone(), *value).unwrap_or(0);
                if let Some(number) = stream.strip_prefix("orders-") {
                    assert_eq!(more, published(number.parse().unwrap()), "{stream}");
                }
                increase += more;
            }
            assert_eq!(increase, (0..streams).map(published).sum::<u64>());
            if round % 4 == 3 {
                assert!(scraped.contains_key(&format!("orders-{}", busy * MAX_SERIES)));
            }
        }
    }

    #[test]
    fn streams_that_are_about_equally_busy_do_not_take_turns() {
        let mut scraper = Scraper::default();
        let mut names = |round: usize| {
            let scraped = scraper.scrape(2 * MAX_SERIES, |number| 100 + 50 * ((number + round) % 2) as u64);
            Vec::from_iter(scraped.into_keys())
        };
        let first = names(0);
        assert!((1..5).all(|round| names(round) == first));
    }

    #[test]
    fn a_deleted_stream_leaves_no_series_and_no_state() {
        let mut scraper = Scraper::default();
        assert_eq!(scraper.scrape(2, |_| 5).len(), 2);
        assert_eq!(scraper.scrape(1, |_| 5), [("orders-0".to_owned(), 10)].into());
        assert_eq!(scraper.scrape(2, |_| 5)["orders-1"], 5);
    }
}
