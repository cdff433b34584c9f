//! Collects the series of one scrape.

use std::{fmt::Debug, hash::Hash};

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, gauge::Gauge},
    registry::{Metric, Registry},
};

use super::table::{Row, TABLE};

/// The series that the front ends and the server add to a scrape. Each scrape needs all of them.
#[derive(Default)]
pub struct Exposition {
    registry: Registry,
    added: usize,
}

impl Exposition {
    /// Adds a metric with the help text that the table has for its name.
    ///
    /// # Panics
    /// The table lacks the name.
    pub fn add(&mut self, name: &str, metric: impl Metric) {
        let row = TABLE.iter().find(|row| row.is_from_above && row.name == name);
        let row = row.expect("the table has each metric");
        debug_assert_eq!(metric.metric_type().as_str(), row.kind, "{name}");
        register(&mut self.registry, row, metric);
        self.added += 1;
    }

    /// Adds a counter for each set of labels.
    pub fn add_counters<L>(&mut self, name: &str, values: impl IntoIterator<Item = (L, u64)>)
    where
        L: Clone + Hash + Eq + EncodeLabelSet + Debug + Send + Sync + 'static,
    {
        self.add(name, counters(values));
    }

    /// Adds a gauge for each set of labels.
    pub fn add_gauges<L>(&mut self, name: &str, values: impl IntoIterator<Item = (L, u64)>)
    where
        L: Clone + Hash + Eq + EncodeLabelSet + Debug + Send + Sync + 'static,
    {
        self.add(name, gauges(values));
    }

    pub(crate) fn into_registry(self) -> Registry {
        debug_assert_eq!(self.added, TABLE.iter().filter(|row| row.is_from_above).count());
        self.registry
    }
}

/// The registry adds the suffix `_total` of a counter's name itself.
pub(crate) fn register(registry: &mut Registry, row: &Row, metric: impl Metric) {
    registry.register(
        row.name.strip_suffix("_total").unwrap_or(row.name),
        row.help,
        metric,
    );
}

pub(crate) fn counters<L: Clone + Hash + Eq>(
    values: impl IntoIterator<Item = (L, u64)>,
) -> Family<L, Counter> {
    let family = Family::<L, Counter>::default();
    for (label, value) in values {
        family.get_or_create(&label).inc_by(value);
    }
    family
}

pub(crate) fn gauges<L: Clone + Hash + Eq>(values: impl IntoIterator<Item = (L, u64)>) -> Family<L, Gauge> {
    let family = Family::<L, Gauge>::default();
    for (label, value) in values {
        family
            .get_or_create(&label)
            .set(i64::try_from(value).unwrap_or(i64::MAX));
    }
    family
}
