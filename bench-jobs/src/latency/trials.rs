//! `latency --trials`: measures each row several times, each trial in a fresh process, and continues an interrupted run.
//!
//! A trial's process gets the flags of this one and `--trial-of-row`. It prints its result line, and only this process writes results.
//! In a Job, and with several pods, the trials run in this process.

mod matrix;
mod resume;
mod table;

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::{Instant, SystemTime};

use anyhow::{Context, ensure};
use felix_latency::environment::LONG_VERSION;
use felix_latency::outcome::{ResultLine, RunIdentity};
use felix_latency::row::Row;
use felix_latency::{Class, Results};
use felix_logging::{eprintln, println};
use tokio::process::Command;
use tokio_util::sync::CancellationToken;

use super::in_process::measure_trial;
use crate::cli::{self, LatencyArgs};
use crate::host::child::{self, Ended};
use crate::job::Job;
use crate::results::{self, Header, Line};
use crate::servers::process::broker_program;
use matrix::{Matrix, Trial};

/// A run with trials.
pub(super) struct Trials {
    args: LatencyArgs,
    header: Header,
    identity: RunIdentity,
    /// This program and the broker that it starts, if any, with the time of their last change.
    programs: Vec<(PathBuf, SystemTime)>,
    matrix: Matrix,
}

impl Trials {
    /// A new run, or with `--resume` the latest one of the result file. Fails if that has another build, machine or settings.
    pub(super) fn new(args: &LatencyArgs, rows: &[Row], trials: u32) -> anyhow::Result<Self> {
        let mut programs = vec![child::this_program()?];
        if args.class == Class::Quorum || args.broker.is_some() {
            programs.push(broker_program(args.broker.as_deref())?);
        }
        let identity = RunIdentity {
            build: hash(&programs)?,
            settings: cli::latency_settings(std::env::args_os())?,
        };
        let mut header = Header::new("latency");
        let mut done = Vec::new();
        if args.resume
            && let Some(path) = &args.json
        {
            let lines = results::read(path)?;
            done = resume::latest_run(lines.iter().filter_map(Line::latency));
            match done.first() {
                Some(first) => {
                    resume::check(first, &header, &identity)?;
                    header.session.clone_from(&first.session);
                }
                None => eprintln!(
                    "felix-bench: {} has no run to resume; starting a new one",
                    path.display()
                ),
            }
        }
        let matrix = Matrix::new(rows.to_vec(), trials, done);
        ensure!(
            matrix.is_in_order(),
            "--resume cannot continue run {}: some of its lines were removed or doubled. Leave out --resume to start a new run",
            header.session
        );
        let stamped = programs
            .into_iter()
            .map(|path| modified(&path).map(|time| (path, time)));
        Ok(Self {
            args: args.clone(),
            header,
            identity,
            programs: stamped.collect::<anyhow::Result<_>>()?,
            matrix,
        })
    }

    /// Measures the trials that are missing. The job's metrics get the medians of each row that is complete.
    pub(super) async fn run(mut self, job: &Job) -> Results {
        let mut error = self.measure(job).await.err();
        if !self.args.no_table {
            let machine = self.header.environment.line();
            println!(
                "felix-bench {LONG_VERSION}, run {}: {machine}",
                self.header.session
            );
            println!("{}", table::table(&self.matrix));
        }
        if self.args.json.is_some() {
            error = error
                .map(|error| anyhow::anyhow!("{error:#}; the same command with --resume continues the run"));
        }
        Results {
            lines: self.matrix.lines().to_vec(),
            rows: self.matrix.summaries(),
            error,
        }
    }

    async fn measure(&mut self, job: &Job) -> anyhow::Result<()> {
        let progress = &job.progress;
        let on_row = job.on_row();
        let all = self.matrix.size();
        let class = self.args.class;
        let expected = self.matrix.expected_seconds(class);
        eprintln!(
            "felix-bench: run {}: {} of {all} trials to measure, about {}",
            self.header.session,
            all - self.matrix.lines().len(),
            duration(expected)
        );
        let began = Instant::now();
        while let Some(trial) = self.matrix.next() {
            let row = self.matrix.row(trial.row);
            let deliveries = row.records() * u64::from(row.fanout);
            progress.begin("", deliveries);
            let line = self.measure_one(trial, job).await?;
            progress.counter().store(deliveries, Ordering::Relaxed);
            if let Some(path) = &self.args.json {
                results::append(path, &line)?;
            }
            if self.args.print_json {
                println!("{}", serde_json::to_string(&line)?);
            }
            let outcome = table::outcome(&line);
            self.matrix.add(line);
            if trial.number == self.matrix.trials() {
                on_row(&self.matrix.summary(trial.row));
            }
            // The estimate is corrected by how long the trials so far have really taken.
            let left = self.matrix.expected_seconds(class);
            let left = left * began.elapsed().as_secs_f64() / (expected - left);
            eprintln!(
                "[{}/{all}] {outcome}; {} left",
                self.matrix.lines().len(),
                duration(left)
            );
        }
        Ok(())
    }

    /// A trial that is interrupted gives no line, so that `--resume` measures it again.
    async fn measure_one(&self, trial: Trial, job: &Job) -> anyhow::Result<ResultLine> {
        let line = if job.cancel.is_cancelled() {
            None
        } else if self.args.job.shares_process() {
            measure_trial(&self.args, job, self.matrix.row(trial.row).clone()).await?
        } else {
            self.measure_in_child(trial, &job.cancel).await?
        };
        let line = line.context("stopped before all trials were measured")?;
        Ok(ResultLine {
            session: self.header.session.clone(),
            environment: job.pods.with_nodes(line.environment),
            trial: Some(trial.number),
            run: Some(self.identity.clone()),
            ..line
        })
    }

    async fn measure_in_child(
        &self,
        trial: Trial,
        cancel: &CancellationToken,
    ) -> anyhow::Result<Option<ResultLine>> {
        for (path, time) in &self.programs {
            ensure!(
                modified(path)? == *time,
                "{} has changed during the run",
                path.display()
            );
        }
        let mut command = Command::new(&self.programs[0].0);
        command
            .args(std::env::args_os().skip(1))
            .arg(format!("--trial-of-row={}", trial.row));
        let line = |Ended { status, output, .. }| {
            let line = serde_json::from_str(&output).ok();
            line.with_context(|| format!("a trial ended with {status} and no result"))
        };
        let ended = child::run_until_cancelled(&mut command, cancel).await?;
        ended.map(line).transpose()
    }
}

fn hash(programs: &[PathBuf]) -> anyhow::Result<String> {
    let mut hash = ring::digest::Context::new(&ring::digest::SHA256);
    for path in programs {
        let mut file = std::fs::File::open(path).with_context(|| format!("reading {}", path.display()))?;
        let mut buffer = vec![0; 1 << 16];
        while let read @ 1.. = std::io::Read::read(&mut file, &mut buffer)? {
            hash.update(&buffer[..read]);
        }
    }
    Ok(data_encoding::HEXLOWER.encode(&hash.finish().as_ref()[..8]))
}

fn modified(path: &Path) -> anyhow::Result<SystemTime> {
    let time = std::fs::metadata(path).and_then(|file| file.modified());
    time.with_context(|| format!("reading {}", path.display()))
}

fn duration(seconds: f64) -> String {
    if seconds < 100.0 {
        format!("{:.0} s", seconds.abs().ceil())
    } else {
        format!("{:.0} min", seconds / 60.0)
    }
}
