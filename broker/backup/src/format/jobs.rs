//! A *job list* is an object with the unfinished jobs of one stream's groups. There may be many, so each range is a row of numbers,
//! which begins with its distance from the range before it.

use std::collections::BTreeMap;

use felix_admin::{JobRun, ScheduledJobs, UnfinishedJobs};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::manifest::{Entry, TIME_IN_NAME, suffix};

type ByGroupAndShard<T> = BTreeMap<String, BTreeMap<usize, T>>;

/// What a manifest says about the job list of a stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ListReference {
    /// The time of the first manifest with this list, and the list's checksum.
    pub(crate) name: String,
    /// Each [`UnfinishedJobs::end`]. It moves with every finished job, so it would change a list whose jobs are the same.
    pub(crate) ends: ByGroupAndShard<u64>,
}

/// Where a job list is stored.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ListPath {
    pub(crate) folder: String,
    pub(crate) name: String,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct JobList(ByGroupAndShard<EncodedJobs>);

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct EncodedJobs {
    is_partial: bool,
    runs: Vec<(u64, u64, u32, u64, u8)>,
    scheduled: Vec<[u64; 6]>,
}

impl JobList {
    /// The list of `entry` for the manifest of this `time`, or `None` if the positions say all. An unchanged list keeps its `previous` name.
    pub(crate) fn encode(
        entry: &Entry,
        time: Timestamp,
        previous: Option<&ListReference>,
    ) -> Option<(ListReference, Vec<u8>)> {
        let mut list = Self::default();
        let mut ends = ByGroupAndShard::new();
        for (name, group) in &entry.groups {
            for (&number, jobs) in &group.unfinished {
                list.0
                    .entry(name.clone())
                    .or_default()
                    .insert(number, encode(jobs));
                ends.entry(name.clone()).or_default().insert(number, jobs.end);
            }
        }
        if ends.is_empty() {
            return None;
        }
        let bytes = serde_json::to_vec(&list).expect("all keys are strings or numbers");
        let suffix = suffix(&bytes);
        let name = match previous {
            Some(previous) if previous.name.ends_with(&suffix) => previous.name.clone(),
            Some(_) | None => format!("{}{suffix}", time.strftime(TIME_IN_NAME)),
        };
        Some((ListReference { name, ends }, bytes))
    }

    /// `None` if it is damaged.
    pub(crate) fn decode(name: &str, bytes: &[u8]) -> Option<Self> {
        if !name.ends_with(&suffix(bytes)) {
            return None;
        }
        serde_json::from_slice(bytes).ok()
    }

    /// Gives the groups of an `entry` that refers to this list their jobs.
    pub(crate) fn fill(&self, entry: &mut Entry) {
        for (name, ends) in entry.job_list.iter().flat_map(|list| &list.ends) {
            let (Some(group), Some(shards)) = (entry.groups.get_mut(name), self.0.get(name)) else {
                continue;
            };
            for (number, end) in ends {
                if let Some(rows) = shards.get(number) {
                    group.unfinished.insert(*number, decode(rows, *end));
                }
            }
        }
    }
}

impl Entry {
    pub(crate) fn job_folder(&self) -> String {
        format!("streams/{}/{}/jobs", self.name, self.incarnation)
    }

    pub(crate) fn job_list_path(&self) -> Option<ListPath> {
        self.job_list.as_ref().map(|list| ListPath {
            folder: self.job_folder(),
            name: list.name.clone(),
        })
    }
}

fn encode(jobs: &UnfinishedJobs) -> EncodedJobs {
    let mut runs = Vec::new();
    let mut end = 0;
    for run in &jobs.runs {
        runs.push((
            run.from - end,
            run.to - run.from,
            run.failures,
            run.due_ms,
            run.is_postponed.into(),
        ));
        end = run.to;
    }
    let mut scheduled = Vec::new();
    end = 0;
    for range in &jobs.scheduled {
        scheduled.push([
            range.from - end,
            range.to - range.from,
            range.first_offset,
            range.first_due_ms,
            range.last_due_ms,
            range.records,
        ]);
        end = range.to;
    }
    EncodedJobs {
        is_partial: jobs.is_partial,
        runs,
        scheduled,
    }
}

fn decode(rows: &EncodedJobs, end: u64) -> UnfinishedJobs {
    let mut runs = Vec::with_capacity(rows.runs.len());
    let mut to: u64 = 0;
    for &(distance, length, failures, due_ms, postponed) in &rows.runs {
        let from = to.saturating_add(distance);
        to = from.saturating_add(length);
        runs.push(JobRun {
            from,
            to,
            failures,
            due_ms,
            is_postponed: postponed != 0,
        });
    }
    let mut scheduled = Vec::with_capacity(rows.scheduled.len());
    to = 0;
    for &[distance, length, first_offset, first_due_ms, last_due_ms, records] in &rows.scheduled {
        let from = to.saturating_add(distance);
        to = from.saturating_add(length);
        scheduled.push(ScheduledJobs {
            from,
            to,
            first_offset,
            first_due_ms,
            last_due_ms,
            records,
        });
    }
    UnfinishedJobs {
        end,
        is_partial: rows.is_partial,
        runs,
        scheduled,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rows_are_as_specified() {
        let text =
            r#"{"isPartial":false,"runs":[[3,1,0,0,0],[2,4,5,900,1]],"scheduled":[[1,20,7,800,950,2]]}"#;
        let jobs = decode(&serde_json::from_str(text).unwrap(), 30);
        let run = JobRun {
            from: 6,
            to: 10,
            failures: 5,
            due_ms: 900,
            is_postponed: true,
        };
        let range = ScheduledJobs {
            from: 1,
            to: 21,
            first_offset: 7,
            first_due_ms: 800,
            last_due_ms: 950,
            records: 2,
        };
        assert_eq!((jobs.runs[1], jobs.scheduled[0]), (run, range));
        assert_eq!(serde_json::to_string(&encode(&jobs)).unwrap(), text);
    }
}
