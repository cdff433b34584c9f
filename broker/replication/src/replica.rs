//! One replica of a quorum shard: its inputs, and what can be read of its state.

pub(crate) mod lifecycle;
pub(crate) mod log_events;
mod serve;

use std::{fmt, sync::Arc};

use felix_core::{Shard, ShardConfig, StateSize};
use felix_log::{ShardKey, ShardLog};
use felix_wire::{Nanos, Offset, Reached, Term};
use raft::eraftpb::MessageType;

use crate::{
    FinishedRead, Message, Output, PeerStatus, Placement, ReplicationBudget, Role, Status,
    group::{Group, Local},
    log_state::LogState,
    status::Health,
    writes::Writes,
};

/// The replicated state cannot tell an idle producer from one that has left, so it keeps each for this much longer than the core does.
/// Kafka keeps a producer as long. Without any limit, the producers of the past would displace all records from memory.
const IDLE_PRODUCER_NANOS: u64 = 24 * 3600 * 1_000_000_000;

/// What a replica is created with.
#[derive(Clone, Debug)]
pub struct ReplicaConfig {
    /// Its shard. `term` and `reached` are ignored.
    pub shard: ShardConfig,
    /// Where the catalogue places the shard's replicas.
    pub placement: Placement,
    /// The memory limits that it shares with the other replicas on its broker.
    pub budget: Arc<ReplicationBudget>,
    /// As a leader it skips the offsets below this one before it serves. See [`crate::floor_after_jumps`].
    pub floor: Offset,
    /// The seed of its randomized election timeouts.
    pub seed: u64,
    /// The time, until the first tick.
    pub now: Nanos,
}

/// One replica of a quorum shard: its core, its Raft state and its log. Only a [`Driver`](crate::Driver) gives it input. No method
/// blocks.
pub struct Replica {
    local: Local,
    stage: Stage,
    /// The core is empty unless the replica serves clients.
    core: Shard,
    serving_term: Option<Term>,
    seed: u64,
    /// Whether recovery has missed batches that the state file does not cover.
    has_hole: bool,
    /// The health that the log has last reported.
    log_health: Health,
    disk_hangs: bool,
    is_retired: bool,
    /// See [`ReplicaConfig::floor`].
    floor: Offset,
}

enum Stage {
    Outside(Role, Box<LogState>),
    Member(Box<Group>),
}

impl Replica {
    /// A replica whose log is yet to be opened.
    pub fn new(config: ReplicaConfig, log: Arc<ShardLog>) -> Self {
        let ReplicaConfig {
            shard,
            placement,
            budget,
            floor,
            seed,
            now,
        } = config;
        let key = ShardKey {
            incarnation: shard.incarnation,
            shard: shard.shard,
        };
        Self {
            local: Local {
                key,
                placement,
                budget,
                writes: Writes::new(log),
                health: Health::Healthy,
                now,
            },
            stage: Stage::Outside(Role::Opening, Box::default()),
            core: Shard::new(ShardConfig {
                reached: Reached::Quorum,
                ..shard
            }),
            serving_term: None,
            seed,
            has_hole: false,
            log_health: Health::Healthy,
            disk_hangs: false,
            is_retired: false,
            floor,
        }
    }

    /// The latest placement from the catalogue.
    pub const fn placement(&self) -> &Placement {
        &self.local.placement
    }

    /// Takes a new placement. With a new id, the replica has to join its group again.
    pub(crate) fn place(&mut self, placement: Placement, out: &mut Output) {
        if placement.id != self.local.placement.id {
            self.leave(Role::Opening);
        }
        // The wanted replicas may have changed and changed back, which only `highest` shows.
        if placement.highest != self.local.placement.highest
            && let Stage::Member(group) = &mut self.stage
        {
            group.on_wanted_changed();
        }
        self.local.placement = placement;
        self.advance(out);
    }

    /// To be called every 100 ms. `peer` gives the status of a broker, or `None` if that is silent or unknown.
    pub(crate) fn tick(&mut self, now: Nanos, peer: impl Fn(u64) -> Option<PeerStatus>, out: &mut Output) {
        self.local.now = now;
        let Stage::Member(group) = &mut self.stage else {
            return;
        };
        self.disk_hangs = self.local.writes.tick(&self.local.budget);
        let was_transferring = group.is_transferring();
        group.tick(peer, &mut self.local, out);
        if was_transferring && !group.is_transferring() {
            out.effects.push(felix_core::Effect::WakePublishers);
        }
        self.advance(out);
        self.change_members(out);
    }

    /// Takes a message of another replica. One that is not for this replica is dropped.
    pub(crate) fn receive(&mut self, message: Message, out: &mut Output) {
        if (message.group, message.receiver()) != (self.local.key, self.local.placement.id) {
            return;
        }
        match &mut self.stage {
            Stage::Member(_) if message.head.msg_type == MessageType::MsgSnapshot => {
                self.take_raft_snapshot(message)
            }
            Stage::Member(group) => group.receive(message, &mut self.local, out),
            Stage::Outside(Role::Waiting, _) if message.is_from_leader() => self.replace_former_replica(),
            Stage::Outside(..) => {}
        }
        self.advance(out);
    }

    /// Takes the result of one of [`Output::reads`].
    pub(crate) fn finish_read(&mut self, read: FinishedRead, out: &mut Output) {
        if let Stage::Member(group) = &mut self.stage {
            group.finish_read(read, &mut self.local, out);
            self.advance(out);
        }
    }

    /// See [`Driver::retire`](crate::Driver::retire).
    pub(crate) fn retire(&mut self, out: &mut Output) {
        self.is_retired = true;
        self.advance(out);
    }

    /// Leaves the Raft group for good, and ends the term if it serves.
    pub(crate) fn close(&mut self, out: &mut Output) {
        self.leave(Role::Failed);
        self.local.writes.drop_waiting();
        self.advance_service(out);
    }

    /// Whether the last tick has left it nothing to do. After a second of that it is quiescent: one tick a second is enough until it
    /// gets another input or a [`PeerStatus`] changes. If another replica finds that the disk hangs, it learns so up to a second later.
    pub fn is_idle(&self) -> bool {
        let is_idle = |group: &Group| group.follows_claim() || group.is_idle_leader(&self.local);
        !self.disk_hangs && self.local.writes.all_synced() && self.group().is_some_and(is_idle)
    }

    /// The term for which it was elected, while it leads.
    pub fn leader_term(&self) -> Option<Term> {
        self.group()
            .filter(|group| group.role() == Role::Leader)
            .map(Group::term)
    }

    /// The batches below this offset are committed, and synced in this replica's log.
    pub fn applied_offset(&self) -> Offset {
        // After a hole, the log state counts all batches as applied. The batches of a diverged replica must not repair another one.
        if self.has_hole || matches!(self.stage, Stage::Outside(Role::Diverged, _)) {
            Offset::ZERO
        } else {
            self.log_state().applied.offset
        }
    }

    /// The replica's present status.
    pub fn status(&self) -> Status {
        let group = self.group();
        Status {
            role: match &self.stage {
                Stage::Outside(role, _) => *role,
                Stage::Member(group) => group.role(),
            },
            term: self.local.writes.last_hard_state.term,
            last_term: self.log_state().end().term,
            leader: group.and_then(Group::leader),
            can_write: self.local.health.can_write(),
            is_full_learner: self.is_learner() && self.local.health == Health::Full,
            replicas: group.map(Group::progress).unwrap_or_default(),
            members: self.log_state().members.clone(),
            members_index: self.log_state().members_index,
            is_membership_final: group.is_some_and(|group| group.is_membership_final(&self.local)),
        }
    }

    /// The bytes of its core and its replicated state. [`ReplicationBudget`] counts the rest.
    pub fn held_bytes(&self) -> u64 {
        self.core.held_bytes() + self.log_state().state.bytes()
    }

    /// The part of [`Self::held_bytes`] that the replicated state takes. A leader has the same state once more in its core.
    pub fn replicated_size(&self) -> StateSize {
        self.log_state().state.size()
    }

    /// See [`Driver::forget_producers`](crate::Driver::forget_producers).
    pub(crate) fn forget_producers(&mut self, gone_before: Nanos, bytes: u64, keep: u64) {
        let excess = |size: StateSize| bytes.min(size.producers.saturating_sub(keep));
        self.core
            .forget_producers(gone_before, excess(self.core.state_size()));
        let silent_before = if gone_before == Nanos(u64::MAX) {
            gone_before
        } else {
            Nanos(gone_before.0.saturating_sub(IDLE_PRODUCER_NANOS))
        };
        let state = &mut self.log_state_mut().state;
        state.forget_producers(silent_before, excess(state.size()));
    }

    /// Also true of a new replica that has not yet got the batch which adds it.
    fn is_learner(&self) -> bool {
        let members = &self.log_state().members;
        let id = self.local.placement.id;
        !members.voters.contains(&id) && !members.outgoing.contains(&id)
    }

    fn group(&self) -> Option<&Group> {
        match &self.stage {
            Stage::Member(group) => Some(group),
            Stage::Outside(..) => None,
        }
    }

    fn log_state(&self) -> &LogState {
        match &self.stage {
            Stage::Member(group) => group.log_state(),
            Stage::Outside(_, log_state) => log_state,
        }
    }

    fn log_state_mut(&mut self) -> &mut LogState {
        match &mut self.stage {
            Stage::Member(group) => group.log_state_mut(),
            Stage::Outside(_, log_state) => log_state,
        }
    }

    /// Does all that the last input has made possible. Each input ends with this.
    fn advance(&mut self, out: &mut Output) {
        self.local.health = match self.log_health {
            Health::Healthy if self.disk_hangs => Health::Hung,
            Health::Healthy if self.is_retired => Health::Retired,
            Health::Healthy | Health::Retired | Health::Full | Health::Hung | Health::Failed => {
                self.log_health
            }
        };
        self.local.writes.set_learner(self.is_learner());
        self.local.writes.advance();
        if let Stage::Member(group) = &mut self.stage {
            group.advance(&mut self.local, out);
        }
        self.advance_lifecycle(out);
        self.advance_service(out);
        self.local.writes.advance();
    }
}

impl fmt::Debug for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let log_state = self.log_state();
        let local = &self.local;
        write!(
            f,
            "{:?} of {}, applied to {} of {}: {:?}",
            local.placement.id,
            local.key,
            log_state.applied.index,
            log_state.end().index,
            self.status()
        )
    }
}
