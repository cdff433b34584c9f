//! `felix-bench report`: result lines to one self-contained HTML page.

mod curves;
mod html;
mod page;
mod tables;

use std::path::Path;

use anyhow::{Context, bail};
use felix_latency::outcome::{ResultLine, SCHEMA};

use crate::cli::ReportArgs;

/// Largest results file that is read, in bytes: far above any run, and no surprise for the memory.
const FILE_BYTES_MAX: u64 = 256 << 20;

/// Reads the files, writes the page.
pub(crate) fn run(args: &ReportArgs) -> anyhow::Result<()> {
    let mut lines = Vec::new();
    for path in &args.results {
        lines.extend(read(path)?);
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

/// The result lines of a file. A line that cannot be read is an error that names it: a report never leaves runs out.
fn read(path: &Path) -> anyhow::Result<Vec<ResultLine>> {
    let size = std::fs::metadata(path)
        .with_context(|| format!("reading {}", path.display()))?
        .len();
    if size > FILE_BYTES_MAX {
        bail!(
            "{} has {size} bytes; results files above {FILE_BYTES_MAX} are not read",
            path.display()
        );
    }
    let text = felix_text::read_to_string(path).with_context(|| format!("reading {}", path.display()))?;
    let numbered = text
        .lines()
        .enumerate()
        .filter(|(_, line)| !line.trim().is_empty());
    numbered
        .map(|(number, line)| {
            let line: ResultLine = serde_json::from_str(line).with_context(|| {
                format!(
                    "{} line {} is no result of felix-bench latency, as --json writes them",
                    path.display(),
                    number + 1
                )
            })?;
            if line.schema != SCHEMA {
                bail!(
                    "{} line {} has schema {}, and this program reads schema {SCHEMA}: use the felix-bench that wrote it",
                    path.display(),
                    number + 1,
                    line.schema
                );
            }
            Ok(line)
        })
        .collect()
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
    use felix_latency::outcome::{Detail, RowSummary, Workload};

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

    #[test]
    fn a_line_that_cannot_be_read_is_named() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let good = serde_json::to_string(&result("a", 1, true)).unwrap();
        std::fs::write(file.path(), format!("{good}\n\nnot json\n")).unwrap();
        assert!(format!("{:#}", read(file.path()).unwrap_err()).contains("line 3"));
        std::fs::write(file.path(), format!("{good}\n{good}\n")).unwrap();
        assert_eq!(read(file.path()).unwrap().len(), 2);
    }
}
