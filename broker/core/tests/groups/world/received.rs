//! Runs the members' tasks, and checks each frame that they write.

use felix_wire::{Frame, Gap, Jobs, MemberId, Outcome};

use super::{MEMBERS, Member, Stream, World};
use crate::groups::leader::{jobs_in, offsets};
use crate::groups::model::State;

impl World {
    /// Lets the member's task poll until it has to wait. Returns the number of responses to `fetch isolated`.
    pub(crate) fn run(&mut self, member: usize) -> usize {
        let mut responses = 0;
        for _ in 0..1000 {
            let Member { id, stream, .. } = &mut self.members[member];
            let Some(stream) = stream.as_mut().filter(|stream| self.leader.is_due(&stream.task)) else {
                return responses;
            };
            let had_bytes = stream.task.progress.sent_bytes < stream.credit.bytes;
            let polled = self.leader.poll(&mut stream.task);
            assert_eq!(
                polled.is_ok(),
                stream.is_leaving || self.model.sessions.contains_key(id),
                "a session ends at the wrong time"
            );
            let has_left = stream.task.has_left;
            let has_ended = polled.is_err();
            for frame in polled.unwrap_or_default() {
                if let Frame::Jobs(jobs) = frame {
                    assert!(jobs.isolated || had_bytes, "jobs exceed the credit in bytes");
                    responses += usize::from(jobs.isolated);
                    self.on_jobs(member, jobs);
                } else if let Frame::Gap(gap) = frame {
                    self.on_gap(member, gap);
                } else if let Frame::GroupStatus(status) = frame {
                    self.on_stored(member, status.stored);
                }
            }
            assert!(
                !has_left || self.members[member].unstored.is_empty(),
                "a member has left before its acks are stored"
            );
            if has_left || has_ended {
                self.disconnect(member);
            }
        }
        panic!("a task polls without end");
    }

    /// Runs all tasks until all have to wait. Then no record may be waiting for a member that has credit.
    pub(crate) fn run_all(&mut self) {
        while let Some(member) = (0..MEMBERS).find(|member| {
            let stream = self.members[*member].stream.as_ref();
            stream.is_some_and(|stream| self.leader.is_due(&stream.task))
        }) {
            self.run(member);
        }
        self.take_shed();
        let has_losses = self.model.unacknowledged().any(|(_, record)| record.losses > 0);
        let has_credit = self
            .members
            .iter()
            .filter(|member| !(has_losses && self.model.is_overdue(member.id)))
            .flat_map(|member| &member.stream)
            .any(|stream| {
                let Stream { credit, task, .. } = stream;
                !stream.is_leaving
                    && stream.received < credit.records
                    && task.progress.sent_bytes < credit.bytes
            });
        let tail = self.leader.shard.tail().0;
        let mut available = self.model.available().into_iter();
        let stalled =
            available.find(|(offset, record)| has_credit && *offset < tail && !record.is_isolated());
        // The next member of an ordered group waits until the acks of the former one are stored.
        let shard = &self.leader.shard;
        let is_unstored =
            shard.tail() < shard.end() || shard.due_control_batch(self.leader.wall_time()).is_some();
        if stalled.is_some() && self.model.is_ordered && is_unstored {
            self.store();
            return self.run_all();
        }
        assert!(
            stalled.is_none(),
            "a record waits although a member has credit: {stalled:?}"
        );
    }

    /// Tells the model which requests were shed.
    pub(crate) fn take_shed(&mut self) {
        for offset in self.leader.take_shed() {
            self.model.shed(offset);
        }
    }

    fn on_jobs(&mut self, member: usize, jobs: Jobs) {
        let is_isolated = jobs.isolated;
        for entry in &jobs.batches {
            let first = offsets(&entry.batch)[0];
            let left = self.model.records[&first]
                .request
                .map(|(_, expires_at)| expires_at - self.leader.now);
            assert_eq!(
                u128::from(entry.expires_in_ms),
                left.unwrap_or_default().as_millis()
            );
        }
        let jobs = jobs_in(&[Frame::Jobs(jobs)]);
        if is_isolated && jobs.is_empty() && !self.model.is_ordered {
            let mut available = self.model.available().into_iter();
            let withheld = available.find(|(offset, record)| {
                record.is_isolated() && !self.gaps.may_be_lost(*offset, self.leader.first)
            });
            assert!(
                withheld.is_none(),
                "an isolated record cannot be fetched: {withheld:?}"
            );
        }
        assert!(
            jobs.iter()
                .all(|(offset, _)| *offset < self.leader.shard.tail().0),
            "a job is not synced"
        );
        let own = &mut self.members[member];
        self.model.dispatch(own.id, &jobs, is_isolated);
        own.jobs.extend(jobs.iter().map(|(offset, _)| offset));
        let stream = own.stream.as_mut().unwrap();
        if !is_isolated {
            stream.received += jobs.len() as u64;
            assert!(stream.received <= stream.credit.records, "jobs exceed the credit");
        }
    }

    fn on_gap(&mut self, member: usize, gap: Gap) {
        self.gaps.write(gap, &mut self.model, self.leader.first);
        self.gaps.receive(gap);
        self.members[member].stream.as_mut().unwrap().gaps += 1;
    }

    /// The acks in the member's first `frames` settle frames have to be in the last control batch that is synced.
    fn on_stored(&mut self, member: usize, frames: u64) {
        let synced = self.written.range(..=self.leader.shard.tail()).next_back();
        let durable = synced.map_or(&self.model, |(_, model)| model);
        while let Some((_, settlement)) = self.members[member]
            .unstored
            .pop_front_if(|(frame, _)| *frame <= frames)
        {
            for offset in
                (settlement.from.0..settlement.range().end.0).filter(|_| settlement.outcome == Outcome::Ack)
            {
                let record = durable.records.get(&offset);
                assert!(
                    record.is_some_and(|record| record.state == State::Acknowledged || record.is_redriven),
                    "an ack is reported as stored, and a crash would undo it"
                );
            }
        }
    }

    /// What the admin API and the metrics show agrees with the model.
    pub(crate) fn check_report(&self) {
        let report = self.leader.report(0).expect("the group is gone");
        let tail = self.leader.shard.tail().0;
        let open = Vec::from_iter(
            self.model
                .unacknowledged()
                .map(|(offset, _)| offset)
                .filter(|offset| *offset < tail),
        );
        assert!(
            report.position.0 <= open.first().copied().unwrap_or(tail),
            "a record is skipped: {report:?}, {:?}",
            self.model.unacknowledged().next()
        );
        assert!(
            report.lag + report.postponed >= open.len() as u64,
            "the lag is too low: {report:?}"
        );
        // A scheduled record counts only once a member has had credit for it.
        if !self.model.has_scheduled() {
            assert_eq!(report.postponed, self.model.postponed());
        }
        let is_connected = |id: MemberId| {
            self.members
                .iter()
                .any(|member| member.id == id && member.stream.is_some())
        };
        let present = self
            .model
            .sessions
            .iter()
            .filter(|(id, session)| !session.is_awaited || is_connected(**id));
        assert_eq!(report.members, Vec::from_iter(present.map(|(id, _)| *id)));
    }
}
