//! The model of a shard: all that clients were promised about it, and where a catalogue that never fails places its replicas.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use felix_log::{Retention, ShardKey};
use felix_replication::{Cause, Placement, ReplicaId};
use felix_wire::{Batch, Incarnation, Offset, ShardId, Term};

use crate::{
    key_model::KeyCounts,
    producer::{Outcomes, Producer, label_of},
};

/// Counts of what has happened in the runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) acks: usize,
    pub(crate) compressed_batches: usize,
    pub(crate) duplicates: usize,
    pub(crate) not_stored: usize,
    pub(crate) unknown: usize,
    pub(crate) leaders: usize,
    pub(crate) restarts: usize,
    pub(crate) transfers: usize,
    pub(crate) truncations: usize,
    pub(crate) snapshots: usize,
    pub(crate) reads: usize,
    pub(crate) refused_messages: usize,
    pub(crate) moves: usize,
    pub(crate) wiped_disks: usize,
    pub(crate) lost_replicas: usize,
    pub(crate) repaired_batches: u64,
    pub(crate) stored_group_acks: usize,
    pub(crate) direct_writes: usize,
    pub(crate) punched_holes: usize,
    pub(crate) settled_bytes: usize,
    pub(crate) files_with_footer: usize,
    pub(crate) held_runs: usize,
    pub(crate) damaged_shared_files: usize,
    pub(crate) rounds: usize,
    pub(crate) checked_tables: usize,
    pub(crate) expiry_gaps: usize,
    pub(crate) rehashed_records: usize,
    pub(crate) inherited_duplicates: usize,
    pub(crate) met_conditions: usize,
    pub(crate) conflicts: usize,
    pub(crate) keys: KeyCounts,
}

pub(crate) struct Shard {
    pub(crate) number: usize,
    pub(crate) retention: Retention,
    pub(crate) may_have_gaps: bool,
    pub(crate) may_diverge: bool,
    pub(crate) is_compacted: bool,
    pub(crate) wanted: BTreeSet<ReplicaId>,
    /// The brokers of the wanted replicas, and of those that are leaving.
    pub(crate) placed: BTreeMap<ReplicaId, usize>,
    /// If so, no leader transfers the shard back to the preferred replica.
    pub(crate) leader_stays: bool,
    pub(crate) forced: Option<ReplicaId>,
    /// The replica that may have lost something, until it has read all again or another one votes in its place.
    pub(crate) damaged_replica: Option<ReplicaId>,
    /// The broker whose files were damaged last.
    pub(crate) damaged_broker: Option<usize>,
    /// The replicas whose logs have been opened with a hard state that reports no damage.
    pub(crate) opened: BTreeSet<ReplicaId>,
    ids: u64,
    pub(crate) producers: [Producer; 2],
    /// Every batch that was read.
    pub(crate) read_batches: BTreeMap<Offset, Batch>,
    pub(crate) outcomes: Outcomes,
    /// The term of a leader, and the committed offset of the named subscription that it had stored.
    pub(crate) committed_offset: (Term, Option<Offset>),
    pub(crate) leaders: BTreeMap<Term, ReplicaId>,
    pub(crate) causes: Vec<Cause>,
    /// The replicas that were found to have committed other batches than their leader.
    pub(crate) diverged: Vec<ReplicaId>,
    votes: BTreeMap<(ReplicaId, Term), ReplicaId>,
}

impl Shard {
    pub(crate) fn new(number: usize, brokers: usize) -> Self {
        let placed: BTreeMap<_, _> = (0..3)
            .map(|replica| (ReplicaId(replica as u64 + 1), (number + replica) % brokers))
            .collect();
        Self {
            number,
            retention: Retention {
                age: Duration::MAX,
                bytes: None,
                keeps_unfinished: false,
            },
            may_have_gaps: false,
            may_diverge: false,
            is_compacted: false,
            wanted: placed.keys().copied().collect(),
            placed,
            leader_stays: false,
            forced: None,
            damaged_replica: None,
            damaged_broker: None,
            opened: BTreeSet::new(),
            ids: 3,
            producers: [1, 2].map(Producer::new),
            read_batches: BTreeMap::new(),
            outcomes: Outcomes::default(),
            committed_offset: (Term(0), None),
            leaders: BTreeMap::new(),
            causes: Vec::new(),
            diverged: Vec::new(),
            votes: BTreeMap::new(),
        }
    }

    pub(crate) const fn key(&self) -> ShardKey {
        ShardKey {
            incarnation: Incarnation(1),
            shard: ShardId(self.number as u32),
        }
    }

    pub(crate) const fn use_short_retention(&mut self) {
        self.retention.bytes = Some(2000);
        self.may_have_gaps = true;
    }

    pub(crate) fn replica_on(&self, broker: usize) -> Option<ReplicaId> {
        self.placed
            .iter()
            .find(|(_, on)| **on == broker)
            .map(|(id, _)| *id)
    }

    pub(crate) fn placement(&self, broker: usize) -> Option<Placement> {
        Some(Placement {
            id: self.replica_on(broker)?,
            brokers: self
                .placed
                .iter()
                .map(|(id, broker)| (*id, *broker as u64))
                .collect(),
            wanted: self.wanted.clone(),
            preferred: *self.wanted.first()?,
            leader_stays: self.leader_stays,
            highest: ReplicaId(self.ids),
            forced: self.forced,
        })
    }

    pub(crate) fn is_steady(&self) -> bool {
        self.damaged_replica.is_none() && self.placed.len() == self.wanted.len()
    }

    pub(crate) fn add_replica(&mut self, broker: usize) {
        self.ids += 1;
        self.wanted.insert(ReplicaId(self.ids));
        self.placed.insert(ReplicaId(self.ids), broker);
    }

    /// Makes a leaving replica wanted again, in place of the newest one.
    pub(crate) fn turn_move_back(&mut self) {
        if let Some(leaving) = self.placed.keys().find(|id| !self.wanted.contains(id)) {
            // Ids are versions of the catalogue, so each change takes one.
            self.ids += 1;
            self.wanted.pop_last();
            self.wanted.insert(*leaving);
        }
    }

    /// An invalidated hard state names no replica. So the damage also costs each id that the broker gets before it has recovered.
    pub(crate) fn report_loss(&mut self, lost: ReplicaId, is_invalidated: bool) {
        if is_invalidated && self.damaged_broker == Some(self.placed[&lost]) && !self.opened.contains(&lost) {
            self.damaged_replica = Some(lost);
        }
        self.replace(lost);
    }

    pub(crate) fn replace(&mut self, lost: ReplicaId) {
        assert_eq!(
            self.damaged_replica,
            Some(lost),
            "a replica whose disk kept all that was synced has lost something"
        );
        if let Some(broker) = self.placed.remove(&lost)
            && self.wanted.remove(&lost)
        {
            self.add_replica(broker);
        }
    }

    pub(crate) fn voted(&mut self, voter: ReplicaId, (term, chosen): (Term, ReplicaId)) {
        assert_eq!(
            *self.votes.entry((voter, term)).or_insert(chosen),
            chosen,
            "a replica votes twice in a term"
        );
    }

    pub(crate) fn leader_term(&mut self, id: ReplicaId, term: Term) {
        assert_eq!(
            *self.leaders.entry(term).or_insert(id),
            id,
            "a term has two leaders"
        );
    }

    pub(crate) fn record_read(&mut self, batch: &Batch) {
        match self.read_batches.range(..batch.next_offset()).next_back() {
            Some((_, known)) if known.next_offset() > batch.base_offset() => {
                assert!(known == batch, "what was acknowledged or read is gone")
            }
            _ => drop(self.read_batches.insert(batch.base_offset(), batch.clone())),
        }
    }

    /// Accepts the loss of all batches from `offset` on. New producers go on from there.
    pub(crate) fn give_up_from(&mut self, offset: Offset) {
        self.read_batches.retain(|read, _| *read < offset);
        self.outcomes.acks.retain(|acked, _| *acked < offset);
        self.producers = [3, 4].map(Producer::new);
    }

    pub(crate) fn end(&self) -> Offset {
        self.read_batches
            .values()
            .next_back()
            .map_or(Offset::ZERO, Batch::next_offset)
    }

    /// Only retention may have taken an acknowledged batch before somebody read it.
    pub(crate) fn check_records(&self) {
        let records = |batch: &Batch| (label_of(batch), batch.header().offsets());
        let read = || self.read_batches.iter().filter(|(_, batch)| !batch.is_control());
        let mut all = self.outcomes.acks.clone();
        for (offset, batch) in &self.read_batches {
            if batch.is_control() {
                assert_eq!(all.get(offset), None, "what was acknowledged or read is gone");
            } else {
                let known = *all.entry(*offset).or_insert_with(|| records(batch));
                assert_eq!(known, records(batch), "what was acknowledged or read is gone");
            }
        }
        assert!(
            self.may_have_gaps || all.len() == read().count(),
            "what was acknowledged or read is gone"
        );
        let mut last = BTreeMap::new();
        for (label @ (producer, number), _) in all.values() {
            assert!(
                !self.outcomes.not_stored.contains(label),
                "a batch that was called not stored is stored"
            );
            assert!(
                last.insert(producer, number) < Some(number),
                "a batch is stored twice or out of order"
            );
        }
        self.check_ids(&all);
        self.check_conditions(&all);
        let mut next = BTreeMap::new();
        // A duplicate or an unmet condition takes a sequence that the log does not have.
        let skips = self.producers[0].id_window.ids() > 0 || self.producers[0].versions.is_some();
        for (_, batch) in read().filter(|_| !self.may_have_gaps && !skips) {
            let origin = batch.header().origin;
            let behind = origin.sequence.plus(batch.header().offsets());
            let expected = next.insert((origin.producer, origin.epoch), behind);
            assert_eq!(
                origin.sequence,
                expected.unwrap_or_default(),
                "a batch is missing"
            );
        }
    }
}
