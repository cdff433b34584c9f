//! Moves the data of a link to TCP, back to UDP when TCP fails or stalls, and to TCP again.
//!
//! A link has one TCP connection for each thread of the [`TcpPort`](crate::peers::port::tcp::TcpPort), and uses all of them or none. At a
//! change, messages may be lost or overtake each other, which Raft allows.

use std::{
    convert::Infallible,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use anyhow::{Context, anyhow};
use felix_quic::{Connection, SendStream, VarInt, tcp::MAX_DATAGRAM_BYTES};
use tokio::{
    task::JoinSet,
    time::{self, Instant},
};

use super::{
    ReplicationTransport,
    queue::Queue,
    sending::LinkSender,
    stall::{StallDetector, Verdict},
};
use crate::peers::protocol::{self, MAX_REQUEST_BYTES, Opening, REQUEST_TIMEOUT, RecordsOpening};

/// A new connection has to carry this many bytes before it gets records. Some paths pass a handshake, and no large packet.
pub(super) const PROBE_BYTES: usize = MAX_DATAGRAM_BYTES as usize;
/// A failure is reported if the link outlives it by this time. Otherwise each restart of a peer would count as a fallback.
const REPORT_DELAY: Duration = Duration::from_millis(1500);
/// The back-off before TCP is tried again. It doubles, until TCP has worked for as long as the longest.
const MIN_BACKOFF: Duration = Duration::from_millis(500);
const MAX_BACKOFF: Duration = Duration::from_secs(30);

/// One of a link's TCP connections.
struct Opened {
    thread: u8,
    stream: SendStream,
}

impl ReplicationTransport {
    /// Keeps the data of a link on TCP whenever that works. `opening` is `None` if the peer does not listen there.
    pub(super) async fn prefer_tcp(
        &self,
        sender: &LinkSender,
        opening: Option<RecordsOpening>,
    ) -> Infallible {
        let Some(opening) = opening else {
            sender.lacks_tcp.store(true, Relaxed);
            return std::future::pending().await;
        };
        let peer = &sender.peer_name;
        let mut backoff = MIN_BACKOFF;
        loop {
            let (error, has_carried) = match self.open_all(sender, opening).await {
                Ok(connections) => {
                    if sender.lacks_tcp.swap(false, Relaxed) {
                        tracing::info!(peer, "records go to a peer over TCP again");
                    }
                    let began = Instant::now();
                    let error = self.carry(sender, connections).await;
                    if began.elapsed() >= MAX_BACKOFF {
                        backoff = MIN_BACKOFF;
                    }
                    (error, true)
                }
                Err(error) => (error, false),
            };
            time::sleep(REPORT_DELAY).await;
            self.tcp_fallbacks.inc_by(has_carried.into());
            if !sender.lacks_tcp.swap(true, Relaxed) {
                tracing::warn!(
                    peer, address = %sender.connection.remote_address(), error = format!("{error:#}"),
                    "records go to a peer over UDP, which costs more processor time; if that lasts, let the brokers reach each other at this TCP port"
                );
            }
            time::sleep(backoff).await;
            backoff = MAX_BACKOFF.min(2 * backoff);
        }
    }

    /// Opens one connection after the other, because the peer allows only a few handshakes at a time.
    async fn open_all(&self, sender: &LinkSender, opening: RecordsOpening) -> anyhow::Result<Vec<Opened>> {
        let mut connections = Vec::new();
        for thread in (sender.first_thread..=u8::MAX).take(self.tcp.threads()) {
            let open = async {
                let address = sender.connection.remote_address();
                let (mut stream, mut recv) = self.tcp.connect(address, thread).await?.open_bi().await?;
                protocol::write(&mut stream, &Opening::Records(opening)).await?;
                protocol::write_frame(&mut stream, vec![0; PROBE_BYTES]).await?;
                protocol::read::<()>(&mut recv, MAX_REQUEST_BYTES).await?;
                anyhow::Ok(Opened { thread, stream })
            };
            let opened = time::timeout(REQUEST_TIMEOUT, open).await.ok();
            connections.push(opened.context("nobody answers")??);
        }
        Ok(connections)
    }

    /// Sends the link's data over these connections until one of them fails. What they still hold then is dropped.
    async fn carry(&self, sender: &LinkSender, opened: Vec<Opened>) -> anyhow::Error {
        let mut writers = JoinSet::new();
        let mut queues = Vec::new();
        let mut connections = Vec::new();
        for Opened { thread, stream } in opened {
            let queue = Arc::<Queue>::default();
            let peers = Arc::clone(&self.peers);
            queues.push(Arc::clone(&queue));
            connections.push(stream.connection().clone());
            let writing = async move { queue.write_to(stream, &peers).await };
            writers.spawn_on(writing, self.tcp.runtime(thread));
        }
        sender.over_tcp.store(Arc::new(queues.clone()));
        let error = tokio::select! {
            Some(ended) = writers.join_next() => ended.unwrap_or_else(Into::into),
            error = until_stalled(sender, &connections, &queues) => error,
        };
        sender.over_tcp.store(Arc::default());
        for connection in connections {
            connection.close(VarInt::default(), b"the records take UDP now");
        }
        error
    }
}

async fn until_stalled(
    sender: &LinkSender,
    connections: &[Connection],
    queues: &[Arc<Queue>],
) -> anyhow::Error {
    let mut detectors = vec![StallDetector::default(); connections.len()];
    loop {
        sender.ticked.notified().await;
        for ((connection, queue), detector) in connections.iter().zip(queues).zip(&mut detectors) {
            if let Some(reason) = connection.close_reason() {
                return reason.into();
            }
            queue.tick();
            match detector.tick(connection.stats().frame_rx.acks, queue.take_was_filled()) {
                Verdict::Wait => {}
                Verdict::Ping => queue.wake(),
                Verdict::Stalled => return anyhow!("a TCP connection has stalled"),
            }
        }
    }
}
