//! Measures the acks of JetStream, with a stream for each of Felix's shards.

use std::net::Ipv4Addr;
use std::time::Duration;

use serde_json::Value;

use super::InOrder;
use crate::experiments::cli::AcksArgs;
use crate::experiments::durable::setup::Setup;
use crate::servers::nats::{JetStreamServers, nats_program};
use crate::servers::process::Server;
use crate::systems::jetstream::ingest::Connection;
use crate::systems::jetstream::streams::{Streams, subject_of};
use crate::systems::nats::connect_to;

/// Each publisher is connected to the leader of its stream, as those of Felix are.
pub(super) async fn measure(setup: Setup<'_>, args: AcksArgs, time: Duration) -> anyhow::Result<Value> {
    let load = args.load();
    let streams = Streams {
        count: args.shards,
        class: args.class,
        options: args.jetstream,
        has_workers: false,
    };
    let program = nats_program(setup.nats_server)?;
    let started = JetStreamServers::start(program, Ipv4Addr::LOCALHOST.into(), streams, setup.data).await?;
    let mut connections = Vec::new();
    for access in &started.accesses {
        let client = connect_to(access, async_nats::ConnectOptions::new(), true).await?;
        connections.push(Connection::new(client, load));
    }
    let mut senders = Vec::with_capacity(load.publishers);
    for stream in (0..args.shards).cycle().take(load.publishers) {
        let leader = &connections[started.leaders[usize::from(stream)]];
        let publisher = leader
            .publisher(subject_of(stream), args.jetstream.ingest)
            .await?;
        senders.push(InOrder::new(publisher, false));
    }
    let pids: Vec<u32> = started.servers.iter().filter_map(Server::pid).collect();
    let object = super::measure(senders, load, &pids, time).await?;
    Server::kill_all(started.servers).await?;
    Ok(object)
}
