//! `felix-bench latency`: starts a broker if needed, runs [`run_latency`] against it, and exports the results as metrics and ConfigMaps.

mod metrics;
mod results_configmap;

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use felix_latency::engine::progress::Progress;
use felix_latency::row::Row;
use felix_latency::{Options, Results, open_json_file, run_latency};
// This macro does not panic when the output is closed, so a run still writes its results.
use felix_logging::eprintln;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::broker::Broker;
use crate::cli::LatencyArgs;
use metrics::Metrics;
use results_configmap::ConfigMaps;

/// Exit code where a row failed, or results could not be written.
pub(crate) const FAILED: u8 = 1;

/// Exit code where the flags do not describe a run.
pub(crate) const BAD_INPUT: u8 = 2;

/// What the flags describe, checked before anything starts.
struct Plan {
    args: LatencyArgs,
    rows: Vec<Row>,
    results: Option<ConfigMaps>,
}

/// Runs everything; the exit code says how it went.
pub(crate) async fn run(args: LatencyArgs) -> ExitCode {
    let plan = match Plan::new(args) {
        Ok(plan) => plan,
        Err(error) => {
            eprintln!("felix-bench: {error:#}");
            return ExitCode::from(BAD_INPUT);
        }
    };
    match plan.run().await {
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
        Ok(Self { args, rows, results })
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
        let results = match Broker::from_args(&self.args).await {
            Ok(broker) => {
                let args = self.args;
                let options = Options {
                    target: broker.target(),
                    broker_is_embedded: broker.is_embedded(),
                    stream: args.stream,
                    class: args.class,
                    rows: self.rows,
                    policy: args.policy,
                    subscriber_connections: args.sub_conns,
                    await_delivery: args.await_delivery,
                    stall_timeout: Duration::from_secs(args.stall_seconds),
                    print_table: !args.no_table,
                    print_json: args.print_json,
                    json_file: args.json,
                    progress,
                    on_row: Box::new(move |row| metrics.observe(row)),
                    cancel,
                };
                let results = run_latency(options).await;
                broker.stop().await;
                results
            }
            Err(error) => Results::not_run(&self.rows, error),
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
