//! Encodes and decodes named subscriptions, for control batches and for a shard's summary. `docs/internals/log.md` has the format.

use alloc::vec::Vec;

use felix_wire::{Batch, Generation, Offset, SubscriptionName};

use super::{Claim, Entry, NamedSubscriptions, SubscriptionState};
use crate::restore;

/// The key of the control record for named subscriptions.
pub(super) const KEY: &[u8] = b"names";

/// What is written for a name that is deleted. No subscription has this generation.
const DELETED: SubscriptionState = SubscriptionState {
    claim: Claim {
        created: Generation::NEW,
        generation: Generation::NEW,
    },
    committed: Offset::ZERO,
    first_horizon: Offset::ZERO,
    cutoff: Offset::ZERO,
    has_passed_cuts: false,
};

/// The first entry of a name that has passed the cuts.
const PASSED_CUTS: SubscriptionState = SubscriptionState {
    claim: Claim {
        created: Generation::NEW,
        generation: Generation(u64::MAX),
    },
    ..DELETED
};

/// The entries that store a state. If the first horizon lies above the committed offset, it gets an entry without a generation,
/// before the name's own. A cutoff gets such an entry before that one.
fn entries_of(state: SubscriptionState) -> impl Iterator<Item = SubscriptionState> {
    let has_cutoff = state.cutoff > state.committed;
    let has_horizon = has_cutoff || state.first_horizon > state.committed;
    let offsets = [
        has_cutoff.then_some(state.cutoff),
        // An entry with 0 would delete the name. A horizon of 1 covers at most the marker at which the name begins.
        has_horizon.then_some(state.first_horizon.max(Offset(1))),
    ];
    let entry = |committed| SubscriptionState { committed, ..DELETED };
    let offsets = offsets.into_iter().flatten().map(entry);
    let passed = state.has_passed_cuts.then_some(PASSED_CUTS);
    passed.into_iter().chain(offsets).chain([state])
}

/// Reverses [`entries_of`]: takes the entries of the next name. `take_rest` takes what follows the state in each.
fn take_state<T>(
    rest: &mut &[u8],
    take_rest: impl Fn(&mut &[u8]) -> Option<T>,
) -> Option<(SubscriptionName, SubscriptionState, T)> {
    let mut first_horizon = Offset::ZERO;
    let mut cutoff = Offset::ZERO;
    let mut has_passed_cuts = false;
    loop {
        let (name, state) = take_name(rest)?;
        let more = take_rest(rest)?;
        if state == PASSED_CUTS {
            has_passed_cuts = true;
            continue;
        }
        if state.claim != DELETED.claim || state == DELETED {
            return Some((
                name,
                SubscriptionState {
                    first_horizon,
                    cutoff,
                    has_passed_cuts,
                    ..state
                },
                more,
            ));
        }
        cutoff = first_horizon;
        first_horizon = state.committed;
    }
}

/// The value of a control record with these changes. `None` deletes a name.
pub(super) fn encode_changes<'a>(
    changes: impl Iterator<Item = (&'a SubscriptionName, Option<SubscriptionState>)>,
) -> Vec<u8> {
    let mut value = Vec::new();
    for (name, state) in changes {
        for entry in entries_of(state.unwrap_or(DELETED)) {
            put_name(&mut value, name, entry);
        }
    }
    value
}

/// The key and the value of a control record with names from a backup.
pub(crate) fn restored<'a>(
    names: impl Iterator<Item = (&'a SubscriptionName, Offset)>,
) -> (&'static [u8], Vec<u8>) {
    let claim = Claim {
        created: restore::GENERATION,
        generation: restore::GENERATION,
    };
    let state = |committed| SubscriptionState {
        claim,
        committed,
        first_horizon: Offset::ZERO,
        cutoff: Offset::ZERO,
        has_passed_cuts: false,
    };
    let changes = names.map(|(name, committed)| (name, Some(state(committed))));
    (KEY, encode_changes(changes))
}

/// The changes in a control batch, in their order. `None` deletes a name.
pub(super) fn decode_changes(
    batch: &Batch,
) -> impl Iterator<Item = (SubscriptionName, Option<SubscriptionState>)> {
    batch
        .control_records()
        .filter(|record| record.key == Some(KEY))
        .flat_map(|record| {
            let mut rest = record.value;
            core::iter::from_fn(move || take_state(&mut rest, |_| Some(())))
        })
        .map(|(name, state, ())| (name, (state != DELETED).then_some(state)))
}

/// Appends the table as it is valid if a crash truncates the log at `tail`.
pub(super) fn encode_summary(table: &NamedSubscriptions, tail: Offset, out: &mut Vec<u8>) {
    for offset in [table.controls.start, table.controls.end] {
        out.extend(offset.min(tail).0.to_le_bytes());
    }
    for (name, entry) in &table.entries {
        let entry = entry.cut(tail);
        for state in entries_of(entry.state) {
            put_name(out, name, state);
            out.extend(entry.written_at.0.to_le_bytes());
            out.push(entry.due.into());
        }
    }
}

/// Reads what [`encode_summary`] wrote.
pub(super) fn decode_summary(mut bytes: &[u8]) -> Option<NamedSubscriptions> {
    let rest = &mut bytes;
    let mut names = NamedSubscriptions {
        controls: Offset(take_u64(rest)?)..Offset(take_u64(rest)?),
        ..NamedSubscriptions::default()
    };
    while !rest.is_empty() {
        let (name, state, (written_at, due)) = take_state(rest, |rest| {
            Some((Offset(take_u64(rest)?), *rest.split_off_first()? != 0))
        })?;
        let entry = Entry {
            state,
            written_at,
            fallback: written_at,
            due,
            aborted: (Offset::ZERO, Offset::ZERO),
        };
        names.entries.insert(name, entry);
    }
    Some(names)
}

fn put_name(
    out: &mut Vec<u8>,
    name: &SubscriptionName,
    SubscriptionState { claim, committed, .. }: SubscriptionState,
) {
    out.push(name.as_str().len() as u8);
    out.extend(name.as_str().bytes());
    for number in [claim.created.0, claim.generation.0, committed.0] {
        out.extend(number.to_le_bytes());
    }
}

fn take_name(rest: &mut &[u8]) -> Option<(SubscriptionName, SubscriptionState)> {
    let length = usize::from(*rest.split_off_first()?);
    let name = SubscriptionName::new(str::from_utf8(rest.split_off(..length)?).ok()?).ok()?;
    let claim = Claim {
        created: Generation(take_u64(rest)?),
        generation: Generation(take_u64(rest)?),
    };
    let state = SubscriptionState {
        claim,
        committed: Offset(take_u64(rest)?),
        first_horizon: Offset::ZERO,
        cutoff: Offset::ZERO,
        has_passed_cuts: false,
    };
    Some((name, state))
}

fn take_u64(rest: &mut &[u8]) -> Option<u64> {
    rest.split_off(..8)?.try_into().ok().map(u64::from_le_bytes)
}

#[cfg(test)]
mod tests {
    use felix_wire::{Nanos, Stamp};

    use super::*;

    #[test]
    fn a_cutoff_has_an_entry_before_that_of_the_first_horizon() {
        let entry = |numbers: [u64; 3]| [&[1, b'a'][..], &numbers.map(u64::to_le_bytes).concat()].concat();
        let bytes = [entry([0, 0, 300]), entry([0, 0, 1]), entry([5, 6, 7])].concat();
        let (name, mut state, ()) = take_state(&mut &bytes[..], |_| Some(())).unwrap();
        assert_eq!((state.cutoff, state.committed), (Offset(300), Offset(7)));
        state.first_horizon = Offset::ZERO;
        assert_eq!(encode_changes([(&name, Some(state))].into_iter()), bytes);
    }

    #[test]
    fn a_first_horizon_has_an_entry_before_that_of_its_name() {
        let entry = |numbers: [u64; 3]| [&[1, b'a'][..], &numbers.map(u64::to_le_bytes).concat()].concat();
        let bytes = [entry([0, 0, 300]), entry([5, 6, 7])].concat();
        let (name, state, ()) = take_state(&mut &bytes[..], |_| Some(())).unwrap();
        assert_eq!(state.first_horizon, Offset(300));
        assert_eq!(state.committed, Offset(7));
        assert_eq!(encode_changes([(&name, Some(state))].into_iter()), bytes);
    }

    #[test]
    fn passed_cuts_have_the_first_entry_and_outlast_a_takeover_but_not_the_name() {
        let entry = |numbers: [u64; 3]| [&[1, b'a'][..], &numbers.map(u64::to_le_bytes).concat()].concat();
        let entries = [entry([0, u64::MAX, 0]), entry([0, 0, 300]), entry([5, 6, 7])];
        let bytes = entries.concat();
        let (name, state, ()) = take_state(&mut &bytes[..], |_| Some(())).unwrap();
        assert_eq!((state.has_passed_cuts, state.first_horizon), (true, Offset(300)));
        assert_eq!(encode_changes([(&name, Some(state))].into_iter()), bytes);

        let summary = [&[0; 16][..], &entries.join(&[0; 9][..]), &[0; 9]].concat();
        let names = decode_summary(&summary).unwrap();
        for (created, is_kept) in [(5, true), (9, false)] {
            let claim = Claim {
                created: Generation(created),
                generation: Generation(9),
            };
            let batch = names.prepare_claim(&name, claim, Offset::ZERO.into(), Nanos(0));
            let batch = batch.unwrap().unwrap().stamp(&Stamp::default());
            let (_, state) = decode_changes(&batch).last().unwrap();
            assert_eq!(state.unwrap().has_passed_cuts, is_kept);
        }
    }
}
