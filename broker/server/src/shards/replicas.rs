//! This broker's copies of quorum shards: it has those that the catalogue names, and gives them messages and ticks.

mod active;
mod context;
mod local;
mod reads;
mod stopping;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, RwLock, RwLockReadGuard, RwLockWriteGuard,
        atomic::{
            AtomicBool, AtomicU64,
            Ordering::{Relaxed, SeqCst},
        },
    },
};

use bytes::Bytes;
use felix_catalogue::{Catalogue, ShardRef};
use felix_log::{ShardKey, Volume};
use felix_replication::{Driver, Limits, Message, ReplicationBudget, TickSchedule};
use felix_wire::{Incarnation, Offset, ShardId};

use crate::{
    base::fatal,
    peers::replication::Listener,
    shards::{backend::quorum::Assignment, storage::parse},
};
pub(crate) use active::ActiveReplicas;
pub(crate) use context::ReplicaContext;
pub(crate) use local::LocalReplica;
pub(crate) use reads::CatchUpReads;

/// Followers' batches, and those that are kept for slow followers, may take one of so many parts of the shards' memory. They never
/// wait for it: rings give way, and publishers wait.
const REPLICATION_PART: u64 = 3;

type Table = BTreeMap<ShardKey, Arc<LocalReplica>>;

pub(crate) struct LocalReplicas {
    table: RwLock<Table>,
    context: Arc<ReplicaContext>,
    budget: Arc<ReplicationBudget>,
    /// What the memory account counts for the commons.
    counted: AtomicU64,
    schedule: TickSchedule,
    active: Arc<ActiveReplicas>,
    is_stopping: AtomicBool,
}

impl LocalReplicas {
    /// Begins to listen to the peers, without any copies yet.
    pub(crate) fn start(context: ReplicaContext) -> Arc<Self> {
        let copies = Arc::new(Self {
            table: RwLock::default(),
            budget: ReplicationBudget::new(Limits::new(context.memory.budget() / REPLICATION_PART)),
            context: Arc::new(context),
            counted: AtomicU64::new(0),
            schedule: TickSchedule::default(),
            active: Arc::default(),
            is_stopping: AtomicBool::new(false),
        });
        copies.context.replication.listen(Arc::<Self>::downgrade(&copies));
        copies
    }

    pub(crate) fn get(&self, key: ShardKey) -> Option<Arc<LocalReplica>> {
        self.table().get(&key).cloned()
    }

    pub(crate) fn all(&self) -> Vec<Arc<LocalReplica>> {
        self.table().values().cloned().collect()
    }

    /// All but those that have rested for a second, as idle members of their groups.
    pub(crate) fn active(&self) -> Vec<Arc<LocalReplica>> {
        let (keys, table) = (self.active.keys(), self.table());
        keys.iter().filter_map(|key| table.get(key).cloned()).collect()
    }

    /// The copies of one stream, in the order of their shards.
    pub(crate) fn of(&self, incarnation: Incarnation) -> Vec<Arc<LocalReplica>> {
        let key = |number| ShardKey {
            incarnation,
            shard: ShardId(number),
        };
        self.table()
            .range(key(0)..=key(u32::MAX))
            .map(|(_, copy)| Arc::clone(copy))
            .collect()
    }

    /// The broker that leads a shard, as far as this one knows.
    pub(crate) fn leader(&self, key: ShardKey) -> Option<u64> {
        self.context
            .replication
            .leaders
            .of(key)
            .map(|leader| leader.broker)
    }

    /// The bytes that replication holds beside the shards.
    pub(crate) fn held_bytes(&self) -> u64 {
        self.counted.load(Relaxed)
    }

    /// Opens, changes and closes copies. One that was placed after the version `prepared` waits for its folder. `floor` gives
    /// [`felix_replication::ReplicaConfig::floor`].
    pub(crate) fn follow(
        &self,
        catalogue: &Catalogue,
        prepared: u64,
        volume: &Volume,
        floor: impl Fn(ShardKey) -> Offset,
    ) {
        let (broker, mut named) = (self.context.broker, BTreeSet::new());
        for (name, stream) in catalogue.durable_streams() {
            let Ok(incarnation) = parse(&stream.incarnation) else {
                continue;
            };
            for (number, shard) in (0..).zip(&stream.shards) {
                let Some(assignment) = Assignment::of(catalogue, shard, broker) else {
                    continue;
                };
                let key = ShardKey {
                    incarnation,
                    shard: ShardId(number),
                };
                named.insert(key);
                if shard.placed_on(broker) > Some(prepared) {
                    continue;
                }
                match self.get(key) {
                    Some(copy) => copy.assign(assignment),
                    None => {
                        let shard = (key, ShardRef::new(name, stream, number), floor(key));
                        self.add(LocalReplica::open(self, volume, shard, &stream.spec, assignment));
                    }
                }
            }
        }
        let gone: Vec<_> = self
            .table_mut()
            .extract_if(.., |key, _| !named.contains(key))
            .collect();
        for (_, copy) in gone {
            copy.drive(Driver::close);
        }
    }

    fn add(&self, copy: Arc<LocalReplica>) {
        self.table_mut().insert(copy.key, Arc::clone(&copy));
        if self.is_stopping.load(SeqCst) {
            copy.drive(Driver::retire);
        }
    }

    fn table(&self) -> RwLockReadGuard<'_, Table> {
        self.table.read().unwrap_or_else(fatal::poisoned)
    }

    fn table_mut(&self) -> RwLockWriteGuard<'_, Table> {
        self.table.write().unwrap_or_else(fatal::poisoned)
    }
}

impl Listener for LocalReplicas {
    fn receive(&self, from: u64, messages: &mut dyn Iterator<Item = Bytes>) -> anyhow::Result<()> {
        for mut bytes in messages {
            let message = Message::decode(&mut bytes)?;
            // The sender's catalogue may be ahead or behind. It repeats what matters.
            if let Some(copy) = self.get(message.group()) {
                copy.drive(|driver| driver.receive(from, message));
            }
        }
        Ok(())
    }

    fn tick(&self) {
        let ReplicaContext {
            clock,
            memory,
            replication,
            ..
        } = &*self.context;
        let peers_version = *replication.leaders.changes().borrow();
        let mut tick = self.schedule.next(clock.now(), peers_version);
        let due = if tick.includes_quiescent() {
            self.all()
        } else {
            self.active()
        };
        for copy in due {
            let peer = |broker| self.context.peer_status(broker, copy.key);
            copy.drive(|driver| driver.tick(&mut tick, peer));
        }
        let held = self.budget.held_bytes();
        memory.change(self.counted.swap(held, Relaxed), held);
        memory.reclaim();
    }
}
