//! `felix-bench latency`: starts a broker if needed, runs [`run_latency`] against it, and exports the results as metrics and ConfigMaps.

mod trials;

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use felix_latency::engine::progress::Progress;
use felix_latency::outcome::RowSummary;
use felix_latency::row::Row;
use felix_latency::{Options, Results, open_json_file, run_latency};
// This macro does not panic when the output is closed, so a run still writes its results.
use felix_logging::eprintln;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::broker::Broker;
use crate::cli::LatencyArgs;
use crate::job::metrics::{self, Metrics};
use crate::job::results_configmap::ConfigMaps;
use trials::Trials;

/// Exit code where a row failed, or results could not be written.
pub(crate) const FAILED: u8 = 1;

/// Exit code where the flags do not describe a run.
pub(crate) const BAD_INPUT: u8 = 2;

/// What the flags describe, checked before anything starts.
struct Plan {
    args: LatencyArgs,
    rows: Vec<Row>,
    results: Option<ConfigMaps>,
    trials: Option<Trials>,
}

/// Runs everything; the exit code says how it went.
pub(crate) async fn run(args: LatencyArgs) -> ExitCode {
    let passed = match args.trial_of_row {
        Some(index) => run_trial(args, index).await,
        None => match Plan::new(args) {
            Ok(plan) => plan.run().await,
            Err(error) => {
                eprintln!("felix-bench: {error:#}");
                return ExitCode::from(BAD_INPUT);
            }
        },
    };
    match passed {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(FAILED),
        Err(error) => {
            eprintln!("felix-bench: {error:#}");
            ExitCode::from(FAILED)
        }
    }
}

impl Plan {
    fn new(args: LatencyArgs) -> anyhow::Result<Self> {
        let rows = args.rows()?;
        if let Some(ca) = &args.ca {
            std::fs::metadata(ca).with_context(|| format!("reading --ca {}", ca.display()))?;
        }
        // Checked now, so that a run does not fail to store its results after everything was measured.
        if let Some(path) = &args.json {
            open_json_file(path)?;
        }
        let results = ConfigMaps::new(&args.results_configmap)?;
        let trials = args
            .trials
            .map(|trials| Trials::new(&args, &rows, trials))
            .transpose()?;
        Ok(Self {
            args,
            rows,
            results,
            trials,
        })
    }

    /// Whether all rows passed.
    async fn run(self) -> anyhow::Result<bool> {
        let cancel = CancellationToken::new();
        let watch = watch_for_the_end(cancel.clone(), self.args.deadline())?;
        let progress = Arc::new(Progress::new());
        let metrics = Arc::new(Metrics::new(progress.clone()));
        if let Some(bind) = self.args.metrics_bind {
            metrics::serve(metrics.clone(), bind)
                .await
                .with_context(|| format!("--metrics-bind {bind}"))?;
        }
        let on_row = move |row: &RowSummary| metrics.observe(row);
        let results = match self.trials {
            Some(trials) => trials.run(&progress, on_row, &cancel).await,
            None => measure(self.args, self.rows, progress, on_row, cancel).await,
        };
        // Rows that never ran are in the summary as failed, so it is written whatever happened.
        if let Some(configmaps) = &self.results {
            let summary = serde_json::to_string(&results.summary)?;
            configmaps.write(&results.lines, &summary).await?;
        }
        watch.abort();
        results.error.map_or(Ok(results.summary.passed), Err)
    }
}

/// Measures each row once, in this process.
async fn measure(
    args: LatencyArgs,
    rows: Vec<Row>,
    progress: Arc<Progress>,
    on_row: impl Fn(&RowSummary) + Send + Sync + 'static,
    cancel: CancellationToken,
) -> Results {
    let broker = match Broker::from_args(&args).await {
        Ok(broker) => broker,
        Err(error) => return Results::not_run(&rows, error),
    };
    let options = Options {
        target: broker.target(args.transport),
        broker_is_embedded: broker.is_embedded(),
        stream: args.stream,
        class: args.class,
        rows,
        policy: args.policy,
        subscriber_connections: args.sub_conns,
        await_delivery: args.await_delivery,
        stall_timeout: Duration::from_secs(args.stall_seconds),
        print_table: !args.no_table,
        print_json: args.print_json,
        json_file: args.json,
        progress,
        on_row: Box::new(on_row),
        cancel,
    };
    let results = run_latency(options).await;
    broker.stop().await;
    results
}

/// The process of one trial: measures a row and prints its line, unless it was stopped.
async fn run_trial(args: LatencyArgs, index: usize) -> anyhow::Result<bool> {
    let row = args
        .rows()?
        .into_iter()
        .nth(index)
        .context("--trial-of-row names no row")?;
    let cancel = CancellationToken::new();
    let watch = watch_for_the_end(cancel.clone(), None)?;
    trials::cancel_with_parent(cancel.clone());
    let args = LatencyArgs {
        json: None,
        print_json: false,
        no_table: true,
        ..args
    };
    let results = measure(args, vec![row], Arc::default(), |_| (), cancel.clone()).await;
    watch.abort();
    if let (Some(line), false) = (results.lines.first(), cancel.is_cancelled()) {
        felix_logging::println!("{line}");
    }
    results.error.map_or(Ok(results.summary.passed), Err)
}

/// Cancels on SIGTERM, SIGINT and at the deadline.
fn watch_for_the_end(
    cancel: CancellationToken,
    deadline: Option<Duration>,
) -> anyhow::Result<tokio::task::JoinHandle<()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(tokio::spawn(async move {
        let over = async {
            match deadline {
                Some(deadline) => tokio::time::sleep(deadline).await,
                None => std::future::pending().await,
            }
        };
        let why = tokio::select! {
            _ = terminate.recv() => "SIGTERM",
            _ = interrupt.recv() => "SIGINT",
            () = over => "the deadline has passed",
        };
        eprintln!("felix-bench: {why}: finishing with what is measured");
        cancel.cancel();
    }))
}
