//! The offline check behind `felix-broker check`: reads every batch of logs that no broker has open, and reports damage. It only
//! reads.

use std::{collections::BTreeMap, io, ops::Range, path::Path, sync::Arc};

use felix_wire::Offset;

use crate::{
    base::{machine::Machine, sizes::Sizes},
    files::{
        audit::{Audit, Found},
        disk::hard_states::HardStates,
        state_file::{Loaded, StateFile},
        store::Store,
    },
    formats::{
        damage::FileDamage, hard_state::HardState, offset_epoch::is_end_of_crash_jump, paths::ShardKey,
    },
    log::recovery::folder::LogFolder,
};

/// The result of checking one log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checked {
    /// The offsets of its segments.
    pub offsets: Range<Offset>,
    /// The number of intact batches in them.
    pub batches: u64,
    /// The problems that were found.
    pub findings: Vec<Finding>,
}

/// A problem in a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// These records were synced once, and are now lost.
    Damaged(Range<Offset>),
    /// The last segment, which began at this offset, is missing. Its end is unknown.
    MissingLastSegment(Offset),
    /// The last segment has lost its beginning, so records after the damaged ones may be lost too.
    UnknownEnd,
    /// The header of the direct segment that begins at this offset is damaged. That alone loses no record.
    DamagedHeader(Offset),
    /// The state file is damaged. That loses no record.
    DamagedStateFile,
    /// The state file is missing. That loses no record.
    MissingStateFile,
    /// The number of bytes after the last intact batch that were perhaps never synced. A crash leaves such a torn write, or the
    /// padding and old contents of a direct segment.
    IncompleteWrite(u64),
}

/// The batches of one log that are in the journal of a release up to 0.7.0.
#[derive(Default)]
struct InJournal {
    offsets: Vec<Range<Offset>>,
    /// The highest `synced` offset that is stamped into these batches.
    synced: Offset,
}

/// Checks the journal and the hard states in the folder `root`.
pub fn check_shared_files(machine: &dyn Machine, root: &Path) -> io::Result<Vec<FileDamage>> {
    let mut audit = Audit::begin(machine, root)?;
    audit.read_hard_states()?;
    for name in audit.replayed_files() {
        audit.read_journal(&name)?;
    }
    for name in audit.shared_files() {
        audit.read_shared(name)?;
    }
    Ok(audit.damage)
}

/// Checks the logs of `shards` in the folder `root`. The iterator is lazy: each log is read when its item is requested.
pub fn check<'a>(
    machine: Arc<dyn Machine>,
    root: &'a Path,
    shards: impl IntoIterator<Item = ShardKey> + 'a,
) -> io::Result<impl Iterator<Item = io::Result<Checked>> + 'a> {
    let mut in_journal: BTreeMap<ShardKey, InJournal> = BTreeMap::new();
    let store = Store::new(machine, root.to_owned());
    let mut audit = Audit::begin(&*store.machine, root)?;
    let hard_states = HardStates::default();
    hard_states.merge(audit.read_hard_states()?);
    for name in audit.replayed_files() {
        let contents = audit.read_journal(&name)?;
        hard_states.merge(contents.hard_states);
        for entry in contents.batches {
            let offsets = entry.batch.base_offset()..entry.batch.next_offset();
            let own = in_journal.entry(ShardKey::of(&entry.batch)).or_default();
            own.offsets.push(offsets);
            own.synced = own.synced.max(entry.batch.stamp().synced);
        }
    }
    for name in audit.shared_files() {
        let found = audit.read_shared(name)?;
        if let Found::Scanned(scanned) = &found {
            hard_states.merge(scanned.entries.hard_states.iter().copied());
        }
        store.index().insert(found.into_file(name, &Sizes::new(0, 0)));
    }
    let trusts_markers = audit.trusts_markers;
    Ok(shards.into_iter().map(move |shard| {
        let mut in_journal = in_journal.remove(&shard).unwrap_or_default();
        in_journal.offsets.sort_by_key(|offsets| offsets.start);
        check_log(
            LogFolder::list_with(&store, shard, trusts_markers)?,
            StateFile::load(&*store.machine, root, shard)?,
            hard_states.of(shard),
            &in_journal,
        )
    }))
}

fn check_log(
    mut folder: LogFolder<'_>,
    state: Loaded,
    hard_state: HardState,
    in_journal: &InJournal,
) -> io::Result<Checked> {
    let (state, finding) = match state {
        Loaded::Good(state) => (state, None),
        Loaded::NeverWritten => (StateFile::default(), None),
        Loaded::Missing => (StateFile::default(), Some(Finding::MissingStateFile)),
        Loaded::Damaged => (StateFile::default(), Some(Finding::DamagedStateFile)),
    };
    let mut findings = Vec::from_iter(finding);
    let mut watermark = state.end.offset.max(hard_state.synced_to);
    if hard_state.replica > 0 {
        folder.replica_watermark = Some(hard_state.synced_to);
    } else {
        watermark = watermark.max(in_journal.synced);
        findings.extend(folder.missing_last(&state).map(Finding::MissingLastSegment));
    }
    let (mut start, location) = folder.start_for(Offset::ZERO);
    let mut batches = 0;
    if let Some(first) = folder.missing_first() {
        start.offset = first;
    }
    let scan = folder.scan(start, location, watermark, |_| {
        batches += 1;
        Ok(())
    })?;
    let is_loss = |range: &&Range<Offset>| hard_state.replica > 0 || !is_end_of_crash_jump(range.end);
    // A start also counts a file that is too short as damage. The scan does not, if only zeros were cut off.
    let holes = folder.holes.iter().filter(is_loss);
    let holes = holes.flat_map(|hole| without(hole.clone(), &scan.damaged));
    let damaged = scan.damaged.iter().filter(is_loss).cloned().chain(holes);
    // Batches that are still in the journal are not lost: the next start writes them to the segment again.
    let mut lost = Vec::from_iter(damaged.flat_map(|damaged| without(damaged, &in_journal.offsets)));
    lost.sort_by_key(|range| range.start);
    let is_end_unknown = scan.is_end_unknown && lost.last().is_some_and(|last| last.end == scan.end.offset);
    findings.extend(scan.damaged_headers.iter().copied().map(Finding::DamagedHeader));
    findings.extend(lost.into_iter().map(Finding::Damaged));
    findings.extend(is_end_unknown.then_some(Finding::UnknownEnd));
    let rest = folder
        .segments
        .last()
        .map_or(0, |(_, last)| scan.torn_bytes(last.length));
    if rest > 0 && !scan.ends_in_damage() {
        findings.push(Finding::IncompleteWrite(rest));
    }
    Ok(Checked {
        offsets: start.offset..scan.end.offset,
        batches,
        findings,
    })
}

/// The parts of `range` that none of `others` covers. `others` must be sorted.
fn without(mut range: Range<Offset>, others: &[Range<Offset>]) -> Vec<Range<Offset>> {
    let mut parts = Vec::new();
    for other in others {
        parts.push(range.start..other.start.min(range.end));
        range.start = range.start.max(other.end);
    }
    parts.push(range);
    parts.retain(|part| !part.is_empty());
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_journal_has_is_not_lost() {
        let range = |from, to| Offset(from)..Offset(to);
        let in_journal = [range(0, 2), range(3, 5), range(6, 7), range(12, 14)];
        assert_eq!(without(range(3, 9), &in_journal), [range(5, 6), range(7, 9)]);
        assert_eq!(without(range(12, 14), &in_journal), []);
    }
}
