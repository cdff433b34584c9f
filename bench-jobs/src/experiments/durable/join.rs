//! A late joiner that builds a table of the latest value of each key, from a compacted stream or from JetStream.

#[cfg(feature = "nats")]
mod jetstream;

use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use felix_broker::{Compaction, FullStreamSpec};
use felix_client::{BatchDelivery, Record, Start};
use felix_latency::engine::pace::STALL;
use serde_json::{Value, json};

use super::setup::Setup;
use crate::cli::Class;
use crate::experiments::cli::Table;
use crate::plan::stream::{STREAM, stream_spec};

const VALUE_BYTES: usize = 100;
const UPDATES_PER_KEY: u64 = 3;

/// The number of each key's latest update.
#[derive(PartialEq, Eq)]
struct LatestUpdates(Vec<u64>);

impl LatestUpdates {
    fn new(keys: u64) -> Self {
        Self(vec![u64::MAX; keys as usize])
    }

    /// Takes a value of [`updates`].
    fn take(&mut self, value: &[u8]) -> anyhow::Result<()> {
        let (numbers, _) = value.as_chunks();
        let [key, number, ..] = numbers else {
            bail!("a value is too short")
        };
        let entry = self.0.get_mut(u64::from_le_bytes(*key) as usize);
        *entry.context("a value has an unknown key")? = u64::from_le_bytes(*number);
        Ok(())
    }
}

/// The key and value of each update: first each key in turn, and then any.
fn updates(keys: u64) -> impl Iterator<Item = (String, [u8; VALUE_BYTES])> {
    (0..keys * UPDATES_PER_KEY).map(move |number| {
        let any = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 24;
        let key = if number < keys { number } else { any % keys };
        let mut value = [b'.'; VALUE_BYTES];
        value[..8].copy_from_slice(&key.to_le_bytes());
        value[8..16].copy_from_slice(&number.to_le_bytes());
        (format!("{key:08}"), value)
    })
}

/// What a late joiner has got, and its time from subscribing until it was caught up.
struct Joined {
    table: LatestUpdates,
    records: u64,
    time: Duration,
}

pub(super) async fn measure(setup: Setup<'_>, keys: u64, from: Table) -> anyhow::Result<Value> {
    let joined = match from {
        Table::Felix => felix(setup, keys).await?,
        Table::JetstreamLast | Table::JetstreamAll => {
            let program = crate::servers::nats::nats_program(setup.nats_server)?;
            #[cfg(not(feature = "nats"))]
            bail!("{} cannot be measured by this build", program.display());
            #[cfg(feature = "nats")]
            jetstream::join(program, setup.data, keys, from).await?
        }
    };
    let mut expected = LatestUpdates::new(keys);
    updates(keys).try_for_each(|(_, value)| expected.take(&value))?;
    ensure!(joined.table == expected, "the late joiner's table is wrong");
    Ok(json!({
        "keys": keys,
        "records": joined.records,
        "caughtUpNanoseconds": joined.time.as_nanos() as u64,
    }))
}

/// The subscriber joins right after the last ack, whatever compaction has still to do.
async fn felix(setup: Setup<'_>, keys: u64) -> anyhow::Result<Joined> {
    let brokers = setup.start_brokers(Class::Durable).await?;
    let spec = FullStreamSpec {
        compaction: Some(Compaction::default()),
        ..stream_spec(Class::Durable)
    };
    let access = brokers.create_stream(STREAM, &spec).await?.access();
    let client = setup.connect(&access).await?;
    let publisher = client.publisher(STREAM).open().await?;
    for (key, value) in updates(keys) {
        drop(publisher.send(Record::new(&value[..]).key(key)).await?);
    }
    publisher.close().await?;

    let client = setup.connect(&access).await?;
    let mut table = LatestUpdates::new(keys);
    let mut records = 0;
    let began = Instant::now();
    let late_joiner = client.subscribe(STREAM).start(Start::Earliest).until_end();
    let mut subscription = late_joiner.open().await?;
    loop {
        let next = tokio::time::timeout(STALL, subscription.next_batch()).await;
        let batch = match next.context("stored records did not arrive")?? {
            Some(BatchDelivery::Batch(batch)) => batch,
            Some(BatchDelivery::Gap(gap)) => bail!("stored records are missing: {gap}"),
            None => break,
        };
        for record in batch.records() {
            table.take(record?.value)?;
            records += 1;
        }
    }
    let time = began.elapsed();
    brokers.kill().await?;
    Ok(Joined { table, records, time })
}
