//! `felix-bench sweep`: varies one parameter, and measures Felix and other systems in turns at each value.
//!
//! Each run is a fresh `felix-bench case`, unless a stream is given. A run that fails is kept as failed, and is never repeated.

pub(crate) mod disk;
mod on_stream;
mod plan;
mod preset;
mod progress;
mod run;
mod search;
mod table;

use anyhow::{Context, ensure};
use clap::ValueEnum;
use felix_latency::Class;
use felix_logging::{eprintln, println};

use crate::case::{raise_open_file_limit, share};
use crate::cli::exit::{Failure, bad_input};
use crate::cli::{Shape, SweepArgs};
use crate::host::disk::{check_room, folder_in};
use crate::job::Job;
use crate::job::summary::Outcome;
use crate::plan::WITHOUT_ZMQ;
use crate::results::sweep::{KIND, Sweep, SweepLine, System};
use crate::results::{self, Header, Line};
use crate::servers::nats::nats_program;
use crate::servers::process::broker_program;
use on_stream::StreamSweep;
use plan::Run;
use progress::Progress;

/// Measures the sweeps and prints a table of each.
pub(crate) async fn run(args: &SweepArgs) -> Result<(), Failure> {
    let mut session = Session::prepare(args).map_err(bad_input)?;
    let failed = if args.job.address.is_some() {
        let sweep = on_stream::sweep_of(args).map_err(bad_input)?;
        run_as_job(session, sweep, Job::new(&args.job).map_err(bad_input)?).await
    } else {
        session.run(None).await
    };
    match failed? {
        0 => Ok(()),
        failed => Err(anyhow::anyhow!("{failed} run(s) failed; the tables say why").into()),
    }
}

/// Measures one sweep on a given stream, together with the other pods. Returns the number of runs that have failed.
async fn run_as_job(mut session: Session<'_>, sweep: Sweep, mut job: Job) -> anyhow::Result<usize> {
    raise_open_file_limit();
    job.start().await?;
    if !job.pods.leads() {
        let followed = share::follow(&job).await;
        return job.leave(followed).await.map(|()| 0);
    }
    let args = session.args;
    let mut lines = Vec::new();
    let mut rows = Vec::new();
    let measure = async {
        let opened = job
            .cancel
            .run_until_cancelled(StreamSweep::open(&job, args, sweep))
            .await;
        let mut stream = opened.context("stopped before the first run")??;
        let ended = session.run(Some(&mut stream)).await;
        (lines, rows) = stream.results(args.trials);
        ended
    };
    let ended = measure.await;
    let errors = Vec::from_iter(ended.as_ref().err().map(|error| format!("{error:#}")));
    let outcome = Outcome {
        lines: lines.into_iter().map(|line| Line::Sweep(line.into())).collect(),
        rows,
        trials: args.trials,
        sweep: Some(sweep),
        errors,
    };
    job.finish(outcome).await.and(ended)
}

/// One invocation of the command.
struct Session<'a> {
    args: &'a SweepArgs,
    systems: Vec<System>,
    header: Header,
    progress: Progress,
}

impl<'a> Session<'a> {
    /// Finds what is wrong with the flags before anything is measured.
    fn prepare(args: &'a SweepArgs) -> anyhow::Result<Self> {
        ensure!(
            args.shape == Shape::USUAL || args.sweeps().into_iter().any(Sweep::is_preset),
            "--shards, --keys, --publishers, --consumers, --payload and --backlog-mib are for the sweeps open-messaging and backlog: leave them out"
        );
        ensure!(
            args.shape.backlog_mib == Shape::USUAL.backlog_mib || args.names.contains(&Sweep::Backlog),
            "--backlog-mib is for the sweep backlog: leave it out"
        );
        let runs = |systems: &[System]| {
            let of_sweep = |sweep| first_runs(sweep, systems, args, &args.shape);
            Vec::from_iter(args.sweeps().into_iter().flat_map(of_sweep))
        };
        let mut systems = Vec::new();
        for &system in System::value_variants() {
            let is_named = args.systems.contains(&system);
            if !(is_named || args.systems.is_empty()) || runs(&[system]).is_empty() {
                continue;
            }
            if args.job.address.is_some() {
                if system == System::Felix {
                    systems.push(system);
                }
                continue;
            }
            match check_installed(system, args) {
                Ok(()) => systems.push(system),
                Err(error) if is_named || system == System::Felix => return Err(error),
                Err(error) => eprintln!("{} is left out: {error:#}", system.label()),
            }
        }
        for sweep in args.sweeps() {
            if first_runs(sweep, &systems, args, &args.shape).is_empty() {
                let why = format!("none of these systems takes part in {}", sweep.name());
                ensure!(args.all, "{why}: add felix to --systems");
                eprintln!("{why}");
            }
        }
        let runs = runs(&systems);
        if args.job.address.is_none() && runs.iter().any(|run| run.workload.class != Class::Memory) {
            folder_in(&args.data_dir)?;
            for run in &runs {
                check_room(&args.data_dir, run::disk_bytes(run, args)?)?;
            }
        }
        if let Some(path) = &args.json {
            felix_latency::open_json_file(path)?;
        }
        Ok(Self {
            args,
            systems,
            header: Header::new(KIND),
            progress: Progress::new(&runs, args),
        })
    }

    /// Measures on the given stream, if there is one. Returns the number of runs that have failed.
    async fn run(&mut self, mut stream: Option<&mut StreamSweep<'_>>) -> anyhow::Result<usize> {
        let trials = self.args.trials;
        let long = self.args.long;
        eprintln!("{}", self.progress.announcement());
        println!("{}; medians of {trials} trial(s)", self.header.environment.line());
        let mut shape = self.args.shape;
        if let Some(stream) = &stream {
            shape.shards = stream.shards;
        }
        let mut failed = 0;
        for sweep in self.args.sweeps() {
            let mut lines = self
                .measure(
                    first_runs(sweep, &self.systems, self.args, &shape),
                    stream.as_deref_mut(),
                )
                .await?;
            if sweep == Sweep::Rate {
                for _ in 0..search::rounds(long) {
                    let runs = search::next_runs(&lines, &self.systems, trials, long);
                    lines.extend(self.measure(runs, stream.as_deref_mut()).await?);
                }
            }
            if sweep.is_preset() {
                let runs = preset::next_runs(sweep, &shape, &lines, trials);
                lines.extend(self.measure(runs, stream.as_deref_mut()).await?);
            }
            self.progress.sweep_ended(sweep);
            if !lines.is_empty() {
                println!("\n{}", table::table(sweep, &lines).trim_end());
            }
            failed += lines.iter().filter(|line| line.failure.is_some()).count();
        }
        Ok(failed)
    }

    async fn measure(
        &mut self,
        runs: Vec<Run>,
        mut stream: Option<&mut StreamSweep<'_>>,
    ) -> anyhow::Result<Vec<SweepLine>> {
        let mut lines = Vec::with_capacity(runs.len());
        for run in runs {
            let seconds = run.workload.seconds(self.args.seconds(run.workload.sweep));
            let line = match &mut stream {
                Some(stream) => stream.measure(&run, seconds, self.header.now()).await?,
                None => run::measure(&run, self.args, &self.header).await?,
            };
            if let Some(path) = &self.args.json {
                results::append(path, &line)?;
            }
            self.progress.run_ended(&run, &line);
            lines.push(line);
        }
        Ok(lines)
    }
}

/// The runs that depend on no result.
fn first_runs(sweep: Sweep, systems: &[System], args: &SweepArgs, shape: &Shape) -> Vec<Run> {
    if sweep.is_preset() && systems.contains(&System::Felix) {
        preset::first_runs(sweep, shape, args.trials)
    } else {
        plan::runs(sweep, systems, args.trials, args.long)
    }
}

/// Fails if this build or this machine lacks a system.
fn check_installed(system: System, args: &SweepArgs) -> anyhow::Result<()> {
    let program = match system {
        System::Felix => broker_program(args.broker.as_deref())?,
        System::Nats | System::JetStream => nats_program(args.nats_server.as_deref())?.into(),
        System::ZmqIpc | System::ZmqTcp if !cfg!(feature = "zmq") => anyhow::bail!(WITHOUT_ZMQ),
        System::ZmqIpc | System::ZmqTcp | System::Channels | System::Disk => return Ok(()),
    };
    // A bare name is looked up in PATH when the program is started.
    let is_bare = program.components().count() == 1;
    ensure!(
        is_bare || program.is_file(),
        "the program {} does not exist",
        program.display()
    );
    Ok(())
}
