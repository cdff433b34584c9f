//! How much of the disk a run on servers of its own takes. Pure.

use felix_admin::{log_charge, state_allowance};
use felix_broker::FullStreamSpec;
use felix_latency::Class;
use felix_latency::row::Row;

use super::Case;
use super::stream::stream_spec;

/// The bytes a second that a run at full speed is assumed to write at most.
const FULL_SPEED: f64 = 2e9;

/// What a log stores beside a record's value, if the record is a batch of its own.
const FRAMING_BYTES: u64 = 160;

/// For these rows on one stream.
pub(crate) fn of_rows(rows: &[Row], class: Class) -> u64 {
    let bytes = |row: &Row| row.records() * (row.value_bytes() as u64 + FRAMING_BYTES);
    let published = rows.iter().map(bytes).fold(0, u64::saturating_add);
    kept(published, &stream_spec(class), class)
}

/// For a case that publishes for this long, its warm-up included.
pub(crate) fn of_case(case: &Case, seconds: f64) -> u64 {
    let record_bytes = (case.value_bytes() as u64 + FRAMING_BYTES) as f64;
    let per_second = case.rate.map_or(FULL_SPEED, |rate| rate as f64 * record_bytes);
    // The publishers go on while the consumers catch up.
    let published = ((per_second * seconds) as u64).saturating_add(2 * case.keyed.backlog_bytes());
    kept(published, &case.stream_spec(), case.class).saturating_mul(case.copies as u64)
}

/// What retention leaves of the `published` bytes, in all replicas.
fn kept(published: u64, spec: &FullStreamSpec, class: Class) -> u64 {
    let of_shard = spec.retention.and_then(|retention| retention.bytes);
    // The groups of a run store next to nothing.
    let of_log = of_shard.map_or(0, |bytes| log_charge(bytes) - state_allowance(Some(bytes)));
    let of_stream = of_log.saturating_mul(spec.shards.into());
    let replicas = if class == Class::Quorum { 3 } else { 1 };
    published.min(of_stream).saturating_mul(replicas)
}

#[cfg(test)]
mod tests {
    use felix_latency::row::parse;

    use super::*;
    use crate::cli::CaseArgs;

    #[test]
    fn rows_need_what_they_publish_until_retention_removes_it() {
        let needed = |total: u64, class| {
            let row = parse(&format!("payload=840,warmup=0,total={total}")).unwrap();
            of_rows(&[row.clone(), row], class)
        };
        assert_eq!(needed(1000, Class::Memory), 0);
        assert_eq!(needed(1000, Class::Quorum), 6_000_000);
        assert_eq!(needed(1_000_000_000, Class::Durable), (2048 + 128) << 20);
    }

    #[test]
    fn a_case_needs_room_for_its_rate_and_its_backlog() {
        let flags =
            "--target felix --class quorum --pattern keyed --payload 840 --rate 1000 --backlog-mib 100";
        let case = CaseArgs::of_flags(flags).unwrap().case();
        assert_eq!(of_case(&case, 2.0), 3 * (2_000_000 + (200 << 20)));
    }
}
