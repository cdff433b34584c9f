//! Erases the dead slices of a shared file, by punching holes. That needs no free space, and moves no byte of another log.

use std::{
    io::{self, ErrorKind, IoSlice},
    ops::Range,
};

use felix_wire::HEADER_LEN as BATCH_HEADER_LEN;

use crate::{
    base::machine::{Access, File},
    files::{disk::Disk, index::Stage},
    formats::{
        journal::{entry::ENTRY_HEADER_LEN, header::HEADER_LEN},
        shared::{footer::State, name::FileName, slice::rows},
    },
};

const PREFETCHED_HOLES: usize = 256;

impl Disk {
    /// The footer says that a slice is dead before its bytes go, and that it is erased only after they have gone.
    pub(super) fn erase(&self, name: FileName) -> io::Result<()> {
        let found = self.inspect(name.number, |file| {
            let slices = file
                .slices
                .iter()
                .map(|slice| (slice.id, slice.slot, slice.is_dead));
            (file.stage, file.end, file.has_unlisted, Vec::from_iter(slices))
        });
        let Some((Stage::HasFooter(states), end, has_unlisted, slices)) = found else {
            return Ok(());
        };
        let mut entries = Vec::new();
        for &(id, _, is_dead) in &slices {
            let table = self.store.table(name, id)?;
            entries.extend(rows(&table, 0..u64::MAX).map(|row| (row.entry(), is_dead)));
        }
        // A scan in place of a damaged footer does not find the remains of damaged entries.
        let has_unlisted = has_unlisted || self.inspect(name.number, |file| file.has_unlisted) == Some(true);
        let file = self.machine.open(&name.path(&self.root), Access::Write)?;
        let write_states = |others| {
            let live = slices
                .iter()
                .filter_map(|(_, slot, is_dead)| slot.filter(|_| !is_dead));
            file.write_at(states.at, &mut [IoSlice::new(&states.encode(live, others))])
        };
        write_states(State::Dead)?;
        file.sync()?;
        match punch(&*file, &holes(entries, HEADER_LEN as u64..end, has_unlisted)) {
            Err(error) if error.kind() == ErrorKind::Unsupported => {
                self.store.index().change(name.number, |file| {
                    file.is_indivisible = true;
                    file.settle_all();
                });
                return Ok(());
            }
            punched => punched?,
        }
        file.sync()?;
        self.count_sync();
        // This needs no sync: after a crash the holes are only punched again.
        write_states(State::Erased)?;
        let erased = slices
            .iter()
            .filter(|(_, _, is_dead)| *is_dead)
            .map(|(id, ..)| *id);
        let erased = Vec::from_iter(erased);
        self.store
            .index()
            .change(name.number, |file| file.forget(&erased));
        Ok(())
    }
}

/// The file system reads the partial blocks at both ends of a hole. Prefetching lets the device read many of them at once.
fn punch(file: &dyn File, holes: &[Range<u64>]) -> io::Result<()> {
    for some in holes.chunks(PREFETCHED_HOLES) {
        let edges = some.iter().flat_map(|hole| [hole.start, hole.end - 1]);
        edges.for_each(|edge| file.prefetch(edge, 1));
        some.iter()
            .try_for_each(|hole| file.punch(hole.start, hole.end - hole.start))?;
    }
    Ok(())
}

/// The ranges between live entries that have a dead one. Each entry comes with whether it is dead. With `has_unlisted`, all ranges count
/// in which an entry would fit.
fn holes(mut entries: Vec<(Range<u64>, bool)>, all: Range<u64>, has_unlisted: bool) -> Vec<Range<u64>> {
    entries.sort_unstable_by_key(|(entry, _)| entry.start);
    let mut holes = Vec::new();
    let mut start = all.start;
    let mut has_dead = false;
    for (entry, is_dead) in entries.into_iter().chain([(all.end..all.end, false)]) {
        has_dead |= is_dead;
        if is_dead {
            continue;
        }
        let hole = start..entry.start.min(all.end);
        let has_room = hole.start + (ENTRY_HEADER_LEN + BATCH_HEADER_LEN) as u64 <= hole.end;
        if has_room && (has_dead || has_unlisted) {
            holes.push(hole);
        }
        (start, has_dead) = (start.max(entry.end), false);
    }
    holes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hole_reaches_from_one_live_entry_to_the_next() {
        let entries = vec![
            (3000..4000, true),
            (1008..2000, false),
            (2008..3000, true),
            (5000..6000, false),
            (7000..8000, false),
            (8000..9000, true),
        ];
        assert_eq!(
            holes(entries.clone(), 1000..9500, false),
            [2000..5000, 8000..9500]
        );
        assert_eq!(
            holes(entries, 1000..9500, true),
            [2000..5000, 6000..7000, 8000..9500]
        );
    }
}
