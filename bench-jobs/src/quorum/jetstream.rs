//! Publishers of a JetStream stream with three replicas. A batch is as many messages, sent without waiting between them.

use std::path::Path;

use async_nats::jetstream::Context as JetStream;
use async_nats::jetstream::context::{ContextBuilder, PublishAckFuture};
use bytes::Bytes;
use serde_json::Value;

use super::{ACK_TIMEOUT, Sender, measure};
use crate::cli::QuorumArgs;
use crate::servers::nats::nats_program;
use crate::servers::nats_cluster::NatsCluster;
use crate::systems::nats::{SUBJECT, connect_with_tls};

pub(super) async fn run(args: &QuorumArgs, directory: &Path) -> anyhow::Result<Value> {
    let (cluster, leader) = NatsCluster::start(nats_program(args.nats_server.as_deref())?, directory).await?;
    let context = ContextBuilder::new()
        .timeout(ACK_TIMEOUT)
        .max_ack_inflight(2 * args.records_in_flight())
        .build(connect_with_tls(async_nats::ConnectOptions::new(), &leader).await?);
    let object = measure(vec![context; args.publishers], &cluster.pids(), args).await?;
    cluster.kill().await?;
    Ok(object)
}

impl Sender for JetStream {
    type Sent = Vec<PublishAckFuture>;

    async fn send(&mut self, values: &Bytes, value_bytes: usize) -> anyhow::Result<Self::Sent> {
        let mut acks = Vec::with_capacity(values.len() / value_bytes);
        for value in values.chunks(value_bytes) {
            acks.push(self.publish(SUBJECT, values.slice_ref(value)).await?);
        }
        Ok(acks)
    }

    async fn wait_for(&mut self, acks: Self::Sent) -> anyhow::Result<u64> {
        let mut sequence = 0;
        for ack in acks {
            sequence = ack.await?.sequence;
        }
        Ok(sequence)
    }
}
