//! Tells the rows of a benchmark apart, and finds the earlier run that a row may be compared with. Pure.

use felix_crds::{BenchmarkEnvironment, FelixBenchmark, LatencyResult};

/// What no other row of the same run has.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct RowId {
    pub(super) payload_bytes: i64,
    pub(super) fanout: i32,
    pub(super) batch: i32,
    /// The earlier rows of the run with the same three values.
    pub(super) repeat: usize,
}

pub(super) fn identified_rows(run: &FelixBenchmark) -> impl Iterator<Item = (RowId, &LatencyResult)> {
    let rows = run.status.as_ref().map_or(&[][..], |status| &status.rows);
    let load = |row: &LatencyResult| (row.payload_bytes, row.fanout, row.batch);
    rows.iter().enumerate().map(move |(index, row)| {
        let id = RowId {
            payload_bytes: row.payload_bytes,
            fanout: row.fanout,
            batch: row.batch,
            repeat: rows[..index]
                .iter()
                .filter(|other| load(other) == load(row))
                .count(),
        };
        (id, row)
    })
}

/// The last of the `earlier` runs that is like this one, and in which the row passed with as many records. A run that copies the same
/// FelixStream comes first.
pub(super) fn previous_run<'a>(
    earlier: &[&'a FelixBenchmark],
    run: &FelixBenchmark,
    id: RowId,
    records: i64,
) -> Option<&'a FelixBenchmark> {
    let fits = |other: &&FelixBenchmark| {
        are_alike(run, other)
            && identified_rows(other)
                .any(|(other_id, row)| other_id == id && row.records == records && row.passed)
    };
    let runs = || earlier.iter().copied();
    let on_same_stream = runs()
        .filter(|other| other.spec.original() == run.spec.original())
        .rfind(fits);
    on_same_stream.or_else(|| runs().rfind(fits))
}

/// Whether two runs put the same load on the same kind of stream. The brokers' version and settings may differ, since their effect is
/// what a comparison is for.
fn are_alike(one: &FelixBenchmark, other: &FelixBenchmark) -> bool {
    // Older releases report less. What a run has not reported is taken as unchanged only on the same stream.
    let is_same_stream = one.spec.original().is_some() && one.spec.original() == other.spec.original();
    let agree = |(one, other): (Option<String>, Option<String>)| {
        one == other || (is_same_stream && (one.is_none() || other.is_none()))
    };
    one.metadata.namespace == other.metadata.namespace
        && one.spec.cluster_ref == other.spec.cluster_ref
        && one.spec.pods == other.spec.pods
        && one.spec.resources == other.spec.resources
        && reported(one).into_iter().zip(reported(other)).all(agree)
}

fn reported(run: &FelixBenchmark) -> [Option<String>; 4] {
    let facts = |found: &BenchmarkEnvironment| {
        [
            found.stream_class.clone(),
            found.stream_shards.map(|shards| shards.to_string()),
            found.stream_compression.clone(),
            found.transport.clone(),
        ]
    };
    let environment = run.status.as_ref().and_then(|status| status.environment.as_ref());
    environment.map(facts).unwrap_or_default()
}
