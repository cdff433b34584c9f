//! Connecting Felix clients to a broker, or to the forwarder that stands in for one.

use anyhow::Context;
use felix_client::{Client, Publisher, SlowPolicy, Subscription};
use felix_latency::Class;

use crate::access::Access;
use crate::plan::Case;
use crate::stream::STREAM;

async fn connect(case: &Case, access: &Access) -> anyhow::Result<Client> {
    let mut client = access
        .client()
        .agent(concat!("felix-bench/", env!("CARGO_PKG_VERSION")));
    if case.near_shard {
        client = client.near_shard(STREAM, 0);
    }
    client.connect().await.context("connecting")
}

/// A subscription on a connection of its own.
pub(crate) async fn subscribe(case: &Case, access: &Access) -> anyhow::Result<Subscription> {
    let builder = connect(case, access).await?.subscribe(STREAM);
    let builder = match case.class {
        Class::Memory => builder.policy(SlowPolicy::Block),
        Class::Durable | Class::Quorum => builder,
    };
    builder.open().await.context("subscribing")
}

/// A publisher on a connection of its own.
pub(crate) async fn open(case: &Case, access: &Access) -> anyhow::Result<Publisher> {
    let builder = connect(case, access).await?.publisher(STREAM);
    builder.open().await.context("opening the publisher")
}
