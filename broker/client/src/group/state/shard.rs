//! A member's state for one shard: what the frames of that shard change, and which frames the member sends there.

use std::{
    cmp::Reverse,
    collections::{BTreeSet, BinaryHeap},
    time::{Duration, Instant},
};

use felix_wire::{
    FetchIsolated, Frame, GroupJoined, GroupStatus, Incarnation, MemberCredit, MemberOptions, Outcome,
    Retention, ShardId, ShardSet,
};

use super::{
    State,
    buffer::{Delivery, Prefetched},
    handover::Handover,
    key_order::KeyOrder,
    order::KeyHash,
    postponing::Postponing,
    settlements::Settlements,
    shard_changes::Ownership,
};

/// The contents of a `jobs` frame.
#[derive(Debug)]
pub(in crate::group) struct Arrival {
    pub(in crate::group) is_isolated: bool,
    pub(in crate::group) backlog: u32,
    /// The size of its batches.
    pub(in crate::group) bytes: u64,
    pub(in crate::group) records: Vec<Prefetched>,
    /// The offsets of the records that have come before their time, with that time.
    pub(in crate::group) early: Vec<(u64, Instant)>,
}

/// What a member knows of one shard.
#[derive(Default)]
pub(super) struct Shard {
    /// Whether the member may take records from it. That is always so, except in an ordered group.
    pub(super) is_assigned: bool,
    pub(super) incarnation: Option<Incarnation>,
    pub(super) postponing: Postponing,
    /// Counts the shard's incarnations.
    pub(super) epoch: u32,
    pub(super) max_reply_bytes: u32,
    /// What the last `retention` frame has said. It stays while the shard is away.
    pub(super) retention: Option<Duration>,
    /// The number of its records in the buffer.
    pub(super) prefetched: usize,
    /// The number of its jobs in progress.
    pub(super) in_progress: usize,
    /// The keys of those jobs, if the member works on several keys at once.
    pub(super) busy_keys: BTreeSet<KeyHash>,
    pub(super) handover: Handover,
    pub(super) ownership: Ownership,
    pub(super) settlements: Settlements,
    pub(super) stream: StreamState,
}

/// The state of the current QUIC stream to a shard. Without one, it has the default values.
#[derive(Default)]
pub(super) struct StreamState {
    pub(super) phase: Phase,
    pub(super) keys: KeyOrder,
    /// What has arrived, without isolated records.
    pub(super) received: MemberCredit,
    /// How many gaps have arrived.
    pub(super) gaps: u64,
    /// What may arrive in all.
    pub(super) limit: MemberCredit,
    /// How many records the shard could dispatch, as far as the member knows.
    pub(super) backlog: usize,
    pub(super) has_isolated: bool,
    /// Whether the shard has said yet what work it has.
    pub(super) has_status: bool,
    /// For how many ticks the member has expected records in vain.
    pub(super) silent_ticks: u8,
    /// The records that have come early and cannot be postponed, by their time. The shard limits them, since the member holds them.
    pub(super) early: BinaryHeap<Reverse<(Instant, u64)>>,
    pub(super) unwritten_reply_bytes: usize,
    /// The member has told shard 0 that it wants no assignment any more.
    has_withdrawn: bool,
    sends_credit: bool,
    /// The fetch that has to be sent.
    pub(super) fetch: Option<FetchIsolated>,
    /// Whether the shard's task was woken and has not taken its frames yet.
    is_due: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Phase {
    #[default]
    Disconnected,
    /// The member has joined, and has not sent its claims and its first credit yet.
    Claiming,
    Active,
    /// The member has sent `leave group`.
    Left,
}

impl Shard {
    pub(super) fn new(is_assigned: bool) -> Self {
        Self {
            is_assigned,
            ..Self::default()
        }
    }
}

impl StreamState {
    pub(super) fn is_open(&self) -> bool {
        matches!(self.phase, Phase::Claiming | Phase::Active)
    }

    /// How many more records the shard may send.
    pub(super) fn credit(&self) -> usize {
        usize::try_from(self.limit.records.saturating_sub(self.received.records)).unwrap_or(usize::MAX)
    }
}

impl State {
    /// Records that the member has joined a shard on a new QUIC stream.
    pub(in crate::group) fn joined(&mut self, index: usize, answer: &GroupJoined, now: Instant) {
        let shard = &mut self.shards[index];
        if shard.incarnation.replace(answer.incarnation) != Some(answer.incarnation) {
            shard.epoch = shard.epoch.wrapping_add(1);
            shard.settlements = Settlements::default();
            shard.postponing = Postponing::NotOffered;
        }
        shard.settlements.resume(now);
        shard.max_reply_bytes = answer.max_reply_bytes;
        shard.retention = None;
        shard.stream.phase = Phase::Claiming;
        self.send_credit(index);
        self.grant_credit();
    }

    /// Records that the QUIC stream to a shard has ended. The prefetched records are dropped: the shard releases what the member
    /// does not claim. Returns whether the member had sent `leave group`, and all its settlements are stored.
    pub(in crate::group) fn disconnected(&mut self, index: usize) -> bool {
        self.buffer.remove_where(|delivery| delivery.shard == index);
        self.gaps.forget_numbers(index);
        self.fetching.take_if(|fetching| *fetching == index);
        let shard = &mut self.shards[index];
        shard.prefetched = 0;
        self.unwritten_reply_bytes -= shard.stream.unwritten_reply_bytes;
        let has_left =
            std::mem::take(&mut shard.stream).phase == Phase::Left && shard.settlements.is_stored();
        self.grant_credit();
        has_left
    }

    pub(in crate::group) fn receive(&mut self, index: usize, mut arrival: Arrival, now: Instant) {
        self.set_early_records_aside(index, &mut arrival, now);
        self.postpone_unseen(index, &arrival.early);
        let records = arrival.records.len() + arrival.early.len();
        let shard = &mut self.shards[index];
        if records > 0 {
            shard.gain();
        }
        let stream = &mut shard.stream;
        stream.keys.silence = Duration::ZERO;
        stream.backlog = arrival.backlog as usize;
        stream.silent_ticks = 0;
        let mut is_wanted = shard.is_assigned && !self.is_closing;
        if arrival.is_isolated {
            stream.has_isolated &= records > 0;
            is_wanted &= self.fetching.take_if(|fetching| *fetching == index).is_some();
        } else {
            stream.received.records += records as u64;
            stream.received.bytes += arrival.bytes;
            if stream.keys.is_granted {
                return self.enqueue(index, arrival.records, now);
            }
        }
        shard.prefetched += arrival.records.len();
        if is_wanted {
            self.buffer.push(Delivery {
                shard: index,
                arrived: now,
                is_isolated: arrival.is_isolated,
                bytes: arrival.bytes,
                records: arrival.records.into(),
            });
        } else {
            for prefetched in &arrival.records {
                self.release(&prefetched.record);
            }
        }
        self.release_excess();
        self.check_byte_credit(index);
        self.grant_credit();
    }

    pub(in crate::group) fn set_retention(&mut self, index: usize, retention: Retention) {
        self.shards[index].retention = Some(Duration::from_secs(retention.seconds));
    }

    pub(in crate::group) fn status(&mut self, index: usize, status: GroupStatus) {
        let shard = &mut self.shards[index];
        shard.settlements.stored(status.stored);
        shard.stream.backlog = status.backlog as usize;
        shard.stream.has_isolated = status.isolated > 0;
        shard.stream.has_status = true;
        shard.stream.keys.silence = Duration::ZERO;
        self.grant_credit();
    }

    /// Takes the member's shards in an ordered group. What it has prefetched of others goes back, so that they change hands soon.
    pub(in crate::group) fn assign(&mut self, shards: &ShardSet) {
        let is_assigned = |index: usize| shards.contains(ShardId(index as u32));
        for index in 0..self.shards.len() {
            self.shards[index].is_assigned = is_assigned(index);
            self.shards[index].check_loss();
            if !is_assigned(index) {
                self.set_credit(index, 0);
            }
            self.serve_keys(index);
        }
        self.release_where(|delivery| !is_assigned(delivery.shard));
        self.grant_credit();
    }

    /// The member's shards in an ordered group. Other groups have no assignment.
    pub(in crate::group) fn assignment(&self) -> ShardSet {
        let shards = (0..).map(ShardId).zip(&self.shards);
        let assigned = shards.filter(|(_, shard)| self.settings.is_ordered && shard.is_assigned);
        assigned.map(|(id, _)| id).collect()
    }

    /// Has a shard's task woken, so that it takes its frames.
    pub(super) fn wake(&mut self, index: usize) {
        let stream = &mut self.shards[index].stream;
        if stream.is_open() && !std::mem::replace(&mut stream.is_due, true) {
            self.due.push(index);
        }
    }

    /// Sends a shard its current credit, which is also the heartbeat.
    pub(super) fn send_credit(&mut self, index: usize) {
        self.shards[index].stream.sends_credit = true;
        self.wake(index);
    }

    /// A shard whose task has to be woken.
    pub(in crate::group) fn pop_due(&mut self) -> Option<usize> {
        self.due.pop()
    }

    /// Appends the frames that a shard has to be sent.
    pub(in crate::group) fn take_frames(&mut self, index: usize, frames: &mut Vec<Frame>, now: Instant) {
        let shard = &mut self.shards[index];
        let stream = &mut shard.stream;
        stream.is_due = false;
        if !stream.is_open() {
            return;
        }
        if stream.phase == Phase::Claiming {
            stream.phase = Phase::Active;
            let options = MemberOptions {
                key_order: self.settings.keys_at_once > 1,
                new_holder: self.settings.reports_shards,
            };
            frames.extend((options != MemberOptions::default()).then_some(Frame::MemberOptions(options)));
            shard.settlements.take_frames(frames, now);
            for offset in self.in_progress.offsets(index, shard.epoch) {
                shard.settlements.push(Outcome::Claim, offset, None);
                stream.keys.queues.claim(offset);
            }
            shard.settlements.take_frames(frames, now);
        }
        // The credit precedes the settlements, so that it applies to what the shard dispatches because of them.
        if std::mem::take(&mut stream.sends_credit) {
            frames.push(Frame::MemberCredit(stream.limit));
        }
        shard.settlements.take_frames(frames, now);
        // The delays of retries begin with the nacks that were just sent.
        stream.keys.queues.advance(now);
        frames.append(&mut stream.keys.frames);
        frames.extend(stream.fetch.take().map(Frame::FetchIsolated));
        if self.is_closing && shard.in_progress == 0 {
            stream.phase = Phase::Left;
            frames.push(Frame::LeaveGroup);
        } else if self.is_closing
            && self.settings.is_ordered
            && index == 0
            && !std::mem::replace(&mut stream.has_withdrawn, true)
        {
            // The member's other shards must not wait for its jobs in the shard that assigns them.
            frames.push(Frame::MemberOptions(MemberOptions::default()));
        }
    }
}
