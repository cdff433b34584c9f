//! A stream that grows from one shard to two, and then to four. Each broker learns of that late, and at its own time. Each acknowledged
//! record and each id is stored once, and subscriptions and ordered groups get each key in order.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use felix_core::{FenceStep, PublisherId};
use felix_wire::{AckEntry, Growth, Growths, IdHash, Nanos, Offset, ShardId, Term, shard_of_key};

use crate::{
    cluster::Cluster,
    dice::Dice,
    groups::Group,
    ids::ENDLESS,
    inheritance::Inheritance,
    model::Shard,
    producer::{Producer, label_of},
    replica::SimReplica,
    scenarios::{SECOND, pass, started, without_failures},
};

pub(crate) const FINAL_SHARDS: usize = 4;
const KEYS: u64 = 12;
const PUBLISHERS: usize = 3;
/// Maximum number of a publisher's records without an outcome.
const WINDOW: usize = 8;

/// A record, which has its index in [`GrowingStream::sent`] as its number.
struct Sent {
    key: [u8; 1],
    id: Option<u64>,
    publisher: usize,
    /// The records before it that had no outcome when it was sent.
    concurrent: BTreeSet<u64>,
}

pub(crate) struct GrowingStream {
    catalogue: Growths,
    /// What each broker knows of the catalogue.
    views: Vec<Growths>,
    /// The steps from which the remaining growths are due, the next one last.
    planned: Vec<u64>,
    /// Each publisher has a producer for each shard that it knows.
    publishers: Vec<Vec<Producer>>,
    /// Former sets of producers. Brokers may still read their QUIC streams.
    replaced: Vec<Vec<Producer>>,
    sent: Vec<Sent>,
    /// How many records were sent again after `ShardsGrown`.
    rehashed: usize,
    /// `None` if the stream has no ids.
    inheritance: Option<Inheritance>,
}

fn count_of(growths: &Growths) -> u32 {
    growths.0.last().map_or(1, |growth| growth.to)
}

fn new_producers(shards: u32, dice: &mut Dice) -> Vec<Producer> {
    let id = dice.any();
    let new_producer = |shard| {
        let mut producer = Producer::among(shards, ShardId(shard), id);
        producer.id_window = ENDLESS;
        producer
    };
    (0..shards).map(new_producer).collect()
}

impl GrowingStream {
    pub(crate) fn publish(&mut self, now: u64, dice: &mut Dice) {
        let publisher = dice.index(PUBLISHERS);
        let own = &self.publishers[publisher];
        if own.iter().any(Producer::is_fenced)
            || own.iter().flat_map(Producer::open_numbers).count() >= WINDOW
        {
            return;
        }
        let number = self.sent.len();
        // An id comes again while its first record is in flight, or after both growths.
        let distance = 1 + dice.index(number + 1).min(dice.pick(&[3, usize::MAX]));
        let (key, id) = match number.checked_sub(distance).filter(|_| dice.one_in(3)) {
            Some(earlier) => (self.sent[earlier].key, self.sent[earlier].id),
            None => {
                let has_id = self.inheritance.is_some() && !dice.one_in(4);
                ([dice.below(KEYS) as u8], has_id.then_some(number as u64))
            }
        };
        self.sent.push(Sent {
            key,
            id,
            publisher,
            concurrent: self
                .publishers
                .iter()
                .flatten()
                .flat_map(Producer::open_numbers)
                .collect(),
        });
        self.send(number as u64, now);
    }

    fn send(&mut self, number: u64, now: u64) {
        let Sent {
            key, id, publisher, ..
        } = &self.sent[number as usize];
        let producers = &mut self.publishers[*publisher];
        let shard = shard_of_key(key, producers.len() as u32);
        producers[shard.0 as usize].add_keyed(key, *id, number, now);
    }

    fn grow_if_due(&mut self, now: u64) {
        if self.catalogue.is_complete() && self.planned.pop_if(|step| *step <= now).is_some() {
            let from = count_of(&self.catalogue);
            self.catalogue.0.push(Growth {
                from,
                to: 2 * from,
                cuts: vec![None; from as usize],
            });
        }
    }

    /// A publisher takes the new number of shards after a refusal, or when its idle program is restarted.
    fn follow(&mut self, publisher: usize, now: u64, dice: &mut Dice) {
        let count = count_of(&self.catalogue);
        let own = &mut self.publishers[publisher];
        let is_settled = own
            .iter()
            .all(|producer| producer.is_idle() || producer.is_fenced());
        let learns = own.iter().any(Producer::is_fenced) || dice.one_in(20);
        if own.len() == count as usize || !is_settled || !learns {
            return;
        }
        let refused = BTreeSet::from_iter(own.iter().flat_map(Producer::open_numbers));
        self.replaced
            .push(std::mem::replace(own, new_producers(count, dice)));
        self.rehashed += refused.len();
        for number in refused {
            self.send(number, now);
        }
    }

    /// Whether a broker knows that the stream has a shard.
    pub(crate) fn is_known(&self, broker: usize, shard: usize) -> bool {
        shard < count_of(&self.views[broker]) as usize
    }

    /// Does what the broker of a replica that serves does, and lets the publishers reach it.
    pub(crate) fn contact_leader(
        &mut self,
        replica: &Arc<SimReplica>,
        term: Term,
        broker: usize,
        shard: usize,
        dice: &mut Dice,
    ) {
        let view = &self.views[broker];
        if let Some(growth) = view.0.last()
            && growth.cuts.get(shard) == Some(&None)
            && let Some(cut) = try_fence(replica, growth.to)
            && dice.one_in(4)
        {
            self.catalogue.0[view.0.len() - 1].cuts[shard].get_or_insert(cut);
        }
        let id = ShardId(shard as u32);
        let inheritance = self.inheritance.as_mut();
        let has_ids = inheritance.is_none_or(|pages| pages.contact_leader(replica, id, view, dice));
        if has_ids && view.takes_records(id) {
            let all = self.publishers.iter_mut().chain(&mut self.replaced);
            for producer in all.filter_map(|own| own.get_mut(shard)) {
                producer.contact_leader(replica, term, dice);
            }
        }
    }

    /// Passes a response on, or loses it with its connection.
    pub(crate) fn on_ack(
        &mut self,
        publisher: PublisherId,
        entry: AckEntry,
        shard: &mut Shard,
        dice: &mut Dice,
    ) {
        let is_lost = dice.one_in(8);
        for producer in self
            .publishers
            .iter_mut()
            .filter_map(|own| own.get_mut(shard.number))
        {
            if is_lost {
                producer.lose_stream(publisher);
            }
            producer.on_ack(publisher, entry, &mut shard.outcomes);
        }
    }

    /// Tells each group whether its ancestors have confirmed their cuts, and checks that none was ahead of them.
    fn order_groups(&self, groups: &mut [Group], shards: &[Shard]) {
        for number in 1..groups.len().min(count_of(&self.catalogue) as usize) {
            if groups[number].may_pass_ancestors {
                continue;
            }
            let mut are_confirmed = true;
            for parent in self.catalogue.ancestors(ShardId(number as u32)) {
                let at = parent.shard.0 as usize;
                assert!(
                    !groups[number].has_dispatched()
                        || parent
                            .cut
                            .is_some_and(|cut| groups[at].is_done_below(&shards[at], cut)),
                    "an ordered group gets a key out of order"
                );
                are_confirmed &= parent.cut.is_some_and(|cut| groups[at].synced_position >= cut);
            }
            groups[number].may_pass_ancestors = are_confirmed;
        }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.planned.is_empty()
            && self.catalogue.is_complete()
            && self.publishers.iter().flatten().all(Producer::is_idle)
    }

    /// Whether every subscription that waits for the cuts gets the first record before the second.
    fn is_read_before(&self, first: (ShardId, Offset), second: (ShardId, Offset)) -> bool {
        if first.0 == second.0 {
            return first.1 < second.1;
        }
        let mut ancestors = self.catalogue.ancestors(second.0);
        ancestors.any(|parent| parent.shard == first.0 && Some(first.1) < parent.cut)
    }

    /// Returns how many records were sent again after `ShardsGrown`. Each shard's own check finds an acknowledged record that is missing.
    pub(crate) fn check_records(&self, shards: &[Shard]) -> usize {
        let ids = BTreeSet::from_iter(self.publishers.iter().chain(&self.replaced).map(|own| own[0].id));
        let mut stored = BTreeMap::new();
        for shard in shards {
            for (offset, batch) in &shard.read_batches {
                if !batch.is_control() && ids.contains(&batch.header().origin.producer) {
                    let former = stored.insert(label_of(batch).1, (shard.key().shard, *offset));
                    assert_eq!(former, None, "a record is stored twice");
                }
            }
        }
        let mut stored_ids = BTreeSet::new();
        for id in stored.keys().filter_map(|number| self.sent[*number as usize].id) {
            assert!(stored_ids.insert(id), "an id is stored twice");
        }
        for (&number, &place @ (shard, offset)) in &stored {
            if !shards[shard.0 as usize].outcomes.acks.contains_key(&offset) {
                continue;
            }
            let first = &self.sent[number as usize];
            for (&later, &later_place) in stored.range(number + 1..) {
                let second = &self.sent[later as usize];
                let is_ordered = first.publisher == second.publisher || !second.concurrent.contains(&number);
                if first.key == second.key && is_ordered {
                    assert!(
                        self.is_read_before(place, later_place),
                        "a subscription gets a key out of order"
                    );
                }
            }
        }
        self.rehashed
    }

    /// Each duplicate's receipt names the record with its id. Returns how many of those are in an ancestor.
    pub(crate) fn check_receipts(&self, shards: &[Shard]) -> usize {
        let mut inherited = 0;
        let publishers = self.publishers.iter().chain(&self.replaced);
        for (own, producer) in publishers.flat_map(|producers| producers.iter().enumerate()) {
            for (number, shard, offset) in &producer.keyed_duplicates {
                let shard = &shards[shard.0 as usize];
                let id = self.sent[*number as usize]
                    .id
                    .map(|id| IdHash::of(&id.to_le_bytes()));
                let first = shard.read_batches.get(offset);
                assert!(
                    first.map_or(shard.may_have_gaps, |first| first.id() == id),
                    "a receipt names another record"
                );
                inherited += usize::from(shard.number != own);
            }
        }
        inherited
    }
}

pub(crate) fn try_fence(replica: &SimReplica, shards: u32) -> Option<Offset> {
    replica.drive(|driver| {
        match driver.replica().core().prepare_fence(shards, Nanos(1)) {
            FenceStep::Done(cut) => return Some(cut),
            FenceStep::Wait => {}
            FenceStep::Append(batch) => _ = driver.append_control(batch, Nanos(1)),
        }
        None
    })
}

impl Cluster {
    /// Makes the cluster's shards those of one stream, which uses only the first until it grows. Most seeds have an ordered group.
    pub(crate) fn plan_growths(&mut self, seed: u64) {
        let dice = &mut self.dice;
        let first = 100 + dice.below(300);
        self.stream = Some(GrowingStream {
            catalogue: Growths::default(),
            views: vec![Growths::default(); self.brokers.len()],
            planned: vec![first + dice.pick(&[0, 100, 300]), first],
            publishers: (0..PUBLISHERS).map(|_| new_producers(1, dice)).collect(),
            replaced: Vec::new(),
            sent: Vec::new(),
            rehashed: 0,
            inheritance: (!dice.one_in(3)).then(Inheritance::default),
        });
        for producer in self.shards.iter_mut().flat_map(|shard| &mut shard.producers) {
            producer.id_window = ENDLESS;
        }
        let groups = (0..FINAL_SHARDS as u32).filter_map(|shard| match seed % 4 {
            0 => None,
            2 => Some(Group::ordered(Dice::new(dice.any()), shard > 0)),
            _ => Some(Group::with_key_order(Dice::new(dice.any()), ShardId(shard))),
        });
        self.groups = groups.collect();
    }

    pub(crate) fn step_growth(&mut self) {
        let Some(stream) = &mut self.stream else { return };
        stream.grow_if_due(self.now);
        for (view, broker) in stream.views.iter_mut().zip(&self.brokers) {
            if broker.stale_until <= self.now && self.dice.one_in(30) {
                view.clone_from(&stream.catalogue);
            }
        }
        for publisher in 0..PUBLISHERS {
            for (producer, shard) in stream.publishers[publisher].iter_mut().zip(&mut self.shards) {
                producer.tick(self.now, &mut shard.outcomes);
            }
            stream.follow(publisher, self.now, &mut self.dice);
        }
        stream.order_groups(&mut self.groups, &self.shards);
        for group in &mut self.groups {
            group.set_shards(count_of(&stream.catalogue));
        }
        for key in 0..KEYS as u8 {
            let busy = self.groups.iter().filter(|group| group.has_job(key));
            assert!(busy.count() <= 1, "a key has jobs in two shards at once");
        }
    }
}

/// A cluster of one shard whose first producer knows of no growth. Broker 0 leads.
fn with_outdated_producer() -> Cluster {
    let mut cluster = started(without_failures(0, 3, 1));
    cluster.shards[0].producers[0] = Producer::among(1, ShardId(0), 9);
    cluster
}

#[test]
fn a_fence_without_a_majority_refuses_nothing() {
    let mut cluster = with_outdated_producer();
    cluster.isolate(0);
    assert_eq!(try_fence(&cluster.replica(0, 0).unwrap(), 2), None);
    cluster.shards[0].producers[0].add_keyed(b"k", None, 0, cluster.now);
    cluster.run_until("the next leader's ack", |cluster| {
        let producer = &cluster.shards[0].producers[0];
        assert!(
            !producer.is_fenced(),
            "a batch is refused that the next leader may store"
        );
        producer.is_idle()
    });
}

#[test]
fn a_fence_binds_a_leader_that_knows_of_no_growth() {
    let mut cluster = with_outdated_producer();
    cluster.run_until("the cut", |cluster| {
        try_fence(&cluster.replica(0, 0).unwrap(), 2).is_some()
    });
    cluster.kill(0, None, u64::MAX);
    pass(&mut cluster, SECOND);
    cluster.shards[0].producers[0].add_keyed(b"k", None, 0, cluster.now);
    cluster.run_until("the refusal", |cluster| {
        cluster.shards[0].producers[0].is_fenced()
    });
}
