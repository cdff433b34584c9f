//! What the child processes of a case do.

use std::net::SocketAddr;
use std::sync::Arc;

use felix_latency::engine::events;
use felix_latency::engine::meter::Window;
use felix_latency::engine::pace::{Pace, Report, STALL};
use felix_latency::engine::payload::Content;
use tokio::net::UdpSocket;

use super::ends;
use crate::host::role::Parent;
use crate::plan::Case;
use crate::systems::Rendezvous;

/// Connects, and responds with the address for the subscribers' progress. Then publishes until the end of the window that it is given.
pub(crate) async fn publishers(parent: &mut Parent) -> anyhow::Result<()> {
    let (case, rendezvous): (Case, Rendezvous) = parent.request().await?;
    let mut publishers = rendezvous.publishers(&case).await?;
    let socket = UdpSocket::bind(("127.0.0.1", 0)).await?;
    parent.respond(Ok(socket.local_addr()?))?;
    let window = parent.request().await?;
    let pace = Arc::new(Pace::new(case.in_flight(), STALL));
    let listening = tokio::spawn(listen(socket, pace.clone()));
    let sent = ends::publish(&mut publishers, &case, window, pace).await?;
    parent.respond(Ok(sent))?;
    // The publishers stay connected until the subscribers have read what is in flight.
    parent.until_closed().await?;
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

/// Connects, begins to count once it is given the window, and verifies the deliveries once it is told what was published.
pub(crate) async fn subscribers(parent: &mut Parent) -> anyhow::Result<()> {
    let (case, rendezvous): (Case, Rendezvous) = parent.request().await?;
    let subscribers = rendezvous.subscribers(&case).await?;
    if case.content == Content::Events {
        // Generating them later would shorten the warm-up.
        events::text();
    }
    parent.respond(Ok(()))?;
    let (window, report_to): (Window, SocketAddr) = parent.request().await?;
    let socket = std::net::UdpSocket::bind(("127.0.0.1", 0))?;
    socket.connect(report_to)?;
    let consumers = ends::begin(subscribers, &case, window, Report::There(socket));
    parent.respond(Ok(()))?;
    let published: Vec<u64> = parent.request().await?;
    let delivered = ends::finish(consumers, &case, &published).await?;
    parent.respond(Ok(delivered))
}
