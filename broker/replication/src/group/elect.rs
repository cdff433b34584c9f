//! Decides when a copy gives its leader up, and when it stands for election.
//!
//! All followers of a dead broker notice at the same time, so chance would often split their votes. Instead the better copy stands
//! first: the one with the longer log, or else the higher rank. The library's priorities are not used, because with them two copies
//! can refuse each other for ever.

use raft::{INVALID_ID, StateRole, eraftpb::MessageType};
use rand::{Rng, SeedableRng, rngs::Xoshiro256PlusPlus};

use super::{FRESH_TICKS, Group, Local};
use crate::{Cause, Message, Placement, ReplicaId, placement::Contacts, status::Fitness};

/// A copy waits so many ticks for each better one.
const TURN_TICKS: u32 = 3;
/// The time that a vote may take: with slow disks, a sync that is under way and the next one.
const VOTE_TICKS: u32 = 30;
/// After so many ticks without a leader, any leader will do.
const CHOOSY_TICKS: u32 = 30;

pub(super) struct Election {
    chance: Xoshiro256PlusPlus,
    /// For so many more ticks it stays true to a leader that does not claim the shard.
    trust: u32,
    /// The leader with the process of its broker, as of the last tick.
    watched: Option<(ReplicaId, u64)>,
    /// The ticks until it stands.
    wait: u32,
    leaderless: u32,
    /// The copy to which it has left the next term.
    yielded_to: Option<ReplicaId>,
    cause: Cause,
}

impl Election {
    pub(super) fn new(placement: &Placement, seed: u64) -> Self {
        let mut chance = Xoshiro256PlusPlus::seed_from_u64(seed);
        // Brokers do not open their copies of a new stream at the same moment.
        let wait = if placement.id == placement.preferred {
            0
        } else {
            FRESH_TICKS + chance.next_u32() % FRESH_TICKS
        };
        Self {
            chance,
            trust: 0,
            watched: None,
            wait,
            leaderless: 0,
            yielded_to: None,
            cause: Cause::Start,
        }
    }

    pub(super) fn begin_term(&mut self, has_voted: bool) {
        self.yielded_to = None;
        self.wait = if has_voted { VOTE_TICKS } else { TURN_TICKS } + self.chance.next_u32() % FRESH_TICKS;
    }

    /// It has just had a leader, which may have been itself.
    pub(super) const fn had_leader(&mut self) {
        (self.trust, self.leaderless, self.yielded_to, self.wait) = (FRESH_TICKS, 0, None, TURN_TICKS);
        self.cause = Cause::Failover { ticks: 0 };
    }

    pub(super) const fn await_successor(&mut self) {
        self.trust = VOTE_TICKS;
    }

    pub(super) const fn count_tick(&mut self) {
        self.leaderless = self.leaderless.saturating_add(1);
        if let Cause::Failover { ticks } = &mut self.cause {
            *ticks = ticks.saturating_add(1);
        }
    }
}

impl Group {
    pub(crate) const fn cause(&self) -> Cause {
        self.election.cause
    }

    /// Whether it follows a leader of which only the claim is left to watch.
    pub(crate) fn follows_claim(&self) -> bool {
        self.lead.is_none() && self.election.trust == 0 && self.leader().is_some()
    }

    pub(super) fn tick_election(&mut self, contacts: Contacts<'_>, local: &Local) {
        if let Some(leader) = self.leader() {
            if self.keeps_leader(leader, contacts) {
                return;
            }
            let rank = |id| local.placement.rank(id);
            let is_better =
                |id: &&ReplicaId| **id != leader && contacts(**id).is_some() && rank(**id) > rank(self.id());
            self.election.wait =
                TURN_TICKS * self.outline().members.voters.iter().filter(is_better).count() as u32;
            self.election.cause = Cause::Failover {
                ticks: FRESH_TICKS - self.election.trust.min(FRESH_TICKS),
            };
            self.node.raft.leader_id = INVALID_ID;
        }
        let (is_able, id) = (self.can_stand(local), self.id());
        let (election, raft) = (&mut self.election, &self.node.raft);
        election.count_tick();
        let chosen = election.yielded_to.unwrap_or(ReplicaId(raft.vote));
        if ![INVALID_ID, id.0].contains(&chosen.0)
            && contacts(chosen).is_none()
            && election.wait > 2 * FRESH_TICKS
        {
            election.wait = TURN_TICKS;
        }
        if !is_able {
            if raft.state != StateRole::Follower && !local.fitness.can_write() {
                self.step_down();
            }
        } else if self.rounds.vote_writes > local.writes.safe {
            // The other disks may be as slow as this one.
            election.wait = (election.wait + 1).min(3 * VOTE_TICKS);
            return;
        }
        if self.election.wait > 0 {
            self.election.wait -= 1;
        } else if is_able {
            self.stand(local);
        } else if self.node.raft.state != StateRole::Follower {
            self.step_down();
        }
    }

    fn keeps_leader(&mut self, leader: ReplicaId, contacts: Contacts<'_>) -> bool {
        let (contact, term, election) = (contacts(leader), self.term(), &mut self.election);
        election.trust = election.trust.saturating_sub(1);
        let now = contact.map(|contact| (leader, contact.process));
        let before = std::mem::replace(&mut election.watched, now);
        let has_ended = before.is_some_and(|(id, _)| id == leader) && before != now;
        contact.is_some_and(|contact| contact.leads >= Some(term)) || (election.trust > 0 && !has_ended)
    }

    fn can_stand(&self, local: &Local) -> bool {
        // If all disks are full, readers still need a leader. A broker that stops may have the only log that can win.
        let is_last_resort = matches!(local.fitness, Fitness::Full | Fitness::Retired)
            && self.election.leaderless > CHOOSY_TICKS;
        (local.fitness == Fitness::Fit || is_last_resort)
            && self.node.raft.promotable()
            && self.outline().known_to <= self.outline().end().index
    }

    fn stand(&mut self, local: &Local) {
        let election = &mut self.election;
        // At first the others may only be a tick from giving the leader up.
        election.wait = if election.leaderless < CHOOSY_TICKS {
            1
        } else {
            FRESH_TICKS / 2 + election.chance.next_u32() % FRESH_TICKS
        };
        // A single voter wins at once, which the library allows only with a safe log. A full disk may never finish its writes.
        if local.writes.are_done() || (local.fitness.can_write() && self.outline().members.voters.len() > 1) {
            self.node.campaign().ok();
        }
    }

    /// Says whether the library is to see the message.
    pub(super) fn hear_of_election(&mut self, message: &mut Message, local: &Local) -> bool {
        let (kind, term, sender) = (message.head.msg_type, self.term().0, message.sender());
        let is_current = message.head.term >= term;
        if message.is_from_leader() && is_current {
            self.election.had_leader();
        } else if kind == MessageType::MsgRequestPreVoteResponse && message.head.reject {
            // A refusal says what is committed, but the library drops one of an older term. If only a copy that has left knows
            // that a change has ended, the others would ask for its vote for ever.
            message.head.term = message.head.term.max(term);
        } else if kind == MessageType::MsgTimeoutNow && is_current {
            self.election.cause = Cause::HandOver;
            return local.fitness.can_write();
        } else if kind == MessageType::MsgRequestPreVote && self.leader().is_none() {
            return self.hear_rival(message, local);
        } else if kind == MessageType::MsgRequestVote
            && message.head.term == term
            && self.node.raft.state == StateRole::Candidate
        {
            // The votes are split, so the better copy tries again alone.
            if self.is_better_than(message, local) {
                self.election.wait = self.election.wait.min(TURN_TICKS);
            } else {
                self.step_down();
                self.election.yielded_to = Some(sender);
            }
        }
        true
    }

    /// Another copy asks whether it would get this one's vote.
    fn hear_rival(&mut self, message: &Message, local: &Local) -> bool {
        let (state, head) = (self.node.raft.state, &message.head);
        let could_win =
            head.term > self.term().0 && self.node.raft.raft_log.is_up_to_date(head.index, head.log_term);
        if state == StateRole::Candidate {
            return !could_win;
        }
        if self.election.yielded_to.is_some() {
            return true;
        }
        if self.is_better_than(message, local)
            && self.can_stand(local)
            && self.election.leaderless < CHOOSY_TICKS
        {
            if state == StateRole::Follower && self.election.wait <= 2 * FRESH_TICKS {
                self.stand(local);
            }
            return !could_win;
        }
        if could_win {
            self.step_down();
            (self.election.yielded_to, self.election.wait) = (Some(message.sender()), VOTE_TICKS);
        }
        true
    }

    fn is_better_than(&self, rival: &Message, local: &Local) -> bool {
        let (end, placement) = (self.outline().end(), &local.placement);
        (end.term.0, end.index, placement.rank(self.id()))
            > (
                rival.head.log_term,
                rival.head.index,
                placement.rank(rival.sender()),
            )
    }
}
