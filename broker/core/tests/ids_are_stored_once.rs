//! Producers race with the same ids while their shard syncs, loses answers, crashes and gets new leaders. Within the window no id is
//! stored twice, each producer keeps its order, and each ack names a synced record with its id.

use std::collections::VecDeque;

use bytes::BytesMut;
use felix_core::{
    ClientAccess, Effect, ID_BYTES, Publish, PublisherId, ReplicatedState, Shard, ShardConfig, StateUpdate,
    UnreadBatch, sync_at_once,
};
use felix_wire::{
    AckEntry, Batch, BatchBuilder, ErrorCode, Header, ID_HEADER, IdHash, IdWindow, IncomingBatch, Nanos,
    Offset, Origin, Reached, Term,
};
use proptest::prelude::*;

use crate::support::{batch, config, origin, shard_with_publishers};

const WINDOW: usize = 16;
const PRODUCERS: usize = 3;

pub(crate) fn with_id(origin: Origin, id: u8) -> IncomingBatch {
    let mut builder = BatchBuilder::new(BytesMut::new(), 1 << 16);
    let header = Header {
        name: ID_HEADER,
        value: &[id],
    };
    builder.push(Nanos(1), None, [header].into_iter(), b"").unwrap();
    builder.announce_id();
    IncomingBatch::check(builder.seal(origin).unwrap().batch()[..].into(), 1 << 16).unwrap()
}

#[derive(Clone, Debug)]
enum Step {
    Send(usize, Option<u8>),
    /// The answers on the former QUIC stream are lost.
    Reconnect(usize),
    Sync(usize),
    Summarize,
    /// So many of the unsynced batches survive.
    Crash(usize),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        20 => (0..PRODUCERS, prop::option::weighted(0.8, 0..30_u8)).prop_map(|(producer, id)| Step::Send(producer, id)),
        1 => (0..PRODUCERS).prop_map(Step::Reconnect),
        6 => (1..8_usize).prop_map(Step::Sync),
        2 => Just(Step::Summarize),
        2 => (0..5_usize).prop_map(Step::Crash),
    ]
}

#[derive(Default)]
struct Producer {
    publisher: u64,
    /// The sequence of its first unanswered batch.
    first: u64,
    /// The ids of its unanswered batches.
    unanswered: VecDeque<Option<u8>>,
    /// How many of them the shard has taken on this QUIC stream.
    taken: usize,
    after_duplicate: u64,
}

struct World {
    shard: Shard,
    is_quorum: bool,
    /// Each batch has one record, so its index is its offset.
    log: Vec<Batch>,
    /// The state file, and the number of batches that it covers.
    summary: (Vec<u8>, usize),
    producers: [Producer; PRODUCERS],
    publishers: u64,
    effects: Vec<Effect>,
}

impl World {
    fn new(is_quorum: bool) -> Self {
        let mut world = Self {
            shard: Shard::new(config(0)),
            is_quorum,
            log: Vec::new(),
            summary: (Vec::new(), 0),
            producers: Default::default(),
            publishers: 0,
            effects: Vec::new(),
        };
        world.recover();
        // A durable shard knows a producer after a crash only if that has stored something.
        (0..PRODUCERS).for_each(|producer| world.take(Step::Send(producer, None)));
        world.take(Step::Sync(PRODUCERS));
        world
    }

    fn synced(&self) -> usize {
        self.shard.tail().0 as usize
    }

    /// Like a follower, it does not know the window.
    fn replicated(&self, to: usize) -> ReplicatedState {
        let mut state = ReplicatedState::from_summary(&self.summary.0, config(0).limits);
        let batches = self.log[self.summary.1..to].iter();
        batches.for_each(|batch| state.apply(&StateUpdate::of(batch)));
        state
    }

    fn recover(&mut self) {
        let end = Offset(self.log.len() as u64);
        let reached = Reached::Synced;
        let config = ShardConfig {
            reached,
            ..config(1 << 20)
        };
        if self.is_quorum {
            self.shard = self
                .replicated(self.log.len())
                .leader_shard(config, end, Nanos(1));
        } else {
            self.shard = Shard::new(config);
            self.shard.load_summary(&self.summary.0);
            self.log[self.summary.1..]
                .iter()
                .for_each(|batch| self.shard.replay_batch(batch));
            self.shard.resume(end, Term(0), Nanos(1));
        }
        self.shard.set_id_window(IdWindow::at_least(WINDOW as u32));
        (0..PRODUCERS).for_each(|producer| self.connect(producer));
    }

    fn connect(&mut self, number: usize) {
        let producer = &mut self.producers[number];
        self.publishers += 1;
        producer.publisher = self.publishers;
        producer.taken = 0;
        let origin = origin(number as u128, 0, producer.after_duplicate);
        self.shard
            .open_publisher(origin.producer, origin.epoch, producer.first > 0);
        self.shard.skip_answered(origin);
    }

    fn take(&mut self, step: Step) {
        match step {
            Step::Send(producer, id) => {
                // So few that the id of an unanswered duplicate is often still known.
                if self.producers[producer].unanswered.len() < 6 {
                    self.producers[producer].unanswered.push_back(id);
                }
            }
            Step::Reconnect(producer) => self.connect(producer),
            Step::Sync(batches) => {
                let to = self.log.len().min(self.synced() + batches);
                self.shard.synced_to(Offset(to as u64), &mut self.effects);
            }
            Step::Summarize if self.is_quorum => {
                let mut summary = Vec::new();
                self.replicated(self.synced()).summarize(&mut summary);
                self.summary = (summary, self.synced());
            }
            Step::Summarize => self.summary = (self.shard.summary(), self.synced()),
            Step::Crash(kept) => {
                self.log.truncate(self.synced() + kept);
                self.recover();
            }
        }
        self.carry_out_effects();
        (0..PRODUCERS).for_each(|producer| self.offer(producer));
    }

    fn offer(&mut self, number: usize) {
        while let Some(id) = self.producers[number]
            .unanswered
            .get(self.producers[number].taken)
        {
            let producer = &self.producers[number];
            let origin = origin(number as u128, 0, producer.first + producer.taken as u64);
            let batch = id.map_or_else(|| batch(origin, 1, 0), |id| with_id(origin, id));
            let publisher = PublisherId(producer.publisher);
            if let Publish::Wait(_) = self.shard.publish(publisher, batch, Nanos(1), &mut self.effects) {
                return;
            }
            self.producers[number].taken += 1;
            self.carry_out_effects();
        }
    }

    fn carry_out_effects(&mut self) {
        for effect in std::mem::take(&mut self.effects) {
            if let Effect::Write(batch) = effect {
                self.check_and_append(batch);
            } else if let Effect::Ack { publisher, entry } = effect
                && let Some(number) = self.producers.iter().position(|own| own.publisher == publisher.0)
            {
                self.check_answer(number, entry);
            }
        }
    }

    fn check_and_append(&mut self, batch: Batch) {
        let mut window = self.log.iter().rev().filter_map(Batch::id).take(WINDOW);
        assert!(!window.any(|id| Some(id) == batch.id()), "an id is stored twice");
        let origin = batch.header().origin;
        let mut earlier = self.log.iter().map(|batch| batch.header().origin);
        let is_in_order =
            earlier.all(|other| other.producer != origin.producer || other.sequence < origin.sequence);
        assert!(is_in_order, "a batch is stored twice or out of order");
        self.log.push(batch);
    }

    fn check_answer(&mut self, number: usize, entry: AckEntry) {
        let synced = self.synced();
        let producer = &mut self.producers[number];
        let id = producer
            .unanswered
            .pop_front()
            .unwrap()
            .map(|id| IdHash::of(&[id]));
        let origin = origin(number as u128, 0, producer.first);
        producer.first += 1;
        producer.taken -= 1;
        let ack = match entry {
            Ok(ack) => ack,
            Err(refusal) => {
                assert_eq!(refusal.code, ErrorCode::DuplicateForgotten);
                let log = &self.log[..synced];
                assert!(
                    id.is_some() && log.iter().any(|batch| batch.id() == id),
                    "it was never stored"
                );
                producer.after_duplicate = producer.first;
                return;
            }
        };
        let stored = &self.log[..synced][ack.base_offset.0 as usize];
        assert_eq!(stored.id(), id);
        assert_eq!(ack.duplicate, stored.header().origin != origin);
        if ack.duplicate {
            assert!(id.is_some());
            producer.after_duplicate = producer.first;
        }
    }
}

proptest! {
    #[test]
    fn racing_producers_store_each_id_once(is_quorum: bool, steps in prop::collection::vec(step(), 1..250)) {
        let mut world = World::new(is_quorum);
        steps.into_iter().for_each(|step| world.take(step));
        (0..20).for_each(|_| world.take(Step::Sync(100)));
        prop_assert!(world.producers.iter().all(|producer| producer.unanswered.is_empty()));
    }
}

/// Publishes to a memory shard, and returns the offset and whether it is a duplicate.
fn publish(shard: &mut Shard, batch: IncomingBatch) -> Result<(u64, bool), ErrorCode> {
    let mut effects = Vec::new();
    let _ = shard.publish(PublisherId(0), batch, Nanos(shard.end().0 + 100), &mut effects);
    sync_at_once(shard, &mut effects);
    let Some(Effect::Ack { entry, .. }) = effects.first() else {
        panic!("no answer in {effects:?}")
    };
    entry
        .map(|ack| (ack.base_offset.0, ack.duplicate))
        .map_err(|refusal| refusal.code)
}

#[test]
fn the_window_decides_what_is_remembered_and_counted() {
    let mut shard = shard_with_publishers(1 << 20);
    for sequence in [0, 1] {
        assert_eq!(
            publish(&mut shard, with_id(origin(1, 0, sequence), 0)),
            Err(ErrorCode::IdsNotAllowed)
        );
    }
    shard.set_id_window(IdWindow(1));
    for id in 0..17 {
        assert_eq!(
            publish(&mut shard, with_id(origin(1, 0, id.into()), id)),
            Ok((id.into(), false))
        );
    }
    assert_eq!(publish(&mut shard, with_id(origin(2, 0, 0), 1)), Ok((1, true)));
    assert_eq!(shard.oldest_id(), Some(Nanos(101)));
    assert_eq!(shard.held_bytes() - shard.ring_bytes(), 16 * ID_BYTES);
    // A full window needs no more memory, and neither does a duplicate.
    ClientAccess::new(&mut shard, &mut Vec::new()).let_ids_grow(false);
    assert_eq!(publish(&mut shard, with_id(origin(2, 0, 1), 0)), Ok((17, false)));
    shard.set_id_window(IdWindow(2));
    assert_eq!(
        publish(&mut shard, with_id(origin(2, 0, 2), 99)),
        Err(ErrorCode::TooManyIds)
    );
    assert_eq!(publish(&mut shard, with_id(origin(2, 0, 2), 16)), Ok((16, true)));
    shard.set_id_window(IdWindow(0));
    assert_eq!(publish(&mut shard, batch(origin(2, 0, 3), 1, 0)), Ok((18, false)));
    assert_eq!((shard.id_bytes(), shard.oldest_id()), (0, None));
}

#[test]
fn a_duplicate_that_comes_again_under_overload_may_be_retried() {
    let mut shard = shard_with_publishers(1 << 20);
    let mut effects = Vec::new();
    shard.set_id_window(IdWindow(1));
    assert_eq!(publish(&mut shard, with_id(origin(1, 0, 0), 7)), Ok((0, false)));
    let duplicate = || with_id(origin(2, 0, 0), 7);
    assert_eq!(publish(&mut shard, duplicate()), Ok((0, true)));
    let publisher = PublisherId(0);
    let refusal = ErrorCode::Overloaded.into();
    shard.refuse_unread(
        publisher,
        UnreadBatch::of(duplicate().header()),
        refusal,
        &mut effects,
    );
    assert_eq!(
        effects,
        [Effect::Ack {
            publisher,
            entry: Err(refusal)
        }]
    );
    assert_eq!(publish(&mut shard, duplicate()), Ok((0, true)));
}
