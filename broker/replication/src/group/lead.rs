//! What only a leader does: it proposes batches, watches its followers and changes the members.

use std::collections::BTreeMap;

use felix_wire::{Batch, Offset, Term};
use raft::eraftpb::MessageType;

use super::{
    Group, Local,
    follower::{Aim, Follower},
    hand_over::HandOver,
};
use crate::{
    Event, Members, Message, Output, Progress, ReplicaId, Role, placement::Contacts, status::Fitness,
    store::entry,
};

/// A follower has caught up if it has what was committed between one and two times so many ticks ago.
const MARK_TICKS: u64 = 10;

#[derive(Default)]
pub(super) struct Lead {
    pub(super) followers: BTreeMap<ReplicaId, Follower>,
    /// What was committed at the last two marks, the older first.
    marks: [u64; 2],
    pub(super) hand_over: HandOver,
    /// The tick since which retention has waited for a follower.
    pub(super) retains_since: Option<u64>,
}

impl Group {
    pub(super) fn follow_role(&mut self) {
        if self.role() != Role::Leader {
            if self.lead.take().is_some() {
                self.election.had_leader();
                self.election.begin_term(
                    self.node.raft.vote != self.id().0 && self.node.raft.vote != raft::INVALID_ID,
                );
            }
        } else if self.lead.is_none() {
            let outline = self.outline();
            let others = outline.members.all().filter(|id| *id != self.id());
            let followers = others
                .map(|id| (id, Follower::new(outline.synced_by_all)))
                .collect();
            self.lead = Some(Lead {
                followers,
                marks: [outline.end().index; 2],
                ..Lead::default()
            });
        }
    }

    pub(super) fn follow_members(&mut self) {
        let (own, members) = (self.id(), &self.node.store().outline.members);
        let Some(lead) = &mut self.lead else { return };
        lead.followers
            .retain(|id, _| members.all().any(|member| member == *id));
        for id in members.all().filter(|id| *id != own) {
            lead.followers.entry(id).or_default();
        }
    }

    pub(super) fn followers(&self) -> impl Iterator<Item = (ReplicaId, &Follower)> {
        self.lead
            .iter()
            .flat_map(|lead| &lead.followers)
            .map(|(id, follower)| (*id, follower))
    }

    /// Whether this leader and such followers can decide.
    pub(super) fn has_majority(&self, counts: impl Fn(ReplicaId, &Follower) -> bool) -> bool {
        let follower = |id| self.lead.as_ref()?.followers.get(&id);
        self.outline()
            .members
            .are_majority(|id| follower(id).is_none_or(|follower| counts(id, follower)))
    }

    pub(super) fn matched(&self, id: ReplicaId) -> u64 {
        self.node.raft.prs().get(id.0).map_or(0, |copy| copy.matched)
    }

    /// Its term, if it leads and has settled a batch of its own. The single voter of a forced group could not keep an ack's promise.
    pub(crate) fn may_serve(&self) -> Option<Term> {
        let outline = self.outline();
        (self.lead.is_some() && outline.settled.term == self.term() && outline.members.voters.len() > 1)
            .then(|| self.term())
    }

    pub(crate) fn synced_by_all(&self) -> Offset {
        self.followers()
            .map(|(_, follower)| follower.copied)
            .fold(self.outline().settled.offset, Ord::min)
    }

    /// Whether records cannot be committed because the disks of followers are full.
    pub(crate) fn lacks_space(&self) -> bool {
        let is_full = |follower: &Follower| follower.fitness == Some(Fitness::Full);
        self.followers().any(|(_, follower)| is_full(follower))
            && !self.has_majority(|_, follower| follower.is_present() && !is_full(follower))
    }

    /// The library's own way to propose would copy the bytes, and parse those of a change of members.
    pub(crate) fn propose(&mut self, batch: Batch, local: &mut Local, out: &mut Output) {
        let is_taken = self.node.raft.append_entry(&mut [entry(0, &batch)]);
        assert!(is_taken, "the library has no limit for what is not committed");
        if Members::in_batch(&batch).is_some() {
            self.node.raft.pending_conf_index = self.outline().end().index + 1;
        }
        self.node.raft.bcast_append();
        self.take_ready(&[batch], local, out);
    }

    pub(super) fn tick_leader(&mut self, contacts: Contacts<'_>, local: &Local, out: &mut Output) {
        self.election.count_tick();
        let (outline, term) = (self.outline(), self.term());
        let aim = Aim {
            first_in_memory: self.node.store().first_recent(),
            last: outline.end().index,
            committed: self.node.raft.raft_log.committed,
            noted: outline.members_at,
            serves: self.may_serve().is_some(),
            now: local.now,
        };
        let Some(lead) = &mut self.lead else { return };
        if self.ticks.is_multiple_of(MARK_TICKS) {
            lead.marks = [lead.marks[1], lead.marks[1].max(aim.committed)];
        }
        let (mut due, mut is_deposed) = (Vec::new(), false);
        for (&id, follower) in &mut lead.followers {
            let contact = contacts(id);
            is_deposed |= contact.is_some_and(|contact| contact.leads > Some(term));
            if let Some(progress) = self.node.raft.mut_prs().get_mut(id.0)
                && follower.tick(contact, progress, &aim)
            {
                due.push(id);
            }
        }
        if is_deposed || !self.has_majority(|_, follower| follower.is_present()) {
            return self.step_down();
        }
        if self.rounds.vote_writes <= local.writes.safe {
            out.messages.extend(due.into_iter().map(|id| self.heartbeat(id)));
        }
        self.tick_hand_over(local);
    }

    /// Whether it leads, and its last tick has left nothing to count or to wait for.
    pub(crate) fn leads_idly(&self, local: &Local) -> bool {
        self.lead.as_ref().is_some_and(|lead| {
            lead.followers.values().all(|follower| follower.is_idle)
                && lead.marks[0] >= self.outline().end().index
                && lead.hand_over.is_over(self.ticks)
                && local.fitness == Fitness::Fit
                && self.is_settled(local)
        })
    }

    pub(super) fn heartbeat(&self, to: ReplicaId) -> Message {
        let mut message = self.message_to(to, MessageType::MsgHeartbeat);
        message.head.commit = self.matched(to).min(self.node.raft.raft_log.committed);
        message
    }

    /// Says whether the library is to see the message.
    pub(super) fn hear_follower(&mut self, message: &mut Message, out: &mut Output) -> bool {
        let (sender, term, settled) = (message.sender(), self.term(), self.outline().settled);
        let shows_divergence = self.shows_divergence(message);
        let Some(follower) = self
            .lead
            .as_mut()
            .and_then(|lead| lead.followers.get_mut(&sender))
        else {
            return true;
        };
        if shows_divergence && !follower.has_diverged {
            follower.has_diverged = true;
            out.events.push(Event::Diverged { copy: sender });
        }
        if follower.has_diverged {
            // A higher term still deposes this leader.
            return message.head.term > term.0;
        }
        if message.head.msg_type == MessageType::MsgRequestPreVote {
            out.messages.push(self.heartbeat(sender));
        } else if message.head.term == term.0 {
            follower.hear(message);
        }
        let head = &mut message.head;
        // The library would search terms that the outline no longer has. What the follower has committed surely matches.
        if head.msg_type == MessageType::MsgAppendResponse
            && head.reject
            && (head.reject_hint < settled.index || head.log_term < settled.term.0)
        {
            (head.reject_hint, head.log_term) = (head.commit.max(self.matched(sender)), 0);
        }
        true
    }

    pub(super) fn has_caught_up(&self, id: ReplicaId) -> bool {
        self.lead.as_ref().is_some_and(|lead| {
            lead.followers
                .get(&id)
                .map_or(self.fitness == Fitness::Fit, Follower::is_fit)
                && self.matched(id) >= lead.marks[0]
        })
    }

    fn may_change_members(&self, local: &Local) -> bool {
        self.lead.is_some()
            && !self.node.raft.has_pending_conf()
            && self.outline().settled.term == self.term()
            && self
                .outline()
                .members
                .all()
                .all(|id| id <= local.placement.highest)
    }

    /// The members to propose now.
    pub(crate) fn next_members(&self, local: &Local) -> Option<Members> {
        let (members, wanted) = (&self.outline().members, &local.placement.wanted);
        if self.lead.is_none()
            || members.are_just(wanted)
            || wanted.is_empty()
            || !self.may_change_members(local)
            || self.hands_over()
        {
            return None;
        }
        // A change that waits for a copy that is away would stop the shard.
        let is_there = |id| {
            self.followers()
                .all(|(other, follower)| other != id || follower.is_fit())
        };
        members
            .step_to(wanted, |id| {
                self.has_caught_up(*id) && self.matched(*id) >= self.outline().members_at
            })
            .filter(|next| next.outgoing.is_empty() || next.are_majority(is_there))
    }

    pub(crate) fn is_settled(&self, local: &Local) -> bool {
        let outline = self.outline();
        let noted = self
            .followers()
            .map(|(_, follower)| follower.noted)
            .fold(local.writes.safe_note.committed, u64::min);
        self.may_change_members(local)
            && outline.members.are_just(&local.placement.wanted)
            && noted >= outline.members_at
    }

    pub(crate) fn progress(&self) -> Vec<Progress> {
        let (Some(lead), outline) = (&self.lead, self.outline()) else {
            return Vec::new();
        };
        let progress = |id| Progress {
            id,
            votes: !outline.members.learners.contains(&id),
            lag: lead.followers.get(&id).map_or(0, |follower| {
                outline.settled.offset.0.saturating_sub(follower.copied.0)
            }),
            has_caught_up: self.has_caught_up(id),
        };
        outline.members.all().map(progress).collect()
    }
}
