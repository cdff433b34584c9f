//! Publishers of a quorum stream with one shard.

use std::path::Path;

use bytes::Bytes;
use felix_client::{Ack, Publisher, Record};
use serde_json::Value;

use super::{Sender, measure};
use crate::cli::{Class, QuorumArgs};
use crate::servers::cluster::Cluster;
use crate::servers::process::broker_program;
use crate::stream::STREAM;
use crate::stream::stream_spec;

pub(super) async fn run(args: &QuorumArgs, directory: &Path) -> anyhow::Result<Value> {
    let program = broker_program(args.broker.as_deref())?;
    let cluster = Cluster::start(&program, &args.broker_arg, directory).await?;
    let leader = cluster.create_stream(STREAM, &stream_spec(Class::Quorum)).await?;
    let client = cluster
        .access_at(leader)
        .client()
        .near_shard(STREAM, 0)
        .connect()
        .await?;
    let publisher = client.publisher(STREAM).open().await?;
    let mut object = measure(vec![publisher; args.publishers], &cluster.pids(), args).await?;
    // Unlike the sink, a leader does not wait for its third replica. So its lag is reported beside the rate.
    object["lagRecords"] = leader.counter("felix_replication_lag_records").await?.into();
    cluster.kill().await?;
    Ok(object)
}

impl Sender for Publisher {
    /// The acks of the first parts, if the client had to split the batch, and that of the last.
    type Sent = (Vec<Ack>, Ack);

    async fn send(&mut self, values: &Bytes, value_bytes: usize) -> anyhow::Result<Self::Sent> {
        let mut parts = Vec::new();
        if values.len() == value_bytes {
            return Ok((parts, Self::send(self, Record::new(&values[..])).await?));
        }
        let mut batch = self.batch();
        for value in values.chunks(value_bytes) {
            parts.extend(self.fill(&mut batch, &Record::new(value)).await?);
        }
        Ok((parts, self.send_batch(batch).await?))
    }

    async fn wait_for(&mut self, (parts, last): Self::Sent) -> anyhow::Result<u64> {
        for part in parts {
            part.await?;
        }
        Ok(last.await?.offset)
    }
}
