//! The header of a journal file: its salt, its length, and how far it is known to be synced. Release 0.2.0 wrote only the salt
//! and the tag after it, and zeros in place of the rest.

use std::io::{self, IoSlice};

use bytes::{Buf, BufMut};

use crate::{base::machine::File, formats::frame::checksum};

pub(crate) const SALT_LEN: usize = 8;
/// The first entry begins here.
pub(crate) const HEADER_LEN: usize = 1024;
/// The length of one copy of the header: salt, tag, length of the file, and checksum. The file ends with a spare copy.
pub(crate) const COPY_LEN: usize = SALT_LEN + ENTRY_CHECKSUMS_TAG.len() + 8 + 4;
pub(crate) const PROGRESS_AT: usize = 256;
/// A shared file has its *checkpoint* here, in the form of the progress. `notes` has the hard states before that position, and each log
/// has saved an end beyond it.
pub(crate) const CHECKPOINT_AT: usize = 288;
/// This value of the synced position means that a shared file has its footer. In `journal-0` and `journal-1`, it means that the
/// broker stopped with both files empty.
pub(crate) const STOPPED: u64 = u64::MAX;
/// The header is stored in two sectors, so that a torn write leaves one copy intact.
const COPIES_AT: [usize; 2] = [0, SECOND_COPY_AT];
const SECOND_COPY_AT: usize = 512;
/// This tag follows the salt if the entries of the file have checksums of their own.
const ENTRY_CHECKSUMS_TAG: &[u8] = b"SEAL";

pub(crate) type Salt = [u8; SALT_LEN];

/// Neither the salt nor its commit marker may be all zeros.
pub(crate) fn new_salt(random: u64) -> Salt {
    random.clamp(1, u64::MAX - 1).to_le_bytes()
}

/// One copy of the header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) salt: Salt,
    pub(crate) has_entry_checksums: bool,
    /// The length of the file; `None` if release 0.2.0 wrote the header.
    pub(crate) length: Option<u64>,
}

impl Header {
    /// The readable copies at the beginning of a file. They differ after a torn write.
    pub(crate) fn decode_all(file: &[u8]) -> Vec<Self> {
        let copies = COPIES_AT.iter().filter_map(|at| file.get(*at..));
        let mut headers: Vec<Self> = copies.filter_map(Self::decode).collect();
        headers.dedup();
        headers
    }

    /// The copy at the end of a file.
    pub(crate) fn decode_spare(file: &[u8]) -> Option<Self> {
        Self::decode(file.last_chunk::<COPY_LEN>()?).filter(|header| header.length == Some(file.len() as u64))
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let copy = bytes.first_chunk::<COPY_LEN>()?;
        let (salt, rest) = copy
            .split_first_chunk()
            .filter(|(salt, _)| **salt != Salt::default())?;
        let (tag, added) = rest.split_at(ENTRY_CHECKSUMS_TAG.len());
        let length = added
            .iter()
            .any(|byte| *byte != 0)
            .then(|| { added }.get_u64_le());
        length
            .is_none_or(|length| *copy == encode_copy(*salt, length))
            .then_some(Self {
                salt: *salt,
                has_entry_checksums: tag == ENTRY_CHECKSUMS_TAG,
                length,
            })
    }
}

/// The position up to which the file was synced under this salt, or [`STOPPED`]; 0 if none is recorded.
pub(crate) fn progress(salt: Salt, file: &[u8]) -> u64 {
    position_at(PROGRESS_AT, salt, file)
}

/// The checkpoint of a shared file; 0 if none is recorded.
pub(crate) fn checkpoint(salt: Salt, file: &[u8]) -> u64 {
    position_at(CHECKPOINT_AT, salt, file)
}

fn position_at(at: usize, salt: Salt, file: &[u8]) -> u64 {
    let stored = file.get(at..).unwrap_or_default();
    let position = { stored }.try_get_u64_le().unwrap_or(0);
    if stored.starts_with(&encode_progress(salt, position)) {
        position
    } else {
        0
    }
}

/// Whether an invalid header can be the result of torn writes of a new salt. Such writes change only the salt and the checksum.
pub(crate) fn is_torn(file: &[u8]) -> bool {
    let unchanged = SALT_LEN..COPY_LEN - 4;
    file.last_chunk::<COPY_LEN>()
        .is_some_and(|spare| spare[unchanged.clone()] == file[unchanged])
}

/// Whether the second copy of the header is damaged in a way that no torn write explains.
pub(crate) fn has_lost_second_copy(file: &[u8]) -> bool {
    let copy = &file[SECOND_COPY_AT..];
    Header::decode(copy).is_none() && !copy[SALT_LEN..].starts_with(ENTRY_CHECKSUMS_TAG)
}

pub(crate) fn encode(salt: Salt, length: u64) -> [u8; HEADER_LEN] {
    let mut header = [0; HEADER_LEN];
    for at in COPIES_AT {
        (&mut header[at..]).put_slice(&encode_copy(salt, length));
    }
    header
}

pub(crate) fn encode_copy(salt: Salt, length: u64) -> [u8; COPY_LEN] {
    let mut copy = [0; COPY_LEN];
    let (covered, mut sum) = copy.split_at_mut(COPY_LEN - 4);
    let mut out = &mut *covered;
    out.put_slice(&salt);
    out.put_slice(ENTRY_CHECKSUMS_TAG);
    out.put_u64_le(length);
    sum.put_u32_le(checksum(covered));
    copy
}

/// Writes the progress or the checkpoint, without a sync.
pub(crate) fn write_position(file: &dyn File, at: usize, salt: Salt, position: u64) -> io::Result<()> {
    file.write_at(at as u64, &mut [IoSlice::new(&encode_progress(salt, position))])
}

fn encode_progress(salt: Salt, position: u64) -> Vec<u8> {
    let position = position.to_le_bytes();
    [
        &position[..],
        &checksum([salt, position].as_flattened()).to_le_bytes(),
    ]
    .concat()
}

/// The bytes with which each commit begins. They prove that everything before them was synced.
pub(crate) fn commit_marker(salt: Salt) -> Salt {
    salt.map(|byte| !byte)
}
