//! The part of a copy that lives under the shard's lock: its replica, and the doing of what that asks for.

use std::{
    collections::BTreeSet,
    fmt,
    sync::{Arc, Weak},
};

use felix_catalogue::{LeaderStatus, ReplicaStatus, Voters};
use felix_core::ShardConfig;
use felix_log::ShardKey;
use felix_replication::{Event, Message, Output, Replica, ReplicaId, Role};
use felix_wire::{Nanos, Offset};

use super::LocalReplica;
use crate::shards::{
    replicas::{
        ReplicaContext, Roster,
        homing::{Homing, Turns},
        rest::Rest,
    },
    shard::ShardHandle,
};

pub(crate) struct Member {
    pub(crate) replica: Replica,
    /// It is emptied before the lock is given up, so that messages and answers keep their order.
    pub(crate) out: Output,
    pub(crate) config: ShardConfig,
    pub(super) roster: Roster,
    homing: Homing,
    rest: Rest,
    is_closed: bool,
    copy: Weak<LocalReplica>,
    outlets: Arc<ReplicaContext>,
}

impl Member {
    pub(super) fn new(
        replica: Replica,
        config: ShardConfig,
        roster: Roster,
        rest: Rest,
        copy: Weak<LocalReplica>,
        outlets: Arc<ReplicaContext>,
    ) -> Self {
        Self {
            replica,
            out: Output::default(),
            config,
            roster,
            homing: Homing::new(),
            rest,
            is_closed: false,
            copy,
            outlets,
        }
    }

    pub(crate) fn any_link_keeps_up(&self) -> bool {
        self.outlets
            .replication
            .any_keeps_up(self.roster.copies.all().map(|copy| copy.broker))
    }

    /// Gives the replica an input other than a tick.
    pub(crate) fn drive<T>(&mut self, input: impl FnOnce(&mut Replica, &mut Output) -> T) -> T {
        self.rest.end();
        input(&mut self.replica, &mut self.out)
    }

    pub(super) fn place(&mut self, roster: Roster) {
        if self.roster != roster {
            self.drive(|replica, out| replica.place(roster.placement(), out));
            self.roster = roster;
        }
    }

    pub(super) fn receive(&mut self, from: u64, message: Message) {
        if self.roster.broker_of(message.sender()) == Some(from) {
            self.drive(|replica, out| replica.receive(message, out));
        }
    }

    pub(super) fn tick(&mut self, key: ShardKey, now: Nanos, turns: &mut Turns) {
        let contact = |copy| self.outlets.contact(self.roster.broker_of(copy)?, key);
        self.replica.tick(now, contact, &mut self.out);
        let better = self
            .replica
            .serving_term()
            .and_then(|_| self.roster.better_leader());
        if let Some(better) = better {
            self.homing.tick(contact(better).is_some(), turns, || {
                self.replica.transfer_leadership(Some(better), &mut self.out)
            });
        }
        // A leader that should hand its shard back counts ticks until it does.
        self.rest.count_tick(better.is_none() && self.replica.is_idle());
    }

    pub(super) const fn close(&mut self) {
        self.is_closed = true;
    }

    pub(super) fn report(&self, end: Offset) -> Option<ReplicaStatus> {
        let status = self.replica.status();
        let ids = |copies: &BTreeSet<ReplicaId>| copies.iter().map(|copy| copy.0).collect();
        (status.role != Role::Opening).then(|| ReplicaStatus {
            id: self.roster.own.0,
            changed: self.roster.copies.changed,
            is_lost: status.role == Role::Lost,
            has_failed: matches!(status.role, Role::Failed | Role::Diverged),
            is_full_learner: status.is_full_learner,
            last_term: status.last_term.0,
            next_offset: end.0,
            // Otherwise its log is that of a former copy, or has not reached this one yet.
            voters: status
                .members
                .all()
                .any(|id| id == self.roster.own)
                .then(|| Voters {
                    since: status.members_index,
                    current: ids(&status.members.voters),
                    outgoing: ids(&status.members.outgoing),
                }),
            leader_status: self.replica.serving_term().map(|_| LeaderStatus {
                voters: ids(&status.members.voters),
                outgoing: ids(&status.members.outgoing),
                learners: ids(&status.members.learners),
                caught_up: status
                    .replicas
                    .iter()
                    .filter(|copy| copy.has_caught_up)
                    .map(|copy| copy.id.0)
                    .collect(),
                is_applied: status.is_membership_final,
                lag_records: status.replicas.iter().map(|copy| copy.lag).max().unwrap_or(0),
            }),
        })
    }

    /// Sends the messages, begins the reads and tells of a new lead. Returns whether the clients of its handle have to go; then
    /// [`Self::move_on`] comes next.
    pub(crate) fn carry_out(&mut self) -> bool {
        for message in self.out.messages.drain(..) {
            if let Some(broker) = self.roster.broker_of(message.receiver()) {
                self.outlets.send(broker, &message);
            }
        }
        for read in self.out.reads.drain(..) {
            self.outlets.reads.begin(read, self.copy.clone());
        }
        while !self.out.events.is_empty()
            && let Some(copy) = self.copy.upgrade()
        {
            match self.out.events.remove(0) {
                Event::StartedServing { term, cause } => {
                    tracing::debug!(shard = %copy.name, term = term.0, ?cause, "this broker leads");
                    self.homing = Homing::new();
                    self.outlets.count_new_leader(cause);
                    copy.served.store(Some(copy.handle()));
                    self.outlets.replication.claim(copy.key, term);
                }
                Event::SteppedDown { term } => {
                    tracing::debug!(shard = %copy.name, term = term.0, "this broker steps down");
                    // Later events are for the next handle.
                    return true;
                }
                Event::Diverged { replica: id } => {
                    let whose = if id == self.roster.own {
                        "this broker's copy"
                    } else {
                        "the copy of a follower"
                    };
                    tracing::error!(
                        shard = %copy.name, folder = %copy.key, copy = id.0,
                        "{whose} has committed records that the leader lacks, and no longer counts; stop its broker, and move the shard's folder out of the data directory to keep them"
                    );
                }
                Event::Lost => {
                    tracing::warn!(shard = %copy.name, "this broker's copy has lost records or votes; it will be filled anew from the other copies")
                }
            }
        }
        self.is_closed
    }

    /// Gives up the claim, and returns the next handle unless the copy is closed.
    pub(crate) fn move_on(self: Box<Self>) -> Option<Arc<ShardHandle>> {
        let copy = self.copy.upgrade()?;
        self.outlets.replication.release(copy.key);
        copy.served.store(None);
        if self.is_closed {
            return None;
        }
        let memory = self.outlets.memory.clone();
        let next = Arc::new(ShardHandle::of_copy(self, Arc::clone(&copy.log), memory));
        copy.handle.store(Arc::clone(&next));
        Some(next)
    }
}

impl fmt::Debug for Member {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.replica.fmt(out)
    }
}
