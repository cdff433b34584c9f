//! What the broker does for one connection, between its share session and the groups of the shards.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use bytes::Bytes;
use felix_core::{Choice, Consumer, Demand, MemberProgress, TakenJobs};
use felix_kafka_protocol::{
    TopicId,
    messages::{
        consumer_group_heartbeat::Partition,
        share_acknowledge::{AcknowledgementBatch, CLOSING, OPENING},
    },
    share::{Delivery, Discarded, NextAcquisition, Reason, Session, Settlements},
};
use felix_wire::{MemberId, Offset, Outcome, Settlement, Term};

use super::{PARTITIONS, World, history::JobId, leader::Leader};

pub(super) const ACCEPT: u8 = 1;
pub(super) const RELEASE: u8 = 2;
pub(super) const REJECT: u8 = 3;
pub(super) const RENEW: u8 = 4;
const MAX_WAIT: Duration = Duration::from_millis(500);

pub(super) type Leaders = [Leader; PARTITIONS];

#[derive(Debug)]
pub(super) struct Request {
    pub(super) epoch: i32,
    pub(super) max_records: u64,
    pub(super) acknowledgements: BTreeMap<JobId, u8>,
}

/// The jobs with their delivery counts; `None` if the consumer has to open a new session.
pub(super) type Response = Option<Vec<(JobId, i16)>>;

/// Acknowledgements that wait for their sync.
struct Unsynced {
    partition: usize,
    term: Term,
    end: Offset,
    /// The jobs whose acceptance the response confirms.
    confirms: Vec<JobId>,
}

struct Pending {
    request: Request,
    unsynced: Vec<Unsynced>,
    deadline: Duration,
    /// Whether its demands stand, so that it only has to look again when it is woken.
    is_waiting: bool,
}

pub(super) struct Connection {
    member: MemberId,
    session: Option<Session>,
    members: [Option<(Consumer, Term)>; PARTITIONS],
    pending: Option<Pending>,
    /// Whether the last jobs that it got were isolated.
    was_isolated: bool,
}

impl Connection {
    pub(super) fn new(member: MemberId) -> Self {
        Self {
            member,
            session: None,
            members: Default::default(),
            pending: None,
            was_isolated: false,
        }
    }

    pub(super) const fn is_busy(&self) -> bool {
        self.pending.is_some()
    }

    pub(super) fn end_session(&mut self, leaders: &mut Leaders) {
        self.forget_former_leaders(leaders);
        for (leader, member) in leaders.iter_mut().zip(&mut self.members) {
            if let Some((consumer, _)) = member.take() {
                leader.groups(|groups| groups.disconnect(&consumer));
            }
        }
        self.session = None;
        self.pending = None;
    }

    /// Returns false if the consumer has to open a new session.
    pub(super) fn request(&mut self, request: Request, leaders: &mut Leaders, world: &mut World) -> bool {
        self.forget_former_leaders(leaders);
        if request.epoch == OPENING {
            self.end_session(leaders);
            self.session = Some(Session::default());
        } else if self
            .session
            .as_mut()
            .is_none_or(|session| session.advance(request.epoch).is_err())
        {
            world.count("wrong epoch");
            return false;
        }
        let mut unsynced = Vec::new();
        for (partition, leader) in leaders.iter_mut().enumerate() {
            unsynced.extend(self.acknowledge(partition, &request, leader, world));
        }
        self.pending = Some(Pending {
            request,
            unsynced,
            deadline: world.now + MAX_WAIT,
            is_waiting: false,
        });
        true
    }

    fn acknowledge(
        &mut self,
        partition: usize,
        request: &Request,
        leader: &mut Leader,
        world: &mut World,
    ) -> Option<Unsynced> {
        let (consumer, term) = self.members[partition].as_ref()?;
        let own = request.acknowledgements.range((partition, 0)..(partition + 1, 0));
        let own = Vec::from_iter(own.map(|(id, kind)| (*id, *kind)));
        let runs = own.chunk_by(|(one, _), (next, _)| one.1 + 1 == next.1);
        let batches = Vec::from_iter(runs.map(|run| AcknowledgementBatch {
            first: run[0].0.1.cast_signed(),
            last: run[run.len() - 1].0.1.cast_signed(),
            types: Bytes::from_iter(run.iter().map(|(_, kind)| *kind)),
        }));
        if batches.is_empty() {
            return None;
        }
        let session = self.session.as_mut()?;
        let is_closing = request.epoch == CLOSING;
        let settlements =
            session.acknowledge(key(partition), &batches, 0, is_closing, world.rules, world.now);
        if settlements.refusal.is_some() && !settlements.accepted.is_empty() {
            world.count("late acceptance");
        }
        carry_out(&settlements, partition, consumer, leader, world);
        let confirmed = own
            .iter()
            .filter(|(_, kind)| *kind == ACCEPT && settlements.refusal.is_none());
        Some(Unsynced {
            partition,
            term: *term,
            end: leader.store(),
            confirms: confirmed.map(|(id, _)| *id).collect(),
        })
    }

    /// Ends the locks whose time is up, and goes on with the request. Returns its response once it has one.
    pub(super) fn step(&mut self, leaders: &mut Leaders, world: &mut World) -> Option<Response> {
        self.forget_former_leaders(leaders);
        for ((_, index), offsets) in self.session.as_mut()?.expire(world.now) {
            world.count("expired");
            let (consumer, _) = self.members[index as usize].as_ref().unwrap();
            leaders[index as usize]
                .groups(|groups| groups.lose(consumer, offsets))
                .unwrap();
        }
        let mut pending = self.pending.take()?;
        pending
            .unsynced
            .retain(|unsynced| !unsynced.end_if_possible(&leaders[unsynced.partition], world));
        if !pending.unsynced.is_empty() {
            self.pending = Some(pending);
            return None;
        }
        if pending.request.epoch == CLOSING {
            world.count("closed");
            self.end_session(leaders);
            return Some(None);
        }
        let mut is_woken = !pending.is_waiting;
        for (leader, member) in leaders.iter_mut().zip(&self.members) {
            is_woken |= member
                .as_ref()
                .is_none_or(|(consumer, _)| leader.woken.remove(&consumer.id));
        }
        let mut jobs = Vec::new();
        if is_woken && pending.request.max_records > 0 {
            jobs = self.acquire(pending.request.max_records, leaders, world);
        }
        if jobs.is_empty() && pending.request.max_records > 0 && world.now < pending.deadline {
            pending.is_waiting = world.chance(0.5);
            self.pending = Some(pending);
            return None;
        }
        for (leader, member) in leaders.iter_mut().zip(&self.members) {
            if let Some((consumer, _)) = member {
                leader.groups(|groups| groups.withdraw(consumer)).unwrap();
            }
        }
        Some(Some(jobs))
    }

    fn acquire(&mut self, max_records: u64, leaders: &mut Leaders, world: &mut World) -> Vec<(JobId, i16)> {
        let session = self.session.as_mut().unwrap();
        let held_nothing = (0..PARTITIONS).all(|partition| !session.holds(key(partition)));
        let (choice, records) = match session.next_acquisition(max_records) {
            NextAcquisition::Wait => {
                let mut has_isolated = false;
                for (leader, member) in leaders.iter_mut().zip(&self.members) {
                    if let Some((consumer, _)) = member {
                        has_isolated |= leader.groups(|groups| groups.has_isolated(consumer)).unwrap();
                    }
                }
                session.see_isolated(has_isolated);
                return Vec::new();
            }
            NextAcquisition::Ordinary(records) => (Choice::OrdinaryUnlessIsolated, records),
            NextAcquisition::Isolated(records) => (Choice::Isolated, records),
        };
        let mut has_isolated = false;
        let mut delivered = Vec::new();
        let first = world.below(PARTITIONS);
        for partition in (first..PARTITIONS).chain(0..first) {
            let left = records - delivered.len() as u64;
            if left == 0 || (choice == Choice::Isolated && !delivered.is_empty()) {
                break;
            }
            let leader = &mut leaders[partition];
            let (consumer, _) =
                self.members[partition].get_or_insert_with(|| (leader.host(self.member), leader.term));
            let demand = Demand {
                records: left,
                bytes: u64::MAX,
                choice,
            };
            for jobs in take(leader, consumer, demand, &mut has_isolated, world) {
                let delivery = Delivery {
                    offsets: jobs.offsets,
                    attempt: jobs.attempt,
                    was_lost: jobs.was_lost,
                    is_isolated: choice == Choice::Isolated,
                };
                if let Some(exhausted) = delivery.exhausted(world.rules) {
                    discard(&exhausted, partition, consumer, leader, world);
                    continue;
                }
                session.deliver(key(partition), &delivery, world.rules, world.now);
                for id in ids(partition, &delivery.offsets) {
                    world.history.deliver(id, &delivery, leader.term);
                    delivered.push((id, delivery.count()));
                }
            }
        }
        session.see_isolated(has_isolated);
        assert!(delivered.len() as u64 <= max_records);
        if !delivered.is_empty() {
            let is_isolated = choice == Choice::Isolated;
            let is_apart = held_nothing || !(is_isolated || self.was_isolated);
            assert!(is_apart, "a consumer holds isolated jobs beside others");
            self.was_isolated = is_isolated;
        }
        if let ([(only, _)], true, Choice::Isolated) = (&delivered[..], held_nothing, choice) {
            world.count("isolated");
            world.history.blame(*only);
        }
        delivered
    }

    fn forget_former_leaders(&mut self, leaders: &Leaders) {
        for (partition, member) in self.members.iter_mut().enumerate() {
            if member
                .take_if(|(_, term)| *term != leaders[partition].term)
                .is_some()
            {
                self.session.as_mut().unwrap().forget(key(partition));
            }
        }
    }
}

impl Unsynced {
    /// Returns false while it has to wait.
    fn end_if_possible(&self, leader: &Leader, world: &mut World) -> bool {
        if leader.term != self.term {
            world.count("failover before a sync");
            return true;
        }
        if leader.synced_to() < self.end {
            return false;
        }
        for id in &self.confirms {
            world.count("confirmed");
            world.history.confirm(*id);
        }
        true
    }
}

/// Reads the log as long as the group asks for that.
fn take(
    leader: &mut Leader,
    consumer: &Consumer,
    demand: Demand,
    has_isolated: &mut bool,
    world: &mut World,
) -> Vec<TakenJobs> {
    for _ in 0..1000 {
        let taken = leader
            .groups(|groups| groups.take(consumer, demand, MemberProgress::default()))
            .unwrap();
        assert!(taken.gaps.is_empty(), "the log has all records");
        *has_isolated |= taken.has_isolated;
        let Some(from) = taken.read_from else {
            return taken.jobs;
        };
        assert!(taken.jobs.is_empty(), "a member with jobs reads nothing");
        world.count("read of the log");
        leader.read(consumer, from);
    }
    panic!("a member reads without end");
}

fn carry_out(
    settlements: &Settlements,
    partition: usize,
    consumer: &Consumer,
    leader: &mut Leader,
    world: &mut World,
) {
    for offsets in &settlements.accepted {
        settle(leader, consumer, Outcome::Ack, offsets);
    }
    for offsets in &settlements.failed {
        settle(leader, consumer, Outcome::Nack, offsets);
    }
    for offsets in &settlements.lost {
        leader
            .groups(|groups| groups.lose(consumer, offsets.clone()))
            .unwrap();
    }
    for discarded in &settlements.discarded {
        discard(discarded, partition, consumer, leader, world);
    }
}

fn discard(
    discarded: &Discarded,
    partition: usize,
    consumer: &Consumer,
    leader: &mut Leader,
    world: &mut World,
) {
    if world.draw_fault() {
        world.count("failed dead letter");
        return settle(leader, consumer, Outcome::Nack, &discarded.offsets);
    }
    world.count(match discarded.reason {
        Reason::Rejected => "rejected",
        Reason::Released => "released in the last attempt",
        Reason::Exhausted => "exhausted",
    });
    for id in ids(partition, &discarded.offsets) {
        world.history.discard(id, discarded.reason);
    }
    settle(leader, consumer, Outcome::Ack, &discarded.offsets);
}

fn settle(leader: &mut Leader, consumer: &Consumer, outcome: Outcome, offsets: &Range<Offset>) {
    let settlement = Settlement {
        outcome,
        from: offsets.start,
        count: offsets.start.distance_to(offsets.end).try_into().unwrap(),
        delay_ms: None,
    };
    leader
        .groups(|groups| groups.settle(consumer, &[settlement]))
        .unwrap();
}

fn ids(partition: usize, offsets: &Range<Offset>) -> impl Iterator<Item = JobId> + use<> {
    (offsets.start.0..offsets.end.0).map(move |offset| (partition, offset))
}

fn key(partition: usize) -> Partition {
    (TopicId(1), partition.try_into().unwrap())
}
