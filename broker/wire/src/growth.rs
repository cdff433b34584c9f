//! The growths of a stream: its former numbers of shards, and the offsets at which keys have moved to added shards.

use alloc::vec::Vec;
use core::iter;

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::{Fields, put_optional_u64};
use crate::frame::DecodeError;
use crate::hash::Partitioner;
use crate::ids::{Offset, ShardId};
use crate::session::Metadata;

/// One rise of a stream's number of shards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Growth {
    /// The number of shards before.
    pub from: u32,
    /// The number of shards after.
    pub to: u32,
    /// The [cut](Parent::cut) of each former shard. It is empty if the growth does not keep the order of keys.
    pub cuts: Vec<Option<Offset>>,
}

/// The shard that had all keys of an added shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Parent {
    /// Its number.
    pub shard: ShardId,
    /// Its records with those keys lie below this offset. `None` until its leader has reported the offset.
    pub cut: Option<Offset>,
}

/// All growths of a stream, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Growths(pub Vec<Growth>);

impl Growths {
    /// The shard that has to be read up to its cut before this one, if there is one.
    pub fn parent(&self, shard: ShardId) -> Option<Parent> {
        let has_added = |growth: &&Growth| (growth.from..growth.to).contains(&shard.0);
        let growth = self.0.iter().find(has_added)?;
        let parent = shard.0.checked_rem(growth.from)?;
        Some(Parent {
            shard: ShardId(parent),
            cut: *growth.cuts.get(parent as usize)?,
        })
    }

    /// The parent of a shard, then the parent's parent, and so on.
    pub fn ancestors(&self, shard: ShardId) -> impl Iterator<Item = Parent> {
        iter::successors(self.parent(shard), |parent| self.parent(parent.shard))
    }

    /// The shards through which a key has moved, from its present one back to its first. It is empty if there was no growth.
    pub fn path_of(&self, key: &[u8], partitioner: Partitioner) -> Vec<ShardId> {
        let counts = self.0.iter().rev().flat_map(|growth| [growth.to, growth.from]);
        let mut path = Vec::from_iter(counts.map(|count| partitioner.shard_of_key(key, count)));
        path.dedup();
        path
    }

    /// Whether publishers may use a shard. Until its parent has a cut, that may still store older records with the same keys.
    pub fn takes_records(&self, shard: ShardId) -> bool {
        self.parent(shard).is_none_or(|parent| parent.cut.is_some())
    }

    /// Whether all cuts are known.
    pub fn is_complete(&self) -> bool {
        self.0.iter().all(|growth| !growth.cuts.contains(&None))
    }

    /// Whether the stream had this number of shards before a growth.
    pub fn had(&self, count: u32) -> bool {
        self.0.iter().any(|growth| growth.from == count)
    }
}

/// Tells a member of an ordered group why an added shard has no jobs for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AwaitedParent {
    /// The ancestor whose cut the group has yet to reach; `None` if the wait is over.
    pub shard: Option<ShardId>,
}

impl AwaitedParent {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        let waits = fields.flag("waits")?;
        let shard = waits.then_some(ShardId(fields.u32("shard")?));
        Ok(Self { shard })
    }

    pub(crate) fn encode(self, out: &mut BytesMut) {
        out.put_u8(self.shard.is_some().into());
        out.put_u32_le(self.shard.map_or(0, |shard| shard.0));
    }
}

/// The [`Metadata`] of a stream that has grown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GrownMetadata {
    /// The stream as it is now.
    pub metadata: Metadata,
    /// How its keys are placed.
    pub partitioner: Partitioner,
    /// The last one ends at the present number of shards.
    pub growths: Growths,
}

impl GrownMetadata {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        let partitioner = match fields.u8("partitioner")? {
            0 => Partitioner::Felix,
            1 => Partitioner::Kafka,
            _ => return Err(DecodeError::Value { field: "partitioner" }),
        };
        let mut growths = Vec::new();
        for _ in 0..fields.u16("growths")? {
            growths.push(Growth::decode(&mut fields)?);
        }
        let metadata = Metadata::decode(fields.rest())?;
        let mut count = metadata.shards;
        for growth in growths.iter().rev() {
            if growth.to != count || growth.from >= growth.to {
                return Err(DecodeError::Value { field: "growths" });
            }
            count = growth.from;
        }
        Ok(Self {
            metadata,
            partitioner,
            growths: Growths(growths),
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u8(match self.partitioner {
            Partitioner::Felix => 0,
            Partitioner::Kafka => 1,
        });
        out.put_u16_le(self.growths.0.len() as u16);
        for growth in &self.growths.0 {
            growth.encode(out);
        }
        self.metadata.encode(out);
    }
}

impl Growth {
    fn decode(fields: &mut Fields) -> Result<Self, DecodeError> {
        let from = fields.positive_u32("from")?;
        let to = fields.u32("to")?;
        let mut cuts = Vec::new();
        if fields.flag("has cuts")? {
            for _ in 0..from {
                cuts.push(fields.optional_u64("cut")?.map(Offset));
            }
        }
        Ok(Self { from, to, cuts })
    }

    fn encode(&self, out: &mut BytesMut) {
        out.put_u32_le(self.from);
        out.put_u32_le(self.to);
        out.put_u8((!self.cuts.is_empty()).into());
        for cut in &self.cuts {
            put_optional_u64(out, cut.map(|cut| cut.0));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn growth(from: u32, to: u32, cuts: u32) -> Growth {
        let cuts = (0..cuts).map(|shard| Some(Offset((100 * to + shard).into())));
        Growth {
            from,
            to,
            cuts: cuts.collect(),
        }
    }

    #[test]
    fn the_ancestors_of_a_shard_are_the_former_shards_of_its_keys() {
        let growths = Growths([growth(3, 6, 3), growth(6, 24, 6)].into());
        for partitioner in [Partitioner::Felix, Partitioner::Kafka] {
            for key in 0..=u8::MAX {
                let mut shards = [24, 6, 3]
                    .map(|count| partitioner.shard_of_key(&[key], count))
                    .to_vec();
                shards.dedup();
                let ancestors = growths.ancestors(shards[0]).map(|parent| parent.shard);
                assert_eq!(Vec::from_iter(ancestors), shards[1..]);
            }
        }
        let cuts = growths.ancestors(ShardId(10)).filter_map(|parent| parent.cut);
        assert_eq!(Vec::from_iter(cuts), [Offset(2404), Offset(601)]);
    }

    #[test]
    fn a_growth_without_cuts_gives_no_parents() {
        assert_eq!(Growths([growth(3, 4, 0)].into()).parent(ShardId(3)), None);
    }
}
