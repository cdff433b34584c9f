//! One process of a simulated broker: its volume, its replicas, and the heartbeats that it has received.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};

use felix_core::ShardConfig;
use felix_log::{Sizes, Volume, VolumeConfig, Worker, is_resource_exhausted};
use felix_replication::{Driver, Limits, PeerStatus, ReplicaConfig, ReplicationBudget, TickSchedule};
use felix_wire::{Nanos, Offset, Reached, Term};

use crate::{dice::Dice, machine::FakeMachine, model::Shard, replica::SimReplica};

const SILENT_TICKS: u32 = 9;

/// The shards that have a folder on a broker, as the catalogue knows them.
pub(crate) type Folders = Arc<Mutex<BTreeSet<usize>>>;

/// The last heartbeat of a peer.
#[derive(Clone)]
pub(crate) struct Heartbeat {
    process: u64,
    claims: Arc<BTreeMap<usize, Term>>,
    age: u32,
}

pub(crate) struct Process {
    id: u64,
    pub(crate) volume: Volume,
    pub(crate) budget: Arc<ReplicationBudget>,
    pub(crate) replicas: BTreeMap<usize, Arc<SimReplica>>,
    pub(crate) heartbeats: BTreeMap<usize, Heartbeat>,
    /// The boot ids and claims of the live peers at the last tick.
    known: Vec<(u64, Arc<BTreeMap<usize, Term>>)>,
    /// Rises whenever that changes.
    peers_version: u64,
    schedule: TickSchedule,
    /// The shards whose folders are being removed, or cannot be before a restart.
    removing: Folders,
}

impl Process {
    pub(crate) fn start(id: u64, machine: &FakeMachine, sizes: Sizes, limits: Limits) -> Option<Self> {
        machine.state().has_crashed = false;
        machine.state().failures = 0;
        let config = VolumeConfig {
            machine: Arc::new(machine.clone()),
            root: "logs".into(),
            sizes,
            observer: Box::new(drop),
        };
        Some(Self {
            id,
            volume: Volume::new(config).ok()?,
            budget: ReplicationBudget::new(limits),
            replicas: BTreeMap::new(),
            heartbeats: BTreeMap::new(),
            known: Vec::new(),
            peers_version: 0,
            schedule: TickSchedule::default(),
            removing: Folders::default(),
        })
    }

    /// Opens, changes or removes its replica of a shard, as the catalogue says.
    pub(crate) fn follow_catalogue(&mut self, broker: usize, shard: &Shard, folders: &Folders) {
        let key = shard.key();
        let number = shard.number;
        let has_folder = folders.lock().unwrap().contains(&number);
        let Some(placement) = shard.placement(broker) else {
            if let Some(removed) = self.replicas.remove(&number) {
                removed.drive(Driver::close);
            }
            if has_folder && self.removing.lock().unwrap().insert(number) {
                let folders = folders.clone();
                let removing = self.removing.clone();
                self.volume.remove_shard(key, move |result| {
                    if result.as_ref().is_err_and(is_resource_exhausted) {
                        removing.lock().unwrap().remove(&number);
                    }
                    folders
                        .lock()
                        .unwrap()
                        .retain(|kept| *kept != number || result.is_err())
                });
            }
            return;
        };
        if let Some(replica) = self.replicas.get(&number) {
            if *replica.state().replica().placement() != placement {
                replica.drive(|driver| driver.place(placement));
            }
        } else if has_folder || self.volume.create(key.incarnation, [key.shard.0]).is_ok() {
            folders.lock().unwrap().insert(number);
            self.removing.lock().unwrap().remove(&number);
            let config = ReplicaConfig {
                shard: ShardConfig {
                    incarnation: key.incarnation,
                    shard: key.shard,
                    term: Term(0),
                    reached: Reached::Quorum,
                    ring_bytes: 20_000,
                    limits: felix_core::Limits::default(),
                },
                placement,
                budget: self.budget.clone(),
                floor: Offset::ZERO,
                seed: self.id ^ number as u64,
                now: Nanos(1),
            };
            self.replicas
                .insert(number, SimReplica::open(&self.volume, shard, config));
        }
    }

    /// Lets random threads of the volume do a step each.
    pub(crate) fn step_threads(&mut self, steps: usize, dice: &mut Dice) {
        for _ in 0..steps {
            self.volume.step(dice.pick(&Worker::ALL));
        }
    }

    pub(crate) fn heartbeat(&self) -> Heartbeat {
        let claims = self
            .replicas
            .iter()
            .filter_map(|(shard, replica)| Some((*shard, replica.state().driver.host().claim?)));
        Heartbeat {
            process: self.id,
            claims: Arc::new(claims.collect()),
            age: 0,
        }
    }

    pub(crate) fn tick(&mut self, now: Nanos) {
        self.heartbeats.retain(|_, heartbeat| {
            heartbeat.age += 1;
            heartbeat.age <= SILENT_TICKS
        });
        let known = self
            .heartbeats
            .values()
            .map(|heartbeat| (heartbeat.process, heartbeat.claims.clone()))
            .collect();
        self.peers_version += u64::from(std::mem::replace(&mut self.known, known) != self.known);
        let mut tick = self.schedule.next(now, self.peers_version);
        for (number, replica) in &self.replicas {
            let peer = |broker| {
                let heartbeat = self.heartbeats.get(&(broker as usize))?;
                Some(PeerStatus {
                    boot_id: heartbeat.process,
                    leader_term: heartbeat.claims.get(number).copied(),
                })
            };
            let driver = &mut replica.state().driver;
            if tick.includes_quiescent() || !driver.host().is_quiescent {
                driver.tick(&mut tick, peer);
            }
        }
    }
}
