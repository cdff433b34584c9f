//! Turns each `Ready` of the library into writes and messages, and holds responses back until the writes before them are synced.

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

/// Maximum number of responses that wait for the same write. Further ones are dropped, as a network might do.
const MAX_HELD_RESPONSES: usize = 16;
/// These messages promise nothing about the disk. If they waited for it, slow disks would look like dead replicas.
const SENT_AT_ONCE: [MessageType; 3] = [
    MessageType::MsgHeartbeatResponse,
    MessageType::MsgRequestPreVote,
    MessageType::MsgRequestPreVoteResponse,
];

/// The `Ready`s whose writes are not synced yet, oldest first.
#[derive(Default)]
pub(super) struct PendingReadies {
    list: VecDeque<PendingReady>,
    /// The term and the vote are synced once this number of writes is.
    pub(super) vote_writes: u64,
}

#[derive(Default)]
struct PendingReady {
    /// The `Ready` is persisted once this number of writes is synced.
    writes: u64,
    /// The library's number for the `Ready`.
    ready: u64,
    responses: Vec<Message>,
}

impl Group {
    /// Handles new `Ready`s, and sends the responses whose writes are synced. Each input ends with this.
    pub(crate) fn advance(&mut self, local: &mut Local, out: &mut Output) {
        if std::mem::replace(&mut self.health, local.health) != local.health
            && let Some(leader) = self.leader().filter(|leader| *leader != self.id())
        {
            out.messages
                .push(self.message_to(leader, MessageType::MsgHeartbeatResponse));
        }
        loop {
            self.take_ready(&[], local, out);
            let mut ready = None;
            while let Some(pending) = self
                .pending
                .list
                .pop_front_if(|pending| pending.writes <= local.writes.synced_writes)
            {
                ready = Some(pending.ready);
                for response in pending.responses {
                    assert_is_synced(&response, &local.writes);
                    push_response(&mut out.messages, response);
                }
            }
            let Some(ready) = ready else { break };
            self.node.on_persist_ready(ready);
        }
        self.resize_windows();
        self.release_batches();
        self.ask_for_reads(local, out);
    }

    /// Handles the library's next `Ready`, if there is one. `offered` has the batches that the input has brought.
    pub(super) fn take_ready(&mut self, offered: &[Batch], local: &mut Local, out: &mut Output) {
        if !self.node.has_ready() {
            return;
        }
        let mut ready = self.node.ready();
        let saved = local.writes.last_hard_state;
        if (self.term(), self.node.raft.vote) != (saved.term, saved.vote) {
            self.save_hard_state(&mut local.writes);
        }
        self.append(ready.entries(), offered, local);
        let writes = local.writes.submitted();
        let mut pending = self
            .pending
            .list
            .pop_back_if(|pending| pending.writes == writes)
            .unwrap_or_default();
        pending.writes = writes;
        pending.ready = ready.number();
        // A single voter is elected before its term is synced. The messages that are dropped here are repeated later.
        if self.pending.vote_writes <= local.writes.synced_writes {
            out.messages
                .extend(ready.take_messages().into_iter().map(|head| self.message(head)));
        }
        for mut head in ready.take_persisted_messages() {
            if head.msg_type == MessageType::MsgHeartbeatResponse {
                head.index = local.writes.synced_hard_state.committed;
            }
            if SENT_AT_ONCE.contains(&head.msg_type) {
                out.messages.push(self.message(head));
            } else if pending.responses.len() < MAX_HELD_RESPONSES {
                push_response(&mut pending.responses, self.message(head));
            }
        }
        self.pending.list.push_back(pending);
        let applied = ready.committed_entries().last().map(|entry| entry.index);
        self.node.advance_append_async(ready);
        self.update_role();
        if let Some(applied) = applied {
            self.apply(applied, local, out);
        }
    }

    fn append(&mut self, entries: &[Entry], offered: &[Batch], local: &mut Local) {
        let Some(first) = entries.first() else { return };
        // The only entry that the library makes itself is the empty one of a new leader. Of the offered batches it skips those that the
        // log has.
        let batches = if first.data.is_empty() {
            let batch = leader_batch(local.now);
            &[batch.stamp(&self.log_state().stamp(self.key, self.term(), local.now))]
        } else {
            &offered[offered.len() - entries.len()..]
        };
        let writes = &mut local.writes;
        if first.index <= self.log_state().end().index {
            self.node.mut_store().truncate(first.index - 1);
            self.save_hard_state(writes);
            writes.push(Write::Truncation(Truncation::From(batches[0].base_offset())));
            // A truncated batch may be appended again, and the sync of its first write must not count for the second. The responses
            // that are dropped were for former leaders.
            self.pending.list.clear();
        }
        for batch in batches {
            self.node.mut_store().push(batch);
            writes.push(Write::Append(batch.clone()));
        }
    }

    fn apply(&mut self, last: u64, local: &mut Local, out: &mut Output) {
        let changes = self.log_state_mut().apply(last);
        assert!(
            self.log_state().applied.offset <= local.writes.synced,
            "a batch is applied only once it is synced"
        );
        self.node.advance_apply_to(last);
        if changes.is_empty() {
            return;
        }
        for change in changes.iter().flat_map(|(old, new)| old.changes_to(new)) {
            self.node
                .apply_conf_change(&change)
                .expect("members always have a voter");
        }
        self.save_hard_state(&mut local.writes);
        self.update_followers();
        // The library lets a leader go on after its removal from the group, and panics at its next commit.
        if self.role() == Role::Leader && !self.node.raft.promotable() {
            self.step_down();
        }
        self.take_ready(&[], local, out);
    }

    pub(crate) fn step_down(&mut self) {
        self.node.raft.become_follower(self.term().0, INVALID_ID);
        self.update_role();
    }

    /// Writes the hard state, unless it is unchanged.
    pub(super) fn save_hard_state(&mut self, writes: &mut Writes) {
        let raft = &self.node.raft;
        let last = writes.last_hard_state;
        let hard_state = HardState {
            replica: raft.id,
            term: self.term(),
            vote: raft.vote,
            // This covers only batches that are synced already. Otherwise a power loss could keep the hard state and tear those
            // batches, in all replicas at once.
            synced_to: self
                .log_state()
                .end_of(raft.raft_log.persisted)
                .map_or(last.synced_to, |end| end.offset),
            committed: self.log_state().applied.index,
        };
        assert!(hard_state.term >= last.term, "a replica's term never goes back");
        assert!(
            hard_state.term > last.term || [INVALID_ID, hard_state.vote].contains(&last.vote),
            "a replica votes only once in a term"
        );
        assert!(
            hard_state.committed >= last.committed,
            "a replica's commit index never goes back"
        );
        if hard_state != last {
            writes.push(Write::HardState(hard_state));
        }
        if (hard_state.term, hard_state.vote) != (last.term, last.vote) {
            self.pending.vote_writes = writes.submitted();
            self.election.begin_term(hard_state.vote != INVALID_ID);
        }
    }

    fn release_batches(&mut self) {
        let applied = self.log_state().applied.index;
        let persisted = self.node.raft.raft_log.persisted;
        if let Some(needed) = self.first_needed() {
            let store = self.node.mut_store();
            store.release(applied.min(needed - 1), 0);
            // A larger cache does not help a follower that has to be fed from the log anyway.
            let borrows = needed >= store.first_recent();
            store.release(applied, self.share.cache_allowance(borrows));
            self.share.count(0, store.bytes_to(applied));
        } else {
            let store = self.node.mut_store();
            store.release(persisted, 0);
            self.share.count(store.bytes_to(store.log_state.end().index), 0);
        }
    }
}

fn assert_is_synced(response: &Message, writes: &Writes) {
    assert!(
        !response.accepts_batches() || response.synced_offset <= writes.synced,
        "a follower acknowledges only batches that it has synced"
    );
    assert!(
        response
            .vote()
            .is_none_or(|(term, _)| term <= writes.synced_hard_state.term),
        "a vote is sent only once its term is synced"
    );
}

/// Adds a response. One that accepts batches replaces an earlier one that accepted fewer.
fn push_response(responses: &mut Vec<Message>, response: Message) {
    responses.pop_if(|last| {
        last.accepts_batches()
            && response.accepts_batches()
            && last.head.index <= response.head.index
            && (last.group, last.head.to, last.head.term)
                == (response.group, response.head.to, response.head.term)
    });
    responses.push(response);
}
