//! Collects and checks the unfinished jobs of the groups in an upload. Pure.

use std::collections::BTreeMap;

use felix_admin::MAX_RESTORED_RANGES;
use felix_core::{JobRun, MAX_GROUPS, Positions, ScheduledJobs, UnfinishedJobs};
use felix_wire::{GroupKind, Offset, SubscriptionName};

use super::UploadError;

#[derive(Default)]
pub(super) struct UploadedJobs {
    groups: BTreeMap<SubscriptionName, UnfinishedJobs>,
    ranges: usize,
}

impl UploadedJobs {
    pub(super) fn add(
        &mut self,
        group: &str,
        piece: &felix_admin::UnfinishedJobs,
    ) -> Result<(), UploadError> {
        let name = SubscriptionName::new(group).map_err(UploadError::refused)?;
        let jobs = self.groups.entry(name).or_default();
        jobs.end = Offset(piece.end);
        jobs.runs.extend(piece.runs.iter().map(|run| JobRun {
            offsets: Offset(run.from)..Offset(run.to),
            failures: run.failures,
            due_ms: run.due_ms,
            is_postponed: run.is_postponed,
        }));
        jobs.scheduled
            .extend(piece.scheduled.iter().map(|range| ScheduledJobs {
                offsets: Offset(range.from)..Offset(range.to),
                first_offset: Offset(range.first_offset),
                first_due_ms: range.first_due_ms,
                last_due_ms: range.last_due_ms,
                records: range.records,
            }));
        self.ranges += piece.ranges();
        if self.ranges > MAX_RESTORED_RANGES || self.groups.len() > MAX_GROUPS {
            return Err(UploadError::refused(format!(
                "a shard takes {MAX_RESTORED_RANGES} ranges of unfinished jobs, in {MAX_GROUPS} groups; send fewer, with a lower `end`"
            )));
        }
        Ok(())
    }

    /// Gives the jobs to the groups of `positions`.
    pub(super) fn move_into(self, positions: &mut Positions) -> Result<(), UploadError> {
        for (name, jobs) in &self.groups {
            let refuse = |rule| {
                Err(UploadError::refused(format!(
                    "the unfinished jobs of group {name} {rule}"
                )))
            };
            let Some((_, kind, position)) = positions.groups.iter().find(|(own, ..)| own == name) else {
                return refuse("need that group in the last piece");
            };
            if !jobs.is_ordered_from(*position) {
                return refuse("must rise from its position to their `end`, and must not overlap");
            }
            let has_delayed = !jobs.scheduled.is_empty() || jobs.runs.iter().any(|run| run.is_postponed);
            if has_delayed && *kind != GroupKind::Shared {
                return refuse("may be postponed or scheduled only if it is a shared group");
            }
        }
        positions.unfinished = self.groups;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Uploads postponed jobs for a shard whose group `workers` is at offset 2.
    fn upload(group: &str, kind: GroupKind, runs: &[(u64, u64)]) -> Result<(), UploadError> {
        let runs = runs.iter().map(|&(from, to)| felix_admin::JobRun {
            from,
            to,
            is_postponed: true,
            ..Default::default()
        });
        let piece = felix_admin::UnfinishedJobs {
            end: 10,
            runs: runs.collect(),
            ..Default::default()
        };
        let mut jobs = UploadedJobs::default();
        jobs.add(group, &piece)?;
        jobs.move_into(&mut Positions {
            groups: vec![(SubscriptionName::new("workers").unwrap(), kind, Offset(2))],
            ..Positions::default()
        })
    }

    #[test]
    fn jobs_that_no_group_can_have_are_refused() {
        upload("workers", GroupKind::Shared, &[(2, 3), (3, 10)]).unwrap();
        let refusal = |group, kind, runs: &[_]| upload(group, kind, runs).unwrap_err().message;
        for runs in [&[(1, 3)][..], &[(4, 4)], &[(2, 5), (4, 6)], &[(9, 11)]] {
            assert!(refusal("workers", GroupKind::Shared, runs).contains("must rise"));
        }
        assert!(refusal("others", GroupKind::Shared, &[]).contains("last piece"));
        assert!(refusal("workers", GroupKind::Ordered, &[(2, 3)]).contains("shared group"));
        let many = vec![(2, 3); MAX_RESTORED_RANGES + 1];
        assert!(refusal("workers", GroupKind::Shared, &many).contains("send fewer"));
    }
}
