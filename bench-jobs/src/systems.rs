//! The publishers and subscribers of a case, whatever the system. Each system has one file below.

pub(crate) mod channels;
mod felix;
#[cfg(feature = "nats")]
pub(crate) mod jetstream;
#[cfg(feature = "nats")]
pub(crate) mod nats;
mod relay;
#[cfg(feature = "zmq")]
mod zmq;

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use felix_latency::engine::publishers::Publishers;
use felix_latency::engine::subscribers::Subscriber;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use crate::plan::{Case, Target};
use crate::servers::access::Access;
pub(crate) use felix::FelixStream;

/// Maximum number of clients that connect at the same time, because handshakes are expensive.
pub(crate) const CONCURRENT_CONNECTS_MAX: usize = 16;

/// The idle subscriptions that share a connection.
const IDLE_PER_CONNECTION: usize = 500;

/// How the processes of publishers and subscribers find each other.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) enum Rendezvous {
    /// They connect to a server.
    Server(Access),
    /// libzmq: the subscribers leave their endpoints in a folder.
    Folder(PathBuf),
}

impl Rendezvous {
    /// Returns once all subscribers are ready. Call it before [`Self::publishers`].
    pub(crate) async fn subscribers(&self, case: &Case) -> anyhow::Result<Vec<Subscriber>> {
        match self {
            Self::Server(access) => subscribers(case, access).await,
            #[cfg(feature = "zmq")]
            Self::Folder(folder) => zmq::subscribers(case, folder),
            #[cfg(not(feature = "zmq"))]
            Self::Folder(_) => anyhow::bail!(crate::plan::WITHOUT_ZMQ),
        }
    }

    pub(crate) async fn publishers(&self, case: &Case) -> anyhow::Result<Publishers> {
        match self {
            Self::Server(access) => publishers(case, access).await,
            #[cfg(feature = "zmq")]
            Self::Folder(folder) => zmq::publishers(case, folder).await,
            #[cfg(not(feature = "zmq"))]
            Self::Folder(_) => anyhow::bail!(crate::plan::WITHOUT_ZMQ),
        }
    }
}

/// Connects the publishers to a server.
pub(crate) async fn publishers(case: &Case, access: &Access) -> anyhow::Result<Publishers> {
    match case.target {
        Target::Felix | Target::RelayEnds => felix::publishers(case, &FelixStream::of(case, access)).await,
        Target::Relay => relay::publishers(case, access).await,
        #[cfg(feature = "nats")]
        Target::Nats | Target::NatsPlain => nats::publishers(case, access).await,
        #[cfg(feature = "nats")]
        Target::JetStream => jetstream::publishers(case, access).await,
        #[cfg(not(feature = "nats"))]
        Target::Nats | Target::NatsPlain | Target::JetStream => anyhow::bail!(crate::plan::WITHOUT_NATS),
        Target::ZmqIpc | Target::ZmqTcp | Target::Channels => anyhow::bail!("this target has no server"),
    }
}

/// Connects this pod's subscribers to a given stream, and then its publishers.
pub(crate) async fn on_stream(
    case: &Case,
    stream: &FelixStream,
) -> anyhow::Result<(Publishers, Vec<Subscriber>)> {
    let open = |numbers| {
        let case = case.clone();
        let stream = stream.clone();
        async move { felix::subscribers(&case, &stream, numbers).await }
    };
    let subscribers = concurrently(case, open).await?;
    Ok((felix::publishers(case, stream).await?, subscribers))
}

/// Connects all subscribers, in the order of their numbers. Each has a connection of its own, unless it is idle. Once this returns, the
/// system knows of every one.
pub(crate) async fn subscribers(case: &Case, access: &Access) -> anyhow::Result<Vec<Subscriber>> {
    let open = |numbers| {
        let case = case.clone();
        let access = access.clone();
        async move { on_one_connection(&case, &access, numbers).await }
    };
    concurrently(case, open).await
}

/// Has `connect` open each connection, with the subscribers of these numbers.
async fn concurrently<F>(case: &Case, connect: impl Fn(Range<usize>) -> F) -> anyhow::Result<Vec<Subscriber>>
where
    F: Future<Output = anyhow::Result<Vec<Subscriber>>> + Send + 'static,
{
    let fanout = case.audience().subscribers;
    let all = fanout + case.idle;
    let active = (0..fanout).map(|number| number..number + 1);
    let idle = (fanout..all).step_by(IDLE_PER_CONNECTION);
    let idle = idle.map(|first| first..all.min(first + IDLE_PER_CONNECTION));
    let permits = Arc::new(Semaphore::new(CONCURRENT_CONNECTS_MAX));
    let open = |numbers| {
        let connecting = connect(numbers);
        let permits = permits.clone();
        tokio::spawn(async move {
            let _permit = permits.acquire().await?;
            connecting.await
        })
    };
    let opening: Vec<_> = active.chain(idle).map(open).collect();
    let mut subscribers = Vec::with_capacity(all);
    for opened in opening {
        subscribers.extend(opened.await??);
    }
    Ok(subscribers)
}

/// Opens the subscribers of one connection. Only idle subscribers share one, so systems without topics get a single number.
async fn on_one_connection(
    case: &Case,
    access: &Access,
    numbers: Range<usize>,
) -> anyhow::Result<Vec<Subscriber>> {
    match case.target {
        Target::Felix | Target::RelayEnds => {
            felix::subscribers(case, &FelixStream::of(case, access), numbers).await
        }
        Target::Relay => Ok(vec![relay::subscriber(case, access).await?]),
        #[cfg(feature = "nats")]
        Target::Nats | Target::NatsPlain => nats::subscribers(case, access, numbers).await,
        #[cfg(feature = "nats")]
        Target::JetStream => Ok(vec![jetstream::subscriber(case, access).await?]),
        #[cfg(not(feature = "nats"))]
        Target::Nats | Target::NatsPlain | Target::JetStream => anyhow::bail!(crate::plan::WITHOUT_NATS),
        Target::ZmqIpc | Target::ZmqTcp | Target::Channels => anyhow::bail!("this target has no server"),
    }
}
