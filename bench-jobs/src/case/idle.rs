//! `--idle-connections`: clients that stay connected during a case, and send and get no record.

use std::time::Duration;

use anyhow::Context;
use felix_client::{Publisher, Subscription};
use felix_latency::engine::opening::CONCURRENT_CONNECTS_MAX;
use futures::{StreamExt, TryStreamExt, stream};

use crate::plan::Case;
use crate::plan::stream::IDLE_STREAM;
use crate::servers::access::Access;

/// An idle client pings every 15 s, and most runs end sooner. So one client in this many pings every second, which gives the broker as
/// many pings as a crowd that has been there for long.
const ONE_PINGS_IN: usize = 15;

/// What an idle client has open. It keeps the connection.
pub(super) enum IdleClient {
    Publishes { _publisher: Publisher },
    Subscribes { _subscription: Box<Subscription> },
}

/// Connects the idle clients of a case. Half of them open a publisher, and the others a subscription.
pub(super) async fn connect(case: &Case, access: &Access) -> anyhow::Result<Vec<IdleClient>> {
    let clients = stream::iter(0..case.idle_connections).map(|number| connect_one(case, access, number));
    let clients = clients
        .buffer_unordered(CONCURRENT_CONNECTS_MAX)
        .try_collect()
        .await;
    clients.context("connecting the idle clients; for more of them, raise --broker-arg=--memory-budget")
}

async fn connect_one(case: &Case, access: &Access, number: usize) -> anyhow::Result<IdleClient> {
    let mut builder = access.client(case.transport);
    if number.is_multiple_of(ONE_PINGS_IN) {
        builder = builder.keep_alive(Duration::from_secs(1));
    }
    let client = builder.connect().await?;
    Ok(if number < case.idle_connections / 2 {
        IdleClient::Publishes {
            _publisher: client.publisher(IDLE_STREAM).open().await?,
        }
    } else {
        IdleClient::Subscribes {
            _subscription: Box::new(client.subscribe(IDLE_STREAM).open().await?),
        }
    })
}
