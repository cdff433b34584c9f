//! One role of a measurement (target, publisher or subscribers) as a child process, and the JSON lines that it exchanges with its
//! parent.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, bail};
use felix_latency::engine::meter::Window;
use felix_latency::engine::pace::{Pace, Report, STALL};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, BufReader, Lines, Stdin};
use tokio::net::UdpSocket;

use super::ends::{self, Delivered, Publisher};
use super::in_process;
use crate::access::Access;
use crate::plan::Case;
use crate::quorum::sink::node::Node;

/// A request to a role, on one line.
#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum RoleRequest {
    /// Be the target; files go into the directory. It serves until its input ends.
    Serve { case: Case, directory: PathBuf },
    /// Be a process of the sink, until the input ends.
    Sink(Node),
    /// Be the publisher.
    Publish { case: Case, access: Access },
    /// Be all subscribers.
    Subscribe { case: Case, access: Access },
    /// Start. Subscribers report their progress to the publisher at this address.
    Begin {
        window: Window,
        report_to: Option<SocketAddr>,
    },
    /// Verify the deliveries against these counts, one for each publisher.
    Finish { published: Vec<u64> },
}

/// A response of a role, on one line.
#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum RoleResponse {
    /// The target serves.
    Serving(Access),
    /// Connected. A publisher names the address at which it receives progress reports.
    Ready { report_to: Option<SocketAddr> },
    /// Subscribers read.
    Begun,
    /// All is sent, and acknowledged where there are acknowledgements: records by publisher.
    Published(Vec<u64>),
    /// What arrived.
    Delivered(Delivered),
    /// It did not work.
    Failed(String),
}

/// Reads the requests from standard input.
struct Requests(Lines<BufReader<Stdin>>);

impl Requests {
    async fn next(&mut self) -> anyhow::Result<Option<RoleRequest>> {
        let Some(line) = self.0.next_line().await.context("reading a question")? else {
            return Ok(None);
        };
        let ask = serde_json::from_str(&line).with_context(|| format!("reading {line:?}"))?;
        Ok(Some(ask))
    }
}

/// Runs the role that the first line names.
pub(crate) async fn run() -> anyhow::Result<()> {
    let mut requests = Requests(BufReader::new(tokio::io::stdin()).lines());
    let done = run_role(&mut requests).await;
    if let Err(error) = &done {
        answer(&RoleResponse::Failed(format!("{error:#}")))?;
    }
    done
}

async fn run_role(requests: &mut Requests) -> anyhow::Result<()> {
    match requests.next().await? {
        Some(RoleRequest::Serve { case, directory }) => {
            let (access, running) = in_process::start(&case, &directory).await?;
            answer(&RoleResponse::Serving(access))?;
            while requests.next().await?.is_some() {}
            running.stop().await;
        }
        Some(RoleRequest::Sink(node)) => {
            let (access, _tasks) = node.start().await?;
            answer(&RoleResponse::Serving(access))?;
            while requests.next().await?.is_some() {}
        }
        Some(RoleRequest::Publish { case, access }) => publish(requests, &case, &access).await?,
        Some(RoleRequest::Subscribe { case, access }) => subscribe(requests, &case, &access).await?,
        Some(RoleRequest::Begin { .. } | RoleRequest::Finish { .. }) | None => bail!("no role was named"),
    }
    Ok(())
}

async fn publish(requests: &mut Requests, case: &Case, access: &Access) -> anyhow::Result<()> {
    let mut publisher = Publisher::open(case, access).await?;
    let socket = UdpSocket::bind(("127.0.0.1", 0)).await?;
    answer(&RoleResponse::Ready {
        report_to: Some(socket.local_addr()?),
    })?;
    let Some(RoleRequest::Begin { window, .. }) = requests.next().await? else {
        bail!("the publisher was not told to begin");
    };
    let pace = Arc::new(Pace::new(case.in_flight(), STALL));
    let listening = tokio::spawn(listen(socket, pace.clone()));
    let published = publisher.publish(case, window, &pace).await?;
    answer(&RoleResponse::Published(published))?;
    // The publisher stays connected until the subscribers have read what is in flight.
    while requests.next().await?.is_some() {}
    listening.abort();
    Ok(())
}

/// Receives the datagrams with the subscribers' progress.
async fn listen(socket: UdpSocket, pace: Arc<Pace>) {
    let mut records = [0; 8];
    while let Ok(length) = socket.recv(&mut records).await {
        if length == records.len() {
            pace.reached(u64::from_le_bytes(records));
        }
    }
}

async fn subscribe(requests: &mut Requests, case: &Case, access: &Access) -> anyhow::Result<()> {
    let subscribers = ends::subscribe(case, access).await?;
    answer(&RoleResponse::Ready { report_to: None })?;
    let Some(RoleRequest::Begin {
        window,
        report_to: Some(report_to),
    }) = requests.next().await?
    else {
        bail!("the subscribers were not told to begin");
    };
    let socket = std::net::UdpSocket::bind(("127.0.0.1", 0))?;
    socket.connect(report_to)?;
    let consumers = ends::begin(subscribers, case, window, Report::There(socket));
    answer(&RoleResponse::Begun)?;
    let Some(RoleRequest::Finish { published }) = requests.next().await? else {
        bail!("the subscribers were not told what to expect");
    };
    answer(&RoleResponse::Delivered(
        ends::finish(consumers, case, &published).await?,
    ))
}

fn answer(answer: &RoleResponse) -> anyhow::Result<()> {
    // Writes one whole line, because the parent reads up to the newline.
    println!("{}", serde_json::to_string(answer)?);
    Ok(())
}
