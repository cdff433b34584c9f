//! [`Searched`]: what the searches by timestamp have read of one shard. Pure.

use std::ops::Range;

use felix_core::TimestampIndex;
use felix_wire::{Nanos, Offset};

/// An index without holes, which begins where a search has begun. It says nothing about earlier offsets.
#[derive(Debug, Default)]
pub(crate) struct Searched {
    start: Offset,
    index: TimestampIndex,
}

impl Searched {
    /// A search begins at `from`, in a shard that begins at `first`. If the index does not reach that offset, it begins anew there.
    pub(crate) fn begin(&mut self, first: Offset, from: Offset) {
        self.index.remove_below(first);
        let end = self.index.first_candidate(self.start.max(first), Nanos(u64::MAX));
        if !(self.start..=end).contains(&from) {
            self.start = from;
            self.index = TimestampIndex::default();
            self.index.remove_below(from);
        }
    }

    /// See [`TimestampIndex::first_candidate`]. Another search may have moved the index beyond `from`.
    pub(crate) fn first_candidate(&self, from: Offset, wanted: Nanos) -> Offset {
        if from < self.start {
            return from;
        }
        self.index.first_candidate(from, wanted)
    }

    /// See [`TimestampIndex::add`].
    pub(crate) fn add(&mut self, offsets: Range<Offset>, highest: Nanos, bytes: u64) {
        self.index.add(offsets, highest, bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_search_goes_on_and_no_search_passes_what_none_has_read() {
        let candidate = |searched: &Searched, from| searched.first_candidate(Offset(from), Nanos(9)).0;
        let mut searched = Searched::default();
        searched.begin(Offset(0), Offset(50));
        searched.add(Offset(50)..Offset(60), Nanos(1), 1);
        for from in [50, 55] {
            searched.begin(Offset(0), Offset(from));
            assert_eq!(candidate(&searched, from), 60);
        }
        assert_eq!(candidate(&searched, 10), 10);

        searched.begin(Offset(0), Offset(10));
        searched.add(Offset(10)..Offset(20), Nanos(1), 1);
        searched.add(Offset(60)..Offset(70), Nanos(1), 1);
        assert_eq!(candidate(&searched, 10), 20);
    }
}
