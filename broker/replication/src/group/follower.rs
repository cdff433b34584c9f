//! What a leader knows of one follower beside the library's progress, and when it asks for more.

use felix_wire::{Nanos, Offset};
use raft::{ProgressState, eraftpb::MessageType};

use super::{FRESH_TICKS, catch_up::CatchUp};
use crate::{Contact, Message, status::Fitness};

/// The ticks between heartbeats while the leader waits for something. An answer makes the library repeat what was lost.
const EAGER_TICKS: u32 = 3;
/// The same when it has waited for long, or only has a commit to tell.
const CALM_TICKS: u32 = 10;
/// The time between heartbeats in an idle group. It is not counted in ticks, because an idle leader misses most of them.
const IDLE_TIME: Nanos = Nanos(20_000_000_000);
/// A copy that has not answered for so many ticks is gone, although its broker lives.
const GONE_TICKS: u32 = 50;

#[derive(Default)]
pub(super) struct Follower {
    /// That of its broker, while that is heard.
    process: Option<u64>,
    /// What that process has said last.
    pub(super) fitness: Option<Fitness>,
    /// The ticks since its last message, since the last heartbeat, and since the first one that it has not answered.
    quiet: u32,
    since_heartbeat: u32,
    unanswered: Option<u32>,
    /// The time of the last heartbeat, or else of the first tick.
    heartbeat_at: Option<Nanos>,
    /// Whether the last tick has left the leader nothing to tell it or to wait for.
    pub(super) is_idle: bool,
    /// For how many ticks it has been behind without getting on.
    stalled: u32,
    /// It has synced what is below this offset.
    pub(super) copied: Offset,
    /// The number that it has noted as committed.
    pub(super) noted: u64,
    pub(super) catch_up: CatchUp,
    /// Whether it has committed batches that the leader lacks. It counts as absent then.
    pub(super) has_diverged: bool,
}

/// What a leader wants its followers to have.
pub(super) struct Aim {
    pub(super) first_in_memory: u64,
    pub(super) last: u64,
    pub(super) committed: u64,
    pub(super) noted: u64,
    /// Until the leader serves, its broker does not claim the shard, and only messages keep the followers true.
    pub(super) serves: bool,
    pub(super) now: Nanos,
}

impl Follower {
    pub(super) fn new(copied: Offset) -> Self {
        Self {
            copied,
            ..Self::default()
        }
    }

    pub(super) fn is_present(&self) -> bool {
        !self.has_diverged
            && (self.process.is_some() || self.quiet < FRESH_TICKS)
            && self.unanswered.is_none_or(|ticks| ticks < GONE_TICKS)
    }

    pub(super) fn is_fit(&self) -> bool {
        self.is_present() && self.fitness == Some(Fitness::Fit)
    }

    pub(super) fn hear(&mut self, message: &Message) {
        (self.quiet, self.unanswered) = (0, None);
        if message.head.msg_type == MessageType::MsgHeartbeatResponse {
            (self.noted, self.fitness) = (self.noted.max(message.head.index), Some(message.fitness));
        } else if message.accepts_batches() && message.copied > self.copied {
            (self.copied, self.stalled) = (message.copied, 0);
        }
        // Other answers have waited for the disk, so what they say may be old.
        self.fitness.get_or_insert(message.fitness);
    }

    /// Counts a tick, and says whether a heartbeat is due.
    pub(super) fn tick(
        &mut self,
        contact: Option<Contact>,
        progress: &mut raft::Progress,
        aim: &Aim,
    ) -> bool {
        let process = contact.map(|contact| contact.process);
        if self.process != process {
            self.fitness.take_if(|_| self.process.is_some());
            (self.process, self.unanswered, self.stalled) = (process, None, 0);
            self.catch_up.made_up = None;
        }
        let is_behind = progress.matched < aim.last || self.noted < aim.noted || self.fitness.is_none();
        self.stalled = if is_behind {
            self.stalled.saturating_add(1)
        } else {
            0
        };
        for ticks in [&mut self.quiet, &mut self.since_heartbeat]
            .into_iter()
            .chain(&mut self.unanswered)
        {
            *ticks = ticks.saturating_add(1);
        }
        // The library finds lost messages by sending the next one, which is not read while others are on their way.
        if progress.next_idx < aim.first_in_memory && progress.ins.count() > 0 && self.stalled >= CALM_TICKS {
            progress.become_probe();
        }
        if !self.is_present() || self.fitness.is_some_and(|fitness| !fitness.can_write()) {
            if progress.state == ProgressState::Replicate {
                progress.become_probe();
            }
            progress.pause();
        }
        let interval = self.interval(progress, aim);
        // The clock may go back.
        let waited = Nanos(self.heartbeat_at.get_or_insert(aim.now).0.abs_diff(aim.now.0));
        let is_due = (process.is_some() || self.is_present())
            && interval.map_or(waited >= IDLE_TIME, |ticks| self.since_heartbeat >= ticks);
        if is_due {
            (self.since_heartbeat, self.heartbeat_at) = (0, Some(aim.now));
            self.unanswered.get_or_insert(0);
        }
        self.is_idle =
            interval.is_none() && !is_due && !is_behind && progress.committed_index >= aim.committed;
        is_due
    }

    /// The ticks between heartbeats, or `None` if one in each [`IDLE_TIME`] is enough.
    fn interval(&self, progress: &raft::Progress, aim: &Aim) -> Option<u32> {
        let lacks_commit = progress.committed_index < aim.committed && self.quiet >= CALM_TICKS;
        if !aim.serves || (EAGER_TICKS..GONE_TICKS).contains(&self.stalled) {
            Some(EAGER_TICKS)
        } else if self.stalled >= GONE_TICKS
            || self.noted < aim.noted
            || lacks_commit
            || self.unanswered.is_some()
            || !self.is_fit()
        {
            Some(CALM_TICKS)
        } else {
            None
        }
    }
}
