//! How long a broker takes to serve again after `kill -9`. It opens its logs after its ports, so the time is taken until the first ack.

use anyhow::ensure;
use felix_broker::FullStreamSpec;
use felix_client::{Publisher, Record};
use felix_latency::clock::now_ns;
use serde_json::{Value, json};

use super::setup::Setup;
use crate::cli::Class;
use crate::host::disk::check_room;
use crate::plan::stream::STREAM;
use crate::plan::stream::stream_spec;
use crate::servers::brokers::Brokers;
use crate::servers::filling::{FILLING, fill};

const RECORDS_PER_MIB: u64 = (1 << 20) / FILLING.value_bytes as u64;

/// The data directory may hold the log of an earlier run, which is then filled up.
pub(super) async fn measure(setup: Setup<'_>, log_mib: u64) -> anyhow::Result<Value> {
    let brokers = setup.start_brokers(Class::Durable).await?;
    let spec = FullStreamSpec {
        retention: None,
        ..stream_spec(Class::Durable)
    };
    brokers.create_stream(STREAM, &spec).await?;
    let (publisher, found) = publish_one(setup, &brokers).await?;
    // Even a full log gets a batch, so that the broker is killed before the shard is idle and has written its state file.
    let added = (log_mib * RECORDS_PER_MIB)
        .saturating_sub(found)
        .max(FILLING.batch);
    check_room(setup.data, added * FILLING.value_bytes as u64)?;
    fill(publisher, added).await?;
    brokers.kill().await?;

    let began = now_ns();
    let brokers = setup.start_brokers(Class::Durable).await?;
    let listening = now_ns();
    let (_, kept) = publish_one(setup, &brokers).await?;
    let serving = now_ns();
    brokers.kill().await?;
    let acknowledged = found + 1 + added;
    ensure!(
        kept == acknowledged,
        "{acknowledged} records were acknowledged, but the log has {kept} after the start"
    );
    Ok(json!({
        "records": kept,
        "listeningNanoseconds": listening - began,
        "startNanoseconds": serving - began,
    }))
}

/// Connects and publishes a record. Its offset tells how many the log had before.
async fn publish_one(setup: Setup<'_>, brokers: &Brokers) -> anyhow::Result<(Publisher, u64)> {
    let client = setup.connect(&brokers.processes()[0].access()).await?;
    let publisher = client.publisher(STREAM).open().await?;
    let receipt = publisher
        .send(Record::new(&[0; FILLING.value_bytes]))
        .await?
        .await?;
    Ok((publisher, receipt.offset))
}
