//! [`Entries`]: the keys and values of a table within their limit, and the [`Change`]s that records make to them. It is pure.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::error::TableError;

/// What an entry or a queued change takes beside its key and values: its place in the tree or queue, and its allocations.
pub(super) const OVERHEAD_BYTES: u64 = 200;

/// A key of a [`Table`](crate::Table) has got another value, or was deleted.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Change {
    /// The key.
    pub key: Bytes,
    /// Its new value; `None` if it was deleted.
    pub value: Option<Bytes>,
    /// The value that it had before; `None` if the key is new.
    pub previous: Option<Bytes>,
    /// Whether a rebuild has found this change. The key may then have had other values in between.
    pub after_gap: bool,
}

impl Change {
    /// The memory that it may keep in use.
    pub(super) fn bytes(&self) -> u64 {
        let previous = self.previous.as_ref().map_or(0, Bytes::len);
        entry_bytes(&self.key, self.value.as_deref().unwrap_or_default()) + previous as u64
    }
}

fn entry_bytes(key: &[u8], value: &[u8]) -> u64 {
    (key.len() + value.len()) as u64 + OVERHEAD_BYTES
}

/// The latest value of each key.
#[derive(Debug)]
pub(super) struct Entries {
    values: BTreeMap<Bytes, Bytes>,
    bytes: u64,
    max_bytes: u64,
}

impl Entries {
    pub(super) fn new(max_bytes: u64) -> Self {
        Self {
            values: BTreeMap::new(),
            bytes: 0,
            max_bytes,
        }
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.values.get(key).cloned()
    }

    pub(super) fn len(&self) -> usize {
        self.values.len()
    }

    pub(super) fn to_vec(&self) -> Vec<(Bytes, Bytes)> {
        let entries = self.values.iter();
        entries.map(|(key, value)| (key.clone(), value.clone())).collect()
    }

    /// Sets a key's value, or deletes the key if there is none. Returns the change, unless the key was like that already.
    pub(super) fn apply(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<Option<Change>, TableError> {
        let previous = self.values.get(key).map(|previous| &previous[..]);
        if previous == value {
            return Ok(None);
        }
        let size = |value: Option<&[u8]>| value.map_or(0, |value| entry_bytes(key, value));
        let bytes = self.bytes - size(previous) + size(value);
        if bytes > self.max_bytes {
            return Err(TableError::TooLarge {
                max_bytes: self.max_bytes,
                keys: self.len(),
            });
        }
        self.bytes = bytes;
        // These are copies, because a slice would keep its whole batch in memory.
        let key = Bytes::copy_from_slice(key);
        let value = value.map(Bytes::copy_from_slice);
        let previous = match &value {
            Some(value) => self.values.insert(key.clone(), value.clone()),
            None => self.values.remove(&key),
        };
        Ok(Some(Change {
            key,
            value,
            previous,
            after_gap: false,
        }))
    }

    /// The changes that turn these entries into the `rebuilt` ones, with the deletions first.
    pub(super) fn changes_to(&self, rebuilt: &Self) -> Vec<Change> {
        let deleted = self
            .values
            .keys()
            .filter(|key| !rebuilt.values.contains_key(*key));
        let set = rebuilt
            .values
            .iter()
            .filter(|(key, value)| self.values.get(*key) != Some(*value));
        let change = |key: &Bytes| Change {
            key: key.clone(),
            value: rebuilt.get(key),
            previous: self.get(key),
            after_gap: true,
        };
        deleted.chain(set.map(|(key, _)| key)).map(change).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaced_and_deleted_values_free_their_memory() {
        let mut entries = Entries::new(2 * (OVERHEAD_BYTES + 2));
        for value in [b"1", b"2", b"3"] {
            entries.apply(b"a", Some(value)).unwrap();
            entries.apply(b"b", Some(value)).unwrap();
        }
        for (key, value) in [(b"a", &b"33"[..]), (b"c", b"")] {
            let refused = entries.apply(key, Some(value));
            assert!(matches!(refused, Err(TableError::TooLarge { keys: 2, .. })));
        }
        entries.apply(b"a", None).unwrap();
        entries.apply(b"c", Some(b"1")).unwrap();
    }

    #[test]
    fn an_empty_value_is_no_deletion_and_a_repetition_is_no_change() {
        let mut entries = Entries::new(u64::MAX);
        assert_eq!(entries.apply(b"a", None).unwrap(), None);
        assert!(entries.apply(b"a", Some(b"")).unwrap().is_some());
        assert_eq!(entries.apply(b"a", Some(b"")).unwrap(), None);
        assert_eq!(entries.get(b"a"), Some(Bytes::new()));
    }
}
