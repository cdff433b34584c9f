//! One run of the latency matrix: measures the rows one after the other, prints each, and collects the results.

use anyhow::Context;
// These macros do not panic when the output is closed, so a run still writes its result files.
use felix_logging::{eprintln, println};

use crate::class::Class;
use crate::engine::progress::{self, Shown};
use crate::environment::{Environment, LONG_VERSION, Tool};
use crate::measure::{self, Bench};
use crate::options::Options;
use crate::outcome::{self, Measured, ResultLine, RowSummary, SCHEMA, Summary, Workload};
use crate::result_file;
use crate::row::Row;
use crate::table;

/// What a run has measured.
pub struct Results {
    /// One line of JSON for each row that was recorded.
    pub lines: Vec<String>,
    /// All rows that were asked for. Those that did not run count as failed.
    pub summary: Summary,
    /// Why the run ended early, if it did.
    pub error: Option<anyhow::Error>,
}

impl Results {
    /// The results of a run that could not begin.
    pub fn not_run(rows: &[Row], error: anyhow::Error) -> Self {
        Self {
            lines: Vec::new(),
            summary: summary(rows, Vec::new(), Environment::read()),
            error: Some(error),
        }
    }
}

/// Measures all rows. Spawn it on a worker of the runtime: the main thread would be woken across threads for each ack.
pub async fn run_latency(options: Options) -> Results {
    let mut session = Session::new(&options);
    let error = session.run_rows().await.err();
    Results {
        lines: session.lines,
        summary: summary(&options.rows, session.rows, session.environment),
        error,
    }
}

fn summary(wanted: &[Row], mut rows: Vec<RowSummary>, environment: Environment) -> Summary {
    for row in wanted.iter().skip(rows.len()) {
        rows.push(outcome::failed(row, String::new()).summary(row));
    }
    Summary {
        schema: SCHEMA,
        tool: Tool::this(),
        environment,
        passed: rows.iter().all(|row| row.passed),
        rows,
    }
}

/// The results so far, and where they go.
struct Session<'a> {
    options: &'a Options,
    id: String,
    environment: Environment,
    /// The class that the broker last named for the stream.
    class: Class,
    shown: Shown,
    lines: Vec<String>,
    rows: Vec<RowSummary>,
}

impl<'a> Session<'a> {
    fn new(options: &'a Options) -> Self {
        Self {
            options,
            id: format!("{:016x}", rand::random::<u64>()),
            environment: Environment::read(),
            class: options.class,
            shown: progress::show(options.progress.clone()),
            lines: Vec::new(),
            rows: Vec::new(),
        }
    }

    async fn run_rows(&mut self) -> anyhow::Result<()> {
        self.print_table(&format!(
            "felix-bench {LONG_VERSION} on {}: {}",
            self.options.target.name,
            self.environment.line()
        ));
        self.print_table(&table::heading());
        for row in &self.options.rows {
            if self.options.cancel.is_cancelled() {
                self.record(
                    row,
                    "",
                    &outcome::failed(row, "not run: stopped before".into()),
                    0,
                )?;
                continue;
            }
            let started = jiff::Timestamp::now().to_string();
            let (measured, connections) = self.measure(row).await;
            self.record(row, &started, &measured, connections)?;
        }
        self.print_table(table::legend());
        if let Some(transport) = &self.environment.transport {
            self.print_table(&format!("transport: {transport}"));
        }
        Ok(())
    }

    fn print_table(&self, text: &str) {
        if self.options.print_table {
            println!("{text}");
        }
    }

    /// One row on connections of its own, so that rows do not inherit each other's congestion windows.
    async fn measure(&mut self, row: &Row) -> (Measured, u32) {
        let cancel = &self.options.cancel;
        let connections = match self.options.subscriber_connections {
            0 => row.fanout,
            shared => shared.min(row.fanout),
        };
        let bench = tokio::select! {
            bench = self.connect(connections) => bench,
            () = cancel.cancelled() => Err(anyhow::anyhow!("stopped while connecting")),
        };
        let measured = match bench {
            Ok(bench) => {
                self.class = bench.class;
                let measured = bench.measure(row, cancel).await;
                self.note_transport(&bench);
                bench.close().await;
                measured
            }
            Err(error) => Err(error),
        };
        (
            measured.unwrap_or_else(|error| outcome::failed(row, format!("{error:#}"))),
            connections,
        )
    }

    async fn connect(&self, connections: u32) -> anyhow::Result<Bench> {
        let options = self.options;
        let agent = concat!("felix-bench/", env!("CARGO_PKG_VERSION"));
        let mut client = options.target.client.clone().agent(agent);
        let publisher = client
            .clone()
            .connect()
            .await
            .context("connecting the publisher")?;
        // With `auto`, a busy broker could get some connections of a row over TCP and others over UDP.
        if let Some(stats) = publisher.transport_stats() {
            client = client.transport(stats.transport);
        }
        let mut subscribers = Vec::with_capacity(connections as usize);
        for _ in 0..connections {
            subscribers.push(
                client
                    .clone()
                    .connect()
                    .await
                    .context("connecting a subscriber")?,
            );
        }
        let class = measure::class_of(&publisher, &options.stream).await?;
        Ok(Bench {
            publisher,
            subscribers,
            stream: options.stream.clone(),
            class,
            policy: options.policy.for_class(class),
            await_delivery: options.await_delivery,
            broker_is_embedded: options.broker_is_embedded,
            stall: options.stall_timeout,
            progress: options.progress.clone(),
        })
    }

    fn note_transport(&mut self, bench: &Bench) {
        if let Some(stats) = bench.publisher.transport_stats() {
            self.environment.mtu = stats.mtu_bytes.into();
            self.environment.transport = Some(stats.transport.to_string());
        }
    }

    /// Shows a finished row and keeps it in all forms.
    fn record(
        &mut self,
        row: &Row,
        started: &str,
        measured: &Measured,
        connections: u32,
    ) -> anyhow::Result<()> {
        let (summary, detail) = (measured.summary(row), measured.detail(row));
        self.shown.clear();
        for warning in &detail.warnings {
            eprintln!("warning: {warning}");
        }
        self.print_table(&table::line(&summary, &detail));
        (self.options.on_row)(&summary);
        let line = ResultLine {
            schema: SCHEMA,
            kind: "latency".into(),
            session: self.id.clone(),
            started_at: started.into(),
            tool: Tool::this(),
            environment: self.environment.clone(),
            target: self.options.target.name.clone(),
            workload: self.workload(row, connections),
            result: summary.clone(),
            detail,
            trial: None,
            run: None,
        };
        let line = serde_json::to_string(&line)?;
        if self.options.print_json {
            println!("{line}");
        }
        if let Some(path) = &self.options.json_file {
            result_file::append(path, &line)?;
        }
        self.lines.push(line);
        self.rows.push(summary);
        Ok(())
    }

    fn workload(&self, row: &Row, connections: u32) -> Workload {
        let options = self.options;
        let pacing = match (row.is_latency(), options.await_delivery) {
            _ if row.rate.is_some() => "rate",
            (true, true) => "ack-and-delivery",
            (true, false) => "ack",
            (false, _) => "saturation",
        };
        let policy = match (options.policy.for_class(self.class), self.class) {
            (Some(policy), _) => policy.as_str(),
            (None, Class::Memory) => "stream",
            (None, Class::Durable | Class::Quorum) => "none",
        };
        Workload {
            warmup_records: row.warmup,
            value_bytes: row.value_bytes() as u64,
            subscriber_connections: connections,
            pacing: pacing.into(),
            rate: row.rate,
            policy: policy.into(),
            class: self.class,
        }
    }
}
