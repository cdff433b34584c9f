//! Publishing and subscribing with libzmq, which has no broker: each publisher connects to every subscriber.
//!
//! Broadcasts and topics use PUB and SUB, workers PUSH and PULL, and requests DEALER and ROUTER. Each record is one message, and libzmq
//! batches them by itself. The high-water marks are off, so nothing is dropped; the limit that all targets have bounds the queues.
//! A PUB socket drops what nobody has subscribed to yet, so publishers first wait for every subscription. The other sockets queue.

mod socket;

use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use felix_latency::engine::meter::Meter;
use felix_latency::engine::pace::STALL;
use felix_latency::engine::publishers::{Outgoing, Publishers, Sender};
use felix_latency::engine::subscribers::{Consume, Subscriber};
use tokio::task::JoinHandle;

use crate::plan::{Case, Pattern, Target};
use socket::{Kind, Message, Socket};

/// The sockets of publishers and of subscribers.
const fn kinds(pattern: Pattern) -> (Kind, Kind) {
    match pattern {
        Pattern::Broadcast | Pattern::Topics => (Kind::XPub, Kind::Sub),
        Pattern::Work | Pattern::Keyed => (Kind::Push, Kind::Pull),
        Pattern::Requests => (Kind::Dealer, Kind::Router),
    }
}

/// The file in which the subscribers leave their endpoints for the publishers, one in each line.
fn endpoints_file(case: &Case, folder: &Path) -> PathBuf {
    folder.join(format!("endpoints-{}", case.copy))
}

/// Binds all subscribers.
pub(super) fn subscribers(case: &Case, folder: &Path) -> anyhow::Result<Vec<Subscriber>> {
    let kind = kinds(case.pattern).1;
    let mut endpoints = Vec::new();
    let mut subscribers: Vec<Subscriber> = Vec::new();
    for number in 0..case.fanout {
        let mut socket = Socket::new(kind).context("opening a socket of libzmq")?;
        let topic = case.audience().topic_of(number);
        let prefix = topic.map_or_else(Vec::new, |topic| topic.number.to_le_bytes().into());
        if kind == Kind::Sub {
            socket.subscribe(&prefix)?;
        }
        let endpoint = if case.target == Target::ZmqIpc {
            format!("ipc://{}/{}-{number}", folder.display(), case.copy)
        } else {
            "tcp://127.0.0.1:*".into()
        };
        endpoints.push(
            socket
                .bind(&endpoint)
                .with_context(|| format!("binding {endpoint}"))?,
        );
        subscribers.push(Box::new(Receiver {
            socket: tokio::spawn(async move { socket.until_readable().await.map(|()| socket) }),
            prefix_bytes: prefix.len(),
            echoes: kind == Kind::Router,
        }));
    }
    std::fs::write(endpoints_file(case, folder), endpoints.join("\n"))?;
    Ok(subscribers)
}

struct Receiver {
    /// A socket answers handshakes only while it is polled, so a task holds it until its first message.
    socket: JoinHandle<std::io::Result<Socket>>,
    /// Bytes of the topic in front of each value.
    prefix_bytes: usize,
    echoes: bool,
}

impl Consume for Receiver {
    async fn consume_all(&mut self, meter: &mut Meter) -> anyhow::Result<()> {
        let mut socket = (&mut self.socket).await??;
        let mut message = Message::new();
        loop {
            if self.echoes {
                let client = meter.next(socket.receive(&mut message)).await.0?;
                socket.send(client, true)?;
            }
            let (frame, now) = meter.next(socket.receive(&mut message)).await;
            let frame = frame?;
            meter.record(0, frame.get(self.prefix_bytes..).unwrap_or_default(), now);
            if self.echoes {
                socket.send(frame, false)?;
            }
        }
    }
}

/// Connects the publishers. Each has a socket of its own, because libzmq's sockets cannot be shared.
pub(super) async fn publishers(case: &Case, folder: &Path) -> anyhow::Result<Publishers> {
    let endpoints = std::fs::read_to_string(endpoints_file(case, folder))?;
    let kind = kinds(case.pattern).0;
    let mut senders = Vec::new();
    for _ in 0..case.publishers {
        let mut socket = Socket::new(kind).context("opening a socket of libzmq")?;
        let mut received = Message::new();
        for endpoint in endpoints.lines() {
            socket
                .connect(endpoint)
                .with_context(|| format!("connecting to {endpoint}"))?;
            if kind == Kind::XPub {
                socket
                    .receive(&mut received)
                    .await
                    .context("awaiting a subscription")?;
            }
        }
        senders.push(Publisher {
            socket,
            pattern: case.pattern,
            topics: case.topics,
            frame: Vec::new(),
            received,
        });
    }
    Ok(Publishers::new(senders, case.load()))
}

struct Publisher {
    socket: Socket,
    pattern: Pattern,
    topics: u64,
    /// Buffer for a topic and a value.
    frame: Vec<u8>,
    received: Message,
}

impl Sender for Publisher {
    type Pending = ();

    /// A PUB socket hands each message to all its peers before it returns.
    const BLOCKS: bool = true;

    async fn send(&mut self, mut batch: Outgoing<'_>) -> anyhow::Result<()> {
        for sequence in batch.sequences.clone() {
            let mut frame = batch.value(sequence);
            if self.pattern == Pattern::Topics {
                self.frame.clear();
                self.frame.extend((sequence % self.topics).to_le_bytes());
                self.frame.extend_from_slice(frame);
                frame = &self.frame;
            }
            self.socket.send(frame, false)?;
            if self.pattern == Pattern::Requests {
                let reply = tokio::time::timeout(STALL, self.socket.receive(&mut self.received)).await;
                ensure!(
                    reply.context("a request got no reply")?? == frame,
                    "a reply is not the echo of its request"
                );
            }
        }
        Ok(())
    }

    async fn wait(&mut self, (): ()) -> anyhow::Result<u64> {
        Ok(0)
    }
}
