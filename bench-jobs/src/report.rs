//! `felix-bench report`: result lines to one self-contained HTML page.

mod curves;
mod html;
mod page;
mod tables;

use anyhow::{Context, bail};
use felix_latency::outcome::ResultLine;

use crate::cli::ReportArgs;
use crate::results::{self, Line};

/// Reads the files, writes the page.
pub(crate) fn run(args: &ReportArgs) -> anyhow::Result<()> {
    let mut lines = Vec::new();
    for path in &args.results {
        lines.extend(results::read(path)?.iter().filter_map(Line::latency).cloned());
    }
    let shown = if args.all_sessions {
        lines
    } else {
        latest_session(lines)
    };
    if shown.is_empty() {
        bail!("no result lines in {:?}", args.results);
    }
    std::fs::write(&args.output, page::page(&shown, args.note.as_deref()))
        .with_context(|| format!("writing {}", args.output.display()))?;
    println!("{} rows -> {}", shown.len(), args.output.display());
    Ok(())
}

/// Files are appended to, so mixing sessions would draw different code states as one.
fn latest_session(lines: Vec<ResultLine>) -> Vec<ResultLine> {
    let Some(latest) = lines.last().map(|line| line.session.clone()) else {
        return lines;
    };
    lines.into_iter().filter(|line| line.session == latest).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use felix_latency::environment::{Environment, Tool};
    use felix_latency::outcome::{Detail, RowSummary, SCHEMA, Workload};

    pub(super) fn result(session: &str, batch: u64, passed: bool) -> ResultLine {
        ResultLine {
            schema: SCHEMA,
            kind: "latency".into(),
            session: session.into(),
            started_at: "2026-01-01T00:00:00Z".into(),
            tool: Tool {
                version: "0.1.0".into(),
                commit: "abc".into(),
            },
            environment: Environment::default(),
            target: "embedded".into(),
            workload: Workload {
                warmup_records: 1,
                value_bytes: 256,
                subscriber_connections: 1,
                pacing: "ack".into(),
                rate: None,
                policy: "block".into(),
                class: crate::cli::Class::Memory,
            },
            result: RowSummary {
                payload_bytes: 256,
                fanout: 1,
                batch,
                records: 10_000,
                p50_nanoseconds: 20_000,
                p99_nanoseconds: 40_000,
                p999_nanoseconds: 90_000,
                delivered_per_second: 1_000,
                delivered_bytes_per_second: 256_000,
                passed,
                ..RowSummary::default()
            },
            detail: Detail {
                percentiles: vec![(0.5, 20_000), (0.99, 40_000)],
                ..Detail::default()
            },
            trial: None,
            run: None,
        }
    }

    #[test]
    fn only_the_latest_session_is_shown() {
        let shown = latest_session(vec![
            result("old", 1, true),
            result("new", 1, true),
            result("new", 64, true),
        ]);
        assert_eq!(shown.len(), 2);
    }
}
