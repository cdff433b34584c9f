//! One process of a broker: its volume, its copies, and what it has heard of its peers.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};

use felix_core::ShardConfig;
use felix_log::{Sizes, Volume, VolumeConfig, is_resource_exhausted};
use felix_replication::{Contact, Limits, ReplicaConfig, ReplicationBudget};
use felix_wire::{Nanos, Reached, Term};

use crate::{copy::Copy, machine::FakeMachine, model::Shard};

const SILENT_TICKS: u32 = 9;

/// The shards that have a folder on a broker, as the catalogue knows them.
pub(crate) type Folders = Arc<Mutex<BTreeSet<usize>>>;

/// The last sign of life of a peer.
#[derive(Clone)]
pub(crate) struct Pulse {
    process: u64,
    claims: Arc<BTreeMap<usize, Term>>,
    age: u32,
}

pub(crate) struct Process {
    id: u64,
    pub(crate) volume: Volume,
    pub(crate) commons: Arc<ReplicationBudget>,
    pub(crate) copies: BTreeMap<usize, Arc<Copy>>,
    pub(crate) pulses: BTreeMap<usize, Pulse>,
    /// The living processes and their claims at the last tick.
    known: Vec<(u64, Arc<BTreeMap<usize, Term>>)>,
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
            commons: ReplicationBudget::new(limits),
            copies: BTreeMap::new(),
            pulses: BTreeMap::new(),
            known: Vec::new(),
            removing: Folders::default(),
        })
    }

    /// Opens, changes or removes its copy of a shard, as the catalogue says.
    pub(crate) fn follow_catalogue(&mut self, broker: usize, shard: &Shard, folders: &Folders) {
        let (key, number) = (shard.key(), shard.number);
        let has_folder = folders.lock().unwrap().contains(&number);
        let Some(placement) = shard.placement(broker) else {
            self.copies.remove(&number);
            if has_folder && self.removing.lock().unwrap().insert(number) {
                let (folders, removing) = (folders.clone(), self.removing.clone());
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
        if let Some(copy) = self.copies.get(&number) {
            if std::mem::replace(&mut copy.state().placement, placement.clone()) != placement {
                copy.drive(|replica, out| replica.place(placement, out));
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
                commons: self.commons.clone(),
                seed: self.id ^ number as u64,
                now: Nanos(1),
            };
            self.copies
                .insert(number, Copy::open(&self.volume, shard, config));
        }
    }

    pub(crate) fn pulse(&self) -> Pulse {
        let claims = self
            .copies
            .iter()
            .filter_map(|(shard, copy)| Some((*shard, copy.state().replica.serves()?)));
        Pulse {
            process: self.id,
            claims: Arc::new(claims.collect()),
            age: 0,
        }
    }

    pub(crate) fn tick(&mut self, now: Nanos, shards: &[Shard]) {
        self.pulses.retain(|_, pulse| {
            pulse.age += 1;
            pulse.age <= SILENT_TICKS
        });
        let known = self
            .pulses
            .values()
            .map(|pulse| (pulse.process, pulse.claims.clone()))
            .collect();
        let has_news = std::mem::replace(&mut self.known, known) != self.known;
        for (number, copy) in &self.copies {
            let contact = |id| {
                let pulse = self.pulses.get(shards[*number].placed.get(&id)?)?;
                Some(Contact {
                    process: pulse.process,
                    leads: pulse.claims.get(number).copied(),
                })
            };
            copy.tick(now, has_news, contact);
        }
    }
}
