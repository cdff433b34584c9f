//! Detects a replica that has committed batches which its leader lacks.
//!
//! Raft rules that out as long as disks keep what they have synced, so the library does not check: its follower accepts every append
//! below its commit index, and its leader believes that. Follower and leader both check here, because the follower can judge only
//! roughly those batches that its log state no longer has.

use felix_wire::{Offset, Term};
use raft::eraftpb::MessageType;

use super::Group;
use crate::Message;

impl Group {
    /// Whether the append of a leader contradicts what this replica has committed.
    pub(super) fn is_contradicted_by(&self, message: &Message) -> bool {
        let head = &message.head;
        if head.msg_type != MessageType::MsgAppend || head.term < self.term().0 {
            return false;
        }
        message
            .ends()
            .take_while(|(index, ..)| *index <= self.node.raft.raft_log.committed)
            .any(|(index, term, offset)| !self.may_end_with(index, term, offset))
    }

    /// Whether the batch at this log index may have this term, and end at this offset.
    fn may_end_with(&self, index: u64, term: Term, offset: Option<Offset>) -> bool {
        let log_state = self.log_state();
        match log_state.end_of(index) {
            Some(own) => own.term == term && offset.is_none_or(|offset| offset == own.offset),
            // The log state no longer has that batch, but terms and offsets only rise.
            None => {
                term <= log_state.applied.term
                    && offset.is_none_or(|offset| offset <= log_state.applied.offset)
            }
        }
    }

    /// Whether a follower's response to this leader shows that it has committed other batches.
    pub(super) fn shows_divergence(&self, Message { head, .. }: &Message) -> bool {
        if head.msg_type != MessageType::MsgAppendResponse || head.term != self.term().0 {
            return false;
        }
        // A leader has all that former terms have committed, and is the first to know what is committed in its own.
        let has_committed_more = head.commit > self.node.raft.raft_log.committed
            && self
                .log_state()
                .end_of(head.commit)
                .is_none_or(|end| end.term == self.term());
        has_committed_more || (head.reject && head.index <= head.commit)
    }
}
