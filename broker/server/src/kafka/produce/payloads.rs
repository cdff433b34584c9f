//! Chooses between a producer's compressed payload and its converted records, and says why a batch loses its compression.

use felix_kafka::{Converted, Payload};
use felix_wire::IncomingBatch;

use crate::{kafka::client::Client, service::partition::Partition};

/// The batch for the shard.
pub(super) fn batch_to_store(client: &Client, partition: &Partition, converted: Converted) -> IncomingBatch {
    let Partition { stream, shard, .. } = partition;
    let (reason, explanation) = match converted.payload {
        Payload::Useless => return converted.batch,
        Payload::Kept(kept) => return with_keys(kept, &converted.batch, shard.has_filters()),
        Payload::Unwanted if stream.is_compacted() => (
            "compacted",
            "a compacted stream cannot have the field compression; size its volumes for that",
        ),
        Payload::Unwanted => (
            "compression_none",
            "its field compression is none; set spec.compression to zstd in its FelixStream, or give it `--compression zstd` with `felix streams update`",
        ),
        Payload::Scheduled => ("scheduled", "they have the header felix.deliver-at"),
        Payload::Irregular => (
            "irregular",
            "their payloads or records have a form that consumers might read differently; try another compression.type, or another client",
        ),
    };
    let counters = &client.context.metrics().decompressed;
    counters.get_or_create(&[("reason", reason)]).inc();
    // Once is enough, because the stream works, and its owner may want it this way.
    if stream.record_warning(reason) {
        let (client, stream) = (&client.id, stream.name());
        tracing::warn!(
            kind = reason,
            "stream {stream} stores compressed batches of the Kafka client {client} without compression, because {explanation}"
        );
    }
    converted.batch
}

/// Without its keys, a compressed batch wakes every filtered subscription of its shard.
fn with_keys(kept: IncomingBatch, plain: &IncomingBatch, has_filters: bool) -> IncomingBatch {
    match plain.try_records() {
        Ok(records) if has_filters => {
            let keys = felix_core::list_keys(records.flatten(), kept.len());
            kept.with_keys(keys)
        }
        Ok(_) | Err(_) => kept,
    }
}
