//! Result files: JSON lines of several kinds, which the commands append to and `report` reads. The modules below define those lines,
//! compute their statistics, and print them as tables.

pub(crate) mod change;
pub(crate) mod comparison;
pub(crate) mod printed;
pub(crate) mod statistics;
pub(crate) mod sweep;
pub(crate) mod text_table;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, bail};
use felix_latency::environment::{Environment, Tool};
use felix_latency::outcome::{ResultLine, SCHEMA};
use felix_latency::result_file;
use serde::{Deserialize, Serialize};

/// Largest result file that is read, in bytes: far above any run, and no surprise for the memory.
const FILE_BYTES_MAX: u64 = 256 << 20;

/// The kind of the lines in which `table` keeps its single runs. Readers skip them, because a line of the kind `comparison` sums them up.
pub(crate) const PAIR_KIND: &str = "pair";

/// The fields that lines of every kind have. A kind includes them with `#[serde(flatten)]`.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Header {
    pub(crate) schema: u32,
    pub(crate) kind: String,
    /// The id of the run. All its lines share it.
    pub(crate) session: String,
    /// When the measurement began, RFC 3339.
    pub(crate) started_at: String,
    pub(crate) tool: Tool,
    pub(crate) environment: Environment,
}

impl Header {
    /// The header of a new run on this machine.
    pub(crate) fn new(kind: &str) -> Self {
        Self {
            schema: SCHEMA,
            kind: kind.into(),
            session: format!("{:016x}", rand::random::<u64>()),
            started_at: jiff::Timestamp::now().to_string(),
            tool: Tool::this(),
            environment: Environment::read(),
        }
    }

    /// The header of a line of the same run whose measurement begins now.
    pub(crate) fn now(&self) -> Self {
        Self {
            started_at: jiff::Timestamp::now().to_string(),
            ..self.clone()
        }
    }
}

/// One line of a result file.
#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
pub(crate) enum Line {
    /// A row of `latency`.
    Latency(Box<ResultLine>),
    /// A run of `sweep`.
    Sweep(Box<sweep::SweepLine>),
    /// A line of `table`.
    Comparison(Box<comparison::ComparisonLine>),
    /// A figure of `compare`.
    Change(Box<change::ChangeLine>),
}

impl Line {
    /// `None` if this program does not know the kind.
    fn parse(kind: &str, json: &[u8]) -> serde_json::Result<Option<Self>> {
        Ok(Some(match kind {
            "latency" => Self::Latency(serde_json::from_slice(json)?),
            "comparison" => Self::Comparison(serde_json::from_slice(json)?),
            sweep::KIND => Self::Sweep(serde_json::from_slice(json)?),
            change::KIND => Self::Change(serde_json::from_slice(json)?),
            _ => return Ok(None),
        }))
    }

    /// The id of its run.
    pub(crate) fn session(&self) -> &str {
        match self {
            Self::Latency(line) => &line.session,
            Self::Sweep(line) => &line.header.session,
            Self::Comparison(line) => &line.header.session,
            Self::Change(line) => &line.header.session,
        }
    }

    /// The figure, if it is one of `compare`.
    pub(crate) fn change(&self) -> Option<&change::ChangeLine> {
        let Self::Change(line) = self else { return None };
        Some(line)
    }

    /// The row, if it is one of `latency`.
    pub(crate) fn latency(&self) -> Option<&ResultLine> {
        let Self::Latency(line) = self else { return None };
        Some(line)
    }

    /// The line, if it is one of `table`.
    pub(crate) fn comparison(&self) -> Option<&comparison::ComparisonLine> {
        let Self::Comparison(line) = self else { return None };
        Some(line)
    }

    /// The run, if it is one of `sweep`.
    pub(crate) fn sweep(&self) -> Option<&sweep::SweepLine> {
        let Self::Sweep(line) = self else { return None };
        Some(line)
    }
}

/// Appends a line of any kind. A last line that a kill has cut is removed first.
pub(crate) fn append(path: &Path, line: &impl Serialize) -> anyhow::Result<()> {
    result_file::append(path, &serde_json::to_string(line)?)
}

/// The lines of a file. Unknown kinds and a cut last line are skipped with a message. Any other line that cannot be read is an
/// error that names it: a report never leaves runs out silently.
pub(crate) fn read(path: &Path) -> anyhow::Result<Vec<Line>> {
    let reading = || format!("reading {}", path.display());
    let size = std::fs::metadata(path).with_context(reading)?.len();
    if size > FILE_BYTES_MAX {
        bail!(
            "{} has {size} bytes; results files above {FILE_BYTES_MAX} are not read",
            path.display()
        );
    }
    let bytes = std::fs::read(path).with_context(reading)?;
    let (text, ..) = encoding_rs::UTF_8.decode(&bytes);
    let (lines, skipped) = parse(&path.display().to_string(), text.as_bytes())?;
    for message in skipped {
        felix_logging::eprintln!("felix-bench: {message}");
    }
    Ok(lines)
}

/// The lines of the file `name`, and messages about those that were skipped.
fn parse(name: &str, bytes: &[u8]) -> anyhow::Result<(Vec<Line>, Vec<String>)> {
    #[derive(Deserialize)]
    struct Kind {
        schema: u32,
        kind: String,
    }

    let mut lines = Vec::new();
    let mut skipped = Vec::new();
    let mut unknown = BTreeMap::<String, usize>::new();
    for (json, number) in bytes.split_inclusive(|byte| *byte == b'\n').zip(1..) {
        if json.trim_ascii().is_empty() {
            continue;
        }
        if !json.ends_with(b"\n") && result_file::is_cut(json) {
            skipped.push(format!("{name} line {number} is cut off, and was skipped"));
            continue;
        }
        let unreadable =
            || format!("{name} line {number} is no result of felix-bench, as --json writes them");
        let Kind { schema, kind } = serde_json::from_slice(json).with_context(unreadable)?;
        if schema != SCHEMA {
            bail!(
                "{name} line {number} has schema {schema}, and this program reads schema {SCHEMA}: use the felix-bench that wrote it"
            );
        }
        match Line::parse(&kind, json).with_context(unreadable)? {
            Some(line) => lines.push(line),
            None if kind == PAIR_KIND => {}
            None => *unknown.entry(kind).or_default() += 1,
        }
    }
    skipped.extend(unknown.iter().map(|(kind, count)| {
        format!(
            "{name}: skipped {count} line(s) of the unknown kind {kind:?}; a newer felix-bench may read them"
        )
    }));
    Ok((lines, skipped))
}

#[cfg(test)]
pub(crate) mod tests {
    use felix_latency::outcome::{Detail, RowSummary};
    use serde_json::json;

    use super::*;

    /// A row of `latency` that has passed.
    pub(crate) fn row(session: &str) -> ResultLine {
        let line = json!({
            "schema": SCHEMA, "kind": "latency", "session": session, "startedAt": "2026-01-01T00:00:00Z",
            "tool": Tool::this(), "environment": Environment::default(), "target": "größer",
            "workload": {"warmupRecords": 1, "valueBytes": 32, "subscriberConnections": 1, "pacing": "ack", "policy": "block"},
            "result": RowSummary { passed: true, ..RowSummary::default() },
            "detail": Detail { percentiles: vec![(0.5, 20_000)], ..Detail::default() },
        });
        serde_json::from_value(line).unwrap()
    }

    fn json(session: &str) -> String {
        serde_json::to_string(&row(session)).unwrap()
    }

    #[test]
    fn a_line_that_cannot_be_read_is_named() {
        let good = json("a");
        for bad in ["not json", &good[..40], r#"{"schema":1,"kind":"latency"}"#] {
            let error = parse("f", format!("{good}\n\n{bad}\n").as_bytes()).unwrap_err();
            assert!(error.to_string().contains("f line 3"), "{error}");
        }
    }

    #[test]
    fn an_unknown_kind_is_skipped_with_a_message() {
        let text = format!("{{\"schema\":1,\"kind\":\"weather\"}}\n{}\n", json("a"));
        let (lines, skipped) = parse("f", text.as_bytes()).unwrap();
        assert_eq!((lines.len(), skipped.len()), (1, 1));
        assert!(skipped[0].contains("weather"));
    }

    #[test]
    fn a_last_line_that_is_cut_anywhere_is_skipped_and_appending_mends_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let first = json("a") + "\n";
        let second = json("b");
        for kept in 1..=second.len() {
            let bytes = [first.as_bytes(), &second.as_bytes()[..kept]].concat();
            let whole = usize::from(kept == second.len());
            let (lines, skipped) = parse("f", &bytes).unwrap();
            assert_eq!((lines.len(), skipped.len()), (1 + whole, 1 - whole), "{kept}");
            std::fs::write(file.path(), bytes).unwrap();
            append(file.path(), &row("c")).unwrap();
            let lines = read(file.path()).unwrap();
            let sessions: String = lines.iter().map(Line::session).collect();
            assert_eq!(sessions, ["ac", "abc"][whole]);
        }
    }

    #[test]
    fn appending_removes_nothing_from_a_file_of_something_else() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "my notes").unwrap();
        append(file.path(), &1).unwrap();
        assert_eq!(std::fs::read_to_string(file.path()).unwrap(), "my notes\n1\n");
    }
}
