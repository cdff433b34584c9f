//! [`Progress`]: which of a group's dead letters are done. It is pure.
//!
//! In each shard, a named subscription stays at the first letter that is not done. The done letters after that one are listed in
//! entries. So redrives that take every letter need no entries.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::letter::DeadLetter;

/// Letters of one shard that are done. This is a stored format.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Entry {
    shard: u32,
    /// Ascending.
    offsets: Vec<u64>,
    /// When the latest of them was stored, in nanoseconds since 1970. It tells them from the letters of a stream that was created
    /// again. An incarnation would not do, because a restore changes that and keeps the letters.
    stored_until: u64,
}

/// The shard and first offset of an entry.
pub(crate) type EntryId = (u32, u64);

impl Entry {
    pub(crate) fn id(&self) -> EntryId {
        (self.shard, self.offsets.first().copied().unwrap_or_default())
    }
}

#[derive(Default)]
pub(crate) struct Progress {
    /// The `stored_until` of the letters that earlier runs have listed, by shard and offset.
    listed: BTreeMap<(u32, u64), u64>,
    /// The last offset of each entry of those runs.
    entries: BTreeMap<EntryId, u64>,
    /// The offset of the first letter that is not done, by shard.
    first_left: BTreeMap<u32, u64>,
}

impl Progress {
    /// Adds an entry of an earlier run.
    pub(crate) fn load(&mut self, entry: &Entry) {
        self.entries
            .insert(entry.id(), entry.offsets.last().copied().unwrap_or_default());
        for offset in &entry.offsets {
            let time = self.listed.entry((entry.shard, *offset)).or_default();
            *time = entry.stored_until.max(*time);
        }
    }

    /// Whether an earlier run has done this letter.
    pub(crate) fn was_done(&self, letter: &DeadLetter) -> bool {
        let time = self.listed.get(&(letter.record.shard, letter.record.offset));
        time.is_some_and(|time| letter.stored_at.0 <= *time)
    }

    /// Keeps a letter for a later run.
    pub(crate) fn leave(&mut self, letter: &DeadLetter) {
        let first = self.first_left.entry(letter.record.shard).or_insert(u64::MAX);
        *first = letter.record.offset.min(*first);
    }

    /// The highest offset that may be committed in a shard.
    pub(crate) fn commit_limit(&self, shard: u32) -> u64 {
        self.first_left.get(&shard).copied().unwrap_or(u64::MAX)
    }

    /// Whether no commit can cover this letter.
    pub(crate) fn needs_entry(&self, letter: &DeadLetter) -> bool {
        letter.record.offset > self.commit_limit(letter.record.shard)
    }

    /// Takes the outcome of letters in the order of their reading, and returns the entries to store.
    pub(crate) fn record(&mut self, letters: &[DeadLetter]) -> Vec<Entry> {
        let mut by_shard = BTreeMap::<_, Entry>::new();
        for letter in letters {
            if !letter.is_done {
                self.leave(letter);
            } else if self.needs_entry(letter) {
                let entry = by_shard.entry(letter.record.shard).or_default();
                entry.shard = letter.record.shard;
                entry.offsets.push(letter.record.offset);
                entry.stored_until = entry.stored_until.max(letter.stored_at.0);
            }
        }
        // A new entry may replace one of a former stream, and must not be deleted in its place.
        for entry in by_shard.values() {
            self.entries.remove(&entry.id());
        }
        by_shard.into_values().collect()
    }

    /// The entries that are not needed once all letters were read and the offsets are committed.
    pub(crate) fn obsolete(&self) -> Vec<EntryId> {
        let entries = self.entries.iter();
        let covered = entries.filter(|((shard, _), last)| **last < self.commit_limit(*shard));
        covered.map(|(id, _)| *id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LETTERS: u64 = 4;
    const ALL: u64 = (1 << LETTERS) - 1;

    #[derive(Default)]
    struct Stored {
        committed: u64,
        entries: BTreeMap<EntryId, Entry>,
    }

    /// A run that succeeds with the letters in a bit mask. Returns the mask of those that it has found waiting.
    fn run(stored: &mut Stored, succeeds: u64) -> u64 {
        let mut progress = Progress::default();
        for entry in stored.entries.values() {
            progress.load(entry);
        }
        let mut letters =
            Vec::from_iter((stored.committed..LETTERS).map(|offset| DeadLetter::at(offset, offset)));
        letters.retain(|letter| !progress.was_done(letter));
        for letter in &mut letters {
            letter.is_done = succeeds & (1 << letter.record.offset) != 0;
        }
        for entry in progress.record(&letters) {
            stored.entries.insert(entry.id(), entry);
        }
        stored.committed = progress.commit_limit(0).min(LETTERS);
        for id in progress.obsolete() {
            stored.entries.remove(&id);
        }
        letters.iter().map(|letter| 1 << letter.record.offset).sum()
    }

    #[test]
    fn each_run_finds_exactly_the_letters_that_no_run_has_done() {
        for masks in 0..1 << (3 * LETTERS) {
            let mut stored = Stored::default();
            let mut waiting = ALL;
            for succeeds in [masks, masks >> LETTERS, masks >> (2 * LETTERS), ALL] {
                assert_eq!(run(&mut stored, succeeds), waiting);
                waiting &= !succeeds;
            }
            assert_eq!((stored.committed, stored.entries.len()), (LETTERS, 0));
        }
    }

    #[test]
    fn the_stored_sample_applies_to_its_letters_and_not_to_those_of_a_later_stream() {
        let sample = include_str!("../../../tests/released/redrive-progress-1/entry.json");
        let stored_at = 1_798_790_400_000_000_000;
        let mut progress = Progress::default();
        progress.load(&serde_json::from_str(sample).unwrap());
        let done = [1, 2, 3].map(|offset| progress.was_done(&DeadLetter::at(offset, stored_at)));
        assert_eq!(done, [true, false, true]);
        assert!(!progress.was_done(&DeadLetter::at(1, stored_at + 1)));
    }
}
