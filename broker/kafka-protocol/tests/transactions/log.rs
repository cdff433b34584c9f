//! A log with its leaders. A leader that was replaced may go on appending, but syncs nothing any more.

use felix_core::{Effect, Limits, Shard, ShardConfig};
use felix_wire::{Batch, Incarnation, IncomingBatch, Nanos, Offset, Reached, ShardId, Term};

use super::{BROKERS, network::Network};

pub(super) const INCARNATION: Incarnation = Incarnation(1);
/// No rule of a shard's transactions depends on the time.
pub(super) const NOW: Nanos = Nanos(1);

/// A shard on one broker, with what else that has in memory for it.
pub(super) struct Leader<T> {
    pub(super) shard: Shard,
    pub(super) unsynced: Vec<Batch>,
    pub(super) effects: Vec<Effect>,
    pub(super) state: T,
}

impl<T> Leader<T> {
    pub(super) fn append_control(&mut self, batch: IncomingBatch) {
        self.unsynced.push(self.shard.append_control(batch, NOW));
    }
}

pub(super) struct Log<T> {
    pub(super) number: usize,
    pub(super) synced: Vec<Batch>,
    pub(super) leaders: [Option<Leader<T>>; BROKERS],
    term: Term,
    /// A summary, and the number of batches that it covers.
    summary: (Vec<u8>, usize),
    load: fn(&Shard, &mut Network) -> T,
}

impl<T> Log<T> {
    pub(super) fn new(number: usize, load: fn(&Shard, &mut Network) -> T, network: &mut Network) -> Self {
        let mut log = Self {
            number,
            synced: Vec::new(),
            leaders: Default::default(),
            term: Term(0),
            summary: Default::default(),
            load,
        };
        log.elect(network);
        log
    }

    /// May sync some batches, and may replace the leader, even before it has learnt of that sync.
    pub(super) fn step(&mut self, network: &mut Network) {
        let broker = network.leaders[self.number];
        let leader = self.leaders[broker].as_mut().unwrap();
        let count = network.below(leader.unsynced.len() + 1);
        self.synced.extend(leader.unsynced.drain(..count));
        if network.draw_failover() {
            if network.chance(0.3) {
                self.leaders[broker] = None;
            }
            self.elect(network);
        } else if count > 0 {
            leader.shard.synced_to(end_of(&self.synced), &mut leader.effects);
            if leader.unsynced.is_empty() && network.chance(0.1) {
                self.summary = (leader.shard.summary(), self.synced.len());
            }
        }
    }

    pub(super) fn empty_shard(&self) -> Shard {
        Shard::new(ShardConfig {
            incarnation: INCARNATION,
            shard: ShardId(0),
            term: self.term,
            reached: Reached::Quorum,
            ring_bytes: 1 << 20,
            limits: Limits::default(),
        })
    }

    pub(super) fn recover(&self) -> Shard {
        let mut shard = self.empty_shard();
        let (summary, covered) = &self.summary;
        shard.load_summary(summary);
        for batch in &self.synced[*covered..] {
            shard.replay_batch(batch);
        }
        shard.resume(end_of(&self.synced), Term(self.term.0 - 1), NOW);
        shard
    }

    fn elect(&mut self, network: &mut Network) {
        self.term.0 += 1;
        let broker = network.below(BROKERS);
        network.leaders[self.number] = broker;
        network.trace(format_args!("broker {broker} leads log {}", self.number));
        let shard = self.recover();
        self.leaders[broker] = Some(Leader {
            state: (self.load)(&shard, network),
            shard,
            unsynced: Vec::new(),
            effects: Vec::new(),
        });
    }
}

fn end_of(batches: &[Batch]) -> Offset {
    batches.last().map_or(Offset::ZERO, Batch::next_offset)
}
