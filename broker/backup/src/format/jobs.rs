//! How a manifest stores the unfinished jobs of a group, by shard. There may be many, so each range is a row of numbers, which begins
//! with its distance from the range before it.

use std::collections::BTreeMap;

use felix_admin::{JobRun, ScheduledJobs, UnfinishedJobs};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Rows {
    end: u64,
    is_partial: bool,
    runs: Vec<(u64, u64, u32, u64, u8)>,
    scheduled: Vec<[u64; 6]>,
}

pub(super) fn serialize<S: Serializer>(
    shards: &BTreeMap<usize, UnfinishedJobs>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_map(shards.iter().map(|(number, jobs)| (number, encode(jobs))))
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<usize, UnfinishedJobs>, D::Error> {
    let shards = BTreeMap::<usize, Rows>::deserialize(deserializer)?.into_iter();
    Ok(shards.map(|(number, rows)| (number, decode(rows))).collect())
}

fn encode(jobs: &UnfinishedJobs) -> Rows {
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
    Rows {
        end: jobs.end,
        is_partial: jobs.is_partial,
        runs,
        scheduled,
    }
}

fn decode(rows: Rows) -> UnfinishedJobs {
    let mut runs = Vec::with_capacity(rows.runs.len());
    let mut to: u64 = 0;
    for (distance, length, failures, due_ms, postponed) in rows.runs {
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
    for [distance, length, first_offset, first_due_ms, last_due_ms, records] in rows.scheduled {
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
        end: rows.end,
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
        let text = r#"{"end":30,"isPartial":false,"runs":[[3,1,0,0,0],[2,4,5,900,1]],"scheduled":[[1,20,7,800,950,2]]}"#;
        let jobs = decode(serde_json::from_str(text).unwrap());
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
