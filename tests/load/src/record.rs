//! The records of a load. Each byte follows from the record's id and shard, so a reader can check it.

use std::{
    fmt,
    hash::{DefaultHasher, Hash, Hasher},
};

/// The name of a stream and the number of a shard.
pub(crate) type ShardName = (String, u32);

/// Names a record within its shard.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq)]
pub(crate) struct Id {
    pub(crate) client: u32,
    /// How many records the client has sent to the shard before.
    pub(crate) number: u32,
}

impl Id {
    /// Values have at least 16 bytes.
    pub(crate) fn value(self, shard: &ShardName, bytes: usize) -> Vec<u8> {
        let mut hasher = DefaultHasher::new();
        (self, shard).hash(&mut hasher);
        let mut value = hasher.finish().to_le_bytes().repeat(bytes.div_ceil(8).max(2));
        value.truncate(bytes.max(16));
        value[..4].copy_from_slice(&self.client.to_le_bytes());
        value[4..8].copy_from_slice(&self.number.to_le_bytes());
        value
    }

    /// `None` if no client sends such a value to this shard.
    pub(crate) fn of(value: &[u8], shard: &ShardName, bytes_of: impl Fn(Self) -> usize) -> Option<Self> {
        let (client, rest) = value.split_first_chunk()?;
        let id = Self {
            client: u32::from_le_bytes(*client),
            number: u32::from_le_bytes(*rest.first_chunk()?),
        };
        (id.value(shard, bytes_of(id)) == value).then_some(id)
    }
}

impl fmt::Display for Id {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "record {} of client {}", self.number, self.client)
    }
}

/// A key that leads to this shard.
pub(crate) fn key_of(shard: u32, shards: u32) -> [u8; 4] {
    let mut key = 0_u32;
    while felix_wire::shard_of_key(&key.to_le_bytes(), shards).0 != shard {
        key += 1;
    }
    key.to_le_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_shortened_and_misplaced_values_are_found() {
        let id = Id { client: 1, number: 7 };
        let shard = ("orders".to_owned(), 3);
        let value = id.value(&shard, 30);
        assert_eq!(Id::of(&value, &shard, |_| 30), Some(id));
        assert_eq!(Id::of(&value, &("orders".to_owned(), 4), |_| 30), None);
        for index in 0..30 {
            let mut changed = value.clone();
            changed[index] ^= 1;
            assert_eq!(Id::of(&changed, &shard, |_| 30), None);
            assert_eq!(Id::of(&value[..index], &shard, |_| 30), None);
        }
    }
}
