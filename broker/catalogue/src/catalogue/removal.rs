//! How a broker leaves: it is drained and then removed, or it is removed because its volume is lost.

use std::collections::BTreeMap;

use super::{
    Catalogue, ChangeError, Member, REPLICATION_FACTOR, ReplicaEntry, ShardRef, placement::Counts,
    replicas::MAJORITY,
};
use crate::{BrokerStatuses, SpecError, StreamClass};

const MAX_STREAMS_NAMED: usize = 10;

pub(super) fn refusal(message: impl Into<String>) -> ChangeError {
    SpecError::new("broker", message).into()
}

impl Catalogue {
    /// Begins to drain a broker, or cancels that.
    ///
    /// # Errors
    /// There is no such broker, or too few brokers would remain.
    pub fn set_draining(&mut self, broker: u64, draining: bool) -> Result<(), ChangeError> {
        let member = self.member(broker)?;
        if member.draining == draining {
            return Ok(());
        }
        let staying = self
            .members()
            .iter()
            .filter(|(node_id, other)| **node_id != broker && other.accepts_shards())
            .count();
        if draining && staying < REPLICATION_FACTOR {
            let name = &member.contact.name;
            return Err(refusal(format!(
                "without broker {name} the cluster would have {staying} running brokers, and the catalogue and quorum streams need {REPLICATION_FACTOR}; add a broker, or start those that are down"
            )));
        }
        if let Some(member) = self.member_mut(broker) {
            member.draining = draining;
        }
        self.version += 1;
        Ok(())
    }

    /// Whether a broker has nothing left on its volume that the cluster needs or that it has yet to remove. The shards of a stream
    /// that is being restored move only after the restore has finished.
    pub fn is_emptied(&self, broker: u64) -> bool {
        let is_cleaned_up =
            |member: &Member| member.silent || (member.dropped.is_empty() && member.deleted.is_empty());
        let mut held = self.streams_on(broker).chain(self.restores_on(broker));
        held.next().is_none() && self.members().get(&broker).is_none_or(is_cleaned_up)
    }

    /// Removes a broker for good. Its memory shards go to other brokers, with a new incarnation. `votes` says whether it is still
    /// a voter of the catalogue's Raft group.
    ///
    /// # Errors
    /// There is no such broker, it is running and not yet drained, or it has logs.
    pub fn remove_broker(&mut self, broker: u64, votes: bool) -> Result<(), ChangeError> {
        if self.has_removed(broker) {
            return Ok(());
        }
        let member = self.member(broker)?;
        let name = &member.contact.name;
        if !member.silent && !member.draining {
            return Err(refusal(format!(
                "broker {name} is not known to be down; drain it first, or stop it and wait for 10 s"
            )));
        }
        if let Some(stream) = self.restores_on(broker).next() {
            return Err(refusal(format!(
                "stream {stream} is being restored on broker {name}; wait for that, or cancel it with `felix streams delete {stream}`"
            )));
        }
        if !member.silent && (votes || !self.is_emptied(broker)) {
            return Err(refusal(format!(
                "broker {name} is still being drained; wait until GET /api/v1/cluster calls it empty"
            )));
        }
        let held: Vec<_> = self.streams_on(broker).take(MAX_STREAMS_NAMED).collect();
        if !held.is_empty() {
            let held = held.join(", ");
            return Err(refusal(format!(
                "broker {name} has shards of {held}; bring its volume back, or give it up with volumeLost=true"
            )));
        }
        self.forget_member(broker);
        self.place_shards();
        Ok(())
    }

    /// Removes a silent broker whose volume is lost. Its replicas are replaced, and its durable shards restart empty on other
    /// brokers. The restores that need it are cancelled.
    ///
    /// # Errors
    /// The broker is unknown or not silent, a quorum shard would have no majority, or no broker can take a replica. Nothing is
    /// changed then.
    pub fn remove_lost_broker(&mut self, broker: u64, statuses: &BrokerStatuses) -> Result<(), ChangeError> {
        if self.has_removed(broker) {
            return Ok(());
        }
        self.check_silent(broker)?;
        let is_up = |node_id| self.members().get(&node_id).is_some_and(|member| !member.silent);
        for (at, shard) in self.stored_shards().filter(|(_, shard)| shard.is_held_by(broker)) {
            let Some(replicas) = &shard.replicas else { continue };
            let by_catalogue = || {
                let voters = replicas
                    .all()
                    .filter(|replica| replicas.has_voted(*replica) && is_up(replica.broker));
                voters.count() >= MAJORITY
            };
            let is_there = |id| replicas.broker_of(id).is_some_and(is_up);
            let by_statuses = statuses.are_majority(&at, replicas, is_there);
            if !by_statuses.unwrap_or_else(by_catalogue) {
                return Err(refusal(format!(
                    "{at} would be left without a majority of its replicas; bring a volume back, or continue from the replicas that are left with POST /api/v1/cluster/recover-shards"
                )));
            }
        }
        self.recover_shards(&[broker], &BTreeMap::new())
    }

    /// Like [`Self::remove_lost_broker`], but without checking majorities. Each shard in `seeds` continues from the log on the
    /// given broker, or with an empty log.
    ///
    /// # Errors
    /// A broker is unknown or not silent, or no broker can take a replica. Nothing is changed then.
    pub fn recover_shards(
        &mut self,
        lost: &[u64],
        seeds: &BTreeMap<ShardRef, Option<u64>>,
    ) -> Result<(), ChangeError> {
        let mut next = self.clone();
        for broker in lost {
            if !next.has_removed(*broker) {
                next.check_silent(*broker)?;
                next.replace_broker(*broker)?;
            }
        }
        next.place_shards();
        for (at, seed) in seeds {
            next.reseed(at, *seed);
        }
        *self = next;
        Ok(())
    }

    fn replace_broker(&mut self, lost: u64) -> Result<(), ChangeError> {
        let targets: Vec<_> = self
            .members()
            .iter()
            .filter(|(_, member)| member.accepts_shards())
            .map(|(node_id, _)| *node_id)
            .collect();
        self.forget_member(lost);
        for name in Vec::from_iter(self.restores_on(lost).map(str::to_owned)) {
            self.cancel_restore(&name);
        }
        let stand_ins = self.stand_ins(&[]);
        let mut without_stand_ins = targets.clone();
        without_stand_ins.retain(|node_id| !stand_ins.contains(node_id));
        let mut replicas = Counts::replicas(self.shards_of(StreamClass::Quorum));
        let mut durable = Counts::replicas(self.shards_of(StreamClass::Durable));
        let held = self.stored_shards().filter(|(_, shard)| shard.is_held_by(lost));
        for (at, shard) in held.map(|(at, shard)| (at, shard.clone())).collect::<Vec<_>>() {
            let replaced = if shard.replicas.is_some() {
                self.replace_replica_on(&at, lost, &targets, &mut replicas)
            } else {
                self.restart_empty(&at, lost, &without_stand_ins, &mut durable)
                    .or_else(|| self.restart_empty(&at, lost, &targets, &mut durable))
            };
            replaced.ok_or_else(|| refusal(format!("no running broker can take its replica of {at}; start a new broker in its place, and try again")))?;
        }
        Ok(())
    }

    fn replace_replica_on(
        &mut self,
        at: &ShardRef,
        lost: u64,
        targets: &[u64],
        counts: &mut Counts,
    ) -> Option<()> {
        let replicas = self.shard(at)?.replicas.as_ref()?;
        if replicas.leaving.iter().any(|replica| replica.broker == lost) {
            return self.change_shard(at, |shard, _| {
                shard
                    .replicas
                    .as_mut()?
                    .leaving
                    .retain(|replica| replica.broker != lost);
                Some(())
            });
        }
        // Prefer a leaving replica, because it has the records already.
        let staying = replicas
            .leaving
            .iter()
            .copied()
            .find(|replica| !self.members()[&replica.broker].silent);
        let new = staying.or_else(|| {
            Some(ReplicaEntry {
                id: self.version + 1,
                broker: self.choose_target(at, lost, targets, counts)?,
            })
        })?;
        self.change_shard(at, |shard, version| {
            shard.replace_replica(lost, new, version).map(drop)
        })
    }

    fn restart_empty(
        &mut self,
        at: &ShardRef,
        lost: u64,
        targets: &[u64],
        counts: &mut Counts,
    ) -> Option<()> {
        let target = self.choose_target(at, lost, targets, counts)?;
        self.change_shard(at, |shard, version| {
            shard.broker = target;
            shard.placed = version;
            shard.term += 1;
            shard.losses += 1;
            Some(())
        })
    }

    /// Bootstraps a shard's Raft group again from the replica on the broker `seed`. All replicas get new ids, so that no vote or
    /// ack of the former group counts any more.
    pub(super) fn reseed(&mut self, at: &ShardRef, seed: Option<u64>) {
        self.version += REPLICATION_FACTOR as u64;
        self.change_shard(at, |shard, version| {
            let replicas = shard.replicas.as_mut()?;
            shard.broker = seed
                .filter(|seed| replicas.on(*seed).is_some())
                .unwrap_or(shard.broker);
            if replicas
                .wanted
                .iter()
                .all(|replica| replica.broker != shard.broker)
            {
                replicas.wanted[0].broker = shard.broker;
            }
            replicas.leaving.clear();
            for (back, replica) in (0..).zip(&mut replicas.wanted) {
                replica.id = version - back;
            }
            replicas.seed = replicas.on(shard.broker)?.id;
            replicas.changed = version;
            shard.losses += 1;
            Some(())
        });
    }

    fn streams_on(&self, broker: u64) -> impl Iterator<Item = &str> {
        let held = self
            .durable_streams()
            .filter(move |(_, entry)| entry.shards.iter().any(|shard| shard.is_held_by(broker)));
        held.map(|(name, _)| name.as_str())
    }

    pub(super) fn member(&self, broker: u64) -> Result<&Member, ChangeError> {
        self.members()
            .get(&broker)
            .ok_or_else(|| refusal("no broker has this id; GET /api/v1/cluster lists them"))
    }

    fn check_silent(&self, broker: u64) -> Result<(), ChangeError> {
        let member = self.member(broker)?;
        if member.silent {
            return Ok(());
        }
        let name = &member.contact.name;
        Err(refusal(format!(
            "broker {name} is not known to be down; stop it and wait for 10 s"
        )))
    }
}
