//! The key filters of a shard's subscriptions, and which of them are parked.
//!
//! A subscription that has read up to the tail is *parked*: its patterns go into the [`KeyIndex`], and its cursor leaves the shard's
//! [`Cursors`]. So it does not lag, pins nothing and blocks no publisher. The first batch with a matching key wakes it, and puts the
//! cursor back at that batch. From there it reads like any other subscription, until it is parked again.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use felix_wire::{KeyFilter, MAX_FILTER_PATTERNS, Offset};

use crate::cursor::{Cursor, CursorId};
use crate::cursors::Cursors;
use crate::effect::Effect;
use crate::history::History;
use crate::key_index::KeyIndex;
use crate::key_lists::KeyLists;
use crate::ring::Position;

/// Identifies a filter of one shard. An id is never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FilterId(u64);

/// What a filtered subscription may skip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FilterStatus {
    /// Whether it is parked. It then has nothing to read, and waits for [`Effect::WakeFilter`].
    pub is_parked: bool,
    /// No record matches from where it was last parked up to this offset.
    pub skip_to: Offset,
}

const _: () = assert!(MAX_FILTER_PATTERNS <= u64::BITS as usize);

#[derive(Debug)]
struct Filter {
    patterns: KeyFilter,
    /// A bit for each pattern that is in the index. Only a match takes one out, so parking again inserts only those that matched.
    indexed: u64,
    /// `None` in a shard with a log, whose subscriptions keep their own offset.
    cursor: Option<CursorId>,
    state: State,
}

#[derive(Debug)]
#[allow(
    clippy::large_enum_variant,
    reason = "a box would cost an allocation for each match"
)]
enum State {
    Parked(Option<Cursor>),
    /// With the offset of the batch that woke it; 0 if it was never parked.
    Awake(Offset),
}

#[derive(Debug, Default)]
pub(crate) struct Filters {
    all: BTreeMap<FilterId, Filter>,
    index: KeyIndex,
    pub(crate) key_lists: KeyLists,
    next_id: u64,
}

impl Filters {
    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn add(&mut self, patterns: KeyFilter, cursor: Option<CursorId>) -> FilterId {
        let id = FilterId(self.next_id);
        self.next_id += 1;
        let filter = Filter {
            patterns,
            indexed: 0,
            cursor,
            state: State::Awake(Offset::ZERO),
        };
        self.all.insert(id, filter);
        id
    }

    /// Removes a filter, and returns the id of its cursor.
    pub(crate) fn remove(&mut self, id: FilterId) -> Option<CursorId> {
        let filter = self.all.remove(&id)?;
        for pattern in filter.patterns.patterns() {
            self.index.remove(pattern, id);
        }
        filter.cursor
    }

    pub(crate) fn status(&self, id: FilterId, tail: Offset) -> FilterStatus {
        let (is_parked, skip_to) = match self.all.get(&id).map(|filter| &filter.state) {
            Some(State::Parked(_)) => (true, tail),
            Some(State::Awake(offset)) => (false, *offset),
            None => (false, Offset::ZERO),
        };
        FilterStatus { is_parked, skip_to }
    }

    /// Parks a filter whose subscription has read up to the tail. Returns whether its cursor was the last one known to block
    /// publishers.
    pub(crate) fn park(&mut self, id: FilterId, cursors: &mut Cursors) -> bool {
        let filter = self.all.get_mut(&id);
        let Some(filter) = filter.filter(|filter| matches!(filter.state, State::Awake(_))) else {
            return false;
        };
        for (index, pattern) in (0..).zip(filter.patterns.patterns()) {
            if filter.indexed & (1 << index) == 0 {
                filter.indexed |= 1 << index;
                self.index.insert(pattern, id, index);
            }
        }
        let (cursor, has_unblocked) = filter.cursor.and_then(|id| cursors.take(id)).unzip();
        filter.state = State::Parked(cursor);
        has_unblocked == Some(true)
    }

    /// Wakes the parked filters that match a batch between `from` and the tail.
    pub(crate) fn wake_matching(
        &mut self,
        from: Position,
        history: &History,
        cursors: &mut Cursors,
        effects: &mut Vec<Effect>,
    ) {
        let mut next = from;
        while !self.index.is_empty()
            && next.offset < history.tail().offset
            && let Some(entry) = history.ring().at(next)
        {
            next = entry.end;
            let batch = &entry.batch;
            if batch.is_control() && !batch.is_loss() {
                continue;
            }
            let mut wake = |id, filter: &mut Filter| {
                if filter.wake(entry.start, history, cursors) {
                    effects.push(Effect::WakeFilter(id));
                }
            };
            if let Ok(records) = batch.try_records()
                && !batch.is_loss()
            {
                let keys = records.filter_map(|record| record.ok()?.key);
                take_matches(keys, &mut self.index, &mut self.all, wake);
            } else if let Some(keys) = self.key_lists.keys_of(entry.start.offset) {
                take_matches(keys, &mut self.index, &mut self.all, wake);
            } else {
                // Lost records, and compressed ones without a list, may have any key.
                self.all.iter_mut().for_each(|(id, filter)| wake(*id, filter));
            }
        }
        self.key_lists.remove_below(history.tail().offset);
    }
}

/// Takes the patterns that match one of the keys out of the index, and calls `wake` with their filters.
fn take_matches<'a>(
    keys: impl Iterator<Item = &'a [u8]>,
    index: &mut KeyIndex,
    filters: &mut BTreeMap<FilterId, Filter>,
    mut wake: impl FnMut(FilterId, &mut Filter),
) {
    for key in keys {
        index.take_matches(key, |id, pattern| {
            let filter = filters.get_mut(&id).expect("a removed filter leaves the index");
            filter.indexed &= !(1 << pattern);
            wake(id, filter);
        });
        if index.is_empty() {
            return;
        }
    }
}

impl Filter {
    /// Lets a parked subscription read on from `at`. Returns whether it was parked.
    fn wake(&mut self, at: Position, history: &History, cursors: &mut Cursors) -> bool {
        let State::Parked(cursor) = &mut self.state else {
            return false;
        };
        if let Some((id, mut cursor)) = self.cursor.zip(cursor.take()) {
            cursor.skip_to(at);
            cursors.insert(id, cursor, history);
        }
        self.state = State::Awake(at.offset);
        true
    }
}
