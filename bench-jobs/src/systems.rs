//! The publishers and subscribers of a case, whatever the system. Each system has one file below.

pub(crate) mod channels;
mod felix;
#[cfg(feature = "nats")]
pub(crate) mod jetstream;
#[cfg(feature = "nats")]
pub(crate) mod nats;
#[cfg(feature = "zmq")]
mod zmq;

use std::ops::Range;
use std::path::PathBuf;

use felix_latency::engine::opening::open_all;
use felix_latency::engine::publishers::Publishers;
use felix_latency::engine::subscribers::Subscriber;
use serde::{Deserialize, Serialize};

use crate::plan::{Case, Target};
use crate::servers::access::Access;
use crate::servers::given::GivenStream;
pub(crate) use felix::FelixStream;

/// The idle subscriptions that share a connection.
const IDLE_PER_CONNECTION: usize = 500;

/// How the processes of publishers and subscribers find each other.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) enum Rendezvous {
    /// They connect to a server.
    Server(Access),
    /// They connect to brokers that were already running.
    Given(GivenStream),
    /// libzmq: the subscribers leave their endpoints in a folder.
    Folder(PathBuf),
}

impl Rendezvous {
    /// The stream, if the target is Felix.
    pub(crate) fn felix_stream(&self, case: &Case) -> anyhow::Result<FelixStream> {
        match self {
            Self::Server(access) => Ok(FelixStream::of(case, access)),
            Self::Given(given) => FelixStream::given(case, given),
            Self::Folder(_) => anyhow::bail!("this target has no server"),
        }
    }

    /// Returns once all subscribers are ready. Call it before [`Self::publishers`].
    pub(crate) async fn subscribers(&self, case: &Case) -> anyhow::Result<Vec<Subscriber>> {
        match self {
            Self::Server(access) => subscribers(case, access).await,
            Self::Given(_) => self.felix_stream(case)?.subscribers(case).await,
            #[cfg(feature = "zmq")]
            Self::Folder(folder) => zmq::subscribers(case, folder),
            #[cfg(not(feature = "zmq"))]
            Self::Folder(_) => anyhow::bail!(crate::plan::WITHOUT_ZMQ),
        }
    }

    pub(crate) async fn publishers(&self, case: &Case) -> anyhow::Result<Publishers> {
        match self {
            Self::Server(access) => publishers(case, access).await,
            Self::Given(_) => self.felix_stream(case)?.publishers(case).await,
            #[cfg(feature = "zmq")]
            Self::Folder(folder) => zmq::publishers(case, folder).await,
            #[cfg(not(feature = "zmq"))]
            Self::Folder(_) => anyhow::bail!(crate::plan::WITHOUT_ZMQ),
        }
    }
}

/// Connects the publishers to a server.
async fn publishers(case: &Case, access: &Access) -> anyhow::Result<Publishers> {
    match case.target {
        Target::Felix => felix::publishers(case, &FelixStream::of(case, access)).await,
        #[cfg(feature = "nats")]
        Target::Nats | Target::NatsPlain => nats::publishers(case, access).await,
        #[cfg(feature = "nats")]
        Target::JetStream => jetstream::publishers(case, access).await,
        #[cfg(not(feature = "nats"))]
        Target::Nats | Target::NatsPlain | Target::JetStream => anyhow::bail!(crate::plan::WITHOUT_NATS),
        Target::ZmqIpc | Target::ZmqTcp | Target::Channels => anyhow::bail!("this target has no server"),
    }
}

/// Connects all subscribers, in the order of their numbers. Each has a connection of its own, unless it is idle. Once this returns, the
/// system knows of every one.
async fn subscribers(case: &Case, access: &Access) -> anyhow::Result<Vec<Subscriber>> {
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
    let opened = open_all(active.chain(idle).map(connect)).await?;
    Ok(opened.into_iter().flatten().collect())
}

/// Opens the subscribers of one connection. Only idle subscribers share one, so systems without topics get a single number.
async fn on_one_connection(
    case: &Case,
    access: &Access,
    numbers: Range<usize>,
) -> anyhow::Result<Vec<Subscriber>> {
    match case.target {
        Target::Felix => felix::subscribers(case, &FelixStream::of(case, access), numbers).await,
        #[cfg(feature = "nats")]
        Target::Nats | Target::NatsPlain => nats::subscribers(case, access, numbers).await,
        #[cfg(feature = "nats")]
        Target::JetStream => Ok(vec![jetstream::subscriber(case, access).await?]),
        #[cfg(not(feature = "nats"))]
        Target::Nats | Target::NatsPlain | Target::JetStream => anyhow::bail!(crate::plan::WITHOUT_NATS),
        Target::ZmqIpc | Target::ZmqTcp | Target::Channels => anyhow::bail!("this target has no server"),
    }
}
