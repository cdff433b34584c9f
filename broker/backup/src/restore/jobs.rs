//! Reads and sends the unfinished jobs of the groups.

use felix_admin::{JobsPiece, MAX_RUNS_PER_PAGE, UnfinishedJobs};

use crate::{
    Backups, Error, History, Store,
    format::manifest::Entry,
    job_lists,
    plan::{jobs::all_from, point::Point},
};

/// What a stream is restored to, with the jobs of its groups. Without its job list, a group goes on at its position.
pub(crate) async fn read_point(
    store: &Store,
    history: &History,
    backups: &Backups,
    skip_damaged: bool,
) -> Result<Point, Error> {
    let needed = history.point(backups)?.job_lists;
    let (lists, damage) = job_lists::read(store, &needed).await?;
    let mut point = history.point_with_jobs(backups, &lists)?;
    for what in damage {
        if !skip_damaged {
            return Err(Error::Damaged(what));
        }
        point.notes.push(format!(
            "its groups repeat all jobs after their oldest unfinished one, and forget attempts and postponements, because {what}"
        ));
    }
    Ok(point)
}

/// The pieces with the jobs of a shard.
pub(super) fn pieces(entry: &Entry, number: usize) -> Vec<JobsPiece> {
    let mut pieces = Vec::new();
    for (name, group) in &entry.groups {
        let Some(jobs) = group.unfinished.get(&number) else {
            continue;
        };
        for runs in jobs.runs.chunks(MAX_RUNS_PER_PAGE) {
            let page = UnfinishedJobs {
                runs: runs.to_vec(),
                ..all_from(jobs.end)
            };
            pieces.push(JobsPiece {
                group: name.clone(),
                jobs: page,
            });
        }
        for scheduled in jobs.scheduled.chunks(MAX_RUNS_PER_PAGE) {
            let page = UnfinishedJobs {
                scheduled: scheduled.to_vec(),
                ..all_from(jobs.end)
            };
            pieces.push(JobsPiece {
                group: name.clone(),
                jobs: page,
            });
        }
    }
    pieces
}
