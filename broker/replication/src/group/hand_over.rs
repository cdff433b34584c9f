//! How a leader makes another copy the leader. It takes no more batches, waits until all are committed and the other copy has them,
//! tells that one to stand, and steps down.

use raft::eraftpb::MessageType;

use super::{Group, Local};
use crate::{Output, ReplicaId, status::Fitness};

/// A hand-over is given up after so many ticks, and the leader does not try again by itself for as many.
const PATIENCE: u64 = 30;

#[derive(Default)]
pub(super) struct HandOver {
    is_under_way: bool,
    /// `None` stands for the first copy that is ready.
    to: Option<ReplicaId>,
    /// The tick at which the attempt, or the pause after it, ends.
    until: u64,
    hung_ticks: u64,
}

impl HandOver {
    /// Whether neither an attempt nor the pause after it is under way.
    pub(super) const fn is_over(&self, ticks: u64) -> bool {
        !self.is_under_way && ticks >= self.until
    }
}

impl Group {
    pub(crate) fn hands_over(&self) -> bool {
        self.lead.as_ref().is_some_and(|lead| lead.hand_over.is_under_way)
    }

    fn successors(&self, to: Option<ReplicaId>, local: &Local) -> impl Iterator<Item = ReplicaId> {
        self.outline().members.voters.iter().copied().filter(move |id| {
            let is_meant = to.map_or_else(
                || local.fitness != Fitness::Fit || local.placement.wanted.contains(id),
                |to| to == *id,
            );
            is_meant && *id != self.id() && self.has_caught_up(*id)
        })
    }

    pub(crate) fn can_hand_over(&self, to: Option<ReplicaId>, local: &Local) -> bool {
        self.successors(to, local).next().is_some()
    }

    /// Whether all that a copy lacks is in memory. What has to be read from the log for it may wait behind many other shards.
    pub(crate) fn is_close_behind(&self, id: ReplicaId) -> bool {
        self.matched(id) + 1 >= self.node.store().first_recent()
    }

    /// Whether it has a reason of its own to begin now.
    pub(crate) fn should_hand_over(&self, local: &Local) -> bool {
        self.lead
            .as_ref()
            .is_some_and(|lead| self.ticks >= lead.hand_over.until)
            && (local.fitness != Fitness::Fit || !local.placement.wanted.contains(&self.id()))
    }

    pub(crate) fn begin_hand_over(&mut self, to: Option<ReplicaId>) {
        if let Some(lead) = &mut self.lead {
            lead.hand_over = HandOver {
                is_under_way: true,
                to,
                until: self.ticks + PATIENCE,
                ..lead.hand_over
            };
        }
    }

    pub(super) fn tick_hand_over(&mut self, local: &Local) {
        let is_possible = self
            .lead
            .as_ref()
            .is_some_and(|lead| lead.hand_over.is_under_way && self.can_hand_over(lead.hand_over.to, local));
        let Some(lead) = &mut self.lead else { return };
        let hand_over = &mut lead.hand_over;
        if hand_over.is_under_way && (!is_possible || self.ticks >= hand_over.until) {
            hand_over.is_under_way = false;
            hand_over.until = self.ticks + if is_possible { PATIENCE } else { 0 };
        }
        hand_over.hung_ticks = if local.fitness == Fitness::Hung {
            hand_over.hung_ticks + 1
        } else {
            0
        };
        // The others may be waiting for batches that this disk will never give them.
        let is_in_the_way =
            hand_over.hung_ticks > PATIENCE && lead.followers.values().all(|follower| follower.is_fit());
        if !is_possible && (is_in_the_way || local.fitness == Fitness::Failed) {
            self.step_down();
        }
    }

    /// Ends a hand-over that is ready, and says so. The whole log is committed then.
    pub(crate) fn finish_hand_over(&mut self, local: &Local, out: &mut Output) -> bool {
        let last = self.outline().end().index;
        let Some(lead) = self
            .lead
            .as_ref()
            .filter(|_| self.hands_over() && self.node.raft.raft_log.committed == last)
        else {
            return false;
        };
        let ready = self
            .successors(lead.hand_over.to, local)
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
