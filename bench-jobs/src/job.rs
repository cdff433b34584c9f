//! What `latency` and `sweep` do around their measurement: they join the other pods, serve metrics, stop on a signal, and store results.

mod metrics;
mod results_configmap;
pub(crate) mod summary;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use felix_latency::Target;
use felix_latency::engine::progress::Progress;
use felix_latency::environment::Environment;
use felix_latency::outcome::RowSummary;
use felix_latency::pods::{Membership, Pods};
// This macro does not panic when the output is closed, so a run still writes its results.
use felix_logging::eprintln;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::cli::JobArgs;
use crate::report;
use crate::servers::broker::Broker;
use metrics::Metrics;
use results_configmap::ConfigMaps;
use summary::{Files, Outcome};

/// One invocation of such a command, in a Job or by hand.
pub(crate) struct Job {
    args: JobArgs,
    membership: Membership,
    configmaps: Option<ConfigMaps>,
    metrics: Arc<Metrics>,
    /// The task that waits for signals. It ends with this.
    watch: JoinSet<()>,
    /// The broker at `--address`.
    pub(crate) target: Option<Target>,
    pub(crate) pods: Arc<Pods>,
    pub(crate) progress: Arc<Progress>,
    /// Cancelled by a signal, by the deadline, and when a pod or that broker is lost.
    pub(crate) cancel: CancellationToken,
}

impl Job {
    /// Checks the flags now, so that a run does not fail to store its results after everything was measured.
    pub(crate) fn new(args: &JobArgs) -> anyhow::Result<Self> {
        args.consent.check(args.address.as_deref(), &args.stream)?;
        let membership = args.membership(Environment::read().node)?;
        let target = Broker::at_address(args)?.map(|broker| broker.target(args.transport));
        let configmaps = ConfigMaps::new(&args.results_configmap)?;
        if let Some(folder) = &args.results_dir
            && membership.place.index == 0
        {
            let created = std::fs::create_dir_all(folder);
            created.with_context(|| format!("creating --results-dir {}", folder.display()))?;
        }
        let progress = Arc::new(Progress::default());
        Ok(Self {
            args: args.clone(),
            membership,
            configmaps,
            metrics: Arc::new(Metrics::new(progress.clone())),
            watch: JoinSet::new(),
            target,
            pods: Arc::new(Pods::alone()),
            progress,
            cancel: CancellationToken::new(),
        })
    }

    /// Serves the metrics and joins the other pods. If they do not come, the run is cancelled.
    pub(crate) async fn start(&mut self) -> anyhow::Result<()> {
        self.watch_for_the_end()?;
        if let Some(bind) = self.args.metrics_bind {
            let bound = metrics::serve(self.metrics.clone(), bind).await;
            let bound = bound.with_context(|| format!("--metrics-bind {bind}"))?;
            if bind.port() == 0 {
                eprintln!("serving http://{bound}/metrics");
            }
        }
        if let Some(target) = &self.target {
            let pods = Pods::join(target, &self.args.stream, &self.membership, self.cancel.clone());
            self.pods = Arc::new(pods.await);
        }
        Ok(())
    }

    /// Cancels on SIGTERM, SIGINT and at the deadline.
    pub(crate) fn watch_for_the_end(&mut self) -> anyhow::Result<()> {
        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        let cancel = self.cancel.clone();
        let deadline = self.args.deadline();
        self.watch.spawn(async move {
            let why = tokio::select! {
                _ = terminate.recv() => "SIGTERM",
                _ = interrupt.recv() => "SIGINT",
                () = tokio::time::sleep(deadline.unwrap_or(Duration::MAX)) => "the deadline has passed",
            };
            eprintln!("felix-bench: {why}: finishing with what is measured");
            cancel.cancel();
        });
        Ok(())
    }

    /// A function that exports a finished row as metrics.
    pub(crate) fn on_row(&self) -> impl Fn(&RowSummary) + Send + Sync + use<> {
        let metrics = self.metrics.clone();
        move |row| metrics.observe(row)
    }

    /// Ends a pod other than pod 0. Failed rows are no failure here: Kubernetes would stop pod 0, which reports them.
    pub(crate) async fn leave(self, followed: Result<(), String>) -> anyhow::Result<()> {
        self.pods.leave().await;
        followed.map_err(anyhow::Error::msg)
    }

    /// Ends pod 0: releases the others and stores the results, whatever has happened. Returns whether all rows have passed.
    pub(crate) async fn finish(self, mut outcome: Outcome) -> anyhow::Result<bool> {
        outcome.errors.splice(..0, self.pods.failure());
        self.pods.leave().await;
        if self.configmaps.is_some() || self.args.results_dir.is_some() {
            self.store(&mut outcome).await?;
        }
        match outcome.error() {
            Some(why) => Err(anyhow::Error::msg(why)),
            None => Ok(outcome.has_passed()),
        }
    }

    async fn store(&self, outcome: &mut Outcome) -> anyhow::Result<()> {
        let environment = self.pods.with_nodes(outcome.environment());
        let mut files = Files {
            summary: outcome.summary(&environment)?,
            lines: outcome.json_lines()?,
            page: report::html(&outcome.lines),
        };
        if let Some(folder) = &self.args.results_dir {
            let written = files.write_to(folder);
            written.with_context(|| format!("writing to --results-dir {}", folder.display()))?;
        }
        let Some(configmaps) = &self.configmaps else {
            return Ok(());
        };
        if !configmaps.have_room_for(&files) && files.page.take().is_some() {
            eprintln!(
                "warning: the ConfigMap has no room for report.html; felix-bench report makes it from results.jsonl"
            );
        }
        if !configmaps.have_room_for(&files) {
            outcome
                .errors
                .push("the result lines do not fit into the ConfigMap: measure fewer rows or trials".into());
            files.summary = outcome.summary(&environment)?;
            files.lines.clear();
        }
        configmaps.write(&files).await
    }
}
