//! Decides which jobs of a group a backup has as unfinished. In doubt a job is unfinished, so it may be repeated, but never skipped.

use std::{collections::BTreeMap, ops::Range};

use felix_admin::{GroupKind, JobRun, UnfinishedJobs};

use crate::format::{
    jobs::{JobList, ListPath},
    manifest::{Entry, Group},
};

/// The job lists that have been read.
pub(crate) type JobLists = BTreeMap<ListPath, JobList>;

/// A broker converts due times from its monotonic clock, so two listings of the same job may differ by this much.
const DUE_TIME_JITTER_MS: u64 = 100;

impl Group {
    pub(crate) fn jobs(&self, number: usize) -> UnfinishedJobs {
        let listed = self.unfinished.get(&number).cloned();
        listed.unwrap_or_else(|| all_from(self.positions.get(number).copied().unwrap_or(0)))
    }

    /// Sets the position too, where the group goes on if its job list is lost.
    pub(crate) fn set_jobs(&mut self, number: usize, jobs: UnfinishedJobs) {
        let Some(position) = self.positions.get_mut(number) else {
            return;
        };
        *position = jobs.position();
        if jobs.ranges() > 0 || jobs.is_partial {
            self.unfinished.insert(number, jobs);
        } else {
            self.unfinished.remove(&number);
        }
    }

    /// Keeps the due times of the `earlier` backup that differ only by jitter. Otherwise each run would store a new job list.
    pub(crate) fn keep_due_times_of(&mut self, earlier: &Self) {
        for (number, jobs) in &mut self.unfinished {
            let Some(earlier) = earlier.unfinished.get(number) else {
                continue;
            };
            for (run, former) in jobs.runs.iter_mut().zip(&earlier.runs) {
                if run.from == former.from && run.due_ms.abs_diff(former.due_ms) <= DUE_TIME_JITTER_MS {
                    run.due_ms = former.due_ms;
                }
            }
        }
    }

    /// Takes a shard back to its state in the `earlier` backup, or else to the position `limit`. A shared group keeps what it has done
    /// from the offset `kept_from` on. For any other group, that would change the order.
    pub(super) fn move_back(&mut self, number: usize, limit: u64, earlier: Option<&Self>, kept_from: u64) {
        let own = self.jobs(number);
        let Some(earlier) = earlier.filter(|earlier| earlier.kind == self.kind && limit <= own.position())
        else {
            return self.set_jobs(number, all_from(limit.min(own.position())));
        };
        let mut jobs = part(earlier.jobs(number), 0..kept_from);
        if self.kind == GroupKind::Shared && own.end > kept_from {
            if jobs.end < kept_from {
                jobs.runs.push(JobRun {
                    from: jobs.end,
                    to: kept_from,
                    ..JobRun::default()
                });
            }
            let was_partial = jobs.is_partial;
            jobs.append(part(own, kept_from..u64::MAX));
            jobs.is_partial |= was_partial;
        }
        self.set_jobs(number, jobs);
    }
}

/// The jobs of a group that has finished none from `position` on.
pub(crate) fn all_from(position: u64) -> UnfinishedJobs {
    UnfinishedJobs {
        end: position,
        ..UnfinishedJobs::default()
    }
}

/// For an entry whose job list cannot be read. A backup that takes over one of its groups then warns of repeated jobs.
pub(crate) fn mark_partial(entry: &mut Entry) {
    for (name, ends) in entry.job_list.iter().flat_map(|list| &list.ends) {
        let Some(group) = entry.groups.get_mut(name) else {
            continue;
        };
        for &number in ends.keys() {
            let mut jobs = group.jobs(number);
            jobs.is_partial = true;
            group.set_jobs(number, jobs);
        }
    }
}

fn part(mut jobs: UnfinishedJobs, offsets: Range<u64>) -> UnfinishedJobs {
    let cut = |from: &mut u64, to: &mut u64| {
        *from = offsets.start.max(*from);
        *to = offsets.end.min(*to);
        from < to
    };
    jobs.runs.retain_mut(|run| cut(&mut run.from, &mut run.to));
    jobs.scheduled
        .retain_mut(|range| cut(&mut range.from, &mut range.to));
    jobs.end = jobs.end.min(offsets.end);
    jobs
}

/// Shortens the longest lists until all together have at most `max_ranges`.
pub(crate) fn limit(entries: &mut [Entry], max_ranges: usize) {
    let groups = entries.iter_mut().flat_map(|entry| entry.groups.values_mut());
    let mut lists = Vec::from_iter(groups.flat_map(|group| group.unfinished.values_mut()));
    lists.sort_by_key(|jobs| jobs.ranges());
    let count = lists.len();
    let mut left = max_ranges;
    for (index, jobs) in lists.into_iter().enumerate() {
        let share = left / (count - index);
        if jobs.ranges() > share {
            let mut starts = Vec::from_iter(jobs.runs.iter().map(|run| run.from));
            starts.extend(jobs.scheduled.iter().map(|range| range.from));
            starts.sort_unstable();
            *jobs = part(std::mem::take(jobs), 0..starts[share]);
            jobs.is_partial = true;
        }
        left -= jobs.ranges();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(kind: GroupKind, unfinished: &[u64], end: u64) -> Group {
        let mut jobs = all_from(end);
        jobs.runs.extend(unfinished.iter().map(|&from| JobRun {
            from,
            to: from + 1,
            ..JobRun::default()
        }));
        let mut group = Group {
            kind,
            positions: vec![0],
            ..Group::default()
        };
        group.set_jobs(0, jobs);
        group
    }

    /// The unfinished offsets below the end, and that end.
    fn listed(group: &Group) -> (Vec<u64>, u64) {
        let jobs = group.jobs(0);
        assert_eq!(group.positions, [jobs.position()]);
        (
            jobs.runs.iter().flat_map(|run| run.from..run.to).collect(),
            jobs.end,
        )
    }

    #[test]
    fn jitter_changes_no_due_time_but_a_postponement_does() {
        let due_at = |due_ms| {
            let mut group = group(GroupKind::Shared, &[2], 8);
            group.unfinished.get_mut(&0).unwrap().runs[0].due_ms = due_ms;
            group
        };
        for (listed, kept) in [(4999, 5000), (5001, 5000), (6000, 6000), (0, 0)] {
            let mut later = due_at(listed);
            later.keep_due_times_of(&due_at(5000));
            assert_eq!(later, due_at(kept));
        }
    }

    #[test]
    fn only_a_shared_group_keeps_what_it_has_done_after_a_loss() {
        for (kind, expected) in [
            (GroupKind::Shared, (vec![2, 8, 9, 13], 20)),
            (GroupKind::Ordered, (vec![2], 8)),
        ] {
            let mut later = group(kind, &[13], 20);
            later.move_back(0, 2, Some(&group(kind, &[2], 8)), 10);
            assert_eq!(listed(&later), expected);
        }
    }

    #[test]
    fn an_earlier_backup_does_not_undo_a_reset() {
        let mut reset = group(GroupKind::Shared, &[1], 4);
        reset.move_back(0, 2, Some(&group(GroupKind::Shared, &[2], 8)), u64::MAX);
        assert_eq!(listed(&reset), (vec![], 1));
    }

    #[test]
    fn the_limit_shortens_only_the_longest_lists_and_warns_of_them() {
        let mut entries = [&[1, 3, 5, 7, 9][..], &[4]].map(|unfinished| Entry {
            groups: [("senders".to_owned(), group(GroupKind::Shared, unfinished, 20))].into(),
            ..Entry::default()
        });
        limit(&mut entries, 4);
        let lists = entries.each_ref().map(|entry| listed(&entry.groups["senders"]));
        assert_eq!(lists, [(vec![1, 3, 5], 7), (vec![4], 20)]);
        assert_eq!(
            entries.map(|entry| crate::plan::work::warnings(&entry).len()),
            [1, 0]
        );
    }
}
