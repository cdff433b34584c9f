//! Detects a peer whose disk was rolled back to a volume snapshot, or cloned. Each broker has a counter that rises with its syncs,
//! and its peers remember the highest value that they have seen.

use std::collections::BTreeMap;

use crate::{
    FileError,
    codec::{Reader, Writer},
};

const MAGIC: &[u8; 8] = b"FELIXWIT";

/// What a broker reports about its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SyncCounter {
    /// A random number that identifies the broker's process.
    pub boot_id: u64,
    /// A counter on its disk that rises with each sync.
    pub syncs: u64,
}

/// Why a peer is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UntrustedDisk {
    /// Its disk has been rolled back to an earlier state.
    #[error(
        "the data directory is an older copy: it stands at sync {found}, and a peer has seen it at {known}; put the newest one back, or move this one aside, so that the broker joins as a new one"
    )]
    RolledBack {
        /// The sync counter with which it has started.
        found: u64,
        /// The highest sync counter that it has reported before.
        known: u64,
    },
    /// Another process has the same node id.
    #[error(
        "another broker with the same id is running; if this data directory is a copy, move it aside, so that the broker joins as a new one"
    )]
    Duplicate,
}

/// The newest [`SyncCounter`] of each peer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RollbackDetector {
    /// The syncs of this broker's disk that the Raft file does not count.
    pub own_syncs: u64,
    peers: BTreeMap<u64, SyncCounter>,
}

impl RollbackDetector {
    /// Checks a peer by the counter with which it has `started`. `connected` is the boot id of a process with the same node id to
    /// which a connection is open.
    ///
    /// # Errors
    /// See [`UntrustedDisk`]; nothing is remembered then.
    pub fn check_handshake(
        &mut self,
        id: u64,
        started: SyncCounter,
        connected: Option<u64>,
    ) -> Result<(), UntrustedDisk> {
        let known = self.peers.entry(id).or_insert(started);
        if known.boot_id == started.boot_id {
            return Ok(());
        }
        if started.syncs < known.syncs {
            return Err(UntrustedDisk::RolledBack {
                found: started.syncs,
                known: known.syncs,
            });
        }
        if connected == Some(known.boot_id) {
            return Err(UntrustedDisk::Duplicate);
        }
        *known = started;
        Ok(())
    }

    /// Records the counter in a message. Returns false if a handshake with another process of the same node has happened since;
    /// the message must then be ignored.
    pub fn observe(&mut self, id: u64, counter: SyncCounter) -> bool {
        let known = self
            .peers
            .get_mut(&id)
            .filter(|known| known.boot_id == counter.boot_id);
        known
            .map(|known| known.syncs = known.syncs.max(counter.syncs))
            .is_some()
    }

    /// Forgets the peers for which `matters` returns false.
    pub fn retain(&mut self, matters: impl Fn(u64) -> bool) {
        self.peers.retain(|id, _| matters(*id));
    }

    /// Encodes the detector for its file, which is named `marks`.
    pub fn encode(&self) -> Vec<u8> {
        let mut file = Writer::for_file(MAGIC);
        file.numbers([self.own_syncs, self.peers.len() as u64]);
        file.numbers(
            self.peers
                .iter()
                .flat_map(|(id, counter)| [*id, counter.boot_id, counter.syncs]),
        );
        file.into_file()
    }

    /// Decodes the detector from its file.
    ///
    /// # Errors
    /// See [`FileError`].
    pub fn decode(file: &[u8]) -> Result<Self, FileError> {
        Self::read(Reader::of_file(MAGIC, file)?).ok_or(FileError::LaterFormat)
    }

    fn read(mut fields: Reader<'_>) -> Option<Self> {
        let own_syncs = fields.number()?;
        let count = fields.number()?;
        let peers = (0..count).map(|_| {
            Some((
                fields.number()?,
                SyncCounter {
                    boot_id: fields.number()?,
                    syncs: fields.number()?,
                },
            ))
        });
        Some(Self {
            own_syncs,
            peers: peers.collect::<Option<_>>()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restart_is_distinguished_from_a_restored_disk_and_from_a_duplicate() {
        let counter = |boot_id, syncs| SyncCounter { boot_id, syncs };
        let mut detector = RollbackDetector::default();
        assert_eq!(detector.check_handshake(7, counter(1, 10), None), Ok(()));
        assert!(detector.observe(7, counter(1, 12)) && detector.observe(7, counter(1, 11)));
        let mut detector = RollbackDetector::decode(&detector.encode()).unwrap();
        assert_eq!(detector.check_handshake(7, counter(1, 10), Some(1)), Ok(()));
        assert_eq!(
            detector.check_handshake(7, counter(2, 11), None),
            Err(UntrustedDisk::RolledBack { found: 11, known: 12 })
        );
        assert_eq!(
            detector.check_handshake(7, counter(2, 12), Some(1)),
            Err(UntrustedDisk::Duplicate)
        );
        assert!(!detector.observe(7, counter(2, 12)));
        assert_eq!(detector.check_handshake(7, counter(2, 12), None), Ok(()));
        assert!(!detector.observe(7, counter(1, 13)));
    }

    #[test]
    fn a_file_with_any_byte_changed_or_missing_is_damaged() {
        let file = RollbackDetector::default().encode();
        for position in 0..file.len() {
            let mut changed = file.clone();
            changed[position] ^= 1;
            assert_eq!(RollbackDetector::decode(&changed), Err(FileError::Damaged));
            assert_eq!(
                RollbackDetector::decode(&file[..position]),
                Err(FileError::Damaged)
            );
        }
    }
}
