//! Refuses a `deduplicationWindow` that the brokers' memory cannot hold. Otherwise publishers would find out only when the window has
//! filled, maybe weeks later.

use felix_catalogue::{
    MAX_DEDUPLICATION_WINDOW, MAX_SHARDS, REPLICATION_FACTOR, SpecError, StreamClass, StreamSpec,
};
use felix_core::ID_BYTES;

use super::{NewStream, PutMode};
use crate::context::BrokerContext;

const _: () = assert!(felix_catalogue::CHARGE_PER_ID == ID_BYTES);

/// Checks the spec that a stream is to get. The other brokers are assumed to have as much memory as this one.
pub(super) fn check(context: &BrokerContext, new: &NewStream<'_>) -> Result<(), SpecError> {
    let catalogue = context.catalogue.current();
    let spec = &new.spec;
    let known = catalogue.stream_or_restore(new.name).map(|entry| &entry.spec);
    let before = known.map_or(0, id_bytes);
    let is_restore = matches!(new.mode, PutMode::Restore { .. });
    // The catalogue explains a window that is out of bounds, and the restore of a stream that exists.
    let is_refused_anyway = spec.deduplication_window > Some(MAX_DEDUPLICATION_WINDOW)
        || (is_restore && catalogue.streams().contains_key(new.name));
    if id_bytes(spec) <= before || is_refused_anyway {
        return Ok(());
    }
    let restored = catalogue.restores().values().map(|restore| &restore.stream);
    let entries = catalogue.streams().values().chain(restored);
    let all: u64 = entries.map(|entry| id_bytes(&entry.spec)).sum();
    let brokers = catalogue.members().len().max(1) as u64;
    let limits = context.catalogue.streams().memory().state_limits();
    let free = (limits.average_for_windows() * brokers).saturating_sub(all - before);
    let taken = known.map_or(0, |known| window(known) * bytes_on_one_broker(known, brokers));
    let room = limits.room_for_windows().saturating_add(taken);
    let largest_windows = |spec: &StreamSpec| {
        (
            free / spec.bytes_for_each_id(),
            room / bytes_on_one_broker(spec, brokers),
        )
    };
    let (on_average, beside_groups) = largest_windows(spec);
    // A restore ignores groups. They may have grown after the window was accepted, and the order of restores must not matter.
    if window(spec) <= on_average && (is_restore || window(spec) <= beside_groups) {
        return Ok(());
    }
    if let Some(known) =
        known.filter(|known| !is_restore && known.shards < spec.shards && window(spec) <= window(known))
    {
        let fits = |&shards: &u16| {
            let (on_average, beside_groups) = largest_windows(&StreamSpec {
                shards,
                ..spec.clone()
            });
            let is_allowed = !spec.class.has_logs() || shards.is_multiple_of(known.shards);
            is_allowed && window(spec) <= on_average.min(beside_groups)
        };
        let most = (known.shards + 1..spec.shards.min(MAX_SHARDS + 1))
            .rev()
            .find(fits);
        let advice = most.map_or_else(
            || format!("keep {}", known.shards),
            |most| format!("use at most {most}"),
        );
        let message = format!(
            "the brokers lack the memory for {} shards with {} ids each; {advice}, or give them more memory",
            spec.shards,
            window(spec)
        );
        let field = "spec.shards";
        return Err(SpecError { field, message });
    }
    let message = if is_restore {
        format!(
            "the brokers have memory for {on_average} ids in each shard of this stream, and its backup has a window of {}; give them more memory, or lower the window of another stream",
            window(spec)
        )
    } else if on_average <= beside_groups {
        format!(
            "the brokers have memory for {on_average} ids in each shard of this stream; lower this window or another, or give them more memory"
        )
    } else {
        format!(
            "groups and postponed jobs leave memory for {beside_groups} ids in each shard of this stream; lower this window, delete groups, or give the brokers more memory"
        )
    };
    let field = "spec.deduplicationWindow";
    Err(SpecError { field, message })
}

/// The memory that the stream's full windows take in all brokers together.
fn id_bytes(spec: &StreamSpec) -> u64 {
    window(spec) * spec.bytes_for_each_id()
}

fn window(spec: &StreamSpec) -> u64 {
    spec.deduplication_window.unwrap_or(0).into()
}

/// The memory for each id of the window in a broker that has its even share of the stream's shards, and leads them all.
fn bytes_on_one_broker(spec: &StreamSpec, brokers: u64) -> u64 {
    let shards = u64::from(spec.shards);
    let tables = match spec.class {
        StreamClass::Memory | StreamClass::Durable => shards.div_ceil(brokers),
        StreamClass::Quorum => 2 * (shards * REPLICATION_FACTOR as u64).div_ceil(brokers).min(shards),
    };
    tables * ID_BYTES
}
