//! How a leader makes another copy the leader. It takes no more batches, waits until all are committed and the other copy has them,
//! tells that one to stand, and steps down.

use raft::eraftpb::MessageType;

use super::{Group, Local};
use crate::{Output, ReplicaId, status::Health};

/// A hand-over is given up after so many ticks, and the leader does not try again by itself for as many.
const TRANSFER_TIMEOUT_TICKS: u64 = 30;

#[derive(Default)]
pub(super) struct Transfer {
    is_in_progress: bool,
    /// `None` stands for the first copy that is ready.
    to: Option<ReplicaId>,
    /// The tick at which the attempt, or the pause after it, ends.
    until: u64,
    hung_ticks: u64,
}

impl Transfer {
    /// Whether neither an attempt nor the pause after it is under way.
    pub(super) const fn is_over(&self, ticks: u64) -> bool {
        !self.is_in_progress && ticks >= self.until
    }
}

impl Group {
    pub(crate) fn is_transferring(&self) -> bool {
        self.leader_state
            .as_ref()
            .is_some_and(|leader_state| leader_state.transfer_leadership.is_in_progress)
    }

    fn successors(&self, to: Option<ReplicaId>, local: &Local) -> impl Iterator<Item = ReplicaId> {
        self.log_state().members.voters.iter().copied().filter(move |id| {
            let is_meant = to.map_or_else(
                || local.health != Health::Healthy || local.placement.wanted.contains(id),
                |to| to == *id,
            );
            is_meant && *id != self.id() && self.has_caught_up(*id)
        })
    }

    pub(crate) fn can_transfer(&self, to: Option<ReplicaId>, local: &Local) -> bool {
        self.successors(to, local).next().is_some()
    }

    /// Whether all that a copy lacks is in memory. What has to be read from the log for it may wait behind many other shards.
    pub(crate) fn is_close_behind(&self, id: ReplicaId) -> bool {
        self.matched(id) + 1 >= self.node.store().first_recent()
    }

    /// Whether it has a reason of its own to begin now.
    pub(crate) fn should_transfer(&self, local: &Local) -> bool {
        self.leader_state
            .as_ref()
            .is_some_and(|leader_state| self.ticks >= leader_state.transfer_leadership.until)
            && (local.health != Health::Healthy || !local.placement.wanted.contains(&self.id()))
    }

    pub(crate) fn begin_transfer(&mut self, to: Option<ReplicaId>) {
        if let Some(leader_state) = &mut self.leader_state {
            leader_state.transfer_leadership = Transfer {
                is_in_progress: true,
                to,
                until: self.ticks + TRANSFER_TIMEOUT_TICKS,
                ..leader_state.transfer_leadership
            };
        }
    }

    pub(super) fn tick_transfer(&mut self, local: &Local) {
        let is_possible = self.leader_state.as_ref().is_some_and(|leader_state| {
            leader_state.transfer_leadership.is_in_progress
                && self.can_transfer(leader_state.transfer_leadership.to, local)
        });
        let Some(leader_state) = &mut self.leader_state else {
            return;
        };
        let transfer_leadership = &mut leader_state.transfer_leadership;
        if transfer_leadership.is_in_progress && (!is_possible || self.ticks >= transfer_leadership.until) {
            transfer_leadership.is_in_progress = false;
            transfer_leadership.until = self.ticks + if is_possible { TRANSFER_TIMEOUT_TICKS } else { 0 };
        }
        transfer_leadership.hung_ticks = if local.health == Health::Hung {
            transfer_leadership.hung_ticks + 1
        } else {
            0
        };
        // The others may be waiting for batches that this disk will never give them.
        let blocks_group = transfer_leadership.hung_ticks > TRANSFER_TIMEOUT_TICKS
            && leader_state
                .followers
                .values()
                .all(|follower| follower.is_healthy());
        if !is_possible && (blocks_group || local.health == Health::Failed) {
            self.step_down();
        }
    }

    /// Ends a hand-over that is ready, and says so. The whole log is committed then.
    pub(crate) fn finish_transfer(&mut self, local: &Local, out: &mut Output) -> bool {
        let last = self.log_state().end().index;
        let Some(leader_state) = self
            .leader_state
            .as_ref()
            .filter(|_| self.is_transferring() && self.node.raft.raft_log.committed == last)
        else {
            return false;
        };
        let ready = self
            .successors(leader_state.transfer_leadership.to, local)
            .filter(|id| self.matched(*id) == last);
        let Some(successor) = ready.max_by_key(|id| local.placement.rank(*id)) else {
            return false;
        };
        // The successor learns the members from this, and the others stay calm when the claim ends.
        out.messages
            .extend(self.followers().map(|(id, _)| self.heartbeat(id)));
        out.messages
            .push(self.message_to(successor, MessageType::MsgTimeoutNow));
        self.step_down();
        self.node.raft.leader_id = successor.0;
        self.election.await_successor();
        true
    }
}
