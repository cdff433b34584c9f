//! The document of the simulation: its members, and a hash of all its changes.

use std::collections::BTreeMap;

use felix_catalogue_raft::{Availability, Document};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ledger {
    pub(crate) version: u64,
    hash: u64,
    pub(crate) members: BTreeMap<u64, Availability>,
}

impl Ledger {
    /// The next version. Its bytes are also the change that leads to it.
    pub(crate) fn next(&self, salt: u64, members: BTreeMap<u64, Availability>) -> Self {
        Self {
            version: self.version + 1,
            hash: self.hash.rotate_left(7) ^ salt,
            members,
        }
    }
}

impl Document for Ledger {
    fn encode(&self) -> Vec<u8> {
        let members = self
            .members
            .iter()
            .map(|(id, availability)| 3 * id + *availability as u64);
        [self.version, self.hash]
            .into_iter()
            .chain(members)
            .flat_map(u64::to_le_bytes)
            .collect()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut numbers = bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes);
        let member = |number: u64| {
            (
                number / 3,
                [
                    Availability::Available,
                    Availability::Silent,
                    Availability::Leaving,
                ][number as usize % 3],
            )
        };
        Some(Self {
            version: numbers.next()?,
            hash: numbers.next()?,
            members: numbers.map(member).collect(),
        })
    }

    fn apply(&mut self, change: &[u8]) -> bool {
        let next = Self::decode(change).unwrap();
        if next.version == self.version + 1 {
            *self = next;
        }
        true
    }

    fn members(&self) -> BTreeMap<u64, Availability> {
        self.members.clone()
    }
}
