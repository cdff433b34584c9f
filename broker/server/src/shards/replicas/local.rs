//! One copy of a quorum shard on this broker, whether it leads or follows.
//!
//! Its [`Member`] lives in a [`ShardHandle`], so that one lock covers a publish. Clients get that handle only while the copy serves.
//! When it steps down, the member moves to a new handle, and so no client of a former term can touch it.

mod member;
mod owner;

use std::sync::{Arc, Weak};

use arc_swap::{ArcSwap, ArcSwapOption};
use felix_catalogue::{ReplicaStatus, ShardRef, StreamSpec};
use felix_core::{Limits, ShardConfig};
use felix_log::{ShardKey, ShardLog, Volume};
use felix_replication::{Message, Output, Replica, ReplicaConfig};
use felix_wire::{Nanos, Offset, Reached, Term};

use super::{LocalReplicas, Roster, homing::Turns, rest::Rest};
use crate::shards::{shard::ShardHandle, streams::retention};
pub(crate) use member::Member;

pub(crate) struct LocalReplica {
    pub(crate) key: ShardKey,
    pub(crate) name: ShardRef,
    pub(crate) log: Arc<ShardLog>,
    /// The handle that has the member. It is replaced under its own lock.
    handle: ArcSwap<ShardHandle>,
    /// The same handle while the copy serves.
    served: ArcSwapOption<ShardHandle>,
}

impl LocalReplica {
    pub(super) fn open(
        copies: &LocalReplicas,
        volume: &Volume,
        (key, name, floor): (ShardKey, ShardRef, Offset),
        spec: &StreamSpec,
        roster: Roster,
    ) -> Arc<Self> {
        let outlets = &copies.outlets;
        let shard = ShardConfig {
            incarnation: key.incarnation,
            shard: key.shard,
            term: Term(0),
            reached: Reached::Quorum,
            ring_bytes: spec.ring_bytes,
            limits: Limits::default(),
        };
        let config = ReplicaConfig {
            shard,
            placement: roster.placement(),
            budget: Arc::clone(&copies.budget),
            seed: rand::random(),
            now: outlets.clock.now(),
        };
        let copy = Arc::new_cyclic(|copy: &Weak<Self>| {
            let log = volume.log(key, retention(spec), copy.clone());
            let mut replica = Replica::new(config, Arc::clone(&log));
            replica.set_floor(floor);
            let member = Member::new(
                replica,
                shard,
                roster,
                Rest::new(key, Arc::clone(&copies.active)),
                copy.clone(),
                Arc::clone(outlets),
            );
            let handle = ShardHandle::of_copy(Box::new(member), Arc::clone(&log), outlets.memory.clone());
            Self {
                key,
                name,
                log,
                handle: ArcSwap::from_pointee(handle),
                served: ArcSwapOption::empty(),
            }
        });
        copy.handle().register();
        volume.open(&copy.log);
        copy
    }

    /// The shard for clients, while this copy serves.
    pub(crate) fn served(&self) -> Option<Arc<ShardHandle>> {
        self.served.load_full()
    }

    fn handle(&self) -> Arc<ShardHandle> {
        self.handle.load_full()
    }

    /// The offset below which its log has only committed batches.
    pub(crate) fn applied_offset(&self) -> Offset {
        self.with_member(|member| member.replica.applied_offset())
            .unwrap_or_default()
    }

    /// The brokers that have the other copies.
    pub(crate) fn other_brokers(&self) -> Vec<u64> {
        let others = |roster: &Roster| {
            roster
                .copies
                .all()
                .filter(|copy| copy.id != roster.own.0)
                .map(|copy| copy.broker)
                .collect()
        };
        self.with_member(|member| others(&member.roster))
            .unwrap_or_default()
    }

    /// `None` while its log is being opened, and once it is closed.
    pub(crate) fn report(&self) -> Option<ReplicaStatus> {
        let end = self.log.status().offsets.end;
        self.with_member(|member| member.report(end))?
    }

    pub(crate) fn change_spec(&self, spec: &StreamSpec) {
        self.log.set_retention(retention(spec));
        // A handle that is made after this line takes the size from the member.
        self.with_member(|member| member.config.ring_bytes = spec.ring_bytes);
        self.handle().resize(spec.ring_bytes);
    }

    pub(super) fn place(&self, roster: Roster) {
        self.with_member(|member| member.place(roster));
    }

    pub(super) fn receive(&self, from: u64, message: Message) {
        self.with_member(|member| member.receive(from, message));
    }

    pub(super) fn tick(&self, now: Nanos, turns: &mut Turns) {
        self.with_member(|member| member.tick(self.key, now, turns));
    }

    pub(super) fn retire(&self) {
        self.drive(Replica::retire);
    }

    /// Ends its clients and leaves its group. The files stay.
    pub(super) fn close(&self) {
        self.with_member(Member::close);
    }

    /// Gives the replica an input, and does what it asks for. `None` once the copy is closed.
    pub(super) fn drive<T>(&self, input: impl FnOnce(&mut Replica, &mut Output) -> T) -> Option<T> {
        self.with_member(|member| member.drive(input))
    }

    fn with_member<T>(&self, mut input: impl FnOnce(&mut Member) -> T) -> Option<T> {
        loop {
            let handle = self.handle.load();
            match handle.with_member(input) {
                Ok(outcome) => return Some(outcome),
                Err(_) if Arc::ptr_eq(&handle, &self.handle.load()) => return None,
                Err(unused) => input = unused,
            }
        }
    }
}
