//! A report as Markdown, with the tables of GitHub and mdBook. Pure.

use crate::report::model::{Block, Cell, Chart, Report, Table, Tone};

/// The folders of a document's other files, as seen from the document and with a slash at their end.
#[derive(Default)]
pub(in crate::report) struct Folders {
    /// Without it, the charts are left out.
    pub(in crate::report) charts: Option<String>,
    /// With it, a folded table is a link to its CSV file.
    pub(in crate::report) tables: Option<String>,
}

/// The whole document.
pub(in crate::report) fn document(report: &Report, folders: &Folders) -> String {
    let mut parts = vec!["# Felix benchmark".to_owned(), escape(&report.date)];
    parts.extend(report.summary.iter().map(|one| block(one, folders)));
    for section in &report.sections {
        parts.push(format!("## {}", escape(&section.title)));
        parts.extend(section.blocks.iter().map(|one| block(one, folders)));
    }
    parts.retain(|part| !part.is_empty());
    parts.join("\n\n") + "\n"
}

fn block(block: &Block, folders: &Folders) -> String {
    match block {
        Block::Answer(text) => format!("**{}**", escape(text)),
        Block::Heading(text) => format!("### {}", escape(text)),
        Block::Text(text) | Block::Notice(Tone::Good, text) => escape(text),
        Block::Notice(Tone::Warning | Tone::Bad, text) => format!("> {}", escape(text)),
        Block::Headlines(headlines) => table(&Table::of_headlines(headlines)),
        Block::Charts(charts) => {
            let images = charts
                .iter()
                .filter_map(|chart| Some(image(chart, folders.charts.as_deref()?)));
            images.collect::<Vec<_>>().join("\n\n")
        }
        Block::Table(one) if one.folded => {
            if let Some(folder) = &folders.tables {
                return format!("[{}.csv]({}{}.csv)", one.id, encoded(folder), one.id);
            }
            let title = crate::report::draw::escape(&one.title);
            format!(
                "<details><summary>{title}</summary>\n\n{}\n\n</details>",
                table(one)
            )
        }
        Block::Table(one) => table(one),
        Block::Facts(facts) => {
            let fact = |(name, value): &(String, String)| format!("- {}: {}", escape(name), escape(value));
            facts.iter().map(fact).collect::<Vec<_>>().join("\n")
        }
    }
}

fn image(chart: &Chart, folder: &str) -> String {
    format!("![{}]({}{}.svg)", escape(&chart.title), encoded(folder), chart.id)
}

/// A folder as part of a link.
fn encoded(folder: &str) -> String {
    let encoded = |byte: u8| match byte {
        b'/' | b'.' | b'-' | b'_' | b'0'..=b'9' | b'a'..=b'z' | b'A'..=b'Z' => char::from(byte).to_string(),
        other => format!("%{other:02X}"),
    };
    folder.bytes().map(encoded).collect()
}

fn table(table: &Table) -> String {
    let line = |cells: Vec<String>| format!("| {} |", cells.join(" | "));
    let alignment = |column| if table.has_figures(column) { "--:|" } else { "---|" };
    let text = |cell: &Cell| {
        if *cell == Cell::Empty {
            "–".into()
        } else {
            escape(&cell.plain())
        }
    };
    let mut lines = vec![
        line(table.columns.iter().map(|name| escape(name)).collect()),
        format!("|{}", (0..table.columns.len()).map(alignment).collect::<String>()),
    ];
    lines.extend(table.rows.iter().map(|row| line(row.iter().map(text).collect())));
    lines.join("\n")
}

/// Keeps a text on its line, and from becoming markup, HTML or a directive of mdBook.
fn escape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for letter in text.trim().chars() {
        match letter {
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '&' => out.push_str("&amp;"),
            '\\' | '`' | '*' | '_' | '[' | ']' | '|' | '#' | '~' | '{' => out.extend(['\\', letter]),
            other if other.is_control() => out.push(' '),
            other => out.push(other),
        }
    }
    out
}
