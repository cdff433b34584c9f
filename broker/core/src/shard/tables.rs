//! What every copy of a quorum shard learns from committed batches, and how the one that becomes the leader goes on from there.

use alloc::vec::Vec;

use felix_wire::{Batch, Nanos, Offset, Origin};

use super::recall::{FORGOTTEN, NAMES, PRODUCERS, read_section, write_section};
use super::{Shard, ShardConfig};
use crate::history::History;
use crate::limits::Limits;
use crate::names::NamedSubscriptions;
use crate::producers::{Forgotten, Producers};

/// What a batch means to the tables. It does not keep the records in memory.
#[derive(Clone, Debug)]
pub enum Fact {
    /// A producer has stored records.
    Stored {
        /// The producer and its first sequence.
        origin: Origin,
        /// How many there are.
        records: u64,
        /// The offset of the first.
        offset: Offset,
        /// When they were appended.
        time: Nanos,
    },
    /// A control batch.
    Control(Batch),
}

impl Fact {
    /// What this batch means.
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
        }
    }
}

/// The producers and names of a shard.
#[derive(Clone, Debug)]
pub struct Tables {
    producers: Producers,
    names: NamedSubscriptions,
}

impl Tables {
    /// Reads what [`Self::summarize`] wrote. An empty summary is that of an empty log.
    pub fn from_summary(mut summary: &[u8], limits: Limits) -> Self {
        let (mut producers, mut names) = (
            Producers::new(limits.max_producers),
            NamedSubscriptions::default(),
        );
        producers.forgotten = Some(Forgotten::default());
        while let Some((tag, section)) = read_section(&mut summary) {
            match tag {
                FORGOTTEN => producers.forgotten = Some(Forgotten::from_bytes(section)),
                PRODUCERS => producers.read_summary(section),
                NAMES => names = NamedSubscriptions::from_summary(section).unwrap_or_default(),
                _ => {}
            }
        }
        Self { producers, names }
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
        write_section(out, NAMES, |out| self.names.summarize(all, out));
    }

    /// Takes the next committed batch.
    pub fn learn(&mut self, fact: &Fact) {
        match fact {
            &Fact::Stored {
                origin,
                records,
                offset,
                time,
            } => self.producers.restore(origin, records, offset, time),
            // Any producer may have stored something there. Names stay before it, so that they are told of the gap.
            Fact::Control(batch) if batch.is_loss() => {
                self.forget_producers(Nanos(u64::MAX), u64::MAX);
                self.producers.forgotten = Some(Forgotten::anybody());
            }
            Fact::Control(batch) => self.names.apply(batch, batch.base_offset()),
        }
    }

    /// Forgets producers that have stored nothing since a point in time, until they take `bytes` less.
    pub fn forget_producers(&mut self, gone_before: Nanos, bytes: u64) {
        self.producers.forget(gone_before, bytes);
    }

    /// Bytes of memory that the tables take.
    pub fn bytes(&self) -> u64 {
        self.producers.absent_bytes() + self.names.bytes()
    }

    /// The shard of a new leader. Its log ends at `end`, with a batch of its own term and this time, and all of it has been learnt.
    pub fn lead(&self, config: ShardConfig, end: Offset, time: Nanos) -> Shard {
        Shard {
            history: History::new(end, config.term),
            last_append_time: time,
            producers: self.producers.clone(),
            names: self.names.clone(),
            ..Shard::new(config)
        }
    }
}

impl Shard {
    /// What it was made with, and its ring's present budget.
    pub const fn config(&self) -> ShardConfig {
        self.config
    }

    /// Every copy of a quorum shard has synced what is below `offset`. The next batches say so.
    pub const fn set_synced_by_all(&mut self, offset: Offset) {
        self.synced_by_all = offset;
    }
}

#[cfg(test)]
mod tests {
    use felix_wire::{ErrorCode, ProducerId};

    use super::*;
    use crate::producers::Verdict;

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
        let (mut tables, mut summary) = (Tables::from_summary(&[], limits), Vec::new());
        for id in [1, 2] {
            tables.learn(&Fact::Stored {
                origin: origin(id),
                records: 1,
                offset: Offset(id as u64),
                time: Nanos(1),
            });
        }
        tables.summarize(&mut summary);
        let mut producers = Tables::from_summary(&summary, limits).producers;
        let verdicts = [1, 2, 3].map(origin).map(|origin| {
            producers.enter(origin.producer, origin.epoch, true);
            producers.judge(origin, 1)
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
