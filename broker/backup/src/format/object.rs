//! The objects of a shard. Each stands for a range of offsets, and has their batches or says that they are lost.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use felix_kafka_protocol::unpack_any;
use felix_wire::{Batch, Offset, Packing, repack};

use crate::Error;

const MAGIC: &[u8] = b"FLXK\x01\0\0\0";
/// The bytes of an object without batches.
const EMPTY_BYTES: u64 = MAGIC.len() as u64 + TRAILER_BYTES as u64;
const TRAILER_BYTES: usize = 8 + 8 + 4;

/// What the listing of a store says about an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Object {
    pub(crate) offsets: Range<u64>,
    /// The records of these offsets are lost, and the object is empty.
    pub(crate) is_gap: bool,
    /// It has a compressed batch. Its name says so, because a run does not read the objects that an interrupted one has left.
    pub(crate) is_compressed: bool,
    /// The size of its batches with their lengths.
    pub(crate) bytes: u64,
}

impl Object {
    pub(crate) const fn gap(offsets: Range<u64>) -> Self {
        Self {
            offsets,
            is_gap: true,
            is_compressed: false,
            bytes: 0,
        }
    }

    pub(crate) fn name(&self) -> String {
        let kind = if self.is_gap {
            "gap"
        } else if self.is_compressed {
            "compressed"
        } else {
            "batches"
        };
        format!("{:020}-{:020}.{kind}", self.offsets.start, self.offsets.end)
    }

    /// A name that sorts after those of all objects that begin before `offset`, and before all others.
    pub(crate) fn name_before(offset: u64) -> String {
        format!("{offset:020}")
    }

    /// `None` for a name that no object has.
    pub(crate) fn parse(name: &str, size: u64) -> Option<Self> {
        let (range, kind) = name.split_once('.')?;
        let (from, to) = range.split_once('-')?;
        let object = Self {
            offsets: from.parse().ok()?..to.parse().ok()?,
            is_gap: kind == "gap",
            is_compressed: kind == "compressed",
            bytes: size.saturating_sub(EMPTY_BYTES),
        };
        (object.name() == name && !object.offsets.is_empty()).then_some(object)
    }

    /// The batches in the bytes of this object, if all are there and intact, and belong to this incarnation and shard.
    pub(crate) fn decode(&self, incarnation: &str, shard: usize, mut bytes: Bytes) -> Option<Vec<Batch>> {
        let mut trailer = bytes.split_off(bytes.len().checked_sub(TRAILER_BYTES)?);
        if !bytes.starts_with(MAGIC) || (trailer.get_u64_le()..trailer.get_u64_le()) != self.offsets {
            return None;
        }
        bytes.advance(MAGIC.len());
        let mut batches = Vec::new();
        let mut next = self.offsets.start;
        let owner = (incarnation.parse().ok()?, shard);
        while !bytes.is_empty() {
            let length = bytes.try_get_u32_le().ok()? as usize;
            let batch = Batch::check((length <= bytes.len()).then(|| bytes.split_to(length))?).ok()?;
            let stamp = batch.stamp();
            if stamp.base_offset.0 < next || (stamp.incarnation, stamp.shard.0 as usize) != owner {
                return None;
            }
            next = batch.next_offset().0;
            batches.push(batch);
        }
        (next <= self.offsets.end && batches.len() == trailer.get_u32_le() as usize).then_some(batches)
    }
}

/// An object that is being filled.
pub(crate) struct Filling {
    from: u64,
    /// The offset after the last batch.
    next: u64,
    bytes: Vec<u8>,
    batches: u32,
    is_compressed: bool,
}

impl Filling {
    pub(crate) fn new(from: u64) -> Self {
        Self {
            from,
            next: from,
            bytes: MAGIC.to_vec(),
            batches: 0,
            is_compressed: false,
        }
    }

    /// Adds the records of `batch` that follow those of the last batch. The two overlap if the reader has changed to another
    /// snapshot.
    pub(crate) fn push(&mut self, batch: &Batch) -> Result<(), Error> {
        self.push_below(batch, u64::MAX)
    }

    /// Like [`Self::push`], but without the records from the offset `end` on.
    pub(crate) fn push_below(&mut self, batch: &Batch, end: u64) -> Result<(), Error> {
        if batch.base_offset().0 >= self.next && batch.next_offset().0 <= end {
            self.push_whole(batch);
            return Ok(());
        }
        let mut reached = self.next;
        let plain = unpack_any(batch).map_err(|error| {
            Error::Permanent(format!(
                "the batch at offset {} is damaged: {error}",
                batch.base_offset()
            ))
        })?;
        for piece in repack(&plain, Offset(self.next)..Offset(end), Packing::Trimmed) {
            reached = piece.offsets.end.0;
            if let Some(rest) = &piece.batch {
                self.push_whole(rest);
            }
        }
        assert!(reached >= end, "a record of a batch fits into an empty one");
        Ok(())
    }

    fn push_whole(&mut self, batch: &Batch) {
        self.next = batch.next_offset().0;
        self.bytes.put_u32_le(batch.len() as u32);
        self.bytes.put_slice(batch.bytes());
        self.batches += 1;
        self.is_compressed |= batch.is_compressed();
    }

    /// The offset after the last batch, or the object's first offset if it has no batch.
    pub(crate) const fn end(&self) -> u64 {
        self.next
    }

    pub(crate) const fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Ends the object at the offset `to`. `None` if it would cover no offset.
    pub(crate) fn seal(mut self, to: u64) -> Option<(Object, Bytes)> {
        self.bytes.put_u64_le(self.from);
        self.bytes.put_u64_le(to);
        self.bytes.put_u32_le(self.batches);
        let object = Object {
            offsets: self.from..to,
            is_gap: false,
            is_compressed: self.is_compressed,
            bytes: self.bytes.len() as u64 - EMPTY_BYTES,
        };
        (self.from < to).then(|| (object, self.bytes.into()))
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use felix_wire::{BatchBuilder, Incarnation, IncomingBatch, Nanos, Origin, SparseBuilder, Stamp};

    use super::*;

    fn batch(offset: u64) -> Batch {
        let mut builder = BatchBuilder::new(BytesMut::new(), 1000);
        builder
            .push(Nanos(1), None, std::iter::empty(), b"two beers")
            .unwrap();
        let sealed = BytesMut::from(&builder.seal(Origin::default()).unwrap().batch()[..]);
        IncomingBatch::check(sealed, 1000).unwrap().stamp(&Stamp {
            incarnation: Incarnation(7),
            base_offset: Offset(offset),
            ..Stamp::default()
        })
    }

    #[test]
    fn an_object_comes_back_only_whole_and_in_its_own_place() {
        let mut filling = Filling::new(3);
        let incarnation = Incarnation(7).to_string();
        let batches = [batch(4), batch(7)];
        batches.iter().for_each(|batch| filling.push(batch).unwrap());
        let (object, bytes) = filling.seal(9).unwrap();
        assert_eq!(
            Object::parse(&object.name(), bytes.len() as u64),
            Some(object.clone())
        );
        assert_eq!(object.decode(&incarnation, 0, bytes.clone()).unwrap(), batches);
        assert_eq!(object.decode(&incarnation, 1, bytes.clone()), None);
        assert_eq!(Object::gap(3..8).decode(&incarnation, 0, bytes.clone()), None);
        for at in 0..bytes.len() {
            let mut flipped = bytes.to_vec();
            flipped[at] ^= 1;
            assert_eq!(object.decode(&incarnation, 0, flipped.into()), None, "{at}");
            assert_eq!(object.decode(&incarnation, 0, bytes.slice(..at)), None, "{at}");
        }
    }

    #[test]
    fn an_object_has_each_of_its_offsets_once_if_batches_overlap() {
        let sample = batch(0);
        let record = sample.try_records().unwrap().next().unwrap().unwrap();
        let mut filling = Filling::new(2);
        for offsets in [[1, 2, 5], [2, 5, 8], [8, 9, 10], [11, 12, 13]] {
            let mut sparse = SparseBuilder::new(Offset(offsets[0]));
            assert!(offsets.iter().all(|offset| sparse.push(Offset(*offset), &record)));
            let sparse = sparse.seal(Offset(offsets[2] + 1), &sample.stamp()).unwrap();
            filling.push_below(&sparse, 10).unwrap();
        }
        let (object, bytes) = filling.seal(10).unwrap();
        let batches = object.decode(&Incarnation(7).to_string(), 0, bytes).unwrap();
        let offsets = batches.iter().flat_map(|batch| {
            batch
                .try_records()
                .unwrap()
                .map(|record| record.unwrap().offset(batch.base_offset()).0)
        });
        assert_eq!(Vec::from_iter(offsets), [2, 5, 8, 9]);
    }

    #[test]
    fn other_names_are_no_objects() {
        let unfinished = Object::gap(1..2).name() + "#1";
        for name in ["1-2.gap", "README.md", &unfinished, &Object::gap(2..2).name()] {
            assert_eq!(Object::parse(name, 0), None, "{name}");
        }
    }
}
