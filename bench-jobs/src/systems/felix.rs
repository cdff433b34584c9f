//! Connecting Felix clients to a broker, or to the forwarder that stands in for one.

use anyhow::Context;
use felix_client::{Client, SlowPolicy};
use felix_latency::Class;
use felix_latency::engine::felix::FelixSender;
use felix_latency::engine::publishers::Publishers;
use felix_latency::engine::subscribers::Subscriber;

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

pub(super) async fn subscriber(case: &Case, access: &Access) -> anyhow::Result<Subscriber> {
    let builder = connect(case, access).await?.subscribe(STREAM);
    let builder = match case.class {
        Class::Memory => builder.policy(SlowPolicy::Block),
        Class::Durable | Class::Quorum => builder,
    };
    Ok(Box::new(builder.open().await.context("subscribing")?))
}

pub(super) async fn publishers(case: &Case, access: &Access) -> anyhow::Result<Publishers> {
    let builder = connect(case, access).await?.publisher(STREAM);
    let publisher = builder.open().await.context("opening the publisher")?;
    let sender = FelixSender::new(publisher, case.publishers == 1 && !case.acked);
    Ok(Publishers::new(vec![sender; case.publishers], case.load()))
}
