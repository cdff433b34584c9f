//! The publishers and subscribers of a case, whatever the system. Each system has one file below.

mod felix;
#[cfg(feature = "nats")]
pub(crate) mod jetstream;
#[cfg(feature = "nats")]
pub(crate) mod nats;
mod relay;

use std::sync::Arc;

use felix_latency::engine::publishers::Publishers;
use felix_latency::engine::subscribers::Subscriber;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::access::Access;
use crate::plan::{Case, Target};

/// Maximum number of subscribers that connect at the same time, because handshakes are expensive.
const CONCURRENT_CONNECTS_MAX: usize = 16;

/// Connects the publishers, which share one connection.
pub(crate) async fn publishers(case: &Case, access: &Access) -> anyhow::Result<Publishers> {
    match case.target {
        Target::Felix | Target::RelayEnds => felix::publishers(case, access).await,
        Target::Relay => relay::publishers(case, access).await,
        #[cfg(feature = "nats")]
        Target::Nats | Target::NatsPlain => nats::publishers(case, access).await,
        #[cfg(feature = "nats")]
        Target::JetStream => jetstream::publishers(case, access).await,
        #[cfg(not(feature = "nats"))]
        Target::Nats | Target::NatsPlain | Target::JetStream => anyhow::bail!(crate::plan::WITHOUT_NATS),
    }
}

/// Connects all subscribers, each with a connection of its own. Once this returns, the system knows of every one.
pub(crate) async fn subscribers(case: &Case, access: &Access) -> anyhow::Result<Vec<Subscriber>> {
    let permits = Arc::new(Semaphore::new(CONCURRENT_CONNECTS_MAX));
    let mut opening = JoinSet::new();
    for _ in 0..case.fanout {
        let (case, access, permits) = (case.clone(), access.clone(), permits.clone());
        opening.spawn(async move {
            let _permit = permits.acquire().await?;
            subscriber(&case, &access).await
        });
    }
    let mut subscribers = Vec::with_capacity(case.fanout);
    while let Some(opened) = opening.join_next().await {
        subscribers.push(opened??);
    }
    Ok(subscribers)
}

async fn subscriber(case: &Case, access: &Access) -> anyhow::Result<Subscriber> {
    match case.target {
        Target::Felix | Target::RelayEnds => felix::subscriber(case, access).await,
        Target::Relay => relay::subscriber(case, access).await,
        #[cfg(feature = "nats")]
        Target::Nats | Target::NatsPlain => nats::subscriber(case, access).await,
        #[cfg(feature = "nats")]
        Target::JetStream => jetstream::subscriber(case, access).await,
        #[cfg(not(feature = "nats"))]
        Target::Nats | Target::NatsPlain | Target::JetStream => anyhow::bail!(crate::plan::WITHOUT_NATS),
    }
}
