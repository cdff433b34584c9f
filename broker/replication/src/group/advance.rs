//! Turns what the library has decided into writes and messages, and holds answers back until the writes before them are safe.

use std::collections::VecDeque;

use felix_core::leader_batch;
use felix_log::{HardState, Truncation};
use felix_wire::Batch;
use raft::{
    INVALID_ID,
    eraftpb::{Entry, MessageType},
};

use super::{Group, Local};
use crate::{
    Message, Output, Role,
    writes::{Write, Writes},
};

/// More answers that wait for the same write are dropped, as a network might do.
const MAX_HELD_ANSWERS: usize = 16;
/// These promise nothing. If they waited, slow disks would look like dead copies.
const SENT_AT_ONCE: [MessageType; 3] = [
    MessageType::MsgHeartbeatResponse,
    MessageType::MsgRequestPreVote,
    MessageType::MsgRequestPreVoteResponse,
];

/// What waits for the log.
#[derive(Default)]
pub(super) struct Rounds {
    list: VecDeque<Round>,
    /// Term and vote are safe after so many writes.
    pub(super) vote_writes: u64,
}

#[derive(Default)]
struct Round {
    /// It is done when so many writes are safe.
    writes: u64,
    /// The library's number for it.
    ready: u64,
    answers: Vec<Message>,
}

impl Group {
    /// Follows each input.
    pub(crate) fn advance(&mut self, local: &mut Local, out: &mut Output) {
        if std::mem::replace(&mut self.fitness, local.fitness) != local.fitness
            && let Some(leader) = self.leader().filter(|leader| *leader != self.id())
        {
            out.messages
                .push(self.message_to(leader, MessageType::MsgHeartbeatResponse));
        }
        loop {
            self.take_ready(&[], local, out);
            let mut ready = None;
            while let Some(round) = self
                .rounds
                .list
                .pop_front_if(|round| round.writes <= local.writes.safe)
            {
                ready = Some(round.ready);
                round
                    .answers
                    .into_iter()
                    .for_each(|answer| add_answer(&mut out.messages, answer));
            }
            let Some(ready) = ready else { break };
            self.node.on_persist_ready(ready);
        }
        self.release_batches();
        self.ask_for_reads(local, out);
    }

    /// Takes what the library has decided. `offered` has the batches that the input has brought.
    pub(super) fn take_ready(&mut self, offered: &[Batch], local: &mut Local, out: &mut Output) {
        if !self.node.has_ready() {
            return;
        }
        let mut ready = self.node.ready();
        let noted = local.writes.last_note;
        if (self.term(), self.node.raft.vote) != (noted.term, noted.vote) {
            self.note(&mut local.writes);
        }
        self.append(ready.entries(), offered, local);
        let writes = local.writes.given();
        let mut round = self
            .rounds
            .list
            .pop_back_if(|round| round.writes == writes)
            .unwrap_or_default();
        (round.writes, round.ready) = (writes, ready.number());
        // A single voter is elected before its term is safe. What it has to say is repeated later.
        if self.rounds.vote_writes <= local.writes.safe {
            out.messages
                .extend(ready.take_messages().into_iter().map(|head| self.message(head)));
        }
        for mut head in ready.take_persisted_messages() {
            if head.msg_type == MessageType::MsgHeartbeatResponse {
                head.index = local.writes.safe_note.committed;
            }
            if SENT_AT_ONCE.contains(&head.msg_type) {
                out.messages.push(self.message(head));
            } else if round.answers.len() < MAX_HELD_ANSWERS {
                add_answer(&mut round.answers, self.message(head));
            }
        }
        self.rounds.list.push_back(round);
        let settled = ready.committed_entries().last().map(|entry| entry.index);
        self.node.advance_append_async(ready);
        self.follow_role();
        if let Some(settled) = settled {
            self.settle(settled, local, out);
        }
    }

    fn append(&mut self, entries: &[Entry], offered: &[Batch], local: &mut Local) {
        let Some(first) = entries.first() else { return };
        // The only entry that the library makes itself is that of a new leader. Of what is offered it skips what the log has.
        let batches = if first.data.is_empty() {
            let batch = leader_batch(local.now);
            &[batch.stamp(&self.outline().stamp(self.key, self.term(), local.now))]
        } else {
            &offered[offered.len() - entries.len()..]
        };
        let writes = &mut local.writes;
        if first.index <= self.outline().end().index {
            self.node.mut_store().cut(first.index - 1);
            self.note(writes);
            writes.push(Write::Truncation(Truncation::From(batches[0].base_offset())));
            // A batch that is cut may come again, and its first write must not be taken for the second. The answers that are
            // dropped were for former leaders.
            self.rounds.list.clear();
        }
        for batch in batches {
            self.node.mut_store().push(batch);
            writes.push(Write::Append(batch.clone()));
        }
    }

    fn settle(&mut self, last: u64, local: &mut Local, out: &mut Output) {
        let changes = self.outline_mut().settle(last);
        self.node.advance_apply_to(last);
        if changes.is_empty() {
            return;
        }
        for change in changes.iter().flat_map(|(old, new)| old.changes_to(new)) {
            self.node
                .apply_conf_change(&change)
                .expect("members always have a voter");
        }
        self.note(&mut local.writes);
        self.follow_members();
        // The library lets a leader go on that is no member any more, and panics at its next commit.
        if self.role() == Role::Leader && !self.node.raft.promotable() {
            self.step_down();
        }
        self.take_ready(&[], local, out);
    }

    pub(crate) fn step_down(&mut self) {
        self.node.raft.become_follower(self.term().0, INVALID_ID);
        self.follow_role();
    }

    /// Has a note written, unless it says nothing new.
    pub(super) fn note(&mut self, writes: &mut Writes) {
        let (raft, last) = (&self.node.raft, writes.last_note);
        let note = HardState {
            replica: raft.id,
            term: self.term(),
            vote: raft.vote,
            // If this covered batches that share its sync, a power loss could keep it and tear them, in all copies at once.
            synced_to: self
                .outline()
                .behind(raft.raft_log.persisted)
                .map_or(last.synced_to, |end| end.offset),
            committed: self.outline().settled.index,
        };
        if note != last {
            writes.push(Write::HardState(note));
        }
        if (note.term, note.vote) != (last.term, last.vote) {
            self.rounds.vote_writes = writes.given();
            self.election.begin_term(note.vote != INVALID_ID);
        }
    }

    fn release_batches(&mut self) {
        let (settled, persisted) = (self.outline().settled.index, self.node.raft.raft_log.persisted);
        if let Some(needed) = self.first_needed() {
            let store = self.node.mut_store();
            store.release(settled.min(needed - 1), 0);
            store.release(settled, self.share.may_keep());
            self.share.count(0, store.bytes_to(settled));
        } else {
            let store = self.node.mut_store();
            store.release(persisted, 0);
            self.share.count(store.bytes_to(store.outline.end().index), 0);
        }
    }
}

/// An answer that accepts batches stands for the one before it.
fn add_answer(answers: &mut Vec<Message>, answer: Message) {
    answers.pop_if(|last| {
        last.accepts_batches()
            && answer.accepts_batches()
            && last.head.index <= answer.head.index
            && (last.group, last.head.to, last.head.term) == (answer.group, answer.head.to, answer.head.term)
    });
    answers.push(answer);
}
