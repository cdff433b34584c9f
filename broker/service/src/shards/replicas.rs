//! This broker's replicas of quorum shards: opens and closes them as the catalogue says, and gives them messages and ticks.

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
    base::{fatal, memory::shares},
    peers::replication::Listener,
    shards::{backend::quorum::Assignment, slot::CreditSignals, storage::parse},
};
pub(crate) use active::ActiveReplicas;
pub(crate) use context::ReplicaContext;
pub(crate) use local::LocalReplica;
pub(crate) use reads::CatchUpReads;

type Table = BTreeMap<ShardKey, Arc<LocalReplica>>;

pub(crate) struct LocalReplicas {
    table: RwLock<Table>,
    context: Arc<ReplicaContext>,
    budget: Arc<ReplicationBudget>,
    /// The bytes that the memory account counts for `budget`.
    counted: AtomicU64,
    schedule: TickSchedule,
    active: Arc<ActiveReplicas>,
    is_stopping: AtomicBool,
}

impl LocalReplicas {
    /// Begins to listen to the peers, without any replicas yet.
    pub(crate) fn start(context: ReplicaContext) -> Arc<Self> {
        let replicas = Arc::new(Self {
            table: RwLock::default(),
            budget: ReplicationBudget::new(Limits::new(shares::REPLICATION.of(context.memory.budget()))),
            context: Arc::new(context),
            counted: AtomicU64::new(0),
            schedule: TickSchedule::default(),
            active: Arc::default(),
            is_stopping: AtomicBool::new(false),
        });
        replicas
            .context
            .replication
            .listen(Arc::<Self>::downgrade(&replicas));
        replicas
    }

    pub(crate) fn get(&self, key: ShardKey) -> Option<Arc<LocalReplica>> {
        self.table().get(&key).cloned()
    }

    pub(crate) fn all(&self) -> Vec<Arc<LocalReplica>> {
        self.table().values().cloned().collect()
    }

    /// The replicas that are not quiescent.
    pub(crate) fn active(&self) -> Vec<Arc<LocalReplica>> {
        let keys = self.active.keys();
        let table = self.table();
        keys.iter().filter_map(|key| table.get(key).cloned()).collect()
    }

    /// The replicas of one stream, in the order of their shards.
    pub(crate) fn of(&self, incarnation: Incarnation) -> Vec<Arc<LocalReplica>> {
        let key = |number| ShardKey {
            incarnation,
            shard: ShardId(number),
        };
        self.table()
            .range(key(0)..=key(u32::MAX))
            .map(|(_, replica)| Arc::clone(replica))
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

    /// Opens, changes and closes replicas. One that was placed after the version `prepared` waits for its folder. `floor` gives
    /// [`felix_replication::ReplicaConfig::floor`].
    pub(crate) fn follow(
        &self,
        catalogue: &Catalogue,
        prepared: u64,
        volume: &Volume,
        credit_signals: &Arc<CreditSignals>,
        floor: impl Fn(ShardKey) -> Offset,
    ) {
        let broker = self.context.broker;
        let mut named = BTreeSet::new();
        for (name, stream) in catalogue.durable_streams() {
            let Ok(incarnation) = parse(&stream.incarnation) else {
                continue;
            };
            for (number, shard) in (0..).zip(&stream.shards) {
                let Some(assignment) = Assignment::of(catalogue, name, shard, broker) else {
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
                    Some(replica) => replica.assign(assignment),
                    None => {
                        let shard = local::ReplicaShard {
                            key,
                            name: ShardRef::new(name, stream, number),
                            floor: floor(key),
                        };
                        self.add(LocalReplica::open(
                            self,
                            volume,
                            credit_signals,
                            shard,
                            &stream.spec,
                            assignment,
                        ));
                    }
                }
            }
        }
        let gone: Vec<_> = self
            .table_mut()
            .extract_if(.., |key, _| !named.contains(key))
            .collect();
        for (_, replica) in gone {
            replica.drive(Driver::close);
        }
    }

    fn add(&self, replica: Arc<LocalReplica>) {
        self.table_mut().insert(replica.key, Arc::clone(&replica));
        if self.is_stopping.load(SeqCst) {
            replica.drive(Driver::retire);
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
            // The sender's catalogue may be ahead or behind. Raft resends what matters.
            if let Some(replica) = self.get(message.group()) {
                replica.drive(|driver| driver.receive(from, message));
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
        replication.set_shortages(memory.state_limits().own_shortages().0);
        let short_peers = replication.short_peers();
        for replica in due {
            replica.follow_shortages(&short_peers);
            let peer = |broker| self.context.peer_status(broker, replica.key);
            replica.drive(|driver| driver.tick(&mut tick, peer));
        }
        self.budget
            .set_lendable_bytes(memory.state_limits().unused_bytes());
        let held = self.budget.held_bytes();
        memory.change(self.counted.swap(held, Relaxed), held);
        memory.reclaim();
    }
}
