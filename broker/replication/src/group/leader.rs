//! What only a leader does: it proposes batches, tracks its followers and changes the membership.

use std::collections::BTreeMap;

use felix_wire::{Batch, Offset, Term};
use raft::eraftpb::MessageType;

use super::{
    Group, Local,
    follower::{Follower, ReplicationTarget},
    transfer::Transfer,
};
use crate::{
    Event, Members, Message, Output, Progress, ReplicaId, Role, placement::Peers, raft_storage::entry,
    status::Health,
};

/// The ticks between samples of the commit index. A follower has caught up if it has reached the older of the last two.
const COMMIT_SAMPLE_TICKS: u64 = 10;

#[derive(Default)]
pub(super) struct LeaderState {
    pub(super) followers: BTreeMap<ReplicaId, Follower>,
    /// The last two samples of the commit index, the older first.
    commit_samples: [u64; 2],
    pub(super) transfer: Transfer,
    /// The tick since which retention has waited for a follower.
    pub(super) retains_since: Option<u64>,
    /// The log index of the first batch since the catalogue last changed the wanted replicas in this term, or 0.
    placed_index: u64,
}

impl Group {
    pub(super) fn update_role(&mut self) {
        if self.role() != Role::Leader {
            if self.leader_state.take().is_some() {
                self.election.had_leader();
                self.election.begin_term(
                    self.node.raft.vote != self.id().0 && self.node.raft.vote != raft::INVALID_ID,
                );
            }
        } else if self.leader_state.is_none() {
            let log_state = self.log_state();
            let others = log_state.members.all().filter(|id| *id != self.id());
            let followers = others
                .map(|id| (id, Follower::new(log_state.synced_by_all)))
                .collect();
            self.leader_state = Some(LeaderState {
                followers,
                commit_samples: [log_state.end().index; 2],
                ..LeaderState::default()
            });
        }
    }

    pub(super) fn update_followers(&mut self) {
        let own = self.id();
        let members = &self.node.store().log_state.members;
        let Some(leader_state) = &mut self.leader_state else {
            return;
        };
        leader_state
            .followers
            .retain(|id, _| members.all().any(|member| member == *id));
        for id in members.all().filter(|id| *id != own) {
            leader_state.followers.entry(id).or_default();
        }
    }

    pub(super) fn followers(&self) -> impl Iterator<Item = (ReplicaId, &Follower)> {
        self.leader_state
            .iter()
            .flat_map(|leader_state| &leader_state.followers)
            .map(|(id, follower)| (*id, follower))
    }

    /// Whether this leader and the followers for which `counts` holds are a majority.
    pub(super) fn has_majority(&self, counts: impl Fn(ReplicaId, &Follower) -> bool) -> bool {
        let follower = |id| self.leader_state.as_ref()?.followers.get(&id);
        self.log_state()
            .members
            .are_majority(|id| follower(id).is_none_or(|follower| counts(id, follower)))
    }

    pub(super) fn matched(&self, id: ReplicaId) -> u64 {
        self.node
            .raft
            .prs()
            .get(id.0)
            .map_or(0, |replica| replica.matched)
    }

    /// Its term, if it leads and has applied a batch of that term. The single voter after a forced bootstrap does not serve, because
    /// its ack would stand for only one disk.
    pub(crate) fn may_serve(&self) -> Option<Term> {
        let log_state = self.log_state();
        (self.leader_state.is_some()
            && log_state.applied.term == self.term()
            && log_state.members.voters.len() > 1)
            .then(|| self.term())
    }

    pub(crate) fn synced_by_all(&self) -> Offset {
        self.followers()
            .map(|(_, follower)| follower.synced_offset)
            .fold(self.log_state().applied.offset, Ord::min)
    }

    /// Whether records cannot be committed because the disks of followers are full.
    pub(crate) fn lacks_space(&self) -> bool {
        let is_full = |follower: &Follower| follower.health == Some(Health::Full);
        self.followers().any(|(_, follower)| is_full(follower))
            && !self.has_majority(|_, follower| follower.is_present() && !is_full(follower))
    }

    /// Appends a batch and sends it to the followers. The library's `propose` would copy the bytes, and parse those of a membership
    /// change.
    pub(crate) fn propose(&mut self, batch: Batch, local: &mut Local, out: &mut Output) {
        let is_appended = self.node.raft.append_entry(&mut [entry(0, &batch)]);
        assert!(is_appended, "the library has no limit for what is not committed");
        if Members::in_batch(&batch).is_some() {
            self.node.raft.pending_conf_index = self.log_state().end().index + 1;
        }
        self.node.raft.bcast_append();
        self.take_ready(&[batch], local, out);
        self.resize_windows();
    }

    /// Limits the bytes in flight to each follower. The library only counts messages.
    pub(super) fn resize_windows(&mut self) {
        let Some(leader_state) = &self.leader_state else {
            return;
        };
        for id in leader_state.followers.keys() {
            let lacking_bytes = self.node.store().bytes_after(self.matched(*id));
            let window = self.share.budget.limits.window(lacking_bytes);
            if let Some(progress) = self.node.raft.mut_prs().get_mut(id.0) {
                // Only the newest messages decide when the window opens. If all are lost, one heartbeat's response has to open it.
                while progress.ins.count() > window {
                    progress.ins.free_first_one();
                }
                progress.ins.set_cap(window);
            }
        }
    }

    pub(super) fn tick_leader(&mut self, peers: Peers<'_>, local: &Local, out: &mut Output) {
        self.election.count_tick();
        let log_state = self.log_state();
        let term = self.term();
        let goal = ReplicationTarget {
            first_in_memory: self.node.store().first_recent(),
            last: log_state.end().index,
            committed: self.node.raft.raft_log.committed,
            saved_commit: log_state.members_index,
            is_serving: self.may_serve().is_some(),
            now: local.now,
        };
        let Some(leader_state) = &mut self.leader_state else {
            return;
        };
        if self.ticks.is_multiple_of(COMMIT_SAMPLE_TICKS) {
            leader_state.commit_samples = [
                leader_state.commit_samples[1],
                leader_state.commit_samples[1].max(goal.committed),
            ];
        }
        let mut due = Vec::new();
        let mut is_deposed = false;
        for (&id, follower) in &mut leader_state.followers {
            let peer = peers(id);
            is_deposed |= peer.is_some_and(|peer| peer.leader_term > Some(term));
            if let Some(progress) = self.node.raft.mut_prs().get_mut(id.0)
                && follower.tick(peer, progress, &goal)
            {
                due.push(id);
            }
        }
        if is_deposed || !self.has_majority(|_, follower| follower.is_present()) {
            return self.step_down();
        }
        if self.pending.vote_writes <= local.writes.synced_writes {
            out.messages.extend(due.into_iter().map(|id| self.heartbeat(id)));
        }
        self.tick_transfer(local);
    }

    /// Whether it leads, and its last tick has left no timer running and nothing to wait for.
    pub(crate) fn is_idle_leader(&self, local: &Local) -> bool {
        self.leader_state.as_ref().is_some_and(|leader_state| {
            leader_state.followers.values().all(|follower| follower.is_idle)
                && leader_state.commit_samples[0] >= self.log_state().end().index
                && leader_state.transfer.is_over(self.ticks)
                && local.health == Health::Healthy
                && self.is_membership_final(local)
        })
    }

    pub(super) fn heartbeat(&self, to: ReplicaId) -> Message {
        let mut message = self.message_to(to, MessageType::MsgHeartbeat);
        message.head.commit = self.matched(to).min(self.node.raft.raft_log.committed);
        message
    }

    /// Updates what is known about the follower that sent the message. Returns whether the library is to see it.
    pub(super) fn on_follower_message(&mut self, message: &mut Message, out: &mut Output) -> bool {
        let sender = message.sender();
        let term = self.term();
        let applied = self.log_state().applied;
        let shows_divergence = self.shows_divergence(message);
        let Some(follower) = self
            .leader_state
            .as_mut()
            .and_then(|leader_state| leader_state.followers.get_mut(&sender))
        else {
            return true;
        };
        if shows_divergence && !follower.has_diverged {
            follower.has_diverged = true;
            out.events.push(Event::Diverged { replica: sender });
        }
        if follower.has_diverged {
            // A higher term still deposes this leader.
            return message.head.term > term.0;
        }
        if message.head.msg_type == MessageType::MsgRequestPreVote {
            out.messages.push(self.heartbeat(sender));
        } else if message.head.term == term.0 {
            follower.on_message(message);
        }
        let head = &mut message.head;
        // The library would search terms that the log state no longer has. What the follower has committed surely matches.
        if head.msg_type == MessageType::MsgAppendResponse
            && head.reject
            && (head.reject_hint < applied.index || head.log_term < applied.term.0)
        {
            head.reject_hint = head.commit.max(self.matched(sender));
            head.log_term = 0;
        }
        true
    }

    pub(super) fn has_caught_up(&self, id: ReplicaId) -> bool {
        self.leader_state.as_ref().is_some_and(|leader_state| {
            leader_state
                .followers
                .get(&id)
                .map_or(self.health == Health::Healthy, Follower::is_healthy)
                && self.matched(id) >= leader_state.commit_samples[0]
        })
    }

    fn may_change_members(&self, local: &Local) -> bool {
        self.leader_state.is_some()
            && !self.node.raft.has_pending_conf()
            && self.log_state().applied.term == self.term()
            && self
                .log_state()
                .members
                .all()
                .all(|id| id <= local.placement.highest)
    }

    /// Notes that the catalogue has changed the wanted replicas.
    pub(crate) fn on_wanted_changed(&mut self) {
        let next_index = self.log_state().end().index + 1;
        if let Some(leader_state) = &mut self.leader_state {
            leader_state.placed_index = next_index;
        }
    }

    /// Whether it leads the wanted replicas, and has committed a batch since it learned of them. Without such a batch it may have
    /// been deposed long ago, and have the wanted members only because a move that it has missed was reverted.
    fn leads_wanted(&self, local: &Local) -> bool {
        let log_state = self.log_state();
        self.leader_state.as_ref().is_some_and(|leader_state| {
            log_state.members.are_exactly(&local.placement.wanted)
                && log_state.members_index >= leader_state.placed_index
        })
    }

    /// The members to propose now.
    pub(crate) fn next_members(&self, local: &Local) -> Option<Members> {
        let members = &self.log_state().members;
        let wanted = &local.placement.wanted;
        if self.leader_state.is_none()
            || self.leads_wanted(local)
            || wanted.is_empty()
            || !self.may_change_members(local)
            || self.is_transferring()
        {
            return None;
        }
        if members.are_exactly(wanted) {
            // Committing them again shows that this replica still leads.
            return Some(members.clone());
        }
        // A change that needs an absent replica for its majority would stop the shard.
        let is_available = |id| {
            self.followers()
                .all(|(other, follower)| other != id || follower.is_healthy())
        };
        members
            .step_to(wanted, |id| {
                self.has_caught_up(*id) && self.matched(*id) >= self.log_state().members_index
            })
            .filter(|next| next.outgoing.is_empty() || next.are_majority(is_available))
    }

    pub(crate) fn is_membership_final(&self, local: &Local) -> bool {
        let log_state = self.log_state();
        let saved_commit = self
            .followers()
            .map(|(_, follower)| follower.saved_commit)
            .fold(local.writes.synced_hard_state.committed, u64::min);
        self.may_change_members(local) && self.leads_wanted(local) && saved_commit >= log_state.members_index
    }

    pub(crate) fn progress(&self) -> Vec<Progress> {
        let Some(leader_state) = &self.leader_state else {
            return Vec::new();
        };
        let log_state = self.log_state();
        let progress = |id| Progress {
            id,
            votes: !log_state.members.learners.contains(&id),
            lag: leader_state.followers.get(&id).map_or(0, |follower| {
                log_state
                    .applied
                    .offset
                    .0
                    .saturating_sub(follower.synced_offset.0)
            }),
            has_caught_up: self.has_caught_up(id),
        };
        log_state.members.all().map(progress).collect()
    }
}
