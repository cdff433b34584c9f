//! Writes what waits for a peer to the link that this broker has dialled.

use std::sync::{Arc, Mutex, MutexGuard};

use anyhow::anyhow;
use felix_quic::{Connection, SendStream, VarInt};
use tokio::{sync::Notify, time};

use super::{Kind, ReplicationTransport, TICK, frames::Frame, outbox::Outbox};
use crate::{
    base::fatal,
    peers::{
        liveness::SILENT_TICKS,
        protocol::{self, MAX_REQUEST_BYTES, Request},
    },
};

/// This holds a claim and a few messages for each shard of a cluster. If more waits, the peer does not read.
const MAX_URGENT_BYTES: usize = 4 << 20;

/// The sending end of a link.
pub(super) struct LinkSender {
    connection: Connection,
    pub(super) urgent: Queue,
    pub(super) data: Queue,
}

/// An outbox that any thread can fill.
#[derive(Default)]
pub(super) struct Queue {
    outbox: Mutex<Outbox>,
    filled: Notify,
}

impl LinkSender {
    /// An urgent message is never dropped from a link that stays open, so a full outbox closes the link.
    pub(super) fn add_urgent(&self, fill: impl FnOnce(&mut Outbox)) {
        if !self.urgent.add(MAX_URGENT_BYTES, fill) {
            self.connection
                .close(VarInt::default(), b"urgent messages are not read");
        }
    }
}

impl Queue {
    /// Adds something of any size unless the limit is reached, and returns whether it did.
    pub(super) fn add(&self, limit: usize, fill: impl FnOnce(&mut Outbox)) -> bool {
        let mut outbox = self.outbox();
        if outbox.bytes() >= limit {
            return false;
        }
        let is_first = outbox.is_empty();
        fill(&mut outbox);
        drop(outbox);
        if is_first {
            self.wake();
        }
        true
    }

    /// Causes a write, which holds at least a heartbeat.
    pub(super) fn wake(&self) {
        self.filled.notify_one();
    }

    pub(super) fn outbox(&self) -> MutexGuard<'_, Outbox> {
        self.outbox.lock().unwrap_or_else(fatal::poisoned)
    }
}

/// Unregisters the sender of a link when its task ends.
struct Registration<'a> {
    replication: &'a ReplicationTransport,
    sender: Arc<LinkSender>,
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        let mut senders = self.replication.senders.write().unwrap_or_else(fatal::poisoned);
        senders.retain(|_, sender| !Arc::ptr_eq(sender, &self.sender));
    }
}

impl ReplicationTransport {
    /// Sends to a peer from the moment that it serves, until the link fails.
    pub(crate) async fn send_over(self: Arc<Self>, peer: u64, connection: Connection) -> anyhow::Result<()> {
        let mut urgent = self.open(&connection, Kind::Urgent).await?;
        let mut data = self.open(&connection, Kind::Data).await?;
        // The catalogue's messages and requests have priority 0, between the two.
        urgent.set_priority(1);
        data.set_priority(-1);
        let registration = self.register(peer, connection.clone());
        tokio::select! {
            biased;
            ended = self.write(&registration.sender.urgent, urgent) => ended,
            ended = self.write(&registration.sender.data, data) => ended,
            () = self.until_unresponsive(peer, &connection) => Err(anyhow!("the peer does not answer")),
        }
    }

    async fn open(&self, connection: &Connection, kind: Kind) -> anyhow::Result<SendStream> {
        let (mut send, mut recv) = connection.open_bi().await?;
        protocol::write(&mut send, &(self.peers.own_syncs(), Request::Replicate(kind))).await?;
        protocol::read::<()>(&mut recv, MAX_REQUEST_BYTES).await?;
        Ok(send)
    }

    fn register(&self, peer: u64, connection: Connection) -> Registration<'_> {
        let sender = Arc::new(LinkSender {
            connection,
            urgent: Queue::default(),
            data: Queue::default(),
        });
        let mut senders = self.senders.write().unwrap_or_else(fatal::poisoned);
        let claims = Frame::AllClaims(self.leaders.claims(self.node_id));
        sender.add_urgent(|outbox| outbox.push(&claims));
        senders.insert(peer, Arc::clone(&sender));
        Registration {
            replication: self,
            sender,
        }
    }

    async fn write(&self, queue: &Queue, mut stream: SendStream) -> anyhow::Result<()> {
        loop {
            queue.filled.notified().await;
            // The sync counter is read under the lock, so it is no older than any message behind it.
            let mut chunks = queue.outbox().take(&Frame::Heartbeat {
                syncs: self.peers.own_syncs(),
            });
            let mut rest = &mut chunks[..];
            while !rest.is_empty() {
                let written = stream.write_chunks(rest).await?;
                rest = &mut rest[written.chunks..];
                queue.outbox().note_written(written.bytes);
            }
        }
    }

    /// Returns when the peer has not even acknowledged a packet for [`SILENT_TICKS`]. QUIC retransmits with exponential back-off, so after
    /// such an outage a new link is quicker.
    ///
    /// The peer then counts as not alive even if its own heartbeats arrive. Otherwise replicas would follow, or vote for, a broker that
    /// receives nothing from them.
    async fn until_unresponsive(&self, peer: u64, connection: &Connection) {
        let (mut received, mut silence, mut its_link) = (0, 0, None);
        while silence < SILENT_TICKS {
            time::sleep(TICK).await;
            let before = std::mem::replace(&mut received, connection.stats().udp_rx.datagrams);
            if received == before {
                silence += 1;
            } else {
                (silence, its_link) = (0, self.liveness().link(peer));
            }
        }
        if its_link.is_some_and(|link| self.liveness().drop_link(peer, link)) {
            self.leaders.liveness_changed(peer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_is_full_until_what_was_taken_is_written() {
        let queue = Queue::default();
        let add = || queue.add(1000, |outbox| outbox.push_message(|_| [vec![0; 2000].into()]));
        assert_eq!([add(), add()], [true, false]);
        let taken = queue.outbox().take(&Frame::Heartbeat { syncs: 0 });
        assert!(!add());
        queue.outbox().note_written(taken.concat().len());
        assert!(add());
    }
}
