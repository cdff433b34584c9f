//! Encodes and decodes named subscriptions, for control batches and for a shard's summary. `docs/src/log.md` has the format.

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
};

/// The value of a control record with these changes. `None` deletes a name.
pub(super) fn encode_changes<'a>(
    changes: impl Iterator<Item = (&'a SubscriptionName, Option<SubscriptionState>)>,
) -> Vec<u8> {
    let mut value = Vec::new();
    for (name, state) in changes {
        put_name(&mut value, name, state.unwrap_or(DELETED));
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
    let changes = names.map(|(name, committed)| (name, Some(SubscriptionState { claim, committed })));
    (KEY, encode_changes(changes))
}

/// The changes in a control batch, in their order. `None` deletes a name.
pub(super) fn decode_changes(
    batch: &Batch,
) -> impl Iterator<Item = (SubscriptionName, Option<SubscriptionState>)> {
    let records = batch.records().map_while(Result::ok);
    records
        .filter(|record| record.key == Some(KEY))
        .flat_map(|record| {
            let mut rest = record.value;
            core::iter::from_fn(move || take_name(&mut rest))
        })
        .map(|(name, state)| (name, (state != DELETED).then_some(state)))
}

/// Appends the table as it is valid if a crash truncates the log at `tail`.
pub(super) fn encode_snapshot(table: &NamedSubscriptions, tail: Offset, out: &mut Vec<u8>) {
    for offset in [table.controls.start, table.controls.end] {
        out.extend(offset.min(tail).0.to_le_bytes());
    }
    for (name, entry) in &table.entries {
        let entry = entry.cut(tail);
        put_name(out, name, entry.state);
        out.extend(entry.written_at.0.to_le_bytes());
        out.push(entry.due.into());
    }
}

/// Reads what [`encode_snapshot`] wrote.
pub(super) fn decode_snapshot(mut bytes: &[u8]) -> Option<NamedSubscriptions> {
    let rest = &mut bytes;
    let mut names = NamedSubscriptions {
        controls: Offset(take_u64(rest)?)..Offset(take_u64(rest)?),
        ..NamedSubscriptions::default()
    };
    while !rest.is_empty() {
        let (name, state) = take_name(rest)?;
        let written_at = Offset(take_u64(rest)?);
        let entry = Entry {
            state,
            written_at,
            fallback: written_at,
            due: *rest.split_off_first()? != 0,
        };
        names.entries.insert(name, entry);
    }
    Some(names)
}

fn put_name(
    out: &mut Vec<u8>,
    name: &SubscriptionName,
    SubscriptionState { claim, committed }: SubscriptionState,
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
    let committed = Offset(take_u64(rest)?);
    Some((name, SubscriptionState { claim, committed }))
}

fn take_u64(rest: &mut &[u8]) -> Option<u64> {
    rest.split_off(..8)?.try_into().ok().map(u64::from_le_bytes)
}
