//! Members that follow the protocol, between a shard and its model. Each frame in either direction goes to both.

mod received;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use felix_core::{GroupRefusal, PublisherId, Requester};
use felix_wire::{
    ErrorCode, Frame, GroupKind, JoinGroup, MemberCredit, MemberId, Offset, Outcome, Settlement, SlowPolicy,
};

use super::gaps::Gaps;
use super::leader::{Leader, Task, jobs_in, join_frame, name, settlement};
use super::model::{Model, State};

pub(super) const MEMBERS: usize = 3;
/// A ring of this size holds a few batches.
pub(super) const SMALL_RING: u64 = 2500;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// A member's QUIC stream.
struct Stream {
    task: Task,
    credit: MemberCredit,
    /// The jobs that it has got against its credit.
    received: u64,
    /// Its settle and reply frames.
    settles: u64,
    gaps: u64,
    is_claiming: bool,
    is_leaving: bool,
}

#[derive(Default)]
pub(super) struct Member {
    id: MemberId,
    stream: Option<Stream>,
    resumes: bool,
    pub(super) jobs: Vec<u64>,
    /// The acks, nacks and postponements that were not reported as stored, with the number of their frame.
    unstored: VecDeque<(u64, Settlement)>,
}

pub(super) struct World {
    pub(super) leader: Leader,
    pub(super) model: Model,
    pub(super) members: [Member; MEMBERS],
    pub(super) gaps: Gaps,
    kind: GroupKind,
    /// The model as each control batch has it, by the end of the batch.
    written: BTreeMap<Offset, Model>,
    /// The model as the summary has it.
    summarized: Model,
    /// The offsets that were appended and not synced then.
    unsynced_in_summary: Range<Offset>,
    ids: u128,
}

impl World {
    pub(super) fn new(kind: GroupKind, policy: Option<SlowPolicy>, ring_bytes: u64) -> Self {
        let mut leader = Leader::new(policy, ring_bytes);
        leader.create(0, kind).unwrap();
        let model = Model {
            is_ordered: kind == GroupKind::Ordered,
            now: leader.now,
            ..Model::default()
        };
        let mut world = Self {
            leader,
            model,
            members: Default::default(),
            gaps: Gaps::new(
                ring_bytes == SMALL_RING && policy.is_some_and(|policy| policy != SlowPolicy::Block),
            ),
            kind,
            written: BTreeMap::new(),
            summarized: Model::default(),
            unsynced_in_summary: Offset::ZERO..Offset::ZERO,
            ids: 0,
        };
        (0..MEMBERS).for_each(|member| world.replace(member));
        world.store();
        world
    }

    /// Publishes a batch. To responders, it is one of requests unless `requester` is 0.
    pub(super) fn publish(&mut self, records: u32, requester: u64) {
        let requester =
            (self.kind == GroupKind::Responders && requester > 0).then(|| self::requester(requester));
        let request = requester
            .as_ref()
            .map(|requester| (requester.publisher, self.leader.now + REQUEST_TIMEOUT));
        let is_unheard = request.is_some() && self.model.sessions.is_empty();
        match self.leader.publish(records, requester.as_ref()) {
            Ok(offsets) => {
                assert!(
                    offsets.is_empty() || !is_unheard,
                    "a request is stored without a responder"
                );
                self.model.publish(offsets, request);
            }
            Err(code) => assert!(
                is_unheard && code == ErrorCode::NoResponders,
                "a batch is refused: {code}"
            ),
        }
    }

    /// Publishes a batch whose records are for so many milliseconds from now.
    pub(super) fn schedule(&mut self, delays_ms: &[Option<u64>]) {
        if !self.may_postpone() {
            return;
        }
        let offsets = self.leader.schedule(delays_ms.iter().copied());
        self.model.publish(offsets.clone(), None);
        for (offset, delay) in offsets.zip(delays_ms) {
            if let Some(delay) = delay {
                self.model
                    .schedule(offset, self.leader.now + Duration::from_millis(*delay));
            }
        }
    }

    pub(super) fn close_requester(&mut self, number: u64) {
        self.leader
            .groups(|groups| groups.close_requester(&requester(number)));
        self.model
            .abandon_requests(|(publisher, _)| publisher == PublisherId(number));
    }

    /// Whether the model lets the group postpone and redrive.
    fn may_postpone(&self) -> bool {
        self.kind == GroupKind::Shared
    }

    /// Redrives up to `count` records, from the one with this index on, whatever their state.
    pub(super) fn redrive(&mut self, index: usize, count: usize) {
        if !self.may_postpone() {
            return;
        }
        self.run_all();
        let records = self.model.records.keys().copied();
        let index = index.checked_rem(records.len()).unwrap_or(0);
        let mut offsets = Vec::from_iter(records.skip(index).take(count));
        // A scheduled record that still waits has had no ack, so the shard does not keep it marked against one.
        offsets.retain(|offset| {
            let record = self.model.records[offset];
            record.deliver_at.is_zero() || record.state == State::Acknowledged
        });
        let left = self.leader.redrive(&offsets).unwrap();
        for offset in offsets {
            if left.gone.contains(&Offset(offset)) {
                let is_unsynced = offset >= self.leader.shard.tail().0;
                let is_removed = offset < self.leader.first.0 || !self.leader.has_log();
                assert!(is_unsynced || is_removed, "record {offset} is not gone");
            } else if left.busy.contains(&Offset(offset)) {
                let state = self.model.records[&offset].state;
                assert_ne!(state, State::Acknowledged, "record {offset} is not busy");
            } else {
                self.model.redrive(offset);
                self.gaps.redrive(offset);
            }
        }
    }

    pub(super) fn write(&mut self) {
        if self.leader.write_due() {
            self.written.insert(self.leader.shard.end(), self.model.clone());
        }
    }

    pub(super) fn store(&mut self) {
        self.write();
        self.leader.sync_to(self.leader.shard.end());
    }

    pub(super) fn summarize(&mut self) {
        self.leader.summarize();
        self.summarized = self.model.clone();
        self.unsynced_in_summary = self.leader.shard.tail()..self.leader.shard.end();
    }

    pub(super) fn crash(&mut self, end: Offset, uses_summary: bool) {
        self.written.retain(|written_to, _| *written_to <= end);
        let (written_to, written) = self.written.last_key_value().unwrap();
        // A summary and an older delta give a mix of both states, which `deltas_skip_nothing` checks.
        let is_mixed = self.unsynced_in_summary.contains(&Offset(written_to.0 - 1));
        let covered = self.leader.crash(end, uses_summary && !is_mixed);
        self.gaps.crash();
        let is_summary_later = covered.is_some_and(|covered| covered >= *written_to);
        self.model.recover(
            if is_summary_later {
                &self.summarized
            } else {
                written
            },
            end.0,
        );
        for member in 0..MEMBERS {
            if self.members[member]
                .stream
                .take()
                .is_some_and(|stream| stream.is_leaving)
            {
                self.replace(member);
            }
        }
    }

    pub(super) fn pass(&mut self, time: Duration) {
        self.leader.pass(time);
        self.model.pass_to(self.leader.now);
        self.take_shed();
    }

    /// The member's process ends without a word, and a new one takes its place.
    pub(super) fn replace(&mut self, member: usize) {
        self.disconnect(member);
        self.ids += 1;
        self.members[member] = Member {
            id: MemberId(self.ids),
            ..Member::default()
        };
    }

    pub(super) fn disconnect(&mut self, member: usize) {
        if let Some(stream) = self.members[member].stream.take() {
            self.leader
                .groups(|groups| groups.disconnect(&stream.task.consumer));
            if stream.is_leaving {
                self.replace(member);
            }
        }
    }

    /// The connection is cut, and the frames that the task has just written are lost.
    pub(super) fn lose_frames(&mut self, member: usize) {
        let Member { id, stream, .. } = &mut self.members[member];
        let Some(stream) = stream else { return };
        // A gap counts as written with the poll after it.
        while let Ok(frames) = self.leader.poll(&mut stream.task) {
            let mut has_gap = false;
            for frame in &frames {
                if let Frame::Gap(gap) = frame {
                    self.gaps.write(*gap, &mut self.model, self.leader.first);
                    has_gap = true;
                }
            }
            self.model.dispatch(*id, &jobs_in(&frames), false);
            if !has_gap {
                break;
            }
        }
        self.disconnect(member);
    }

    /// Confirms the last gap that has arrived on the member's stream.
    pub(super) fn confirm_gap(&mut self, member: usize) {
        let stream = self.members[member].stream.as_ref();
        let Some(last) = stream.and_then(|stream| stream.gaps.checked_sub(1)) else {
            return;
        };
        if self
            .send(member, |leader, task| {
                leader.settle(task, &[settlement(Outcome::ConfirmGaps, last, 1)])
            })
            .is_some()
        {
            self.members[member].stream.as_mut().unwrap().settles += 1;
        }
    }

    /// Joins or resumes, possibly while the former stream is still open. The member has begun its first `begun` jobs.
    pub(super) fn join(&mut self, member: usize, begun: usize) {
        if self.members[member]
            .stream
            .as_ref()
            .is_some_and(|stream| stream.is_leaving)
        {
            return;
        }
        let Member { id, resumes, .. } = self.members[member];
        let task = self
            .leader
            .join(&JoinGroup {
                resumes,
                ..join_frame(id.0, self.kind)
            })
            .unwrap();
        self.model.join(id);
        let stream = Stream {
            task,
            credit: MemberCredit::default(),
            received: 0,
            settles: 0,
            gaps: 0,
            is_claiming: true,
            is_leaving: false,
        };
        if let Some(mut former) = self.members[member].stream.replace(stream) {
            assert!(
                self.leader.is_due(&former.task),
                "the task of a replaced stream sleeps on"
            );
            assert_eq!(
                self.leader.poll(&mut former.task),
                Err(GroupRefusal::SessionExpired)
            );
            self.leader
                .groups(|groups| groups.disconnect(&former.task.consumer));
        }
        let own = &mut self.members[member];
        own.resumes = true;
        own.jobs.truncate(begun);
        let claims = own
            .jobs
            .iter()
            .map(|offset| settlement(Outcome::Claim, *offset, 1));
        let resent = Vec::from_iter(
            own.unstored
                .drain(..)
                .map(|(_, settlement)| settlement)
                .chain(claims),
        );
        self.store();
        self.run(member);
        for settlement in resent {
            self.settle(member, settlement);
        }
    }

    /// Sends a frame, and returns its outcome unless the member has no session.
    fn send<T>(
        &mut self,
        member: usize,
        frame: impl FnOnce(&mut Leader, &Task) -> Result<T, GroupRefusal>,
    ) -> Option<T> {
        let Member { id, stream, .. } = &self.members[member];
        let stream = stream.as_ref().filter(|stream| !stream.is_leaving)?;
        let outcome = frame(&mut self.leader, &stream.task);
        if self.model.heartbeat(*id) {
            return Some(outcome.unwrap());
        }
        assert_eq!(outcome.err(), Some(GroupRefusal::SessionExpired));
        self.disconnect(member);
        None
    }

    /// Gives credit for so much more, or with `None` repeats the last one as a heartbeat.
    pub(super) fn credit(&mut self, member: usize, more: Option<(u64, u64)>) {
        if more.is_some() {
            // What was dispatched against a higher credit arrives first.
            self.run(member);
        }
        let Some(stream) = &self.members[member].stream else {
            return;
        };
        let credit = more.map_or(stream.credit, |(records, bytes)| MemberCredit {
            records: stream.received + records,
            bytes: stream.task.progress.sent_bytes + bytes,
        });
        if self
            .send(member, |leader, task| {
                leader.groups(|groups| groups.credit(&task.consumer, credit))
            })
            .is_some()
        {
            let stream = self.members[member].stream.as_mut().unwrap();
            stream.credit = credit;
            stream.is_claiming = false;
            self.model.end_claims(self.members[member].id);
        }
    }

    /// Settles up to `count` jobs with consecutive offsets, from the one with this index on.
    pub(super) fn settle_jobs(
        &mut self,
        member: usize,
        (index, count): (usize, usize),
        outcome: Outcome,
        delay_ms: Option<u32>,
    ) {
        let jobs = &mut self.members[member].jobs;
        let Some(index) = index.checked_rem(jobs.len()) else {
            return;
        };
        let from = jobs[index];
        let count = jobs[index..]
            .iter()
            .zip(from..)
            .take(count)
            .take_while(|(job, offset)| *job == offset)
            .count();
        jobs.drain(index..index + count);
        self.settle(
            member,
            Settlement {
                delay_ms,
                ..settlement(outcome, from, count as u32)
            },
        );
    }

    fn settle(&mut self, member: usize, mut settlement: Settlement) {
        let id = self.members[member].id;
        let offsets = settlement.from.0..settlement.range().end.0;
        if offsets
            .clone()
            .any(|offset| self.model.records[&offset].holder() != Some(id))
        {
            // The model learns of a dispatch only from its frame, and has to know who holds these records.
            self.run_all();
        }
        let is_in_doubt = offsets.clone().any(|offset| {
            let record = &self.model.records[&offset];
            record.is_in_repeated_gap && record.state == State::Acknowledged
        });
        if is_in_doubt && settlement.outcome == Outcome::Postpone && settlement.count > 1 {
            // The shard's report tells for only one record at a time whether it was postponed.
            for offset in offsets {
                let one = Settlement {
                    from: Offset(offset),
                    count: 1,
                    ..settlement
                };
                self.settle(member, one);
            }
            return;
        }
        if is_in_doubt && settlement.outcome == Outcome::Nack {
            // The report does not tell of a nack at all, so the model would not wait for the end of a long delay.
            settlement.delay_ms = settlement.delay_ms.map(|delay| delay.min(1000));
        }
        if self
            .model
            .is_late_or_early(id, offsets.clone(), settlement.outcome)
            || (settlement.outcome == Outcome::Postpone && !self.may_postpone())
        {
            settlement.outcome = Outcome::Release;
        }
        // In a range of scheduled records that is due, the shard cannot tell that another member has acknowledged a record.
        let is_done = |offset| self.model.records[&offset].state == State::Acknowledged;
        if settlement.outcome != Outcome::Ack && self.model.has_scheduled() && offsets.clone().any(is_done) {
            settlement.outcome = Outcome::Ack;
        }
        let record = self.model.records[&offsets.start];
        let request = record
            .request
            .filter(|_| settlement.outcome == Outcome::Ack && settlement.count == 1);
        let postponed = self.leader.report(0).unwrap().postponed;
        let sent = self.send(member, |leader, task| match request {
            None => leader.settle(task, &[settlement]).map(|()| None),
            Some(_) => leader.reply(task, settlement.from),
        });
        if is_in_doubt && self.leader.report(0).unwrap().postponed > postponed {
            self.model.reopen(id, offsets.start);
        }
        let own = &mut self.members[member];
        let mut frame = u64::MAX;
        if let (Some(requester), Some(stream)) = (sent, &mut own.stream) {
            let waiting = request.filter(|_| record.state != State::Acknowledged);
            assert_eq!(
                requester,
                waiting.map(|(publisher, _)| publisher),
                "a reply goes astray"
            );
            let delay = settlement
                .delay_ms
                .map(|delay| Duration::from_millis(delay.into()));
            offsets.for_each(|offset| {
                self.model
                    .settle(id, offset, (settlement.outcome, delay), stream.is_claiming)
            });
            stream.settles += 1;
            frame = stream.settles;
        }
        if matches!(
            settlement.outcome,
            Outcome::Ack | Outcome::Nack | Outcome::Postpone
        ) {
            own.unstored.push_back((frame, settlement));
        }
    }

    pub(super) fn fetch_isolated(&mut self, member: usize, more: u16) {
        self.run_all();
        if self
            .send(member, |leader, task| leader.fetch_isolated(task, more))
            .is_some()
        {
            assert_eq!(self.run(member), 1, "a fetch does not get one response at once");
        }
    }

    pub(super) fn leave(&mut self, member: usize) {
        if self
            .send(member, |leader, task| {
                leader.groups(|groups| groups.leave(&task.consumer))
            })
            .is_some()
        {
            let own = &mut self.members[member];
            own.stream.as_mut().unwrap().is_leaving = true;
            own.jobs.clear();
            self.model.leave(own.id);
        }
    }
}

fn requester(number: u64) -> Requester {
    Requester {
        publisher: PublisherId(number),
        group: name(0),
        timeout: REQUEST_TIMEOUT,
    }
}
