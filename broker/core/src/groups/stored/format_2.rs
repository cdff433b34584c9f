//! Format 2 of a group's entry, which has the whole state or a delta. Most numbers are varints, and offsets are distances.

use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;

use bytes::{Buf, BufMut};
use felix_wire::{GapReason, Generation, GroupKind, MemberId, Nanos, Offset};

use super::entry::Entry;
use crate::groups::{
    clocks::{since_1970, to_nanos},
    header::Origin,
    ledger::{
        LedgerEntry, Replacement, Run, ScheduleChanges, Scheduled, ScheduledRange, State, delay_ms,
        delayed_until, postponed_until,
    },
    members::REMOVED,
    users::Users,
};

// The flags of an entry.
const IS_WHOLE: u8 = 1;
const HAS_BEGINNING: u8 = 2;
const HAS_GAP: u8 = 4;
const HAS_SCHEDULE: u8 = 8;
const HAS_SHARE_CONSUMERS: u8 = 16;
const LACKS_FELIX_MEMBERS: u8 = 32;
const HAS_PASSED_CUTS: u8 = 128;

// The last byte of a run.
const LOSSES: u8 = 63;
const IS_REDRIVEN: u8 = 64;
const IS_POSTPONED: u8 = 128;

const fn flag(is_set: bool, flag: u8) -> u8 {
    if is_set { flag } else { 0 }
}

/// The users of the group that has this entry.
pub(super) fn users_in(entry: &[u8]) -> Users {
    entry.first().map(|flags| users_of(*flags)).unwrap_or_default()
}

const fn users_of(flags: u8) -> Users {
    if flags & HAS_SHARE_CONSUMERS == 0 {
        Users::Felix
    } else if flags & LACKS_FELIX_MEMBERS == 0 {
        Users::Both
    } else {
        Users::ShareConsumers
    }
}

pub(super) fn encode(entry: &Entry) -> Vec<u8> {
    let mut out = Vec::new();
    out.put_u8(
        flag(entry.is_whole, IS_WHOLE)
            | flag(entry.origin.begins_at.is_some(), HAS_BEGINNING)
            | flag(entry.gap.is_some(), HAS_GAP)
            | flag(entry.users != Users::Felix, HAS_SHARE_CONSUMERS)
            | flag(entry.users == Users::ShareConsumers, LACKS_FELIX_MEMBERS)
            | flag(entry.has_passed_cuts, HAS_PASSED_CUTS)
            | flag(entry.ledger.schedule.is_some(), HAS_SCHEDULE),
    );
    out.put_u8(entry.kind.to_wire());
    out.put_u64_le(to_nanos(entry.ledger.time).0);
    put_varint(&mut out, entry.generation.0);
    put_varint(&mut out, entry.ledger.resets);
    put_range(&mut out, Offset::ZERO, &entry.ledger.open);
    if let Some(time) = entry.origin.begins_at {
        out.put_u64_le(time.0);
    }
    if let Some((range, reason)) = &entry.gap {
        put_range(&mut out, Offset::ZERO, range);
        out.put_u8(reason.to_wire());
    }
    let mut members = Vec::new();
    // The first horizon is stored as the id of a removed member. A whole entry has no member to remove, so that is unambiguous.
    // A cutoff precedes it in the same shape.
    if entry.origin.cutoff > Offset::ZERO {
        members.push((MemberId(entry.origin.cutoff.0.into()), REMOVED));
    }
    if entry.origin.first_horizon.max(entry.origin.cutoff) > Offset::ZERO {
        members.push((MemberId(entry.origin.first_horizon.0.into()), REMOVED));
    }
    members.extend(&entry.members);
    put_varint(&mut out, members.len() as u64);
    for (id, session_timeout_ms) in &members {
        out.put_u128_le(id.0);
        put_varint(&mut out, (*session_timeout_ms).into());
    }
    if let Some(changes) = &entry.ledger.schedule {
        put_schedule(&mut out, entry.ledger.open.start, changes);
    }
    let mut end = entry.ledger.open.start;
    for Replacement { range, runs } in &entry.ledger.replacements {
        put_range(&mut out, end, range);
        put_varint(&mut out, runs.len() as u64);
        end = range.start;
        for (range, run) in runs {
            put_range(&mut out, end, range);
            put_varint(&mut out, run.failures.into());
            put_varint(&mut out, delay_ms(run.state, entry.ledger.time).into());
            let is_postponed = matches!(run.state, State::Postponed(_) | State::Due);
            out.put_u8(
                run.losses.min(LOSSES)
                    | flag(run.is_redriven, IS_REDRIVEN)
                    | flag(is_postponed, IS_POSTPONED),
            );
            end = range.end;
        }
        end = range.end;
    }
    out
}

pub(super) fn decode(mut bytes: &[u8]) -> Option<Entry> {
    let bytes = &mut bytes;
    let flags = bytes.try_get_u8().ok()?;
    let kind = GroupKind::from_wire(bytes.try_get_u8().ok()?)?;
    let time = since_1970(Nanos(bytes.try_get_u64_le().ok()?));
    let mut entry = Entry {
        is_whole: flags & IS_WHOLE != 0,
        kind,
        users: users_of(flags),
        generation: Generation(take_varint(bytes)?),
        has_passed_cuts: flags & HAS_PASSED_CUTS != 0,
        origin: Origin::default(),
        gap: None,
        members: Vec::new(),
        ledger: LedgerEntry {
            resets: take_varint(bytes)?,
            time,
            open: take_range(bytes, Offset::ZERO)?,
            ..LedgerEntry::default()
        },
    };
    if flags & HAS_BEGINNING != 0 {
        entry.origin.begins_at = Some(Nanos(bytes.try_get_u64_le().ok()?));
    }
    if flags & HAS_GAP != 0 {
        let range = take_range(bytes, Offset::ZERO)?;
        entry.gap = Some((range, GapReason::from_wire(bytes.try_get_u8().ok()?)));
    }
    for _ in 0..take_varint(bytes)? {
        let id = MemberId(bytes.try_get_u128_le().ok()?);
        match take_u32(bytes)? {
            REMOVED if entry.is_whole => {
                entry.origin.cutoff = entry.origin.first_horizon;
                entry.origin.first_horizon = Offset(id.0.try_into().ok()?);
            }
            session_timeout_ms => entry.members.push((id, session_timeout_ms)),
        }
    }
    if flags & HAS_SCHEDULE != 0 {
        entry.ledger.schedule = Some(take_schedule(bytes, &entry.ledger.open)?);
    }
    let mut end = entry.ledger.open.start;
    while !bytes.is_empty() {
        let range = take_range(bytes, end).filter(|range| range.end <= entry.ledger.open.end)?;
        let mut runs = Vec::new();
        end = range.start;
        for _ in 0..take_varint(bytes)? {
            let part = take_range(bytes, end).filter(|part| part.end <= range.end)?;
            end = part.end;
            runs.push((part, take_run(bytes, entry.ledger.time)?));
        }
        end = range.end;
        entry.ledger.replacements.push(Replacement { range, runs });
    }
    Some(entry)
}

fn put_schedule(out: &mut Vec<u8>, position: Offset, changes: &ScheduleChanges) {
    put_varint(out, changes.follows.0);
    put_varint(out, changes.replaced.len() as u64);
    let mut end = position;
    for offsets in &changes.replaced {
        put_range(out, end, offsets);
        end = offsets.end;
    }
    put_varint(out, changes.ranges.len() as u64);
    end = position;
    for range in &changes.ranges {
        put_range(out, end, &range.offsets);
        put_varint(out, range.first.time);
        put_varint(out, range.first.offset.0);
        put_varint(out, range.last_time.saturating_sub(range.first.time));
        put_varint(out, range.records);
        end = range.offsets.end;
    }
}

fn take_schedule(bytes: &mut &[u8], open: &Range<Offset>) -> Option<ScheduleChanges> {
    let mut changes = ScheduleChanges {
        follows: Offset(take_varint(bytes)?),
        replaced: Vec::new(),
        ranges: Vec::new(),
    };
    let is_valid = |offsets: &Range<Offset>| !offsets.is_empty() && offsets.end <= open.end;
    let mut end = open.start;
    for _ in 0..take_varint(bytes)? {
        let offsets = take_range(bytes, end).filter(is_valid)?;
        end = offsets.end;
        changes.replaced.push(offsets);
    }
    end = open.start;
    for _ in 0..take_varint(bytes)? {
        let offsets = take_range(bytes, end).filter(is_valid)?;
        end = offsets.end;
        let first = Scheduled {
            time: take_varint(bytes)?,
            offset: Offset(take_varint(bytes)?),
        };
        changes.ranges.push(ScheduledRange {
            first,
            last_time: first.time.checked_add(take_varint(bytes)?)?,
            records: take_varint(bytes)?.min(offsets.start.distance_to(offsets.end)),
            offsets,
        });
    }
    Some(changes)
}

fn take_run(bytes: &mut &[u8], time: Duration) -> Option<Run> {
    let failures = take_u32(bytes)?;
    let delay_ms = take_u32(bytes)?;
    let last = bytes.try_get_u8().ok()?;
    let (state, losses) = if last & IS_POSTPONED == 0 {
        (delayed_until(time, delay_ms), last & LOSSES)
    } else {
        // The losses are dropped, because dispatch assumes that no due record is isolated.
        (postponed_until(time, delay_ms), 0)
    };
    Some(Run {
        state,
        failures,
        losses,
        is_redriven: last & IS_REDRIVEN != 0,
    })
}

/// Appends the distance of `range` from `after`, and its length.
fn put_range(out: &mut Vec<u8>, after: Offset, range: &Range<Offset>) {
    put_varint(out, after.distance_to(range.start));
    put_varint(out, range.start.distance_to(range.end));
}

fn take_range(bytes: &mut &[u8], after: Offset) -> Option<Range<Offset>> {
    let from = after.0.checked_add(take_varint(bytes)?)?;
    Some(Offset(from)..Offset(from.checked_add(take_varint(bytes)?)?))
}

/// Appends an unsigned LEB128.
fn put_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.put_u8(number as u8 | 0x80);
        number >>= 7;
    }
    out.put_u8(number as u8);
}

fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = bytes.try_get_u8().ok()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

fn take_u32(bytes: &mut &[u8]) -> Option<u32> {
    take_varint(bytes)?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Written by hand from `docs/internals/log.md`.
    const SAMPLE: &[u8] = &[
        6, 1, 0, 202, 154, 59, 0, 0, 0, 0, 3, 2, 0xac, 2, 20, // flags to next
        7, 0, 0, 0, 0, 0, 0, 0, 5, 4, 1, // beginning and gap
        1, 9, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xb8, 23, // one member
        1, 2, 0, 4, 10, 1, 2, 3, 4, 0xe8, 7, 2, // two ranges, the second with a run
    ];

    #[test]
    fn the_bytes_are_as_specified() {
        let range = |from, to| Offset(from)..Offset(to);
        let run = Run {
            state: State::Delayed(Duration::from_secs(2)),
            failures: 4,
            losses: 2,
            is_redriven: false,
        };
        let replacements = [
            (range(301, 303), Vec::new()),
            (range(307, 317), Vec::from([(range(309, 312), run)])),
        ];
        let entry = Entry {
            is_whole: false,
            generation: Generation(3),
            kind: GroupKind::Ordered,
            users: Users::Felix,
            has_passed_cuts: false,
            origin: Origin {
                begins_at: Some(Nanos(7)),
                first_horizon: Offset::ZERO,
                cutoff: Offset::ZERO,
            },
            gap: Some((range(5, 9), GapReason::from_wire(1))),
            members: Vec::from([(MemberId(9), 3000)]),
            ledger: LedgerEntry {
                resets: 2,
                time: Duration::from_secs(1),
                open: range(300, 320),
                schedule: None,
                replacements: replacements
                    .map(|(range, runs)| Replacement { range, runs })
                    .into(),
            },
        };
        assert_eq!(encode(&entry), SAMPLE);
        assert_eq!(decode(SAMPLE), Some(entry.clone()));
        for (users, flags) in [(Users::Both, 22), (Users::ShareConsumers, 54)] {
            let bytes = [&[flags], &SAMPLE[1..]].concat();
            let entry = Entry {
                users,
                ..entry.clone()
            };
            assert_eq!(encode(&entry), bytes);
            assert_eq!(decode(&bytes), Some(entry));
        }
    }

    #[test]
    fn a_whole_entry_has_its_first_horizon_in_the_shape_of_a_removed_member() {
        let bytes: &[u8] = &[
            1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, // flags to next
            1, 44, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, // the first horizon
        ];
        let entry = decode(bytes).unwrap();
        assert_eq!(
            (entry.origin.first_horizon, entry.members.len()),
            (Offset(300), 0)
        );
        assert_eq!(encode(&entry), bytes);
    }

    #[test]
    fn a_cutoff_precedes_the_first_horizon() {
        let bytes: &[u8] = &[
            1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, // flags to next
            2, 44, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, // the cutoff
            0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, // no first horizon
        ];
        let entry = decode(bytes).unwrap();
        assert_eq!(
            (entry.origin.cutoff, entry.origin.first_horizon),
            (Offset(300), Offset::ZERO)
        );
        assert_eq!(encode(&entry), bytes);
    }

    #[test]
    fn the_last_byte_of_a_run_says_whether_it_is_postponed_or_redriven() {
        let until = Duration::from_secs(2);
        for (last, state, is_redriven) in [
            (128, State::Postponed(until), false),
            (192, State::Postponed(until), true),
            (64, State::Delayed(until), true),
        ] {
            let bytes = [&SAMPLE[..SAMPLE.len() - 1], &[last]].concat();
            let entry = decode(&bytes).unwrap();
            let run = entry.ledger.replacements[1].runs[0].1;
            assert_eq!((run.state, run.is_redriven, run.losses), (state, is_redriven, 0));
            assert_eq!(encode(&entry), bytes);
        }
    }

    /// The sample with a schedule before its replacements, which are its last 12 bytes.
    fn with_schedule() -> Vec<u8> {
        let (head, replacements) = SAMPLE.split_at(SAMPLE.len() - 12);
        let schedule = [
            0xa2, 2, 1, 3, 16, // follows 290, and replaces one range
            1, 4, 15, 0xd0, 15, 0xb2, 2, 100, 6, // one range of six records
        ];
        [&[6 | 8], &head[1..], &schedule, replacements].concat()
    }

    #[test]
    fn a_schedule_is_as_specified() {
        let entry = decode(&with_schedule()).unwrap();
        let changes = ScheduleChanges {
            follows: Offset(290),
            replaced: Vec::from([Offset(303)..Offset(319)]),
            ranges: Vec::from([ScheduledRange {
                offsets: Offset(304)..Offset(319),
                first: Scheduled {
                    time: 2000,
                    offset: Offset(306),
                },
                last_time: 2100,
                records: 6,
            }]),
        };
        assert_eq!(entry.ledger.schedule, Some(changes));
        assert_eq!(
            entry.ledger.replacements,
            decode(SAMPLE).unwrap().ledger.replacements
        );
        assert_eq!(encode(&entry), with_schedule());
    }

    #[test]
    fn no_bytes_give_runs_outside_of_their_group() {
        let sample = with_schedule();
        for (at, byte) in (0..sample.len()).flat_map(|at| [0, 1, 0x7f, 0xff].map(|byte| (at, byte))) {
            let mut bytes = sample.clone();
            bytes[at] = byte;
            for entry in [&bytes[..], &bytes[..at]].into_iter().filter_map(decode) {
                let former = decode(SAMPLE).map(|sample| sample.apply_to(None));
                let group = entry.apply_to(former);
                let ledger = &group.queue().ledger;
                assert_eq!(ledger.runs().first_from(ledger.next()), None);
                assert!(!ledger.schedule().overlaps(ledger.next()..Offset(u64::MAX)));
            }
        }
    }

    #[test]
    fn passed_cuts_are_a_flag_that_holds_until_a_reset() {
        let bytes = [&[6 | 128], &SAMPLE[1..]].concat();
        let entry = decode(&bytes).unwrap();
        assert_eq!(encode(&entry), bytes);
        let group = entry.apply_to(None);
        assert!(group.queue().header.has_passed_cuts());
        let mut after_reset = decode(SAMPLE).unwrap();
        after_reset.ledger.resets += 1;
        let group = after_reset.apply_to(Some(group));
        assert!(!group.queue().header.has_passed_cuts());
    }
}
