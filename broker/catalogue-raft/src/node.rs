//! [`RaftNode`]: one member of the Raft group, as a wrapper around raft-rs. It takes ticks, messages and proposals, and returns
//! what has to be written and sent.

use raft::{
    Config, INVALID_ID, RawNode, SnapshotStatus, StateRole,
    eraftpb::{Entry, EntryType, Message, MessageType},
};
use rand::{Rng, SeedableRng, rngs::Xoshiro256PlusPlus};

use crate::{Availability, Document, Log, message, voters::MembershipChange};

const HEARTBEAT_TICKS: usize = 2;
/// The election timeout. A member refuses to vote for others for this long after it has heard from its leader, and stands for
/// election before twice this time.
const ELECTION_TICKS: usize = 6;
/// Maximum number of uncommitted entries. The leader drops further proposals.
const MAX_UNCOMMITTED: usize = 16;
/// Maximum bytes of entries in a message, unless it has only one entry.
const MESSAGE_BYTES: u64 = 256 << 10;
const MESSAGES_IN_FLIGHT: usize = 8;
/// Maximum number of reads that wait for entries to be applied. The oldest are dropped.
const MAX_READS: usize = 16;

/// What the caller has to do. **Write the file first:** until it is synced, no message may be sent and the document may not be
/// used.
#[derive(Debug, Default)]
pub struct Output {
    /// The new contents of the member's file, which must be replaced atomically.
    pub file: Option<Vec<u8>>,
    /// Messages with their receivers. They may be lost, repeated or reordered.
    pub messages: Vec<(u64, Vec<u8>)>,
    /// The ids of the calls of [`RaftNode::read`] for which the document is now up to date.
    pub reads: Vec<u64>,
}

/// Why a member has stopped for good.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Halt {
    /// The leader relies on entries that this member has acknowledged and no longer has.
    #[error(
        "the data directory is an older copy: it lacks changes that this broker has confirmed; put the newest one back, or move this one aside, so that the broker joins as a new one"
    )]
    LostEntries,
    /// A change or a document has a format that this version does not know.
    #[error(
        "the catalogue has a change that this version does not understand; run the version of the other brokers"
    )]
    UnknownFormat,
}

/// One member of the Raft group.
pub struct RaftNode<D: Document> {
    node: RawNode<Log<D>>,
    rng: Xoshiro256PlusPlus,
    election_ticks: usize,
    needs_write: bool,
    is_retired: bool,
    messages: Vec<(u64, Vec<u8>)>,
    /// The ids of the pending reads, each with the log index that has to be applied first.
    reads: Vec<(u64, u64)>,
    halt: Option<Halt>,
}

impl<D: Document> RaftNode<D> {
    /// Starts a member from its stored state. Its election timeouts are derived from `seed`.
    ///
    /// # Panics
    /// If `id` is 0.
    pub fn open(id: u64, log: Log<D>, seed: u64) -> Self {
        let config = Config {
            election_tick: ELECTION_TICKS,
            heartbeat_tick: HEARTBEAT_TICKS,
            applied: log.applied,
            max_size_per_msg: MESSAGE_BYTES,
            max_inflight_msgs: MESSAGES_IN_FLIGHT,
            check_quorum: true,
            pre_vote: true,
            ..Config::new(id)
        };
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let mut this = Self {
            node: RawNode::new(&config, log, &logger).expect("the id is not 0"),
            rng: Xoshiro256PlusPlus::seed_from_u64(seed),
            election_ticks: ELECTION_TICKS,
            needs_write: false,
            is_retired: false,
            messages: Vec::new(),
            reads: Vec::new(),
            halt: None,
        };
        if this.log().voters() == [id] {
            this.node.campaign().ok();
        }
        this.advance();
        this
    }

    /// Makes this member the only voter, with this document. If it was a member before, the others will follow it, and lose the
    /// changes that only they have. If two members do this, the one with the higher `rank` wins.
    pub fn bootstrap(&mut self, document: D, rank: u16) {
        let id = self.node.raft.id;
        *self = Self::open(
            id,
            self.log().bootstrapped(id, document, rank),
            self.rng.next_u64(),
        );
    }

    /// The member's persistent state.
    pub fn log(&self) -> &Log<D> {
        self.node.store()
    }

    /// The leader, if this member has heard from one recently.
    pub fn leader(&self) -> Option<u64> {
        let raft = &self.node.raft;
        // Check the time too: a learner never stands for election, so raft-rs never clears its `leader_id`.
        (raft.leader_id != INVALID_ID && raft.election_elapsed < 2 * ELECTION_TICKS).then_some(raft.leader_id)
    }

    /// Advances the member's clock by one tick.
    pub fn tick(&mut self) {
        if self.node.raft.election_elapsed == 0 {
            self.election_ticks = ELECTION_TICKS + self.rng.next_u32() as usize % ELECTION_TICKS;
        }
        // Set the timeout at every tick. raft-rs draws its own at each change of role, from an unseeded source, which would make
        // simulations unrepeatable.
        self.node
            .raft
            .set_randomized_election_timeout(self.election_ticks);
        self.node.tick();
        self.advance();
    }

    /// Handles a message from another member. One that cannot be decoded is dropped.
    pub fn receive(&mut self, from: u64, bytes: &[u8]) {
        let Some(mut message) = message::decode(bytes) else {
            return;
        };
        let raft = &self.node.raft;
        message.from = from;
        message.to = raft.id;
        let kind = message.msg_type;
        // A heartbeat's commit index never exceeds what this member has acknowledged, so entries were lost. raft-rs would panic.
        if kind == MessageType::MsgHeartbeat && message.commit > raft.raft_log.last_index() {
            self.halt = Some(Halt::LostEntries);
        }
        // Only the leader takes forwarded requests. If they were forwarded again, they would seem to come from this member.
        let is_misrouted =
            matches!(kind, MessageType::MsgPropose | MessageType::MsgReadIndex) && !self.is_leader();
        if self.halt.is_some() || is_misrouted || (self.is_retired && kind == MessageType::MsgTimeoutNow) {
            return;
        }
        if kind == MessageType::MsgPropose {
            return self.propose(&message.entries[0].data);
        }
        if kind == MessageType::MsgRequestPreVoteResponse && message.reject {
            // A rejection carries the commit index, but raft-rs drops a rejection of an older term. If only a former voter knew
            // that it has lost its vote, the others would then ask it for a vote for ever.
            message.term = message.term.max(raft.term);
        }
        if kind == MessageType::MsgReadIndex {
            // Make the request's context unique. Otherwise raft-rs would take a late response to a repeated request for a new
            // one, and confirm later reads with it.
            let request = &mut message.entries[0].data;
            *request = [request, &self.rng.next_u64().to_le_bytes()[..]].concat().into();
        }
        // An error is ignored: raft-rs returns one for responses from members that have left.
        self.node.step(message).ok();
        self.advance();
    }

    /// Proposes a change. The proposal may get lost, so repeat it until the document shows its outcome.
    pub fn propose(&mut self, change: &[u8]) {
        let waiting = self.log().unapplied();
        if !self.is_leader()
            || (waiting.len() < MAX_UNCOMMITTED && waiting.iter().all(|entry| entry.data != change))
        {
            self.node.propose(Vec::new(), change.to_vec()).ok();
            self.advance();
        }
    }

    /// Begins a linearizable read (ReadIndex): [`Output::reads`] lists `read_id` once the document has all changes that are
    /// committed now. The request may get lost. An id may be used only once, even across restarts.
    pub fn read(&mut self, read_id: u64) {
        self.node.read_index(read_id.to_le_bytes().to_vec());
        self.advance();
    }

    /// From now on, this member transfers the leadership to another voter whenever it has it, and ignores transfers to itself.
    pub const fn retire(&mut self) {
        self.is_retired = true;
    }

    /// Returns the effects of all inputs since the last call.
    ///
    /// # Errors
    /// See [`Halt`].
    pub fn take_output(&mut self) -> Result<Output, Halt> {
        self.change_members();
        if let Some(halt) = self.halt {
            return Err(halt);
        }
        let log = self.node.mut_store();
        let file = std::mem::take(&mut self.needs_write).then(|| {
            log.syncs += 1;
            log.encode()
        });
        let reads = self
            .reads
            .extract_if(.., |(_, index)| *index <= log.applied)
            .map(|(read_id, _)| read_id)
            .collect();
        self.reads.drain(..self.reads.len().saturating_sub(MAX_READS));
        Ok(Output {
            file,
            messages: std::mem::take(&mut self.messages),
            reads,
        })
    }

    fn is_leader(&self) -> bool {
        self.node.raft.state == StateRole::Leader
    }

    fn change_members(&mut self) {
        let raft = &self.node.raft;
        let log = self.log();
        let may_change = self.is_leader()
            && raft.commit_to_current_term()
            && !raft.has_pending_conf()
            && raft.lead_transferee.is_none();
        if !may_change {
            return;
        }
        let Some(document) = log.document() else { return };
        let is_caught_up = |id| {
            raft.prs()
                .get(id)
                .is_some_and(|peer| peer.recent_active && peer.matched >= log.applied)
        };
        let wanted = document.members();
        let must_step_down = self.is_retired
            || wanted
                .get(&raft.id)
                .is_none_or(|own| *own == Availability::Leaving);
        let can_lead = |id: &u64| {
            *id != raft.id && wanted.get(id) == Some(&Availability::Available) && is_caught_up(*id)
        };
        if must_step_down && let Some(successor) = log.voters().iter().copied().filter(can_lead).min() {
            self.node.transfer_leader(successor);
            self.advance();
        } else if let Some(step) = MembershipChange::next(
            raft.id,
            &log.members,
            &wanted,
            &document.failure_domains(),
            is_caught_up,
        ) {
            self.node.propose_conf_change(step.encode(), step.change()).ok();
            self.advance();
        }
    }

    /// Processes raft-rs's `Ready`, and reports it as persisted at once. That is safe, because the caller sends nothing before it
    /// has written the next file.
    fn advance(&mut self) {
        while self.halt.is_none() && self.node.has_ready() {
            let mut ready = self.node.ready();
            let log = self.node.mut_store();
            if !ready.snapshot().is_empty() && !log.install(ready.snapshot()) {
                self.halt = Some(Halt::UnknownFormat);
                return;
            }
            log.append(ready.entries());
            if let Some(state) = ready.hs() {
                log.term = state.term;
                log.vote = state.vote;
            }
            self.needs_write |= ready.must_sync();
            for read in ready.take_read_states() {
                self.reads.extend(
                    read.request_ctx
                        .first_chunk()
                        .map(|read_id| (u64::from_le_bytes(*read_id), read.index)),
                );
            }
            let early = ready.take_messages();
            let late = ready.take_persisted_messages();
            let committed = ready.take_committed_entries();
            let mut rest = self.node.advance_append(ready);
            for entry in committed.iter().chain(rest.committed_entries()) {
                self.apply(entry);
            }
            self.node.advance_apply();
            for message in [early, late, rest.take_messages()].iter().flatten() {
                self.send(message);
            }
            self.node.mut_store().drop_old_entries();
        }
    }

    fn apply(&mut self, entry: &Entry) {
        let is_understood = if entry.entry_type == EntryType::EntryConfChange {
            self.apply_membership_change(&entry.context).is_some()
        } else {
            let document = self.node.mut_store().document.as_mut();
            entry.data.is_empty() || document.is_some_and(|document| document.apply(&entry.data))
        };
        if !is_understood {
            self.halt = Some(Halt::UnknownFormat);
        }
        self.node.mut_store().applied = entry.index;
    }

    fn apply_membership_change(&mut self, step: &[u8]) -> Option<()> {
        let members = self
            .node
            .apply_conf_change(&MembershipChange::decode(step)?.change())
            .ok()?;
        self.node.mut_store().members = members;
        // Persist the new membership. After a restart other commits are learned again, but a member must never go back to former
        // voters.
        self.needs_write = true;
        // Step down: raft-rs lets a leader continue after it has lost its vote, and then panics at the next commit.
        if self.is_leader() && !self.node.raft.promotable() {
            let term = self.node.raft.term;
            self.node.raft.become_follower(term, INVALID_ID);
        }
        Some(())
    }

    fn send(&mut self, message: &Message) {
        self.messages
            .extend(message::encode(message).map(|bytes| (message.to, bytes)));
        if message.msg_type == MessageType::MsgSnapshot {
            // Report success at once. If the Raft snapshot is lost, the member rejects the next entries and gets another one.
            self.node.report_snapshot(message.to, SnapshotStatus::Finish);
        }
    }
}
