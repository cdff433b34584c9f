//! The runs of a sweep on one given stream, for Felix alone, and the rows of their summary.

use std::time::Duration;

use anyhow::{Context, bail, ensure};
use felix_latency::engine::payload::Content;
use felix_latency::engine::verify::Faults;
use felix_latency::environment::Environment;
use felix_latency::outcome::RowSummary;
use felix_latency::stream::{allowed_policy, class_of, content_for};
use felix_latency::{Class, PolicyChoice};
use serde_json::{Value, json};

use super::plan::{self, Run};
use super::run;
use crate::case::share::{self, Order};
use crate::cli::{CaseArgs, SweepArgs};
use crate::job::Job;
use crate::job::summary::{SummaryRow, SweepPoint, over_trials};
use crate::plan::Case;
use crate::results::Header;
use crate::results::sweep::points::{Point, points};
use crate::results::sweep::{Figure, Sweep, SweepLine};

/// The one sweep that the flags name. Fails if the stream or the pods cannot serve it.
pub(super) fn sweep_of(args: &SweepArgs) -> anyhow::Result<Sweep> {
    let [sweep] = args.sweeps()[..] else {
        bail!("with --address, name one sweep");
    };
    let name = sweep.name();
    if let Some(why) = plan::needs_more_than_one_stream(sweep) {
        bail!(
            "the sweep {name} cannot be measured on one given stream: {why}. Leave out --address, or choose another"
        );
    }
    ensure!(
        args.job.pods == 1 || !(sweep.is_preset() || matches!(sweep, Sweep::Work | Sweep::Requests)),
        "the sweep {name} needs one pod: only then is a record found that two members of its group have got. Leave out --pods"
    );
    Ok(sweep)
}

/// What pod 0 knows about the stream, and has measured on it.
pub(super) struct StreamSweep<'a> {
    job: &'a Job,
    name: String,
    class: Class,
    pub(super) shards: u32,
    content: Content,
    blocks: bool,
    /// One group serves all runs, since a stream has room for few and only an administrator can delete one.
    group: String,
    stall: Duration,
    environment: Environment,
    warnings: Vec<String>,
    /// Each line, with the counts that only the summary has.
    measured: Vec<(SweepLine, RowSummary)>,
}

impl<'a> StreamSweep<'a> {
    /// Asks the broker about the stream.
    pub(super) async fn open(job: &'a Job, args: &SweepArgs, sweep: Sweep) -> anyhow::Result<Self> {
        let target = job.target.as_ref().context("no --address")?;
        let name = &args.job.stream;
        let client = target.connect().await.context("connecting")?;
        let class = class_of(&client, name).await?;
        let mut warnings = Vec::new();
        ensure!(
            sweep != Sweep::Requests || class == Class::Memory,
            "the sweep requests needs a memory stream, and {name:?} has another class"
        );
        ensure!(
            sweep != Sweep::Backlog || class != Class::Memory,
            "the sweep backlog needs a durable or quorum stream, and {name:?} is a memory stream"
        );
        let shards = client.metadata(name).await?.shards;
        let policy =
            allowed_policy(&client, name, PolicyChoice::Block.for_class(class), &mut warnings).await?;
        let publisher = client.publisher(name).open().await;
        let publisher = publisher.context("opening a publisher")?;
        let content = content_for(&publisher, &mut warnings);
        let mut environment = job.pods.with_nodes(Environment::read());
        environment.note_connection(&client);
        environment.note_stream(shards, &publisher);
        drop(publisher);
        client.close().await;
        Ok(Self {
            job,
            name: name.clone(),
            class,
            shards,
            content,
            blocks: policy.is_some(),
            group: format!("felix-bench-{:08x}", rand::random::<u32>()),
            stall: args.job.stall(),
            environment,
            warnings,
            measured: Vec::new(),
        })
    }

    /// Has all pods measure a run. What goes wrong is the line's failure, unless it ends the whole sweep.
    pub(super) async fn measure(
        &mut self,
        run: &Run,
        seconds: f64,
        header: Header,
    ) -> anyhow::Result<SweepLine> {
        const STOPPED: &str = "stopped before all runs were measured";
        ensure!(!self.job.cancel.is_cancelled(), STOPPED);
        let mut run = run.clone();
        run.workload.class = self.class;
        let order = Order {
            case: Case {
                content: self.content,
                ..case_of(&run, self.job.pods.place().count)?
            },
            stream: self.name.clone(),
            group: self.group.clone(),
            blocks: self.blocks,
            stall: self.stall,
            warmup: run::warmup(seconds),
            seconds,
        };
        let measured = share::lead(&order, self.job).await;
        ensure!(!self.job.cancel.is_cancelled(), STOPPED);
        let failure = measured.as_ref().err().cloned();
        let object = measured.unwrap_or_else(|_| json!({}));
        let header = Header {
            environment: self.environment.clone(),
            ..header
        };
        let mut line = run::line(&run, header, seconds, &object);
        line.failure = failure.or(line.failure);
        line.warnings.extend_from_slice(&self.warnings);
        self.measured.push((line.clone(), counts(&order.case, &object)));
        Ok(line)
    }

    /// The lines so far, and a row for each of their points.
    pub(super) fn results(self, trials: u32) -> (Vec<SweepLine>, Vec<SummaryRow>) {
        let points = points(self.measured.iter().map(|(line, _)| line));
        let row = |point: &Point<'_>| {
            let of_point = self.measured.iter().filter(|(line, _)| line.x == point.x);
            summary_row(point, &Vec::from_iter(of_point.map(|(_, counts)| counts)), trials)
        };
        let rows = points.iter().map(row).collect();
        (self.measured.into_iter().map(|(line, _)| line).collect(), rows)
    }
}

/// The plan's case, in which each pod publishes unless the number of publishers is what the sweep varies.
fn case_of(run: &Run, pods: u32) -> anyhow::Result<Case> {
    let case = CaseArgs::of_flags(&run.workload.case_flags(run.system))?.case();
    Ok(if case.own_connections {
        case
    } else {
        Case {
            publishers: pods as usize,
            own_connections: true,
            // The plan's limit is for one publisher with the whole rate, so the pods divide it among themselves.
            in_flight_bytes: case.in_flight_bytes.map(|bytes| bytes / u64::from(pods)),
            ..case
        }
    })
}

/// What a row of the summary needs of a run, beside its line.
fn counts(case: &Case, object: &Value) -> RowSummary {
    let faults: Faults = serde_json::from_value(object["faults"].clone()).unwrap_or_default();
    let number = |name: &str| object[name].as_f64().unwrap_or(0.0).round() as u64;
    RowSummary {
        payload_bytes: case.payload as u64,
        fanout: case.fanout as u64,
        batch: case.batch,
        records: number("published"),
        published_per_second: number("publishedPerSecond"),
        dropped: faults.dropped,
        lost: faults.lost,
        duplicates: faults.duplicates,
        reordered: faults.reordered,
        ..RowSummary::default()
    }
}

/// The medians that the page shows for a point, and the sums of the faults of its trials.
fn summary_row(point: &Point<'_>, counts: &[&RowSummary], trials: u32) -> SummaryRow {
    let median = |figure| point.spread(figure).map(|spread| spread.median.round() as u64);
    let figure = |figure| median(figure).unwrap_or(0);
    SummaryRow {
        figures: RowSummary {
            p50_nanoseconds: figure(Figure::P50),
            p99_nanoseconds: figure(Figure::P99),
            p999_nanoseconds: figure(Figure::P999),
            delivered_per_second: figure(Figure::Rate),
            delivered_bytes_per_second: figure(Figure::Bytes),
            passed: point.failed() == 0 && point.trials.len() == trials as usize,
            ..over_trials(counts, counts)
        },
        point: Some(SweepPoint {
            x: point.x,
            ack_p99_nanoseconds: median(Figure::AckP99),
            catch_up_per_second: median(Figure::CatchUpRate),
            catch_up_ack_p99_nanoseconds: median(Figure::CatchUpAckP99),
            backlog: point.has_backlog(),
            invalid: point.invalid() > 0 && !point.trials.iter().any(|trial| trial.is_usable()),
        }),
    }
}
