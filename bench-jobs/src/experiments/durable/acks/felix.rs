//! Measures the acks of Felix, on a stream whose shards are spread over the publishers.

use std::time::Duration;

use anyhow::Context;
use felix_broker::FullStreamSpec;
use felix_latency::Class;
use felix_latency::engine::felix::FelixSender;
use felix_wire::{ShardId, shard_of_key};
use serde_json::Value;

use super::InOrder;
use crate::experiments::cli::AcksArgs;
use crate::experiments::durable::setup::Setup;
use crate::plan::stream::{STREAM, stream_spec};

pub(super) async fn measure(setup: Setup<'_>, args: AcksArgs, time: Duration) -> anyhow::Result<Value> {
    let AcksArgs { shards, class, .. } = args;
    let load = args.load();
    let brokers = setup.start_brokers(class).await?;
    let spec = FullStreamSpec {
        shards,
        ..stream_spec(class)
    };
    let leader = brokers.create_stream(STREAM, &spec).await?;
    let client = setup.connect(&brokers.access_at(leader)).await?;
    let publisher = client.publisher(STREAM).open().await?;
    // Each new leader of a quorum shard skips an offset.
    let consecutive = class != Class::Quorum && args.publishers == 1;
    let mut senders = Vec::with_capacity(load.publishers);
    for shard in (0..shards).cycle().take(load.publishers) {
        let mut sender = FelixSender::new(publisher.clone(), false);
        if shards > 1 {
            let key = (0..u32::MAX)
                .map(u32::to_le_bytes)
                .find(|key| shard_of_key(key, shards.into()) == ShardId(shard.into()));
            sender.keys = vec![key.context("no key leads to the shard")?.into()];
        }
        senders.push(InOrder::new(sender, consecutive));
    }
    let mut object = super::measure(senders, load, &brokers.pids(), time).await?;
    if class == Class::Quorum {
        // A leader does not wait for its third replica. So its lag is reported beside the rate.
        object["lagRecords"] = leader.counter("felix_replication_lag_records").await?.into();
    }
    brokers.kill().await?;
    Ok(object)
}
