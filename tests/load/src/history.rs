//! The history of one shard: all acks and deliveries that clients received, and the check that they are consistent. It has no clock and
//! no IO.

use crate::record::Id;

/// A violated guarantee.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Fault {
    #[error("{id} was acknowledged at offset {offset} and is not there")]
    Lost { id: Id, offset: u64 },
    #[error("{id} is stored a second time, at offset {offset}")]
    Twice { id: Id, offset: u64 },
    #[error("{id} is at offset {offset}, but what was sent before it is missing or comes later")]
    OutOfOrder { id: Id, offset: u64 },
    #[error("{id} is at offset {offset} and was never sent")]
    NeverSent { id: Id, offset: u64 },
    #[error("a reader saw {id} at offset {offset}, where it is no longer")]
    Gone { id: Id, offset: u64 },
    #[error("{id} is at offset {offset}, which another reader has passed without it")]
    Skipped { id: Id, offset: u64 },
    #[error("a reader got offset {offset} when {expected} was next")]
    Jump { expected: u64, offset: u64 },
}

#[derive(Debug)]
pub(crate) struct History {
    /// For each client, the offsets that its records were acknowledged with.
    acked: Vec<Vec<u64>>,
    /// For each offset, what the first reader saw there. Control batches take offsets too, and are not delivered.
    seen: Vec<Option<Id>>,
    /// For each client, how many of its records are in `seen`.
    seen_of: Vec<u32>,
    /// The next offset of each reader.
    readers: Vec<u64>,
}

impl History {
    pub(crate) fn new(clients: usize, readers: usize) -> Self {
        Self {
            acked: vec![Vec::new(); clients],
            seen: Vec::new(),
            seen_of: vec![0; clients],
            readers: vec![0; readers],
        }
    }

    /// Records the ack for the next record of a client.
    pub(crate) fn ack(&mut self, client: usize, offset: u64) {
        self.acked[client].push(offset);
    }

    /// Records a delivery. A contradiction is reported at once, so that its cause is easy to find in the brokers' logs.
    pub(crate) fn read(&mut self, reader: usize, offset: u64, id: Id) -> Result<(), Fault> {
        let expected = self.readers[reader];
        let mut passed = self.seen.iter().take(offset as usize).skip(expected as usize);
        if offset < expected || passed.any(Option::is_some) {
            return Err(Fault::Jump { expected, offset });
        }
        match (
            self.seen.get(offset as usize),
            self.seen_of.get_mut(id.client as usize),
        ) {
            (Some(None), _) => return Err(Fault::Skipped { id, offset }),
            (Some(Some(seen)), _) if *seen == id => {}
            (Some(Some(seen)), _) => return Err(Fault::Gone { id: *seen, offset }),
            (None, None) => return Err(Fault::NeverSent { id, offset }),
            (None, Some(next)) if id.number < *next => return Err(Fault::Twice { id, offset }),
            (None, Some(next)) if id.number > *next => return Err(Fault::OutOfOrder { id, offset }),
            (None, Some(next)) => {
                *next += 1;
                self.seen.resize(offset as usize, None);
                self.seen.push(Some(id));
            }
        }
        self.readers[reader] = offset + 1;
        Ok(())
    }

    /// The offsets of all acknowledged records.
    pub(crate) fn acked_offsets(&self) -> impl Iterator<Item = u64> {
        self.acked.iter().flatten().copied()
    }

    /// The offset after the latest acks.
    pub(crate) fn acked_end(&self) -> u64 {
        self.acked
            .iter()
            .filter_map(|offsets| offsets.last())
            .max()
            .map_or(0, |offset| offset + 1)
    }

    /// The offsets of control batches. Each new leader writes one.
    pub(crate) fn control_offsets(&self) -> impl Iterator<Item = u64> {
        (0..)
            .zip(&self.seen)
            .filter_map(|(offset, id)| id.is_none().then_some(offset))
    }

    /// How many records of a client were acknowledged with a lower offset.
    pub(crate) fn acks_before(&self, client: usize, offset: u64) -> usize {
        self.acked[client].partition_point(|acked| *acked < offset)
    }

    pub(crate) fn position(&self, reader: usize) -> u64 {
        self.readers[reader]
    }

    /// Compares all with what `last_reader` has read, who began after the last ack. Returns the number of records.
    pub(crate) fn check(&self, last_reader: usize) -> Result<usize, Fault> {
        let (stored, gone) = self.seen.split_at(self.readers[last_reader] as usize);
        for (client, offsets) in (0..).zip(&self.acked) {
            for (number, &offset) in (0..).zip(offsets) {
                let id = Id { client, number };
                if stored.get(offset as usize) != Some(&Some(id)) {
                    return Err(Fault::Lost { id, offset });
                }
            }
        }
        for (offset, id) in records(0, stored) {
            if id.number as usize >= self.acked[id.client as usize].len() {
                return Err(Fault::NeverSent { id, offset });
            }
        }
        match records(stored.len() as u64, gone).next() {
            Some((offset, id)) => Err(Fault::Gone { id, offset }),
            None => Ok(records(0, stored).count()),
        }
    }
}

fn records(first: u64, seen: &[Option<Id>]) -> impl Iterator<Item = (u64, Id)> {
    (first..)
        .zip(seen)
        .filter_map(|(offset, id)| Some((offset, (*id)?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const A0: Id = Id { client: 0, number: 0 };
    const A1: Id = Id { client: 0, number: 1 };
    const B0: Id = Id { client: 1, number: 0 };
    const B1: Id = Id { client: 1, number: 1 };

    /// A0, B0 and A1 were acknowledged at the offsets 0, 1 and 2.
    fn check(live: &[Id], stored: &[Id]) -> Result<usize, Fault> {
        let mut history = History::new(2, 2);
        for (client, offset) in [(0, 0), (1, 1), (0, 2)] {
            history.ack(client, offset);
        }
        for (reader, ids) in [live, stored].into_iter().enumerate() {
            for (offset, id) in (0..).zip(ids) {
                history.read(reader, offset, *id)?;
            }
        }
        history.check(1)
    }

    #[test]
    fn a_true_history_passes() {
        assert_eq!(check(&[A0, B0, A1], &[A0, B0, A1]), Ok(3));
    }

    #[test]
    fn lost_and_moved_records_are_found() {
        assert_eq!(
            check(&[A0, B0, A1], &[A0, B0]),
            Err(Fault::Lost { id: A1, offset: 2 })
        );
        assert_eq!(check(&[], &[B0, A0, A1]), Err(Fault::Lost { id: A0, offset: 0 }));
    }

    #[test]
    fn doubled_swapped_and_invented_records_are_found() {
        assert_eq!(
            check(&[], &[A0, B0, A1, B0]),
            Err(Fault::Twice { id: B0, offset: 3 })
        );
        assert_eq!(
            check(&[], &[A1, B0, A0]),
            Err(Fault::OutOfOrder { id: A1, offset: 0 })
        );
        for id in [B1, Id { client: 2, number: 0 }] {
            assert_eq!(
                check(&[], &[A0, B0, A1, id]),
                Err(Fault::NeverSent { id, offset: 3 })
            );
        }
    }

    #[test]
    fn what_was_read_and_taken_back_is_found() {
        assert_eq!(
            check(&[A0, A1], &[A0, B0, A1]),
            Err(Fault::Gone { id: A1, offset: 1 })
        );
        assert_eq!(
            check(&[A0, B0, A1, B1], &[A0, B0, A1]),
            Err(Fault::Gone { id: B1, offset: 3 })
        );
    }

    #[test]
    fn skipped_and_repeated_deliveries_are_found() {
        let mut history = History::new(2, 2);
        for (reader, offset, id) in [(0, 0, A0), (1, 0, A0), (1, 2, B0)] {
            history.read(reader, offset, id).unwrap();
        }
        assert_eq!(history.read(0, 1, A1), Err(Fault::Skipped { id: A1, offset: 1 }));
        for (offset, id) in [(0, A0), (3, A1)] {
            assert_eq!(
                history.read(0, offset, id),
                Err(Fault::Jump { expected: 1, offset })
            );
        }
    }
}
