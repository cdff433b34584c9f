//! The metrics of teams, and of streams with `maxBytes`.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::AtomicU64},
};

use felix_catalogue::{Catalogue, Resources};
use prometheus_client::{
    metrics::{family::Family, gauge::Gauge},
    registry::Registry,
};

use super::{gauges, register};
use crate::{
    base::metrics::table::*,
    shards::streams::{MAX_SERIES, Stream},
};

type StreamLabels = [(&'static str, String); 2];

#[derive(Debug, Default)]
pub(crate) struct TeamSeries {
    budgets: Vec<(String, Resources)>,
    charges: Vec<(String, Resources)>,
    log_bytes: BTreeMap<String, u64>,
    /// The streams that are nearest to their `maxBytes`.
    fullest: Vec<(StreamLabels, f64)>,
}

impl TeamSeries {
    pub(super) fn of(catalogue: &Catalogue, streams: &[Arc<Stream>]) -> Self {
        let mut series = Self::default();
        for (name, team) in &catalogue.teams().teams {
            series.budgets.push((name.clone(), team.budget));
        }
        for (name, charge) in catalogue.charges() {
            series.charges.push((name.to_owned(), charge));
            series.log_bytes.insert(name.to_owned(), 0);
        }
        for stream in streams {
            let spec = stream.spec();
            if spec.declared_bytes().is_none() {
                continue;
            }
            let team = spec.team.clone().unwrap_or_default();
            if let Some(bytes) = series.log_bytes.get_mut(&team) {
                *bytes += stream.stored().iter().map(|(_, log)| log.bytes).sum::<u64>();
            }
            let ratios = stream
                .shards()
                .into_iter()
                .filter_map(|(_, shard)| shard.max_bytes_ratio());
            if let Some(ratio) = ratios.reduce(f64::max) {
                series
                    .fullest
                    .push(([("stream", stream.name().to_string()), ("team", team)], ratio));
            }
        }
        series
            .fullest
            .sort_by(|(_, one), (_, other)| other.total_cmp(one));
        series.fullest.truncate(MAX_SERIES);
        series
    }

    pub(super) fn register(&self, registry: &mut Registry) {
        let ratios = Family::<StreamLabels, Gauge<f64, AtomicU64>>::default();
        for (labels, ratio) in &self.fullest {
            ratios.get_or_create(labels).set(*ratio);
        }
        register(registry, &MAX_BYTES_USED, ratios);
        register_resources(registry, &TEAM_BUDGET_BYTES, &TEAM_BUDGET_SHARDS, &self.budgets);
        register_resources(registry, &TEAM_CHARGED_BYTES, &TEAM_CHARGED_SHARDS, &self.charges);
        let logs = self
            .log_bytes
            .iter()
            .map(|(team, bytes)| ([("team", team.clone())], *bytes));
        register(registry, &TEAM_LOG_BYTES, gauges(logs));
    }

    /// One series of each metric.
    #[cfg(test)]
    pub(super) fn example() -> Self {
        let team = || "shop".to_owned();
        Self {
            budgets: vec![(team(), Resources::default())],
            charges: vec![(team(), Resources::default())],
            log_bytes: [(team(), 1)].into(),
            fullest: vec![([("stream", "shop.orders".to_owned()), ("team", team())], 0.5)],
        }
    }
}

fn register_resources(
    registry: &mut Registry,
    of_bytes: &Row,
    of_shards: &Row,
    teams: &[(String, Resources)],
) {
    let mut bytes = Vec::new();
    let mut shards = Vec::new();
    for (team, resources) in teams {
        let labels = |resource: &str| [("team", team.clone()), ("resource", resource.to_owned())];
        bytes.push((labels("disk"), resources.disk_bytes));
        bytes.push((labels("memory"), resources.memory_bytes));
        shards.push(([("team", team.clone())], resources.shards));
    }
    register(registry, of_bytes, gauges(bytes));
    register(registry, of_shards, gauges(shards));
}
