//! An ordered group whose members keep the order of each key. One key after another gets stuck, and is mended only once all other
//! keys have finished. Records are redriven meanwhile. [`KeyModel`] checks each job.

use std::time::Duration;

use felix_core::{Delivery, GroupRefusal, MemoryPressure, Redrive};
use felix_wire::{Frame, Offset, ShardId, Term, shard_of_key};

use super::{Group, Leader, Member, SESSION_TIMEOUT, name};
use crate::{
    dice::Dice,
    key_model::{KeyCounts, KeyModel, Link},
};

/// A key is stuck for at least this long.
const STUCK_FOR: Duration = Duration::from_secs(4);

#[derive(Default)]
pub(super) struct KeyOrder {
    model: KeyModel,
    /// The model has the keys of the records below this offset.
    read_to: Offset,
    /// The term of the latest leader.
    term: Term,
    stuck_until: Duration,
    /// The offset at which the unstored redrive is committed.
    redrive_written_to: Option<Offset>,
    /// The stream's number of shards, and this one's number.
    place: (u32, ShardId),
}

impl Group {
    pub(crate) fn with_key_order(dice: Dice, shard: ShardId) -> Self {
        Self {
            keys: Some(KeyOrder {
                place: (1, shard),
                ..KeyOrder::default()
            }),
            ..Self::ordered(dice, shard != ShardId(0))
        }
    }

    pub(crate) const fn set_shards(&mut self, count: u32) {
        if let Some(keys) = &mut self.keys {
            keys.place.0 = count;
        }
    }

    pub(crate) fn has_job(&self, key: u8) -> bool {
        (self.keys.as_ref()).is_some_and(|keys| keys.model.has_job(Some(key)))
    }

    pub(crate) fn key_counts(&self) -> KeyCounts {
        (self.keys.as_ref()).map_or_else(KeyCounts::default, |keys| keys.model.counts)
    }

    /// Whether a job has to run again, after a redrive or after an earlier job of its key.
    pub(super) fn owes_jobs(&self) -> bool {
        (self.keys.as_ref())
            .is_some_and(|keys| keys.model.stuck.is_some() || keys.model.unfinished().next().is_some())
    }

    /// Has to precede all else that a leader does in a step.
    pub(super) fn prepare_keys(&mut self, leader: &Leader<'_>) {
        let Some(keys) = &mut self.keys else { return };
        if leader.term < keys.term {
            return;
        }
        if leader.term > keys.term {
            keys.term = leader.term;
            keys.model.fail_over();
            for member in &mut self.members {
                // A member that is lost with its leader does not send its acks again.
                let is_lost = self.has_faults && member.worker.unstored_acks() > 0 && self.dice.one_in(3);
                member.heard_at = if is_lost { Duration::ZERO } else { leader.now };
            }
        }
        keys.read_keys(leader);
        keys.change_stuck_key(leader.now, self.has_faults, &mut self.dice);
        keys.redrive(leader, self.has_faults, &mut self.dice);
        for number in 0..self.members.len() {
            let member = &mut self.members[number];
            // Two members may work on one key if a session expires. So a member ends before that can happen.
            if leader.now >= member.heard_at + SESSION_TIMEOUT - SESSION_TIMEOUT / 8 {
                self.replace_member(number, leader.now);
            } else if member.is_served_by(leader) {
                member.heard_at = leader.now;
            }
        }
    }

    pub(super) fn replace_member(&mut self, number: usize, now: Duration) {
        self.members[number].abandon_stream(now);
        let dead = std::mem::replace(&mut self.members[number], Member::new(&mut self.dice));
        self.members[number].heard_at = now;
        if let Some(keys) = &mut self.keys {
            dead.worker.die(&mut keys.model);
        }
    }

    /// The member's join is committed.
    pub(super) fn resume_with_keys(
        &mut self,
        number: usize,
        leader: &Leader<'_>,
    ) -> Result<(), GroupRefusal> {
        let model = &mut self.keys.as_mut().unwrap().model;
        let member = &mut self.members[number];
        member.resumes = true;
        let consumer = &member.stream.as_ref().unwrap().consumer;
        leader.groups(|groups| member.worker.resume(Link { groups, consumer }, model))
    }

    pub(super) fn work_with_keys(&mut self, number: usize, leader: &Leader<'_>) -> Result<(), GroupRefusal> {
        let keys = self.keys.as_mut().unwrap();
        let model = &mut keys.model;
        let member = &mut self.members[number];
        for frame in member.poll(leader)? {
            assert!(!matches!(frame, Frame::Gap(_)), "a group has lost records");
            member.worker.receive(&frame, model, leader.now);
        }
        let stream = member.stream.as_ref().unwrap();
        let consumer = &stream.consumer;
        let worker = &mut member.worker;
        // A deposed leader may give away the records of a member that has moved on, as after an expired session.
        if leader.term == keys.term {
            worker.begin_jobs(model, leader.now);
        }
        self.history.has_begun |= worker.has_jobs();
        if !self.has_faults || self.dice.one_in(6) {
            let ending = (self.dice.index(3), self.has_faults && self.dice.one_in(10));
            let done = leader
                .groups(|groups| worker.end_job(ending, Link { groups, consumer }, model, leader.now))?;
            self.history.acked.extend(done);
        }
        leader.groups(|groups| worker.give_credit(Link { groups, consumer }))?;
        // The other member takes over while these acks are not stored.
        if self.has_faults && !worker.has_jobs() && worker.unstored_acks() > 0 && self.dice.one_in(100) {
            leader.groups(|groups| groups.leave(consumer).map(|()| groups.disconnect(consumer)))?;
            self.replace_member(number, leader.now);
        }
        Ok(())
    }
}

impl KeyOrder {
    fn read_keys(&mut self, leader: &Leader<'_>) {
        if self.read_to >= leader.tail() {
            return;
        }
        for delivery in leader.read(self.read_to) {
            let Delivery::Batch { batch, .. } = delivery else {
                panic!("the log has lost records");
            };
            if !batch.is_control() {
                for record in felix_compression::unpack(&batch).unwrap().records() {
                    let record = record.unwrap();
                    let key = record.key.map(|key| key[0]);
                    self.model.publish(record.offset(batch.base_offset()), key);
                }
            }
            self.read_to = batch.next_offset();
        }
    }

    /// If a stuck key held up another one, it would never be mended, and the run would not end.
    fn change_stuck_key(&mut self, now: Duration, has_faults: bool, dice: &mut Dice) {
        if self.model.stuck.is_some() {
            if now >= self.stuck_until && self.model.unfinished().next().is_none() {
                self.model.stuck = None;
            }
        } else if has_faults
            && dice.one_in(10)
            && let Some(last) = self.model.unfinished().last()
        {
            self.model.stuck = Some(self.model.keys[&last]);
            self.stuck_until = now + STUCK_FOR;
        }
    }

    /// Like the command, it hands back no record whose key has moved to an added shard.
    fn redrive(&mut self, leader: &Leader<'_>, has_faults: bool, dice: &mut Dice) {
        if self.model.unstored_redrive.is_some() {
            self.redrive_written_to = self.redrive_written_to.or_else(|| leader.write());
            if self.redrive_written_to.is_some_and(|end| end <= leader.tail()) {
                self.model.store_redrive();
            }
            return;
        }
        if !has_faults || self.model.keys.is_empty() || !dice.one_in(8) {
            return;
        }
        let mut records = self.model.keys.iter();
        let (&offset, key) = records.nth(dice.index(self.model.keys.len())).unwrap();
        let (shards, own) = self.place;
        if key.is_some_and(|key| shard_of_key(&[key], shards) != own) {
            return;
        }
        let redrive = Redrive {
            offsets: &[offset],
            first_in_log: Offset::ZERO,
            postponed_pressure: MemoryPressure::Low,
        };
        let left = leader.groups(|groups| groups.redrive(&name(), redrive));
        if left.is_ok_and(|left| left.busy.is_empty() && left.gone.is_empty()) {
            self.model.redrive(offset);
            self.redrive_written_to = None;
        }
    }
}
