//! Reads every batch of logs that no broker uses, and says what is damaged. It changes nothing.

use std::{collections::BTreeMap, io, ops::Range, path::Path};

use felix_wire::Offset;

use crate::{
    journal::{file::read_entries, replay::is_journal},
    machine::{Machine, if_found},
    paths::ShardKey,
    recovery::survey::Folder,
    state_file::{Loaded, StateFile},
};

/// What a log holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checked {
    /// The offsets of its segments.
    pub offsets: Range<Offset>,
    /// How many good batches these have.
    pub batches: u64,
    /// What is not as it should be.
    pub findings: Vec<Finding>,
}

/// Something that is not as it should be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// These records were safe once, and are lost.
    Damaged(Range<Offset>),
    /// The state file is damaged. That loses no record.
    DamagedStateFile,
    /// So many bytes behind the last good batch are not known to have been safe. A crash leaves such bytes.
    IncompleteWrite(u64),
}

/// Checks logs in the folder `root`, each when the iterator comes to it.
pub fn check<'a>(
    machine: &'a dyn Machine,
    root: &'a Path,
    shards: impl IntoIterator<Item = ShardKey> + 'a,
) -> io::Result<impl Iterator<Item = io::Result<Checked>> + 'a> {
    let mut in_journal: BTreeMap<ShardKey, Vec<Range<Offset>>> = BTreeMap::new();
    let names = if_found(machine.list(root))?.unwrap_or_default();
    for name in names.iter().filter(|name| is_journal(name)) {
        for entry in read_entries(machine, &root.join(name))?.0 {
            let offsets = entry.batch.base_offset()..entry.batch.next_offset();
            in_journal
                .entry(ShardKey::of(&entry.batch))
                .or_default()
                .push(offsets);
        }
    }
    Ok(shards.into_iter().map(move |shard| {
        let mut in_journal = in_journal.remove(&shard).unwrap_or_default();
        in_journal.sort_by_key(|offsets| offsets.start);
        check_log(machine, root, shard, &in_journal)
    }))
}

fn check_log(
    machine: &dyn Machine,
    root: &Path,
    shard: ShardKey,
    in_journal: &[Range<Offset>],
) -> io::Result<Checked> {
    let folder = Folder::list(machine, root, shard)?;
    let mut findings = Vec::new();
    let mark = match StateFile::load(machine, root, shard)? {
        Loaded::Good(state) => state.end.offset,
        Loaded::Missing => Offset::ZERO,
        Loaded::Damaged => {
            findings.push(Finding::DamagedStateFile);
            Offset::ZERO
        }
    };
    let (start, mut batches) = (folder.start_for(Offset::ZERO), 0);
    let survey = folder.survey(start, mark, |_| {
        batches += 1;
        Ok(())
    })?;
    // The next start repairs what the journal has.
    let lost = survey
        .damaged
        .iter()
        .flat_map(|damaged| without(damaged.clone(), in_journal));
    findings.extend(lost.map(Finding::Damaged));
    let rest = folder
        .segments
        .last()
        .map_or(0, |(_, last)| last.length - survey.place.position);
    if rest > 0 && !survey.ends_in_damage() {
        findings.push(Finding::IncompleteWrite(rest));
    }
    Ok(Checked {
        offsets: start.0.offset..survey.end.offset,
        batches,
        findings,
    })
}

/// The parts of `range` that none of `others` covers. These are in order.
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
