//! The framing of a summary: a shard's producers and control state, as its log keeps them in the state file.
//!
//! A summary is a list of sections, each with a tag and a length. Readers skip unknown tags. `docs/internals/log.md` has the bytes.

use alloc::vec::Vec;

use bytes::{Buf, BufMut};

// The tags of the sections. `felix-replication` uses tag 4, and `felix-log` the tags 20 and 21.
pub(crate) const PRODUCERS: u32 = 1;
pub(crate) const NAMED_SUBSCRIPTIONS: u32 = 2;
pub(crate) const FORGOTTEN: u32 = 3;
pub(crate) const GROUPS_1: u32 = 5;
pub(crate) const GROUPS_2: u32 = 6;
pub(crate) const CONTROL_SIZES: u32 = 7;
pub(crate) const TABLE: u32 = 8;
pub(crate) const SNAPSHOT: u32 = 9;
pub(crate) const IDS: u32 = 12;
pub(crate) const DELETED: u32 = 13;
pub(crate) const GROWN: u32 = 14;
pub(crate) const TRANSACTIONS: u32 = 15;
pub(crate) const INHERITED_IDS: u32 = 18;
pub(crate) const SHARE_GROUP_SIZES: u32 = 22;
pub(crate) const FIRST_TRANSACTIONS: u32 = 23;

pub(crate) fn write_section(out: &mut Vec<u8>, tag: u32, write: impl FnOnce(&mut Vec<u8>)) {
    let mut section = Vec::new();
    write(&mut section);
    out.put_u32_le(tag);
    out.put_u32_le(section.len() as u32);
    out.put_slice(&section);
}

pub(crate) fn read_section<'a>(bytes: &mut &'a [u8]) -> Option<(u32, &'a [u8])> {
    let tag = bytes.try_get_u32_le().ok()?;
    let length = bytes.try_get_u32_le().ok()?;
    Some((tag, bytes.split_off(..length as usize)?))
}
