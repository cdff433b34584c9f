//! [`State`]: what the readers of a table see, which are its entries and a queue of changes for each reader. It is pure.

use std::collections::{BTreeMap, VecDeque};
use std::task::Poll;

use super::entries::{Change, Entries};
use super::key_shards::KeyShards;
use crate::error::TableError;
use crate::record::Gap;
use crate::subscription::{Subscription, Versions};

/// Names the queue of one reader.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct QueueId(u64);

pub(super) struct State {
    /// The entries are always complete. Once the table has ended, the reason takes their place.
    entries: Result<Entries, TableError>,
    gaps: Vec<Gap>,
    is_rebuilding: bool,
    are_all_shards_open: bool,
    /// The offset below which the entries have each shard's records; `None` while the shard is not open, because its stream may
    /// have been created again. It is empty until the table follows its stream.
    offsets: Vec<Option<u64>>,
    /// How far the entries have each shard's records. Unlike `offsets`, they stay during outages and rebuilds, as the entries do.
    versions: Option<Versions>,
    pub(super) keys: KeyShards,
    queues: BTreeMap<QueueId, Queue>,
    next_queue: u64,
    max_queued_bytes: u64,
}

/// The changes that one reader has yet to get.
#[derive(Default)]
struct Queue {
    /// Each change with the bytes that it counts.
    changes: VecDeque<(Change, u64)>,
    bytes: u64,
    /// How many of the changes count no bytes. They are all of one rebuild, so the table's own limit bounds them.
    uncounted: usize,
    has_overflowed: bool,
}

impl Queue {
    fn push(&mut self, change: &Change, max_bytes: u64) {
        if self.has_overflowed {
            return;
        }
        // The limit is checked before the change is counted, so that a reader that keeps up gets changes of any size.
        if self.bytes > max_bytes {
            *self = Self {
                has_overflowed: true,
                ..Self::default()
            };
            return;
        }
        self.bytes += change.bytes();
        self.changes.push_back((change.clone(), change.bytes()));
    }

    fn push_rebuild(&mut self, changes: &[Change], max_bytes: u64) {
        if self.uncounted == 0 && !self.has_overflowed {
            self.uncounted = changes.len();
            self.changes
                .extend(changes.iter().map(|change| (change.clone(), 0)));
            return;
        }
        for change in changes {
            self.push(change, max_bytes);
        }
    }

    fn pop(&mut self) -> Option<Change> {
        let (change, bytes) = self.changes.pop_front()?;
        self.bytes -= bytes;
        if bytes == 0 {
            self.uncounted -= 1;
            if self.uncounted == 0 {
                self.changes.shrink_to_fit();
            }
        }
        Some(change)
    }
}

impl State {
    pub(super) fn new(entries: Entries, gaps: Vec<Gap>, max_queued_bytes: u64) -> Self {
        Self {
            entries: Ok(entries),
            gaps,
            is_rebuilding: false,
            are_all_shards_open: true,
            offsets: Vec::new(),
            versions: None,
            keys: KeyShards::default(),
            queues: BTreeMap::new(),
            next_queue: 0,
            max_queued_bytes,
        }
    }

    pub(super) fn entries(&self) -> Result<&Entries, TableError> {
        self.entries.as_ref().map_err(Clone::clone)
    }

    pub(super) fn gaps(&self) -> &[Gap] {
        &self.gaps
    }

    pub(super) fn is_rebuilding(&self) -> bool {
        self.is_rebuilding && self.entries.is_ok()
    }

    pub(super) fn is_following(&self) -> bool {
        self.are_all_shards_open && !self.is_rebuilding && self.entries.is_ok()
    }

    pub(super) fn set_all_shards_open(&mut self, are_open: bool) {
        self.are_all_shards_open = are_open;
    }

    pub(super) fn set_offsets(&mut self, offsets: Vec<Option<u64>>) {
        self.offsets = offsets;
    }

    /// Records that the entries have all that the subscription has yielded.
    pub(super) fn set_versions(&mut self, subscription: &Subscription) {
        match &mut self.versions {
            Some(versions) => versions.update(subscription),
            None if self.entries.is_ok() => self.versions = Some(subscription.versions()),
            None => {}
        }
    }

    pub(super) fn versions(&self) -> Result<&Versions, TableError> {
        self.entries()?;
        self.versions.as_ref().ok_or(TableError::NoVersion)
    }

    /// Whether the entries are known to reflect the record at this offset.
    pub(super) fn has_applied(&self, shard: u32, offset: u64) -> Result<bool, TableError> {
        self.entries()?;
        match self.offsets.get(shard as usize) {
            Some(next) => Ok(next.is_some_and(|next| next > offset)),
            None if self.offsets.is_empty() || self.offsets.contains(&None) => Ok(false),
            None => Err(TableError::ForeignReceipt { shard }),
        }
    }

    /// Applies a record; see [`Entries::apply`]. An error ends the table at once, so that nobody sees a part of a batch.
    pub(super) fn apply(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), TableError> {
        let entries = self.entries.as_mut().map_err(|error| error.clone())?;
        let applied = entries.apply(key, value);
        if let Some(change) = applied.inspect_err(|error| self.end(error.clone()))? {
            for queue in self.queues.values_mut() {
                queue.push(&change, self.max_queued_bytes);
            }
        }
        Ok(())
    }

    pub(super) fn begin_rebuild(&mut self) {
        self.is_rebuilding = true;
        self.offsets.clear();
    }

    /// Replaces all entries, and reports the differences.
    pub(super) fn finish_rebuild(&mut self, rebuilt: Entries, gaps: Vec<Gap>) {
        let Ok(entries) = &mut self.entries else { return };
        if !self.queues.is_empty() {
            let changes = entries.changes_to(&rebuilt);
            for queue in self.queues.values_mut() {
                queue.push_rebuild(&changes, self.max_queued_bytes);
            }
        }
        *entries = rebuilt;
        self.gaps = gaps;
        self.is_rebuilding = false;
        self.are_all_shards_open = true;
    }

    /// Frees the entries. The first reason stays.
    pub(super) fn end(&mut self, reason: TableError) {
        if self.entries.is_ok() {
            self.entries = Err(reason);
            self.versions = None;
            self.keys = KeyShards::default();
        }
    }

    pub(super) fn open_queue(&mut self) -> Result<QueueId, TableError> {
        self.entries()?;
        let id = QueueId(self.next_queue);
        self.next_queue += 1;
        self.queues.insert(id, Queue::default());
        Ok(id)
    }

    pub(super) fn close_queue(&mut self, id: QueueId) {
        self.queues.remove(&id);
    }

    /// Takes a reader's next change. The end of the table comes after the queued changes.
    pub(super) fn next_change(&mut self, id: QueueId) -> Poll<Result<Option<Change>, TableError>> {
        let Some(queue) = self.queues.get_mut(&id) else {
            return Poll::Ready(Ok(None));
        };
        if queue.has_overflowed {
            return Poll::Ready(Err(TableError::ChangesOverflowed {
                max_queued_bytes: self.max_queued_bytes,
            }));
        }
        if let Some(change) = queue.pop() {
            return Poll::Ready(Ok(Some(change)));
        }
        match &self.entries {
            Ok(_) => Poll::Pending,
            Err(TableError::Closed) => Poll::Ready(Ok(None)),
            Err(error) => Poll::Ready(Err(error.clone())),
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;

    use super::*;

    fn entries(values: impl IntoIterator<Item = (u8, u8)>) -> Entries {
        let mut entries = Entries::new(u64::MAX);
        for (key, value) in values {
            entries.apply(&[key], Some(&[value])).unwrap();
        }
        entries
    }

    fn unread(state: &mut State, queue: QueueId) -> Result<Vec<Change>, TableError> {
        let mut changes = Vec::new();
        while let Poll::Ready(Some(change)) = state.next_change(queue)? {
            changes.push(change);
        }
        Ok(changes)
    }

    #[derive(Clone, Debug)]
    enum Step {
        Record(u8, Option<u8>),
        Rebuild(BTreeMap<u8, u8>),
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            4 => (0..6_u8, prop::option::of(0..3_u8)).prop_map(|(key, value)| Step::Record(key, value)),
            1 => prop::collection::btree_map(0..6_u8, 0..3_u8, 0..6).prop_map(Step::Rebuild),
        ]
    }

    proptest! {
        #[test]
        fn the_changes_lead_from_a_snapshot_to_the_table(steps in prop::collection::vec(step(), 0..40)) {
            let mut model = BTreeMap::from([(0, 0), (1, 1)]);
            let mut state = State::new(entries(model.clone()), Vec::new(), u64::MAX);
            let mut copy: BTreeMap<Bytes, Bytes> = state.entries()?.to_vec().into_iter().collect();
            let queue = state.open_queue()?;
            for step in steps {
                match step {
                    Step::Record(key, Some(value)) => {
                        model.insert(key, value);
                        state.apply(&[key], Some(&[value]))?;
                    }
                    Step::Record(key, None) => {
                        model.remove(&key);
                        state.apply(&[key], None)?;
                    }
                    Step::Rebuild(rebuilt) => {
                        model = rebuilt;
                        state.finish_rebuild(entries(model.clone()), Vec::new());
                    }
                }
            }
            for change in unread(&mut state, queue)? {
                prop_assert_ne!(&change.value, &change.previous);
                let previous = match change.value {
                    Some(value) => copy.insert(change.key, value),
                    None => copy.remove(&change.key),
                };
                prop_assert_eq!(previous, change.previous);
            }
            let expected = entries(model).to_vec();
            prop_assert_eq!(&state.entries()?.to_vec(), &expected);
            prop_assert_eq!(Vec::from_iter(copy), expected);
        }
    }

    #[test]
    fn offsets_count_only_while_their_shard_is_followed() {
        let mut state = State::new(entries([]), Vec::new(), 1000);
        state.set_offsets(vec![Some(5), None]);
        let applied =
            [(0, 4), (0, 5), (1, 0)].map(|(shard, offset)| state.has_applied(shard, offset).unwrap());
        assert_eq!(applied, [true, false, false]);
        state.begin_rebuild();
        assert!(!state.has_applied(0, 4).unwrap());
    }

    #[test]
    fn a_slow_reader_gets_an_error_and_holds_up_nobody() {
        let mut state = State::new(entries([]), Vec::new(), 1000);
        let slow = state.open_queue().unwrap();
        let fast = state.open_queue().unwrap();
        for key in 0..10 {
            state.apply(&[key], Some(&[0; 2000])).unwrap();
            assert_eq!(unread(&mut state, fast).unwrap().len(), 1);
        }
        assert!(state.queues[&slow].changes.is_empty());
        let overflowed = unread(&mut state, slow);
        assert!(matches!(overflowed, Err(TableError::ChangesOverflowed { .. })));
        assert_eq!(state.entries().unwrap().len(), 10);
    }

    #[test]
    fn a_queue_takes_one_rebuild_of_any_size_at_a_time() {
        let mut state = State::new(entries([]), Vec::new(), 1000);
        let slow = state.open_queue().unwrap();
        let fast = state.open_queue().unwrap();
        for value in 0..2 {
            state.finish_rebuild(entries((0..100).map(|key| (key, value))), Vec::new());
            state.apply(b"later", Some(&[value])).unwrap();
            let changes = unread(&mut state, fast).unwrap();
            assert_eq!(changes.iter().rfind(|change| !change.after_gap), changes.last());
            assert!(changes.len() > 100);
        }
        assert!(unread(&mut state, slow).is_err());
    }

    #[test]
    fn a_table_that_has_ended_serves_only_its_queued_changes_and_the_reason() {
        let mut state = State::new(Entries::new(300), Vec::new(), 1000);
        let queue = state.open_queue().unwrap();
        state.apply(b"a", Some(b"1")).unwrap();
        state.apply(b"b", Some(b"2")).unwrap_err();
        state.end(TableError::Closed);
        state.finish_rebuild(entries([]), Vec::new());
        assert!(matches!(state.entries(), Err(TableError::TooLarge { .. })));
        assert!(matches!(state.next_change(queue), Poll::Ready(Ok(Some(_)))));
        assert!(matches!(
            unread(&mut state, queue),
            Err(TableError::TooLarge { .. })
        ));
    }
}
