//! Chooses between a producer's compressed payload and its converted records, and says why a batch loses its compression.

use felix_broker_service::{publish::ShardPublisher, streams::Stream};
use felix_catalogue::Compression;
use felix_kafka_protocol::{Converted, Payload};
use felix_wire::IncomingBatch;

use crate::{client::Client, topics::compression};

/// The batch for the shard.
pub(super) fn batch_to_store(
    client: &Client,
    publisher: &ShardPublisher,
    converted: Converted,
) -> IncomingBatch {
    let stream = publisher.stream();
    // Without an explanation, the reason is the stream's field.
    let (reason, explanation) = match converted.payload {
        Payload::Useless => return converted.batch,
        Payload::Kept(kept) => return with_keys(kept, &converted.batch, publisher.needs_keys()),
        Payload::Unwanted if stream.is_compacted() => ("compacted", None),
        Payload::Unwanted => ("compression_none", None),
        Payload::Scheduled => ("scheduled", Some("they have the header felix.deliver-at")),
        Payload::Irregular => (
            "irregular",
            Some(
                "their payloads or records have a form that consumers might read differently; try another compression.type, or another client",
            ),
        ),
    };
    let counters = &client.context.metrics().decompressed;
    counters.get_or_create(&[("reason", reason)]).inc();
    // Once is enough, because the stream works, and its owner may want it this way.
    if stream.record_warning(reason) {
        let explanation = explanation.map_or_else(|| explain_field(client, stream), str::to_owned);
        let (client, stream) = (&client.id, stream.name());
        tracing::warn!(
            kind = reason,
            "stream {stream} stores compressed batches of the Kafka client {client} without compression, because {explanation}"
        );
    }
    converted.batch
}

fn explain_field(client: &Client, stream: &Stream) -> String {
    let catalogue = client.broker.catalogue().current();
    let entry = catalogue.streams().get(stream.name().as_str());
    let owner = entry.and_then(|entry| entry.owner.as_deref());
    let remedy = compression::remedy(stream.name(), owner, &stream.spec(), Compression::Zstd);
    format!("its field compression is none: {remedy}")
}

/// Without its keys, a compressed batch wakes every filtered subscription of its shard.
fn with_keys(kept: IncomingBatch, plain: &IncomingBatch, needs_keys: bool) -> IncomingBatch {
    match plain.try_records() {
        Ok(records) if needs_keys => {
            let keys = felix_core::list_keys(records.flatten(), kept.len());
            kept.with_keys(keys)
        }
        Ok(_) | Err(_) => kept,
    }
}
