//! Writes what waits for a peer to the link that this broker has dialled.

use std::sync::{Arc, atomic::AtomicBool};

use anyhow::anyhow;
use arc_swap::ArcSwap;
use felix_quic::{Connection, SendStream, VarInt};
use tokio::{sync::Notify, time};

use super::{Kind, ReplicationTransport, TICK, frames::Frame, outbox::Outbox, queue::Queue};
use crate::{
    base::fatal,
    peers::{
        liveness::SILENT_TICKS,
        protocol::{self, MAX_REQUEST_BYTES, RecordsOpening},
        requests::Request,
    },
};

/// Maximum bytes of urgent messages that wait. It fits a claim and a few messages for each shard of a cluster. If more waits, the peer does
/// not read.
const MAX_URGENT_BYTES: usize = 4 << 20;

/// The sending end of a link.
pub(super) struct LinkSender {
    pub(super) peer_name: String,
    pub(super) connection: Connection,
    pub(super) urgent: Queue,
    over_udp: Queue,
    /// The queue of each TCP connection. While there are none, data takes UDP.
    pub(super) over_tcp: ArcSwap<Vec<Arc<Queue>>>,
    /// The thread of the first TCP connection. It differs between links, so that even a single shard uses several threads.
    pub(super) first_thread: u8,
    /// Whether data takes UDP for longer than the moment in which a link begins or ends.
    pub(super) lacks_tcp: AtomicBool,
    pub(super) ticked: Notify,
}

impl LinkSender {
    /// An urgent message is never dropped from a link that stays open, so a full outbox closes the link.
    pub(super) fn add_urgent(&self, fill: impl FnOnce(&mut Outbox)) {
        if self.urgent.bytes() < MAX_URGENT_BYTES {
            self.urgent.add(fill);
        } else {
            self.connection
                .close(VarInt::default(), b"urgent messages are not read");
        }
    }

    /// All responses take the first TCP connection that is free, so that those of one sync share a packet.
    pub(super) fn add_response(&self, fill: impl FnOnce(&mut Outbox)) {
        match self.over_tcp.load().iter().find(|queue| queue.is_short()) {
            Some(queue) => queue.add(fill),
            None => self.add_urgent(fill),
        }
    }

    /// Adds data of any size unless `limit` bytes wait already. Data of the same `flow` keeps its order while the transport stays.
    pub(super) fn add_data(&self, flow: usize, limit: usize, fill: impl FnOnce(&mut Outbox)) {
        if self.data_bytes() < limit {
            let over_tcp = self.over_tcp.load();
            let index = flow.checked_rem(over_tcp.len());
            index.map_or(&self.over_udp, |index| &over_tcp[index]).add(fill);
        }
    }

    /// The bytes of data that wait, for either transport.
    pub(super) fn data_bytes(&self) -> usize {
        let over_tcp: usize = self.over_tcp.load().iter().map(|queue| queue.bytes()).sum();
        self.over_udp.bytes() + over_tcp
    }

    pub(super) fn is_over_tcp(&self) -> bool {
        !self.over_tcp.load().is_empty()
    }

    /// Sends a heartbeat, and has the TCP connections checked.
    pub(super) fn tick(&self) {
        self.urgent.wake();
        self.ticked.notify_one();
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
    pub(crate) async fn send_over(
        self: Arc<Self>,
        peer: u64,
        name: String,
        connection: Connection,
        over_tcp: Option<RecordsOpening>,
    ) -> anyhow::Result<()> {
        let mut urgent = self.open(&connection, Kind::Urgent).await?;
        let mut data = self.open(&connection, Kind::Data).await?;
        // The catalogue's messages and requests have priority 0, between the two.
        urgent.set_priority(1);
        data.set_priority(-1);
        let registration = self.register(peer, name, connection.clone());
        let sender = &*registration.sender;
        Err(tokio::select! {
            biased;
            error = sender.urgent.write_to(urgent, &self.peers) => error,
            error = sender.over_udp.write_to(data, &self.peers) => error,
            () = self.until_unresponsive(peer, &connection) => anyhow!("the peer does not answer"),
            never = self.prefer_tcp(sender, over_tcp) => match never {},
        })
    }

    async fn open(&self, connection: &Connection, kind: Kind) -> anyhow::Result<SendStream> {
        let (mut send, mut recv) = connection.open_bi().await?;
        protocol::write(&mut send, &(self.peers.own_syncs(), Request::Replicate(kind))).await?;
        protocol::read::<()>(&mut recv, MAX_REQUEST_BYTES).await?;
        Ok(send)
    }

    fn register(&self, peer: u64, peer_name: String, connection: Connection) -> Registration<'_> {
        let mut senders = self.senders.write().unwrap_or_else(fatal::poisoned);
        let is_free = |thread: &u8| senders.values().all(|other| other.first_thread != *thread);
        let sender = Arc::new(LinkSender {
            peer_name,
            connection,
            urgent: Queue::default(),
            over_udp: Queue::default(),
            over_tcp: ArcSwap::default(),
            first_thread: (0..u8::MAX).find(is_free).unwrap_or(0),
            lacks_tcp: AtomicBool::new(false),
            ticked: Notify::new(),
        });
        let claims = Frame::AllClaims(self.leaders.claims(self.node_id));
        sender.add_urgent(|outbox| outbox.push(&claims));
        senders.insert(peer, Arc::clone(&sender));
        Registration {
            replication: self,
            sender,
        }
    }

    /// Returns when the peer has not even acknowledged a packet for [`SILENT_TICKS`]. QUIC retransmits with exponential back-off, so after
    /// such an outage a new link is quicker.
    ///
    /// The peer then counts as not alive even if its own heartbeats arrive. Otherwise replicas would follow, or vote for, a broker that
    /// receives nothing from them.
    async fn until_unresponsive(&self, peer: u64, connection: &Connection) {
        let mut received = 0;
        let mut silence = 0;
        let mut its_link = None;
        while silence < SILENT_TICKS {
            time::sleep(TICK).await;
            let before = std::mem::replace(&mut received, connection.stats().udp_rx.datagrams);
            if received == before {
                silence += 1;
            } else {
                silence = 0;
                its_link = self.liveness().link(peer);
            }
        }
        if its_link.is_some_and(|link| self.liveness().drop_link(peer, link)) {
            self.leaders.liveness_changed(peer);
        }
    }
}
