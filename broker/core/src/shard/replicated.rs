//! The replicated state machine of a quorum shard: the producers, ids and control state that every replica builds from committed
//! batches, and from which a new leader makes its shard.

use alloc::vec::Vec;

use felix_wire::{AckEntry, Batch, IdHash, IdWindow, IncomingBatch, Nanos, Offset, Origin};

use super::{Publish, Shard, ShardConfig, leader_batch};
use crate::control::{ControlState, ControlStates};
use crate::effect::{Effect, PublisherId};
use crate::history::History;
use crate::known_ids::KnownIds;
use crate::limits::Limits;
use crate::named_subscriptions::NamedSubscriptions;
use crate::producers::{Forgotten, Producers};
use crate::state_size::StateSize;
use crate::summary::{FORGOTTEN, IDS, INHERITED_IDS, PRODUCERS, read_section, write_section};

/// The part of a batch that [`ReplicatedState`] needs. It does not keep the records in memory.
#[derive(Clone, Debug)]
pub enum StateUpdate {
    /// A producer has stored records.
    Stored {
        /// The producer and its first sequence.
        origin: Origin,
        /// The number of records.
        records: u64,
        /// The offset of the first record.
        offset: Offset,
        /// When they were appended.
        time: Nanos,
        /// The id, if it is a record with one.
        id: Option<IdHash>,
        /// How many ids the shard remembers from here on.
        id_window: IdWindow,
        /// The checksum of the batch, if the records belong to a transaction.
        transactional: Option<u32>,
    },
    /// A control batch.
    Control(Batch),
}

impl StateUpdate {
    /// Extracts the update from a batch.
    pub fn of(batch: &Batch) -> Self {
        let header = batch.header();
        if header.control {
            return Self::Control(batch.clone());
        }
        Self::Stored {
            origin: header.origin,
            records: header.offsets(),
            offset: batch.base_offset(),
            time: batch.append_time(),
            id: batch.id(),
            id_window: batch.id_window(),
            transactional: batch.is_transactional().then(|| batch.checksum()),
        }
    }
}

/// The producers, the ids and the control state of a quorum shard.
#[derive(Clone, Debug)]
pub struct ReplicatedState {
    producers: Producers,
    ids: KnownIds,
    control: ControlStates,
}

impl ReplicatedState {
    /// Reads what [`Self::summarize`] wrote. An empty summary is that of an empty log.
    pub fn from_summary(mut summary: &[u8], limits: Limits) -> Self {
        let mut producers = Producers::new(limits.max_producers);
        let mut ids = KnownIds::default();
        let mut control = ControlStates::default();
        producers.forgotten = Some(Forgotten::default());
        while let Some((tag, section)) = read_section(&mut summary) {
            match tag {
                FORGOTTEN => producers.forgotten = Some(Forgotten::from_bytes(section)),
                PRODUCERS => producers.read_summary(section),
                IDS | INHERITED_IDS => ids.read_summary(tag, section),
                _ => control.read_summary(tag, section),
            }
        }
        Self {
            producers,
            ids,
            control,
        }
    }

    /// Appends the sections of a state file.
    pub fn summarize(&self, out: &mut Vec<u8>) {
        let all = Offset(u64::MAX);
        write_section(out, FORGOTTEN, |out| {
            out.extend(self.producers.forgotten.iter().flat_map(Forgotten::bytes))
        });
        write_section(out, PRODUCERS, |out| {
            self.producers.write_summary(all, Nanos(0), out)
        });
        self.ids.write_summary(all, out);
        self.control.write_summary(all, out);
    }

    /// Applies the next committed batch.
    pub fn apply(&mut self, update: &StateUpdate) {
        match update {
            &StateUpdate::Stored {
                origin,
                records,
                offset,
                time,
                id,
                id_window,
                transactional,
            } => {
                self.producers.replay(origin, records, offset, time);
                self.ids.replay(id, id_window, offset, time);
                if let Some(checksum) = transactional {
                    self.control
                        .transactions
                        .replay_records(origin, checksum, offset, time);
                }
            }
            // Records were lost, and any producer may have stored something there. Committed offsets stay before the loss, so that
            // their subscriptions get the gap.
            StateUpdate::Control(batch) if batch.is_loss() => {
                self.forget_producers(Nanos(u64::MAX), u64::MAX);
                self.producers.forgotten = Some(Forgotten::anybody());
                self.apply_hole();
            }
            StateUpdate::Control(batch) => {
                self.control.replay(batch);
                self.ids.apply_control(batch, batch.base_offset());
            }
        }
    }

    /// Batches are missing here, and markers of transactions may be among them.
    pub fn apply_hole(&mut self) {
        self.control.transactions.mark_all_due();
    }

    /// Applies only the id of the next batch, and not its producer.
    pub fn apply_id(&mut self, batch: &Batch) {
        let offset = batch.base_offset();
        let time = batch.append_time();
        self.ids.replay(batch.id(), batch.id_window(), offset, time);
    }

    /// Forgets producers that have stored nothing since `gone_before`, until `bytes` are freed.
    pub fn forget_producers(&mut self, gone_before: Nanos, bytes: u64) {
        let bytes = self.control.transactions.forget_ended(gone_before, bytes);
        self.producers.forget(gone_before, bytes);
    }

    /// Bytes of memory that the state takes.
    pub fn bytes(&self) -> u64 {
        self.producers.absent_bytes() + self.ids.bytes() + self.control.bytes()
    }

    /// [`Self::bytes`] by kind.
    pub fn size(&self) -> StateSize {
        StateSize::of(&self.control, &self.ids, &self.producers)
    }

    /// The part of [`Self::bytes`] that the ids take.
    pub fn id_bytes(&self) -> u64 {
        self.ids.bytes()
    }

    /// See [`Shard::bytes_beside_records`].
    pub fn bytes_beside_records(&self, from: Offset, allowance: u64) -> u64 {
        self.control.bytes_beside_records(from, allowance)
    }

    /// See [`Shard::names`].
    pub const fn names(&self) -> &NamedSubscriptions {
        &self.control.named_subscriptions
    }

    /// See [`Shard::first_unfinished`].
    pub fn first_unfinished(&self) -> Option<Offset> {
        self.control.first_unfinished()
    }

    /// See [`Shard::share_group_bytes`].
    pub fn share_group_bytes(&self, from: Offset) -> u64 {
        self.control.share_group_sizes.bytes_from(from)
    }

    /// The offset below which users have deleted all records.
    pub const fn deleted_below(&self) -> Offset {
        self.control.deletions.at(Offset(u64::MAX)).below
    }

    /// The horizon of the last snapshot that lies below `synced`; 0 if there is none.
    pub fn horizon(&self, synced: Offset) -> Offset {
        let snapshot = self.control.snapshots.at(synced);
        snapshot.map_or(Offset::ZERO, |snapshot| snapshot.horizon())
    }

    /// The bytes of that snapshot.
    pub fn snapshot_bytes(&self, synced: Offset) -> u64 {
        let snapshot = self.control.snapshots.at(synced);
        snapshot.map_or(0, |snapshot| snapshot.bytes())
    }

    /// The shard of a new leader. Its log ends at `end`, with a batch of its own term and this time, and all of it has been
    /// applied.
    pub fn leader_shard(&self, config: ShardConfig, end: Offset, time: Nanos) -> Shard {
        let mut producers = self.producers.clone();
        producers.finish_recovery(time);
        Shard {
            history: History::new(end),
            last_append_time: time,
            producers,
            ids: self.ids.clone(),
            control: self.control.clone(),
            ..Shard::new(config)
        }
    }
}

impl Shard {
    /// The shard's configuration, with the ring's current budget.
    pub const fn config(&self) -> ShardConfig {
        self.config
    }

    /// Responds to a batch once Raft has committed a new control batch, which proves that this replica still leads.
    pub(super) fn respond_as_leader(
        &mut self,
        publisher: PublisherId,
        batch: IncomingBatch,
        entry: AckEntry,
        now: Nanos,
        effects: &mut Vec<Effect>,
    ) -> Publish {
        if !self.can_append_control() {
            return self.make_wait(batch);
        }
        effects.push(Effect::Write(self.append_control(leader_batch(now), now)));
        self.respond(publisher, self.end(), entry, effects);
        if entry.is_ok() {
            Publish::Known
        } else {
            Publish::Taken
        }
    }

    /// Every replica of a quorum shard has synced the log below `offset`. The next batches carry that offset in their headers.
    pub const fn set_synced_by_all(&mut self, offset: Offset) {
        self.synced_by_all = offset;
    }
}

#[cfg(test)]
mod tests {
    use felix_wire::{ErrorCode, ProducerId, Sequence};

    use super::*;
    use crate::producers::Verdict;

    #[test]
    fn producers_that_come_and_go_add_little_to_the_state_file() {
        let mut state = ReplicatedState::from_summary(&[], Limits::default());
        let mut summary_after = |minutes: core::ops::Range<u64>| {
            for minute in minutes {
                for sequence in 0..64 {
                    state.apply(&StateUpdate::Stored {
                        origin: Origin {
                            producer: ProducerId(minute.into()),
                            sequence: Sequence(sequence),
                            ..Origin::default()
                        },
                        records: 1,
                        offset: Offset(2 * (64 * minute + sequence)),
                        time: Nanos(minute * 60_000_000_000),
                        id: None,
                        id_window: IdWindow(0),
                        transactional: None,
                    });
                }
            }
            let mut summary = Vec::new();
            state.summarize(&mut summary);
            summary.len()
        };
        let [first, recent, all] = [0..1, 1..5, 5..105].map(&mut summary_after);
        assert!(recent - first > 4 * 1500, "{first}, {recent}");
        assert!(all - recent < 100 * 160, "{recent}, {all}");
    }

    #[test]
    fn only_a_forgotten_producer_is_unknown_to_the_next_leader() {
        let origin = |id| Origin {
            producer: ProducerId(id),
            ..Origin::default()
        };
        let limits = Limits {
            max_producers: 1,
            ..Limits::default()
        };
        let mut state = ReplicatedState::from_summary(&[], limits);
        let mut summary = Vec::new();
        for id in [1, 2] {
            state.apply(&StateUpdate::Stored {
                origin: origin(id),
                records: 1,
                offset: Offset(id as u64),
                time: Nanos(1),
                id: None,
                id_window: IdWindow(0),
                transactional: None,
            });
        }
        state.summarize(&mut summary);
        let mut producers = ReplicatedState::from_summary(&summary, limits).producers;
        producers.finish_recovery(Nanos(9));
        assert_eq!(producers.forgotten_until(), Some(Nanos(1)));
        let verdicts = [1, 2, 3].map(origin).map(|origin| {
            producers.enter(origin.producer, origin.epoch, true);
            producers.check_sequence(origin, 1)
        });
        assert_eq!(
            verdicts,
            [
                Verdict::Refuse(ErrorCode::UnknownProducer.into()),
                Verdict::Duplicate(Offset(2)),
                Verdict::Next
            ]
        );
    }
}
