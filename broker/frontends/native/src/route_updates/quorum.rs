//! Route updates for quorum streams: tells a client who leads their shards, and which brokers are alive. Clients of memory
//! streams learn the brokers too, so that they find a shard that restarts elsewhere.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Weak},
    time::Duration,
};

use felix_broker_service::{
    routing::{Cluster, as_owner},
    streams::Stream,
};
use felix_catalogue::Catalogue;
use felix_wire::{Brokers, Frame, Leaders};
use tokio::{sync::watch, time};

/// Maximum number of streams for which a client gets updates: those that it asked about last. Each takes 16 bytes.
const MAX_STREAMS: usize = 1024;
/// Minimum time between two rounds of updates, so that the many elections after a broker's death share frames.
const PAUSE: Duration = Duration::from_millis(10);

pub(super) struct LeaderUpdates {
    cluster: Arc<Cluster>,
    changes: watch::Receiver<u64>,
    /// Each stream, with the version of the leaders that the client knows.
    streams: VecDeque<(Weak<Stream>, u64)>,
    /// The living brokers that were last sent to the client.
    living: Option<Vec<u64>>,
    /// Whether the client gets the brokers even without a quorum stream.
    reports_brokers: bool,
    next_round: time::Instant,
}

impl LeaderUpdates {
    pub(super) fn new(cluster: &Arc<Cluster>) -> Self {
        Self {
            cluster: Arc::clone(cluster),
            changes: cluster.leaders().changes(),
            streams: VecDeque::new(),
            living: None,
            reports_brokers: false,
            next_round: time::Instant::now(),
        }
    }

    /// The client gets all leaders of this stream, even if it has asked about it before.
    pub(super) fn add(&mut self, stream: &Arc<Stream>) {
        let stream = Arc::downgrade(stream);
        self.streams.retain(|(known, _)| !known.ptr_eq(&stream));
        self.streams.truncate(MAX_STREAMS - 1);
        self.streams.push_front((stream, 0));
        self.living = None;
        self.changes.mark_changed();
    }

    /// The client gets the list of brokers whenever all are alive. A shorter list would make it avoid the missing ones, and without
    /// a quorum stream it never asks them whether they are back.
    pub(super) fn report_brokers(&mut self) {
        if !std::mem::replace(&mut self.reports_brokers, true) {
            self.changes.mark_changed();
        }
    }

    /// Waits for updates. `None` if the client has asked about no stream. It is cancel safe.
    pub(super) async fn next(&mut self) -> Option<Vec<Frame>> {
        if self.streams.is_empty() && !self.reports_brokers {
            return None;
        }
        time::sleep_until(self.next_round).await;
        self.changes.changed().await.ok()?;
        self.next_round = time::Instant::now() + PAUSE;
        let version = *self.changes.borrow_and_update();
        let catalogue = self.cluster.catalogue();
        let owner = |node_id: &u64| Some(as_owner(&catalogue.members().get(node_id)?.contact));
        let living = self.living_now(&catalogue);
        let mut frames = Vec::new();
        let is_wanted = !self.streams.is_empty() || living.len() == catalogue.members().len();
        if is_wanted && self.living.as_ref() != Some(&living) {
            frames.push(Frame::Brokers(Brokers {
                living: living.iter().filter_map(owner).collect(),
            }));
            self.living = Some(living);
        }
        self.streams.retain_mut(|(stream, sent_version)| {
            let Some(stream) = stream.upgrade() else {
                return false;
            };
            let incarnation = stream.incarnation();
            let mut of_brokers = BTreeMap::<u64, Vec<_>>::new();
            for (shard, leader) in self.cluster.leaders().since(*sent_version, incarnation) {
                of_brokers
                    .entry(leader.broker)
                    .or_default()
                    .push((shard, leader.term));
            }
            frames.extend(of_brokers.into_iter().filter_map(|(node_id, shards)| {
                Some(Frame::Leaders(Leaders {
                    stream: stream.name().clone(),
                    incarnation,
                    owner: owner(&node_id)?,
                    shards,
                }))
            }));
            *sent_version = version;
            true
        });
        Some(frames)
    }

    /// The brokers that are alive. A broker that is not in contact with a majority lists none, because it may be the one that is
    /// cut off.
    fn living_now(&self, catalogue: &Catalogue) -> Vec<u64> {
        let members = catalogue.members();
        let mut living: Vec<_> = members
            .keys()
            .copied()
            .filter(|node_id| self.cluster.is_alive(*node_id))
            .collect();
        if 2 * living.len() <= members.values().filter(|member| !member.silent).count() {
            living.clear();
        }
        living
    }
}
