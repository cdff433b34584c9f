//! Reads format 1 of a group's entry, which releases up to 0.7.0 have written. Each entry has the whole state.

use alloc::vec::Vec;
use core::time::Duration;

use bytes::Buf;
use felix_wire::{GapReason, Generation, GroupKind, MemberId, Offset};

use super::entry::Entry;
use crate::groups::{
    header::Origin,
    ledger::{ISOLATED_AT, LedgerEntry, Replacement, Run, delayed_until},
    users::Users,
};

/// The last byte of a run, if the run stands for a gap that no member has confirmed.
const GAP_RUN: u8 = 2;

/// The entry does not say when it was written, so its delays count from the wall time `time`.
pub(super) fn decode(mut bytes: &[u8], time: Duration) -> Option<Entry> {
    let generation = Generation(bytes.try_get_u64_le().ok()?);
    let kind = GroupKind::from_wire(bytes.try_get_u8().ok()?)?;
    let open = Offset::ZERO..Offset(bytes.try_get_u64_le().ok()?);
    let members = (0..bytes.try_get_u16_le().ok()?)
        .map(|_| {
            Some((
                MemberId(bytes.try_get_u128_le().ok()?),
                bytes.try_get_u32_le().ok()?,
            ))
        })
        .collect::<Option<_>>()?;
    let mut runs = Vec::new();
    let mut gap = None;
    let mut end = Offset::ZERO;
    while !bytes.is_empty() {
        let range = Offset(bytes.try_get_u64_le().ok()?)..Offset(bytes.try_get_u64_le().ok()?);
        let failures = bytes.try_get_u32_le().ok()?;
        let state = delayed_until(time, bytes.try_get_u32_le().ok()?);
        let losses = match bytes.try_get_u8().ok()? {
            GAP_RUN if !range.is_empty() => {
                gap = Some((range, GapReason::from_wire(u8::try_from(failures).ok()?)));
                continue;
            }
            0 => 0,
            _ => ISOLATED_AT,
        };
        if range.start < end || range.is_empty() || range.end > open.end {
            return None;
        }
        end = range.end;
        let run = Run {
            state,
            failures,
            losses,
            is_redriven: false,
        };
        runs.push((range, run));
    }
    Some(Entry {
        is_whole: true,
        generation,
        kind,
        users: Users::Felix,
        has_passed_cuts: false,
        origin: Origin::default(),
        gap,
        members,
        ledger: LedgerEntry {
            resets: 0,
            time,
            schedule: None,
            replacements: Vec::from([Replacement {
                range: open.clone(),
                runs,
            }]),
            open,
        },
    })
}
