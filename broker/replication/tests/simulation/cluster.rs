//! A simulated cluster: brokers, their links and their shards. Time passes in steps of 25 ms.

use std::{mem, sync::Arc, time::Duration};

use felix_core::Effect;
use felix_log::{Hole, Machine, RepairResponse, RepairSource, Sizes};
use felix_replication::{Cause, Event, Limits, Message, Role};
use felix_wire::Offset;

use crate::{
    broker::{Folders, Process},
    clients,
    compaction::Compaction,
    dice::Dice,
    file_system::Loss,
    groups::Group,
    growth::GrowingStream,
    machine::FakeMachine,
    model::{Counts, Shard},
    network::Network,
    producer::Producer,
    replica::SimReplica,
};

pub(crate) const STEP: Duration = Duration::from_millis(25);
const STEPS_PER_TICK: u64 = 4;
/// Timeout for each wait. A healthy cluster needs far fewer steps.
const MAX_STEPS: usize = 8000;

pub(crate) struct Broker {
    pub(crate) machine: FakeMachine,
    pub(crate) process: Option<Process>,
    pub(crate) folders: Folders,
    /// Nothing runs before this step. A process that has ended starts again then.
    pub(crate) sleeps_until: u64,
    /// No message or heartbeat of a peer reaches it before this step. Clients do.
    pub(crate) deaf_until: u64,
    pub(crate) disk_hangs_until: u64,
    /// It follows the catalogue again from this step on.
    pub(crate) stale_until: u64,
    /// Whether it has sent a vote in the last step.
    pub(crate) has_voted: bool,
}

impl Broker {
    /// Gives the broker an empty disk, on which the catalogue knows no folder.
    pub(crate) fn replace_disk(&mut self, seed: u64) {
        self.machine = FakeMachine::new(seed);
        self.folders = Folders::default();
    }

    pub(crate) fn needs_restart(&self) -> bool {
        let mut replicas = self.process.iter().flat_map(|process| process.replicas.values());
        replicas.any(|replica| replica.state().is_retired) || self.machine.state().failures > 0
    }
}

pub(crate) struct Cluster {
    pub(crate) brokers: Vec<Broker>,
    pub(crate) shards: Vec<Shard>,
    /// The consumer group of each shard, or none at all.
    pub(crate) groups: Vec<Group>,
    /// Only shard 0 may be compacted.
    pub(crate) compaction: Option<Compaction>,
    /// Set if the shards belong to one stream that grows.
    pub(crate) stream: Option<GrowingStream>,
    pub(crate) network: Network,
    pub(crate) dice: Dice,
    pub(crate) now: u64,
    pub(crate) counts: Counts,
    pub(crate) traces: bool,
    /// Whether the catalogue says that the upgrade is finalized. Each broker learns that when it follows the catalogue.
    pub(crate) is_finalized: bool,
    pub(crate) sizes: Sizes,
    pub(crate) limits: Limits,
}

impl Cluster {
    pub(crate) fn new(mut dice: Dice, brokers: usize, shards: usize) -> Self {
        let broker = |_| Broker {
            machine: FakeMachine::new(dice.any()),
            process: None,
            folders: Folders::default(),
            stale_until: 0,
            sleeps_until: 0,
            deaf_until: 0,
            disk_hangs_until: 0,
            has_voted: false,
        };
        Self {
            brokers: (0..brokers).map(broker).collect(),
            shards: (0..shards).map(|number| Shard::new(number, brokers)).collect(),
            groups: Vec::new(),
            compaction: None,
            stream: None,
            network: Network::default(),
            now: 0,
            counts: Counts::default(),
            traces: false,
            is_finalized: true,
            sizes: Sizes {
                smallest_segment: dice.pick(&[300, 1000, 4000]),
                largest_segment: 4000,
                reservation: dice.pick(&[500, 2000]),
                margin: 4000,
                shared_file: dice.pick(&[2000, 6000, 20_000]),
                held_file: dice.pick(&[2000, 6000]),
                small_commit: dice.pick(&[0, 400, 900, 900]),
                largest_commit: dice.pick(&[500, 5000, 5000]),
                smallest_extent: dice.pick(&[0, 0, 300, 600, 100_000]),
                entries: dice.pick(&[4, 1000, 1000]),
                slices: dice.pick(&[3, 1000, 1000]),
            },
            limits: Limits {
                message_bytes: dice.pick(&[1, 1000, 4000]),
                messages_in_flight: dice.pick(&[2, 16]),
                bytes_in_flight: 2000,
                unsynced_bytes: dice.pick(&[3000, 30_000]),
                cached_bytes: dice.pick(&[0, 8000]),
            },
            dice,
        }
    }

    pub(crate) fn replica(&self, broker: usize, shard: usize) -> Option<Arc<SimReplica>> {
        self.brokers[broker]
            .process
            .as_ref()?
            .replicas
            .get(&shard)
            .cloned()
    }

    pub(crate) fn step(&mut self) {
        self.now += 1;
        self.step_growth();
        for shard in &mut self.shards {
            for producer in &mut shard.producers {
                producer.tick(self.now, &mut shard.outcomes);
            }
        }
        for ((from, to), mut bytes) in self.network.arrivals() {
            let Ok(message) = Message::decode(&mut bytes) else {
                self.counts.refused_messages += 1;
                continue;
            };
            if self.brokers[to].sleeps_until.max(self.brokers[to].deaf_until) <= self.now
                && let Some(replica) = self.replica(to, message.group().shard.0 as usize)
            {
                replica.drive(|driver| driver.receive(from as u64, message));
            }
        }
        (0..self.brokers.len()).for_each(|number| self.work(number));
    }

    fn work(&mut self, number: usize) {
        let broker = &mut self.brokers[number];
        broker.has_voted = false;
        broker.machine.state().traces = self.traces;
        broker.machine.state().pass(STEP);
        if broker.sleeps_until > self.now {
            return;
        }
        if broker.process.is_none() {
            broker.process = Process::start(self.dice.any(), &broker.machine, self.sizes, self.limits);
        }
        let Some(process) = &mut broker.process else {
            return;
        };
        let ticks = (self.now + number as u64).is_multiple_of(STEPS_PER_TICK);
        if ticks && broker.stale_until <= self.now {
            if self.is_finalized {
                process.volume.finalize();
            }
            for shard in &self.shards {
                process.follow_catalogue(number, shard, &broker.folders);
            }
        }
        if ticks {
            process.tick(broker.machine.wall_time());
        }
        if self.now.is_multiple_of(10 * STEPS_PER_TICK) {
            process.volume.tick();
        }
        if broker.disk_hangs_until <= self.now {
            let steps = self.dice.index(6 * self.shards.len() + 6);
            process.step_threads(steps, &mut self.dice);
        }
        if broker.machine.state().has_crashed {
            return;
        }
        if ticks {
            let heartbeat = process.heartbeat();
            for (other, broker) in self.brokers.iter_mut().enumerate() {
                if let Some(process) = &mut broker.process
                    && !self.network.cut.contains(&(number, other))
                    && broker.deaf_until <= self.now
                {
                    process.heartbeats.insert(number, heartbeat.clone());
                }
            }
        }
        for shard in 0..self.shards.len() {
            let Some(replica) = self.replica(number, shard) else {
                continue;
            };
            self.act(&replica, number, shard);
            self.serve(&replica, number, shard);
            if ticks {
                if self.traces {
                    println!("{} broker {number}: {:?}", self.now, replica.state().replica());
                }
                let may_fail = self.brokers[number].machine.state().failures > 0;
                assert!(
                    may_fail || replica.log.status().failure.is_none(),
                    "a log has failed on a sound disk"
                );
                replica.read(&mut self.shards[shard]);
                // A repair would hide it.
                assert!(
                    self.shards[shard].damaged_broker.is_some() || replica.log.status().damaged.is_empty(),
                    "a log has damage that no test has done"
                );
                self.repair(&replica, number, shard);
                self.finish_move(&replica, number, shard);
            }
        }
    }

    /// Carries out what a replica's driver has asked of its host.
    fn act(&mut self, replica: &SimReplica, broker: usize, shard: usize) {
        let state = &mut *replica.state();
        let shard = &mut self.shards[shard];
        if self.brokers[broker].disk_hangs_until <= self.now
            && self.dice.one_in(2)
            && let Some(read) = state.driver.host_mut().reads.pop()
        {
            state.driver.finish_read(read.run());
            self.counts.reads += 1;
        }
        for effect in state.driver.effects().drain(..) {
            if let Effect::Ack { publisher, entry } = effect {
                if let Some(stream) = &mut self.stream {
                    stream.on_ack(publisher, entry, shard, &mut self.dice);
                }
                for producer in &mut shard.producers {
                    producer.on_ack(publisher, entry, &mut shard.outcomes);
                }
            }
        }
        for (to, message) in state.driver.host_mut().messages.drain(..) {
            if self.traces {
                println!("{} {:.400}", self.now, format!("{message:?}"));
            }
            if let Some(vote) = message.vote() {
                shard.voted(message.sender(), vote);
                self.brokers[broker].has_voted = true;
            }
            self.network.send((broker, to as usize), &message, &mut self.dice);
        }
        for (own, event) in state.driver.host_mut().events.drain(..) {
            match event {
                Event::StartedServing { cause, .. } => {
                    shard.causes.push(cause);
                    self.counts.transfers += usize::from(cause == Cause::Transfer);
                }
                Event::Lost if shard.placed.contains_key(&own) => {
                    shard.report_loss(own, state.is_invalidated);
                    self.counts.lost_replicas += 1;
                }
                Event::Diverged { replica } => {
                    assert!(
                        shard.may_diverge,
                        "a replica has committed other batches than its leader"
                    );
                    shard.diverged.push(replica);
                }
                Event::Lost | Event::SteppedDown { .. } => {}
            }
        }
        if let Some(term) = state.replica().leader_term() {
            shard.leader_term(state.replica().placement().id, term);
        }
        self.counts.truncations += mem::take(&mut state.truncations);
        self.counts.snapshots += mem::take(&mut state.snapshots);
    }

    fn serve(&mut self, replica: &Arc<SimReplica>, broker: usize, shard: usize) {
        let Some(term) = replica.state().replica().serving_term() else {
            return;
        };
        let mut group = self.groups.get_mut(shard);
        match &mut self.stream {
            Some(stream) if stream.is_known(broker, shard) => {
                stream.contact_leader(replica, term, broker, shard, &mut self.dice)
            }
            Some(_) => group = None,
            None => {}
        }
        let shard = &mut self.shards[shard];
        shard
            .producers
            .iter_mut()
            .for_each(|producer| producer.contact_leader(replica, term, &mut self.dice));
        clients::subscribe(replica.state().replica(), term, shard);
        if let Some(group) = group {
            group.contact_leader(replica, term, self.now, shard);
        }
        if let Some(compaction) = self.compaction.as_mut().filter(|_| shard.is_compacted) {
            compaction.contact_leader((replica, term), self.now, shard, &mut self.counts);
        }
    }

    fn repair(&mut self, replica: &SimReplica, broker: usize, shard: usize) {
        let applied = |replica: &SimReplica| replica.state().replica().applied_offset();
        let Ok(Some(mut hole)) = Hole::find(&replica.log, Offset::ZERO, applied(replica)) else {
            return;
        };
        while !hole.wanted().is_empty() {
            let offer = |other: &usize| {
                let donor = self.replica(*other, shard)?;
                RepairSource::new(donor.log.clone())
                    .read(hole.wanted().start, applied(&donor), 1000)
                    .ok()
            };
            let others = self.shards[shard]
                .placed
                .values()
                .filter(|other| **other != broker);
            let offers = others
                .map(|other| offer(other).unwrap_or(RepairResponse::Later))
                .fold(RepairResponse::NOTHING, RepairResponse::or);
            let Ok(repaired) = hole.take(offers) else { return };
            self.counts.repaired_batches += repaired;
        }
    }

    fn finish_move(&mut self, replica: &SimReplica, broker: usize, shard: usize) {
        let state = replica.state();
        let shard = &mut self.shards[shard];
        let role = state.replica().status().role;
        // While the next id waits, the damaged file may still be there, and a restart would find it again.
        if !matches!(role, Role::Opening | Role::Failed | Role::Lost | Role::Waiting) {
            shard.opened.insert(state.replica().placement().id);
        }
        if shard.is_steady() || shard.placement(broker).as_ref() != Some(state.replica().placement()) {
            return;
        }
        // A log that is not open may still turn out to be damaged, even if nothing was ever published.
        let is_open = !matches!(state.replica().status().role, Role::Opening | Role::Failed);
        // Damage may also lie in a batch that nobody has read yet.
        if state.read_to == shard.end() && is_open && replica.log.status().damaged.is_empty() {
            shard
                .damaged_replica
                .take_if(|id| *id == state.replica().placement().id);
        }
        if state.replica().status().is_membership_final {
            self.counts.moves += shard.placed.len() - shard.wanted.len();
            shard.placed.retain(|id, _| shard.wanted.contains(id));
            shard.damaged_replica.take_if(|id| !shard.wanted.contains(id));
        }
    }

    pub(crate) fn publish(&mut self, shard: usize) {
        let shard = &mut self.shards[shard];
        let number = shard.key().shard;
        shard.producers[self.dice.index(2)].add_batch(number, self.now, &mut self.dice, &mut shard.outcomes);
    }

    /// Ends a broker's process for a number of steps, with or without a power loss.
    pub(crate) fn kill(&mut self, number: usize, loss: Option<Loss>, steps: u64) {
        if self.traces {
            println!(
                "{} broker {number} ends for {steps} steps, power loss: {loss:?}",
                self.now
            );
        }
        let broker = &mut self.brokers[number];
        if let Some(process) = broker.process.take() {
            self.counts.restarts += 1;
            self.counts.settled_bytes += process.volume.journal_status().settled_bytes as usize;
        }
        if let Some(loss) = loss {
            broker.machine.state().lose_power(loss);
        }
        broker.sleeps_until = self.now.saturating_add(steps);
        broker.disk_hangs_until = 0;
    }

    /// The broker of the shard's newest leader.
    pub(crate) fn leader(&self, shard: usize) -> Option<usize> {
        let shard = &self.shards[shard];
        shard.placed.get(shard.leaders.values().next_back()?).copied()
    }

    pub(crate) fn isolate(&mut self, broker: usize) {
        self.network
            .cut
            .extend((0..self.brokers.len()).flat_map(|other| [(broker, other), (other, broker)]));
    }

    pub(crate) fn run_until(&mut self, what: &str, mut is_done: impl FnMut(&mut Self) -> bool) {
        for _ in 0..MAX_STEPS {
            if is_done(self) {
                return;
            }
            self.step();
        }
        for shard in &self.shards {
            println!(
                "{:?} wants {:?}; damaged: {:?}",
                shard.key().shard,
                shard.wanted,
                shard.damaged_replica
            );
            for replica in shard
                .placed
                .values()
                .filter_map(|broker| self.replica(*broker, shard.number))
            {
                println!("  {:?}, {:?}", replica.state().replica(), replica.log.status());
            }
        }
        panic!("the cluster waits for ever for {what}");
    }

    /// Publishes until a batch is acknowledged and all have an outcome.
    pub(crate) fn get_ack(&mut self, shard: usize) {
        let before = self.shards[shard].outcomes.acks.len();
        self.publish(shard);
        self.run_until("an acknowledgement", |cluster| {
            let is_idle = cluster.shards[shard].producers.iter().all(Producer::is_idle);
            let has_ack = cluster.shards[shard].outcomes.acks.len() > before;
            if is_idle && !has_ack {
                cluster.publish(shard);
            }
            is_idle && has_ack
        });
    }

    /// Has every shard acknowledge a batch, and then each of its replicas read back all that was ever read.
    pub(crate) fn check_history(&mut self) {
        (0..self.shards.len()).for_each(|shard| self.get_ack(shard));
        self.run_until("the acks of the groups", |cluster| {
            cluster
                .groups
                .iter()
                .zip(&cluster.shards)
                .all(|(group, shard)| group.is_done(shard))
        });
        self.run_until("whole replicas", |cluster| {
            cluster.shards.iter().all(|shard| {
                let has_all = |broker: &usize| {
                    cluster
                        .replica(*broker, shard.number)
                        .is_some_and(|replica| replica.state().read_to == shard.end())
                };
                // The ack above may be an old one that the client has handed out late, before the new leader has committed anything.
                let has_acks = shard.outcomes.acks.range(shard.end()..).next().is_none();
                let is_steady = shard.is_steady() || cluster.has_only_lost_batches(shard);
                is_steady && has_acks && shard.placed.values().all(has_all)
            })
        });
        self.shards.iter().for_each(Shard::check_records);
        self.check_removed_control();
        for (group, shard) in self.groups.iter().zip(&self.shards) {
            self.counts.stored_group_acks += group.check_records(shard);
            self.counts.keys.add(group.key_counts());
        }
    }

    /// Whether a shard's only trouble is damage to batches that retention has removed from the other replicas. The replica still counts
    /// as damaged, because after a restart it has to ask all others for those batches again.
    fn has_only_lost_batches(&self, shard: &Shard) -> bool {
        let broker = shard.damaged_replica.and_then(|id| shard.placed.get(&id));
        let Some(replica) = broker.and_then(|broker| self.replica(*broker, shard.number)) else {
            return false;
        };
        let log = &replica.log;
        let has_given_up = !log.status().damaged.is_empty() && log.awaits_repair_from(Offset::ZERO).is_none();
        has_given_up && shard.may_have_gaps && shard.placed.len() == shard.wanted.len()
    }

    /// No replica takes a removed record for a control batch, or its readers would get no gap.
    fn check_removed_control(&self) {
        for shard in &self.shards {
            for replica in shard
                .placed
                .values()
                .filter_map(|broker| self.replica(*broker, shard.number))
            {
                let first = replica.log.first_offset();
                let mut removed = shard
                    .read_batches
                    .range(replica.log.start_of_control_before(first)..first);
                assert!(removed.all(|(_, batch)| batch.is_control() && !batch.is_loss()));
            }
        }
    }
}
