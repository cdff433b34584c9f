//! Finds the entries of a shared file without its footer, and distinguishes a torn last commit from damage. It only reads.

use std::{io, ops::Range};

use bytes::{Buf, Bytes};
use memchr::memmem;

use super::slice::{self, Slice};
use crate::{
    base::machine::ReadAt,
    formats::{
        damage::Fault,
        hard_state::HardStateEntry,
        journal::{
            entry::{ENTRY_CHECKSUM_LEN, ENTRY_HEADER_LEN, decode_entry, decode_hard_state, entry_length},
            header::{
                HEADER_LEN, SALT_LEN, STOPPED, Salt, checkpoint, commit_marker, has_lost_second_copy,
                progress,
            },
        },
        segment_header::{BLOCK, ZEROS, padding_after},
    },
};

/// A file is always longer than its entries by this many bytes, also after a crash. That has room for padding, a commit marker and
/// the header of an entry, so a scan notices a file that was cut short.
pub(crate) const TAIL: u64 = (BLOCK + SALT_LEN + ENTRY_HEADER_LEN) as u64;
const PIECE: usize = 1 << 20;

#[derive(Clone, Debug, Default)]
pub(crate) struct Entries {
    pub(crate) slices: Vec<Slice>,
    pub(crate) hard_states: Vec<HardStateEntry>,
    /// The last commit, which was perhaps never synced. The entries end with it.
    pub(crate) last_commit: Range<u64>,
}

#[derive(Debug)]
pub(crate) struct Scanned {
    pub(crate) entries: Entries,
    /// Where the remains of a torn commit end.
    pub(crate) torn_to: u64,
    /// Whether the file has had a footer. Its holes may then have been punched.
    pub(crate) had_footer: bool,
    /// What no crash explains.
    pub(crate) fault: Option<Fault>,
    /// Where the first damage before the checkpoint begins.
    pub(crate) old_damage: Option<u64>,
}

/// Of a torn commit, only the entries before its first hole count. So each log continues where an entry has ended.
pub(crate) fn scan(file: &dyn ReadAt, length: u64, salt: Salt) -> io::Result<Scanned> {
    let header = file.read_at(0, HEADER_LEN)?;
    let start = HEADER_LEN as u64;
    let mut cursor = Cursor {
        file,
        length: length.min(u32::MAX.into()),
        salt,
        position: start,
        ahead: Bytes::new(),
        claimed_to: start,
        entries: Entries {
            last_commit: start..start,
            ..Entries::default()
        },
    };
    cursor.take_consecutive()?;
    let checkpoint = checkpoint(salt, &header);
    let old_damage = (cursor.entries.last_commit.end < checkpoint).then_some(cursor.position);
    if old_damage.is_some() && checkpoint < cursor.length {
        cursor.take_scattered(checkpoint)?;
        (cursor.position, cursor.ahead) = (checkpoint, Bytes::new());
        cursor.entries.last_commit = checkpoint..checkpoint;
        cursor.take_consecutive()?;
    }
    let consecutive = cursor.entries.clone();
    let has_later_commit = cursor.take_scattered(u64::MAX)?;
    let end = consecutive.last_commit.end;
    let synced_to = progress(salt, &header);
    let fault = if header.len() < HEADER_LEN || length < cursor.claimed_to + TAIL {
        Some(Fault::CutShort)
    } else if synced_to == STOPPED {
        Some(Fault::Damaged)
    } else {
        // Damage that runs from the header over the first entries would look like padding, or like an empty file.
        let has_lost_first_commit =
            has_lost_second_copy(&header) && file.read_at(start, SALT_LEN)? != commit_marker(salt)[..];
        let has_hole = has_later_commit || synced_to > end || has_lost_first_commit;
        has_hole.then_some(Fault::DamagedAt(end))
    };
    Ok(Scanned {
        entries: if fault.is_some() {
            cursor.entries
        } else {
            consecutive
        },
        torn_to: cursor.claimed_to.max(end + TAIL),
        had_footer: synced_to == STOPPED,
        fault,
        old_damage,
    })
}

struct Cursor<'a> {
    file: &'a dyn ReadAt,
    length: u64,
    salt: Salt,
    position: u64,
    /// The bytes from `position` on.
    ahead: Bytes,
    /// The furthest end of an entry whose header is intact.
    claimed_to: u64,
    entries: Entries,
}

impl Cursor<'_> {
    /// Takes the entries up to the first hole.
    fn take_consecutive(&mut self) -> io::Result<()> {
        let marker = commit_marker(self.salt);
        loop {
            self.fill(BLOCK + SALT_LEN)?;
            let padding = padding_after(self.position);
            let after_padding = self.ahead.strip_prefix(&ZEROS[..padding]);
            if after_padding.is_some_and(|rest| rest.starts_with(&marker)) {
                self.advance(padding);
            }
            let commit = self.ahead.starts_with(&marker).then_some(self.position);
            if commit.is_some() {
                self.advance(SALT_LEN);
            }
            if !self.take_entry()? {
                return Ok(());
            }
            // A marker without an entry is part of the tear. A start erases it, and the next one must find the same end.
            if let Some(start) = commit {
                self.entries.last_commit.start = start;
            }
        }
    }

    /// Takes all further entries before the position `end`. Returns whether it has met a commit marker, which proves that the hole was synced once.
    fn take_scattered(&mut self, end: u64) -> io::Result<bool> {
        const BEFORE_LOCATION: usize = ENTRY_CHECKSUM_LEN + SALT_LEN;
        let mut has_marker = false;
        loop {
            self.fill(BLOCK)?;
            if self.ahead.len() < ENTRY_HEADER_LEN || self.position >= end {
                return Ok(has_marker);
            }
            let next = memmem::find(&self.ahead[ENTRY_CHECKSUM_LEN + 1..], &self.salt);
            let skipped = next.map_or(self.ahead.len() - BEFORE_LOCATION, |distance| distance + 1);
            has_marker |=
                memmem::find(&self.ahead[..skipped + SALT_LEN], &commit_marker(self.salt)).is_some();
            self.advance(skipped);
            while self.position < end && self.take_entry()? {}
        }
    }

    /// Takes the entry at the position, and returns whether an intact one is there.
    fn take_entry(&mut self) -> io::Result<bool> {
        self.fill(ENTRY_HEADER_LEN)?;
        let Some(length) = entry_length(&self.ahead, self.salt) else {
            return Ok(false);
        };
        self.claimed_to = self.claimed_to.max(self.position + length as u64);
        self.fill(length)?;
        let rest = &self.ahead[ENTRY_CHECKSUM_LEN + SALT_LEN..];
        if let Some(hard_state) = decode_hard_state(rest) {
            self.entries.hard_states.push(hard_state);
        } else if let Some(framed) = decode_entry(&self.ahead, rest)?
            && framed.location.position <= (u32::MAX / 2).into()
        {
            slice::add(&mut self.entries.slices, &framed, self.position);
        } else {
            return Ok(false);
        }
        self.advance(length);
        self.entries.last_commit.end = self.position;
        Ok(true)
    }

    /// Reads on until the buffer has `needed` bytes, or the rest of the file.
    fn fill(&mut self, needed: usize) -> io::Result<()> {
        let left = self.length.saturating_sub(self.position) as usize;
        if self.ahead.len() < needed.min(left) {
            self.ahead = self.file.read_at(self.position, needed.max(PIECE).min(left))?;
        }
        Ok(())
    }

    fn advance(&mut self, bytes: usize) {
        self.ahead.advance(bytes);
        self.position += bytes as u64;
    }
}
