//! One replica of a quorum shard on this broker, whether it leads or follows: its slot, and the names by which it is found.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use felix_catalogue::{ReplicaStatus, ShardRef, StreamSpec};
use felix_core::ShardConfig;
use felix_log::{ShardKey, ShardLog, Volume};
use felix_replication::{Driver, Replica, ReplicaConfig};
use felix_wire::{Offset, Reached, Term};
use parking_lot::Mutex;

use super::LocalReplicas;
use crate::shards::{
    backend::{
        Backend,
        quorum::{Assignment, BrokerHost, QuorumBackend},
    },
    memory_account::{Holder, Shortages},
    shard::ShardHandle,
    slot::{CreditSignals, ShardSlot, limits},
};

pub(crate) struct LocalReplica {
    pub(crate) key: ShardKey,
    pub(crate) name: ShardRef,
    pub(crate) log: Arc<ShardLog>,
    slot: Arc<ShardSlot>,
    /// The clients of a term share one handle, by which they recognize the term.
    handle: Mutex<Weak<ShardHandle>>,
}

/// The shard for which a replica is opened.
pub(super) struct ReplicaShard {
    pub(super) key: ShardKey,
    pub(super) name: ShardRef,
    /// See [`ReplicaConfig::floor`].
    pub(super) floor: Offset,
}

impl LocalReplica {
    /// Makes the slot, and starts to open its log.
    pub(super) fn open(
        replicas: &LocalReplicas,
        volume: &Volume,
        credit_signals: &Arc<CreditSignals>,
        ReplicaShard { key, name, floor }: ReplicaShard,
        spec: &StreamSpec,
        assignment: Assignment,
    ) -> Arc<Self> {
        let context = &replicas.context;
        let config = ReplicaConfig {
            shard: ShardConfig {
                incarnation: key.incarnation,
                shard: key.shard,
                term: Term(0),
                reached: Reached::Quorum,
                ring_bytes: spec.ring_bytes,
                limits: limits(spec),
            },
            placement: assignment.placement(),
            budget: Arc::clone(&replicas.budget),
            floor,
            seed: rand::random(),
            now: context.clock.now(),
        };
        let memory = context.memory.for_shard_of(&name.stream);
        let (slot, log) = ShardSlot::with_log(volume, credit_signals, key, spec, memory, |log, slot| {
            let host = BrokerHost {
                key,
                name: name.clone(),
                context: Arc::clone(context),
                active: Arc::clone(&replicas.active),
                slot: slot.clone(),
                flow: None,
            };
            Backend::Quorum(Box::new(QuorumBackend::new(
                Replica::new(config, log),
                host,
                assignment,
            )))
        });
        Arc::new(Self {
            key,
            name,
            log,
            slot,
            handle: Mutex::default(),
        })
    }

    /// The handle for the clients of the present term, while this replica serves.
    pub(crate) fn served(&self) -> Option<Arc<ShardHandle>> {
        let mut shared = self.handle.lock();
        if let Some(handle) = shared.upgrade().filter(|handle| !handle.has_ended()) {
            return Some(handle);
        }
        let handle = ShardHandle::of(&self.slot)?;
        *shared = Arc::downgrade(&handle);
        Some(handle)
    }

    /// The offset below which its log has only committed batches.
    pub(crate) fn applied_offset(&self) -> Offset {
        self.drive(|driver| driver.replica().applied_offset())
            .unwrap_or_default()
    }

    /// The brokers that have the other replicas.
    pub(crate) fn other_brokers(&self) -> Vec<u64> {
        self.slot
            .with_replica(|quorum| quorum.other_brokers())
            .unwrap_or_default()
    }

    /// The replica as the memory account knows it.
    pub(crate) fn holder(&self) -> &dyn Holder {
        &*self.slot
    }

    /// Limits the shard's state by what its other replicas lack. `short_peers` has the brokers that lack anything.
    pub(super) fn follow_shortages(&self, short_peers: &BTreeMap<u64, u8>) {
        let shortages = if short_peers.is_empty() {
            Shortages::default()
        } else {
            Shortages::of_brokers(&self.other_brokers(), short_peers)
        };
        self.slot.memory.set_shortages_of_followers(shortages);
    }

    /// `None` while its log is being opened, and once it is closed.
    pub(crate) fn status(&self) -> Option<ReplicaStatus> {
        let end = self.log.status().offsets.end;
        self.slot.with_replica(|quorum| quorum.status(end))?
    }

    pub(crate) fn change_spec(&self, spec: &StreamSpec) {
        self.slot.change_spec(spec);
    }

    pub(super) fn assign(&self, assignment: Assignment) {
        self.slot.with_replica(|quorum| quorum.assign(assignment));
    }

    /// Gives the replica an input. `None` once it is closed.
    pub(super) fn drive<T>(&self, input: impl FnOnce(&mut Driver<BrokerHost>) -> T) -> Option<T> {
        self.slot.with_replica(|quorum| input(&mut quorum.driver))
    }
}
