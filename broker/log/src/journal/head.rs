//! The head of a journal file: its key, its length, and how far it is known to be synced. Release 0.2.0 reads only the key and
//! the tag behind it, and writes zeros in place of the rest.

use bytes::{Buf, BufMut};

use crate::frame::checksum;

pub(super) const KEY_LEN: usize = 8;
/// The first entry begins here.
pub(super) const HEAD_LEN: usize = 1024;
/// A copy of the head has the key, the tag, the length of the file and a checksum. The last bytes of the file are a spare copy.
pub(super) const COPY_LEN: usize = KEY_LEN + HAS_SEALS.len() + 8 + 4;
pub(super) const PROGRESS_AT: usize = 256;
/// This progress says that the broker has stopped with both files empty.
pub(super) const STOPPED: u64 = u64::MAX;
/// The copies are in two sectors, so that a torn write leaves one.
const COPIES_AT: [usize; 2] = [0, 512];
/// This follows the keys of a file whose entries have seals.
const HAS_SEALS: &[u8] = b"SEAL";

pub(super) type Key = [u8; KEY_LEN];

/// One copy of a head.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Head {
    pub(super) key: Key,
    pub(super) has_seals: bool,
    /// `None` if release 0.2.0 wrote the head.
    pub(super) length: Option<u64>,
}

impl Head {
    /// The readable copies at the beginning of a file. They differ after a torn write.
    pub(super) fn decode_all(file: &[u8]) -> Vec<Self> {
        let copies = COPIES_AT.iter().filter_map(|at| file.get(*at..));
        let mut heads: Vec<Self> = copies.filter_map(Self::decode).collect();
        heads.dedup();
        heads
    }

    /// The copy at the end of a file.
    pub(super) fn decode_spare(file: &[u8]) -> Option<Self> {
        Self::decode(file.last_chunk::<COPY_LEN>()?).filter(|head| head.length == Some(file.len() as u64))
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let copy = bytes.first_chunk::<COPY_LEN>()?;
        let (key, rest) = copy
            .split_first_chunk()
            .filter(|(key, _)| **key != Key::default())?;
        let (tag, added) = rest.split_at(HAS_SEALS.len());
        let length = added
            .iter()
            .any(|byte| *byte != 0)
            .then(|| { added }.get_u64_le());
        length
            .is_none_or(|length| *copy == encode_copy(*key, length))
            .then_some(Self {
                key: *key,
                has_seals: tag == HAS_SEALS,
                length,
            })
    }

    /// The position up to which the file was synced under this key, or [`STOPPED`]; 0 if the file does not say.
    pub(super) fn progress(&self, file: &[u8]) -> u64 {
        let stored = file.get(PROGRESS_AT..).unwrap_or_default();
        let position = { stored }.try_get_u64_le().unwrap_or(0);
        if stored.starts_with(&encode_progress(self.key, position)) {
            position
        } else {
            0
        }
    }
}

/// Whether a bad head looks as failed writes of new keys leave it. They change only key and checksum.
pub(super) fn is_torn(file: &[u8]) -> bool {
    let unchanged = KEY_LEN..COPY_LEN - 4;
    file.last_chunk::<COPY_LEN>()
        .is_some_and(|spare| spare[unchanged.clone()] == file[unchanged])
}

pub(super) fn encode(key: Key, length: u64) -> [u8; HEAD_LEN] {
    let mut head = [0; HEAD_LEN];
    for at in COPIES_AT {
        (&mut head[at..]).put_slice(&encode_copy(key, length));
    }
    head
}

pub(super) fn encode_copy(key: Key, length: u64) -> [u8; COPY_LEN] {
    let mut copy = [0; COPY_LEN];
    let (covered, mut sum) = copy.split_at_mut(COPY_LEN - 4);
    let mut out = &mut *covered;
    out.put_slice(&key);
    out.put_slice(HAS_SEALS);
    out.put_u64_le(length);
    sum.put_u32_le(checksum(covered));
    copy
}

pub(super) fn encode_progress(key: Key, position: u64) -> Vec<u8> {
    let position = position.to_le_bytes();
    [
        &position[..],
        &checksum([key, position].as_flattened()).to_le_bytes(),
    ]
    .concat()
}

/// What each commit begins with. It proves that all before it was synced.
pub(super) fn commit_marker(key: Key) -> Key {
    key.map(|byte| !byte)
}
