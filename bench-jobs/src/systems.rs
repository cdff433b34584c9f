//! The publishers and subscribers of a case, whatever the system. Each system has one file below.

mod felix;
#[cfg(feature = "nats")]
pub(crate) mod jetstream;
#[cfg(feature = "nats")]
pub(crate) mod nats;
mod relay;

use std::ops::Range;
use std::sync::Arc;

use felix_latency::engine::publishers::Publishers;
use felix_latency::engine::subscribers::Subscriber;
use tokio::sync::Semaphore;

use crate::access::Access;
use crate::plan::{Case, Target};

/// Maximum number of subscribers that connect at the same time, because handshakes are expensive.
const CONCURRENT_CONNECTS_MAX: usize = 16;

/// The idle subscriptions that share a connection.
const IDLE_PER_CONNECTION: usize = 500;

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

/// Connects all subscribers, in the order of their numbers. Each has a connection of its own, unless it is idle. Once this returns, the
/// system knows of every one.
pub(crate) async fn subscribers(case: &Case, access: &Access) -> anyhow::Result<Vec<Subscriber>> {
    let all = case.fanout + case.idle;
    let active = (0..case.fanout).map(|number| number..number + 1);
    let idle = (case.fanout..all).step_by(IDLE_PER_CONNECTION);
    let idle = idle.map(|first| first..all.min(first + IDLE_PER_CONNECTION));
    let permits = Arc::new(Semaphore::new(CONCURRENT_CONNECTS_MAX));
    let open = |numbers| {
        let (case, access, permits) = (case.clone(), access.clone(), permits.clone());
        tokio::spawn(async move {
            let _permit = permits.acquire().await?;
            on_one_connection(&case, &access, numbers).await
        })
    };
    let opening: Vec<_> = active.chain(idle).map(open).collect();
    let mut subscribers = Vec::with_capacity(all);
    for opened in opening {
        subscribers.extend(opened.await??);
    }
    Ok(subscribers)
}

/// Only systems with topics are asked for more than one.
async fn on_one_connection(
    case: &Case,
    access: &Access,
    numbers: Range<usize>,
) -> anyhow::Result<Vec<Subscriber>> {
    match case.target {
        Target::Felix | Target::RelayEnds => felix::subscribers(case, access, numbers).await,
        Target::Relay => Ok(vec![relay::subscriber(case, access).await?]),
        #[cfg(feature = "nats")]
        Target::Nats | Target::NatsPlain => nats::subscribers(case, access, numbers).await,
        #[cfg(feature = "nats")]
        Target::JetStream => Ok(vec![jetstream::subscriber(case, access).await?]),
        #[cfg(not(feature = "nats"))]
        Target::Nats | Target::NatsPlain | Target::JetStream => anyhow::bail!(crate::plan::WITHOUT_NATS),
    }
}
