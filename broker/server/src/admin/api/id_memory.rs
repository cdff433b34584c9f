//! Refuses a `deduplicationWindow` that the brokers' memory cannot hold. Otherwise publishers would find out only when the window has
//! filled, maybe weeks later.

use felix_catalogue::{MAX_DEDUPLICATION_WINDOW, REPLICATION_FACTOR, StreamClass, StreamSpec};
use felix_core::ID_BYTES;

use super::error::ApiError;
use crate::admin::context::AdminContext;

/// Checks the `spec` that the stream `name` is to get. The other brokers are assumed to have as much memory as this one.
pub(super) fn check(broker: &AdminContext, name: &str, spec: &StreamSpec) -> Result<(), ApiError> {
    let catalogue = broker.catalogue.current();
    let before = catalogue
        .streams()
        .get(name)
        .map_or(0, |entry| id_bytes(&entry.spec));
    // The catalogue explains a window that is out of bounds.
    if id_bytes(spec) <= before || spec.deduplication_window > Some(MAX_DEDUPLICATION_WINDOW) {
        return Ok(());
    }
    let all: u64 = catalogue
        .streams()
        .values()
        .map(|entry| id_bytes(&entry.spec))
        .sum();
    let brokers = catalogue.members().len().max(1) as u64;
    let free = (broker.catalogue.streams().memory().share_of_ids() * brokers).saturating_sub(all - before);
    if id_bytes(spec) <= free {
        return Ok(());
    }
    let message = format!(
        "the brokers have memory for {} ids in each shard of this stream; lower this window or another, or give them more memory",
        free / bytes_for_each_id(spec)
    );
    Err(ApiError::invalid("spec.deduplicationWindow", message))
}

/// The memory that the stream's full windows take in all brokers together.
fn id_bytes(spec: &StreamSpec) -> u64 {
    u64::from(spec.deduplication_window.unwrap_or(0)) * bytes_for_each_id(spec)
}

fn bytes_for_each_id(spec: &StreamSpec) -> u64 {
    let tables = match spec.class {
        StreamClass::Memory | StreamClass::Durable => 1,
        // The leader has two.
        StreamClass::Quorum => REPLICATION_FACTOR as u64 + 1,
    };
    u64::from(spec.shards) * tables * ID_BYTES
}
