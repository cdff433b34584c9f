//! Subscriptions with key filters against a model, which is the list of all keys. They get exactly the matching records outside of
//! their gaps. While they are parked, only a matching record wakes them, and they cost the shard nothing.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use felix_core::{
    Admission, Attach, CursorId, Delivery, Effect, FilterId, Matches, Publish, PublisherId, Selected,
    Selector, Shard, Source, list_keys,
};
use felix_wire::{
    Batch, BatchBuilder, Codec, GapReason, Incarnation, IncomingBatch, KeyFilter, KeyPattern, Lost, Nanos,
    Offset, PlainBatch, Selection, SlowPolicy, Start,
};
use proptest::{prelude::*, sample::Index};

use crate::support::{origin, shard_with_publishers};

const RING_BYTES: u64 = 8 << 10;
const MAX_CUT_BYTES: usize = 16 << 10;

type Key = Option<Vec<u8>>;

/// The plain forms of the compressed batches, by their base offsets. This stands in for a codec.
type Unpacked = BTreeMap<Offset, PlainBatch>;

/// How a batch reaches the shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    Plain,
    Compressed,
    /// Compressed, and without a list of its keys.
    Opaque,
}

#[derive(Clone, Debug)]
enum Step {
    Publish(Vec<Key>, Form),
    Control,
    Sync(Index),
    /// A subscription without a policy reads the log.
    Subscribe(Vec<KeyPattern>, Option<SlowPolicy>, Index),
    Poll(Index, u64),
    Unsubscribe(Index),
    ReleaseMemory,
}

fn step() -> impl Strategy<Value = Step> {
    let key = || prop::collection::vec(b'a'..b'e', 0..4);
    let pattern = prop_oneof![
        3 => key().prop_map(|key| KeyPattern::Key(key.into())),
        1 => key().prop_map(|key| KeyPattern::Prefix(key.into())),
    ];
    let policy = prop::sample::select(vec![SlowPolicy::Block, SlowPolicy::DropNew, SlowPolicy::DropOld]);
    let subscribe = (
        prop::collection::vec(pattern, 1..4),
        prop::option::weighted(0.7, policy),
        any::<Index>(),
    );
    let keys = prop::collection::vec(prop::option::weighted(0.9, key()), 1..5);
    let form = prop_oneof![6 => Just(Form::Plain), 3 => Just(Form::Compressed), 1 => Just(Form::Opaque)];
    prop_oneof![
        12 => (keys, form).prop_map(|(keys, form)| Step::Publish(keys, form)),
        1 => Just(Step::Control),
        6 => any::<Index>().prop_map(Step::Sync),
        2 => subscribe.prop_map(|(patterns, policy, start)| Step::Subscribe(patterns, policy, start)),
        8 => (any::<Index>(), prop_oneof![1..1000_u64, Just(u64::MAX)]).prop_map(|(at, credit)| Step::Poll(at, credit)),
        1 => any::<Index>().prop_map(Step::Unsubscribe),
        1 => Just(Step::ReleaseMemory),
    ]
}

struct Subscriber {
    patterns: Vec<KeyPattern>,
    id: FilterId,
    cursor: Option<(CursorId, SlowPolicy)>,
    selector: Selector,
    is_parked: bool,
    /// The end of the last item.
    position: Offset,
}

impl Subscriber {
    /// The offsets of a range that match, found without the code under test.
    fn matching(&self, keys: &[Key], from: Offset, to: Offset) -> Vec<u64> {
        let matches = |key: &[u8]| {
            self.patterns.iter().any(|pattern| match pattern {
                KeyPattern::Key(bytes) => key == bytes,
                KeyPattern::Prefix(bytes) => key.starts_with(bytes),
            })
        };
        let offsets = from.0..to.0;
        offsets
            .filter(|offset| keys[*offset as usize].as_deref().is_some_and(matches))
            .collect()
    }

    fn receive(&mut self, item: &Selected, keys: &[Key], unpacked: &Unpacked) {
        let (from, to) = match item {
            Selected::Range(range, matches) => {
                let mut received = matches
                    .as_ref()
                    .map(|all| offsets(all, unpacked))
                    .unwrap_or_default();
                received.retain(|offset| range.contains(&Offset(*offset)));
                assert_eq!(received, self.matching(keys, range.start, range.end));
                assert_eq!(
                    received.len() as u64,
                    matches.as_ref().map_or(0, |all| all.records)
                );
                (range.start, range.end)
            }
            Selected::Gap(gap) => {
                let to = gap.to.unwrap();
                let lost = self.matching(keys, gap.from, to).len() as u64;
                assert!(
                    matches!(gap.lost, Lost::AtMost(limit) if limit >= lost),
                    "{gap:?}"
                );
                let may_drop = self.cursor.is_some_and(|(_, policy)| policy != SlowPolicy::Block);
                assert!(may_drop || gap.reason == GapReason::NotKept, "{gap:?}");
                (gap.from, to)
            }
        };
        assert!(
            from == self.position && from < to,
            "{item:?} at {}",
            self.position
        );
        self.position = to;
    }
}

fn unpack(batch: &Batch, unpacked: &Unpacked) -> PlainBatch {
    batch
        .to_plain()
        .unwrap_or_else(|_| unpacked[&batch.base_offset()].clone())
}

/// The offsets of the selected records, as a client reads them.
fn offsets(matches: &Matches, unpacked: &Unpacked) -> Vec<u64> {
    let batch = unpack(&Batch::check(matches.batch.bytes().clone()).unwrap(), unpacked);
    let offset = |record: felix_wire::Record<'_>| record.offset(batch.base_offset()).0;
    let all: Vec<u64> = batch.records().map(Result::unwrap).map(offset).collect();
    match matches.selection.indices() {
        Some(indices) => indices.map(|index| all[index as usize]).collect(),
        None => all,
    }
}

struct World {
    shard: Shard,
    log: Vec<Batch>,
    unpacked: Unpacked,
    /// The base offsets of the batches that wake every filter.
    opaque: BTreeSet<Offset>,
    /// The key at each offset.
    keys: Vec<Key>,
    sequence: u64,
    subscribers: Vec<Subscriber>,
}

impl World {
    fn new() -> Self {
        Self {
            shard: shard_with_publishers(RING_BYTES),
            log: Vec::new(),
            unpacked: Unpacked::new(),
            opaque: BTreeSet::new(),
            keys: Vec::new(),
            sequence: 0,
            subscribers: Vec::new(),
        }
    }

    fn take(&mut self, step: &Step) {
        let chosen = |at: &Index| (!self.subscribers.is_empty()).then(|| at.index(self.subscribers.len()));
        match step {
            Step::Publish(keys, form) if self.shard.admit() == Admission::Open => self.publish(keys, *form),
            Step::Publish(..) => {}
            Step::Control => {
                let batch = IncomingBatch::control(Nanos(1), b"a", b"").unwrap();
                self.log.push(self.shard.append_control(batch, Nanos(1)));
                self.keys.push(None);
            }
            Step::Sync(at) => {
                let ends = self.log.iter().map(Batch::next_offset);
                let ends: Vec<_> = ends.filter(|end| *end > self.shard.tail()).collect();
                // Half of the syncs take all batches.
                if let Some(end) = ends.get(at.index(2 * ends.len() + 1)).or_else(|| ends.last()) {
                    self.sync(*end);
                }
            }
            Step::Subscribe(patterns, policy, start) => {
                let tail = self.shard.tail().0;
                let start = tail.min(start.index(2 * tail as usize + 1) as u64);
                self.subscribe(patterns, *policy, Offset(start));
            }
            Step::Poll(at, credit) => drop(chosen(at).map(|at| self.poll(at, *credit))),
            Step::Unsubscribe(at) => {
                if let Some(at) = chosen(at) {
                    let gone = self.subscribers.swap_remove(at);
                    self.shard.remove_filter(gone.id, &mut Vec::new());
                }
            }
            Step::ReleaseMemory => self.shard.release_memory(u64::MAX),
        }
        self.check_parked();
    }

    fn publish(&mut self, keys: &[Key], form: Form) {
        let mut builder = BatchBuilder::new(BytesMut::new(), 1 << 20);
        for key in keys {
            let pushed = builder.push(Nanos(1), key.as_deref(), [].into_iter(), &[0; 100]);
            pushed.unwrap();
        }
        let sealed = builder.seal(origin(1, 0, self.sequence)).unwrap();
        let plain = IncomingBatch::check(BytesMut::from(&sealed.batch()[..]), 1 << 20).unwrap();
        let compressed = plain.with_payload(Codec::Zstd, &[b"short"]).unwrap();
        let listed = list_keys(plain.try_records().unwrap().flatten(), compressed.len());
        let batch = match form {
            Form::Plain => plain.clone(),
            Form::Compressed => compressed.with_keys(listed),
            Form::Opaque => compressed,
        };
        let mut effects = Vec::new();
        let published = self.shard.publish(PublisherId(1), batch, Nanos(1), &mut effects);
        let (Publish::Taken, [Effect::Write(batch)]) = (published, &effects[..]) else {
            panic!("{effects:?}");
        };
        self.log.push(batch.clone());
        let plain = plain.stamp(&batch.stamp()).into_plain().unwrap();
        self.unpacked.insert(batch.base_offset(), plain);
        self.opaque
            .extend((form == Form::Opaque).then(|| batch.base_offset()));
        self.keys.extend_from_slice(keys);
        self.sequence += keys.len() as u64;
    }

    /// Returns the filters that were woken, which have to be the parked ones that may have a match.
    fn sync(&mut self, to: Offset) -> Vec<FilterId> {
        let from = self.shard.tail();
        let mut effects = Vec::new();
        self.shard.synced_to(to, &mut effects);
        let mut expected = BTreeSet::new();
        let wakes_all = self.opaque.range(from..to).next().is_some();
        for subscriber in &mut self.subscribers {
            if subscriber.is_parked && (wakes_all || !subscriber.matching(&self.keys, from, to).is_empty()) {
                subscriber.is_parked = false;
                expected.insert(subscriber.id);
            }
        }
        let mut woken = woken(&effects);
        woken.sort_unstable();
        assert_eq!(woken, Vec::from_iter(expected));
        woken
    }

    fn subscribe(&mut self, patterns: &[KeyPattern], policy: Option<SlowPolicy>, start: Offset) {
        let attach = |policy| Attach {
            start: Start::Offset(start),
            incarnation: Incarnation(0),
            policy,
            window: RING_BYTES / 4,
        };
        let cursor = policy.map(|policy| (self.shard.attach(attach(policy)).unwrap().0, policy));
        let filter = KeyFilter::new(patterns.to_vec()).unwrap();
        let id = self.shard.add_filter(filter.clone(), cursor.map(|(id, _)| id));
        self.subscribers.push(Subscriber {
            patterns: patterns.to_vec(),
            id: id.unwrap(),
            cursor,
            selector: Selector::new(filter, start),
            is_parked: false,
            position: start,
        });
    }

    /// Does what the broker's task does for one write, and returns the items.
    fn poll(&mut self, at: usize, credit: u64) -> Vec<Selected> {
        let shard = &mut self.shard;
        let subscriber = &mut self.subscribers[at];
        let mut deliveries = Vec::new();
        let mut items = Vec::new();
        let mut effects = Vec::new();
        let status = shard.filter_status(subscriber.id);
        subscriber.selector.skip_to(status.skip_to);
        if status.is_parked {
            subscriber.selector.report_position(&mut items);
        } else {
            let from = subscriber.selector.next_offset();
            if let Some((cursor, _)) = subscriber.cursor {
                shard.poll(cursor, credit, &mut deliveries, &mut effects);
            } else if shard.read(from, credit, &mut deliveries) == Source::Log {
                let batch = self.log.iter().find(|batch| batch.next_offset() > from);
                deliveries.push(Delivery::from_offset(from, batch.unwrap().clone()));
            }
            let next = deliveries.last().and_then(Delivery::end).unwrap_or(from);
            subscriber.is_parked = shard.park_filter(subscriber.id, next, &mut effects);
            for delivery in deliveries {
                match delivery {
                    Delivery::Batch { from, to, batch } => {
                        let plain = unpack(&batch, &self.unpacked);
                        subscriber
                            .selector
                            .select_batch(from..to, batch, plain, MAX_CUT_BYTES, &mut items);
                    }
                    Delivery::Gap(gap) => subscriber.selector.select_gap(gap, &mut items),
                }
            }
            subscriber.selector.extend_last(&mut items);
        }
        items
            .iter()
            .for_each(|item| subscriber.receive(item, &self.keys, &self.unpacked));
        items
    }

    fn check_parked(&mut self) {
        for subscriber in &self.subscribers {
            assert_eq!(
                self.shard.filter_status(subscriber.id).is_parked,
                subscriber.is_parked
            );
            if let (true, Some((cursor, _))) = (subscriber.is_parked, subscriber.cursor) {
                assert!(!self.shard.has_more(cursor) && self.shard.pending_gap(cursor).is_none());
            }
        }
        if self.subscribers.iter().all(|subscriber| subscriber.is_parked) {
            assert_eq!(self.shard.pinned_bytes(), 0);
            assert!(self.shard.unsynced_bytes() > 0 || self.shard.admit() == Admission::Open);
        }
    }

    fn catch_up(&mut self) {
        for at in 0..self.subscribers.len() {
            while !self.subscribers[at].is_parked {
                self.poll(at, u64::MAX);
            }
            self.poll(at, u64::MAX);
            assert_eq!(self.subscribers[at].position, self.shard.tail());
        }
        self.check_parked();
    }

    /// Publishes and syncs one batch, and returns the filters that it wakes.
    fn store(&mut self, keys: &[&str]) -> Vec<FilterId> {
        assert_eq!(self.shard.admit(), Admission::Open);
        self.publish(&keys_of(keys), Form::Plain);
        self.sync(self.shard.end())
    }
}

fn keys_of(keys: &[&str]) -> Vec<Key> {
    Vec::from_iter(keys.iter().map(|key| Some(key.as_bytes().to_vec())))
}

fn woken(effects: &[Effect]) -> Vec<FilterId> {
    let id = |effect: &Effect| {
        if let Effect::WakeFilter(id) = effect {
            Some(*id)
        } else {
            None
        }
    };
    effects.iter().filter_map(id).collect()
}

fn key(key: &str) -> KeyPattern {
    KeyPattern::Key(Bytes::copy_from_slice(key.as_bytes()))
}

proptest! {
    #[test]
    fn filters_get_the_matching_records_and_wake_only_for_them(steps in prop::collection::vec(step(), 1..200)) {
        let mut world = World::new();
        steps.iter().for_each(|step| world.take(step));
        world.catch_up();
    }
}

#[test]
fn other_keys_wake_nobody_and_cause_no_gap() {
    let mut world = World::new();
    let policies = [SlowPolicy::Block, SlowPolicy::DropNew, SlowPolicy::DropOld].map(Some);
    for (number, policy) in (0..12_000).zip(policies.into_iter().chain([None]).cycle()) {
        let prefix = KeyPattern::Prefix(format!("room.{number}.").into());
        world.subscribe(&[key(&format!("user.{number}")), prefix], policy, Offset::ZERO);
        world.poll(number, 1);
    }
    for _ in 0..30 {
        assert_eq!(world.store(&["user.", "user.12000", "room.7", "room.07."]), []);
    }
    world.check_parked();
    assert_eq!(world.shard.dropped(), felix_core::Dropped::default());

    let woken = world.store(&["room.8.a", "other", "user.8", "user.11"]);
    assert_eq!(woken, [8, 11].map(|at| world.subscribers[at].id));
    for at in [8, 11] {
        let items = world.poll(at, 1);
        assert!(
            matches!(&items[..], [Selected::Range(range, Some(_))] if *range == (Offset(0)..Offset(124)))
        );
    }
}

#[test]
fn a_batch_is_cut_unless_half_of_it_matches() {
    let mut world = World::new();
    world.subscribe(&[key("a")], None, Offset::ZERO);
    for (keys, selection, is_cut) in [
        (["a", "a", "a", "a"], Selection::All, false),
        (["b", "a", "b", "a"], Selection::of([1, 3].into_iter()), false),
        (["b", "b", "a", "b"], Selection::All, true),
    ] {
        world.store(&keys);
        let items = world.poll(0, 1);
        let [Selected::Range(_, Some(matches))] = &items[..] else {
            panic!("{items:?}");
        };
        assert_eq!((&matches.selection, matches.is_cut), (&selection, is_cut));
        let is_shared = matches.batch.bytes().as_ptr() == world.log.last().unwrap().bytes().as_ptr();
        assert_eq!(is_shared, !is_cut);
    }
}

#[test]
fn a_compressed_batch_is_cut_only_if_the_cut_is_small() {
    let mut world = World::new();
    world.subscribe(&[key("a")], None, Offset::ZERO);
    for (matching, is_cut) in [(100, true), (200, false)] {
        let keys = [vec!["a"; matching], vec!["b"; 1000]].concat();
        world.publish(&keys_of(&keys), Form::Compressed);
        world.sync(world.shard.end());
        let items = world.poll(0, 1);
        let [Selected::Range(_, Some(matches))] = &items[..] else {
            panic!("{items:?}");
        };
        assert_eq!((matches.is_cut, matches.batch.is_compressed()), (is_cut, !is_cut));
    }
}

#[test]
fn the_keys_of_a_compressed_batch_count_until_it_is_synced_and_are_left_out_if_they_are_long() {
    let mut world = World::new();
    world.subscribe(&[key("a")], None, Offset::ZERO);
    world.catch_up();
    let beside_ring = |world: &World| world.shard.held_bytes() - world.shard.ring_bytes();
    let idle = beside_ring(&world);
    let long = "b".repeat(400);
    world.publish(&keys_of(&[long.as_str(); 9]), Form::Compressed);
    assert!((400..800).contains(&(beside_ring(&world) - idle)));
    assert_eq!(world.sync(world.shard.end()), []);
    assert_eq!(beside_ring(&world), idle);

    world.opaque.insert(world.shard.end());
    world.publish(&keys_of(&[&long, &long[1..]]), Form::Compressed);
    assert_eq!(beside_ring(&world), idle);
    assert_eq!(world.sync(world.shard.end()).len(), 1);
}

#[test]
fn polls_count_the_plain_bytes_of_compressed_batches() {
    let mut world = World::new();
    for policy in [None, Some(SlowPolicy::Block)] {
        world.subscribe(&[key("a")], policy, Offset::ZERO);
    }
    for _ in 0..4 {
        world.publish(&keys_of(&["a"; 100]), Form::Compressed);
    }
    world.sync(world.shard.end());
    let two_batches = 2 * world.log[0].plain_len() as u64;
    assert_eq!([0, 1].map(|at| world.poll(at, two_batches).len()), [2, 2]);
}

#[test]
fn lost_records_wake_every_filter_for_their_gap() {
    let mut world = World::new();
    world.subscribe(&[key("a")], None, Offset::ZERO);
    world.catch_up();
    let shard = &mut world.shard;
    let id = world.subscribers[0].id;
    let mut effects = Vec::new();
    shard.append_control(IncomingBatch::loss(Nanos(1), b"").unwrap(), Nanos(1));
    shard.synced_to(shard.end(), &mut effects);
    assert_eq!(woken(&effects), [id]);
    assert_eq!(shard.filter_status(id).skip_to, Offset::ZERO);
}

#[test]
fn the_memory_that_is_counted_for_a_filter_is_enough_and_is_freed() {
    let mut shard = shard_with_publishers(RING_BYTES);
    let mut ids = Vec::with_capacity(100);
    let mut counted = 0;
    let added = allocation_counter::measure(|| {
        for filter in 0..100 {
            let filter = KeyFilter::new((0..64).map(|number| key(&format!("{filter}.{number}")))).unwrap();
            counted += felix_core::filter_bytes(&filter);
            let id = shard.add_filter(filter, None).unwrap();
            assert!(shard.park_filter(id, Offset::ZERO, &mut Vec::new()));
            ids.push(id);
        }
    });
    assert!(added.bytes_current as u64 <= counted, "{added:?} for {counted}");
    let removed = allocation_counter::measure(|| {
        ids.iter()
            .for_each(|id| shard.remove_filter(*id, &mut Vec::new()));
    });
    assert!(
        added.bytes_current + removed.bytes_current < 8 << 10,
        "{removed:?}"
    );
}
