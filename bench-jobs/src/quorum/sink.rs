//! The sink: a baseline for the minimum cost of three synced replicas with the broker's QUIC driver. It has no frames, checksums or
//! elections. All batches have one size, and an ack is the number of synced batches. This file starts it and publishes to it.

mod files;
pub(crate) mod node;

use std::path::Path;

use anyhow::{Context, bail};
use bytes::Bytes;
use felix_quic::{RecvStream, SendStream};
use serde_json::Value;

use super::{Sender, measure};
use crate::access::Access;
use crate::case::child::Role;
use crate::case::roles::{RoleRequest, RoleResponse};
use crate::cli::QuorumArgs;
use crate::limits::quic::Dialer;
use node::Node;

pub(super) async fn run(args: &QuorumArgs, directory: &Path) -> anyhow::Result<Value> {
    let node = |name, followers| Node {
        directory: directory.join(name),
        batch_bytes: args.payload * args.batch,
        followers,
    };
    let (second, at_second) = start(node("second", Vec::new())).await?;
    let (third, at_third) = start(node("third", Vec::new())).await?;
    let (leader, at_leader) = start(node("leader", vec![at_second, at_third])).await?;
    let processes = [leader, second, third];
    let pids: Vec<u32> = processes.iter().filter_map(Role::pid).collect();
    let (batches, answers) = dial(&at_leader).await?;
    let publisher = Publisher {
        batches,
        answers,
        sent: 0,
        safe: 0,
    };
    let object = measure(vec![publisher], &pids, args).await?;
    for process in processes {
        process.kill().await?;
    }
    Ok(object)
}

async fn start(node: Node) -> anyhow::Result<(Role, Access)> {
    let mut role = Role::start(1, None)?;
    role.ask(&RoleRequest::Sink(node)).await?;
    let RoleResponse::Serving(access) = role.answer().await? else {
        bail!("the sink answered out of turn");
    };
    Ok((role, access))
}

async fn dial(access: &Access) -> anyhow::Result<(SendStream, RecvStream)> {
    let connection = Dialer::new(&access.ca_pem()?)?.connect(access.address).await?;
    Ok(connection.open_bi().await?)
}

async fn read_exactly(stream: &mut RecvStream, mut rest: &mut [u8]) -> anyhow::Result<()> {
    while !rest.is_empty() {
        stream
            .read(&mut rest)
            .await?
            .context("a stream of the sink has ended")?;
    }
    Ok(())
}

async fn read_answer(answers: &mut RecvStream) -> anyhow::Result<u64> {
    let mut number = [0; 8];
    read_exactly(answers, &mut number).await?;
    Ok(u64::from_le_bytes(number))
}

struct Publisher {
    batches: SendStream,
    answers: RecvStream,
    sent: u64,
    safe: u64,
}

impl Sender for Publisher {
    type Sent = u64;

    async fn send(&mut self, values: &Bytes, _: usize) -> anyhow::Result<u64> {
        self.batches.write_chunk(values.clone()).await?;
        self.sent += 1;
        Ok(self.sent)
    }

    async fn wait_for(&mut self, number: u64) -> anyhow::Result<u64> {
        while self.safe < number {
            self.safe = read_answer(&mut self.answers).await?;
        }
        Ok(number)
    }
}
