//! `felix-bench latency`: measures rows of the latency matrix as a [`Job`], once or in trials.

mod in_process;
mod trials;

use anyhow::Context;
use felix_latency::row::Row;
use felix_latency::{Class, Options, Results, follow_latency, open_json_file};

use crate::cli::LatencyArgs;
use crate::cli::exit::{FAILED, Failure, bad_input};
use crate::host::child;
use crate::host::disk::check_room;
use crate::job::Job;
use crate::job::summary::{Outcome, SummaryRow};
use crate::plan::disk;
use crate::results::Line;
use in_process::{measure, measure_trial, options};
use trials::Trials;

/// What the flags describe, checked before anything starts.
struct Plan {
    args: LatencyArgs,
    rows: Vec<Row>,
    job: Job,
    /// Only pod 0 has them: the others measure what it orders.
    trials: Option<Trials>,
}

/// Runs everything, and returns the exit code.
pub(crate) async fn run(args: LatencyArgs) -> Result<u8, Failure> {
    let passed = match args.trial_of_row {
        Some(index) => run_trial(args, index).await?,
        None => Plan::new(args).map_err(bad_input)?.run().await?,
    };
    Ok(if passed { 0 } else { FAILED })
}

impl Plan {
    fn new(args: LatencyArgs) -> anyhow::Result<Self> {
        let rows = args.rows()?;
        let job = Job::new(&args.job)?;
        if args.class != Class::Memory {
            check_room(&args.data_dir, disk::of_rows(&rows, args.class))?;
        }
        // Checked now, so that a run does not fail to store its results after everything was measured.
        if let Some(path) = &args.json {
            open_json_file(path)?;
        }
        let is_first_pod = args.job.pod_index.unwrap_or(0) == 0;
        let trials = match args.trials {
            Some(trials) if is_first_pod => Some(Trials::new(&args, &rows, trials)?),
            _ => None,
        };
        Ok(Self {
            args,
            rows,
            job,
            trials,
        })
    }

    /// Whether all rows passed.
    async fn run(self) -> anyhow::Result<bool> {
        let Self {
            args,
            rows,
            mut job,
            trials,
        } = self;
        job.start().await?;
        if let Some(target) = &job.target
            && !job.pods.leads()
        {
            let followed = follow_latency(options(&args, target.clone(), &job)).await;
            return job.leave(followed).await.map(|()| true);
        }
        let results = match trials {
            Some(trials) => trials.run(&job).await,
            None => {
                let shown = |options| Options {
                    rows: rows.clone(),
                    print_table: !args.no_table,
                    print_json: args.print_json,
                    json_file: args.json.clone(),
                    on_row: Box::new(job.on_row()),
                    ..options
                };
                measure(&args, &job, shown)
                    .await
                    .unwrap_or_else(|error| Results::not_run(&rows, error))
            }
        };
        let lines = results.lines.into_iter().map(|line| Line::Latency(line.into()));
        let rows = results
            .rows
            .into_iter()
            .map(|figures| SummaryRow { figures, point: None });
        let outcome = Outcome {
            lines: lines.collect(),
            rows: rows.collect(),
            trials: args.trials.unwrap_or(1),
            sweep: None,
            errors: results.error.iter().map(|error| format!("{error:#}")).collect(),
        };
        job.finish(outcome).await
    }
}

/// The process of one trial: measures a row and prints its line, unless it was stopped.
async fn run_trial(args: LatencyArgs, index: usize) -> anyhow::Result<bool> {
    let row = args.rows()?.into_iter().nth(index);
    let row = row.context("--trial-of-row names no row")?;
    // The parent serves the metrics, watches the broker and stores the results.
    let mut job = Job::new(&args.job)?;
    job.watch_for_the_end()?;
    child::cancel_with_parent(job.cancel.clone());
    let line = measure_trial(&args, &job, row).await?;
    if let Some(line) = &line {
        felix_logging::println!("{}", serde_json::to_string(line)?);
    }
    Ok(line.is_some_and(|line| line.result.passed))
}
