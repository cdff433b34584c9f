//! `felix-bench report`: result lines to one self-contained HTML page, or to CSV, Markdown and SVG. Only this file reads and writes:
//! `sections` turns the chosen `runs` into the `model`, and `output` turns that into text.

mod draw;
mod figure;
mod model;
mod output;
mod runs;
mod sections;
#[cfg(test)]
mod tests;

use std::path::{Component, Path};

use anyhow::{Context, bail};
use felix_logging::println;

use crate::cli::ReportArgs;
use crate::results::{self, Line};
use model::Report;
use output::{csv, html, markdown, svg};
use runs::{Choice, Runs};

/// Most ids of runs that an error lists.
const LISTED_RUNS_MAX: usize = 10;

/// Reads the files, and writes the formats that are asked for.
pub(crate) fn run(args: &ReportArgs) -> anyhow::Result<()> {
    let mut lines = Vec::new();
    for path in &args.results {
        lines.extend(results::read(path)?);
    }
    if lines.is_empty() {
        bail!("no result lines in {:?}", args.results);
    }
    let runs = Runs::choose(&lines, choice(args, &lines)?);
    let form = if args.short {
        sections::short::report
    } else {
        sections::report
    };
    write_formats(&form(&runs, args.note.as_deref()), args)
}

/// The page for the lines of one run, if there are any.
pub(crate) fn html(lines: &[Line]) -> Option<String> {
    let runs = Runs::choose(lines, Choice::All);
    (!lines.is_empty()).then(|| html::page(&sections::report(&runs, None)))
}

fn choice<'a>(args: &'a ReportArgs, lines: &[Line]) -> anyhow::Result<Choice<'a>> {
    let known = runs::distinct(lines.iter().rev().map(Line::session));
    for id in &args.session {
        if !known.iter().any(|session| session.starts_with(id)) {
            let last = &known[..known.len().min(LISTED_RUNS_MAX)];
            bail!("--session {id}: no run has such an id; the last in the files are {last:?}");
        }
    }
    Ok(match args.session.as_slice() {
        [] if args.all_sessions => Choice::All,
        [] => Choice::Latest,
        ids => Choice::Ids(ids),
    })
}

fn write_formats(report: &Report, args: &ReportArgs) -> anyhow::Result<()> {
    let only_the_page = [&args.csv, &args.markdown, &args.svg]
        .iter()
        .all(|path| path.is_none());
    let usual_page = only_the_page.then(|| Path::new("report.html"));
    if let Some(path) = args.output.as_deref().or(usual_page) {
        write(path, &html::page(report))?;
        println!("page -> {}", path.display());
    }
    if let Some(folder) = &args.csv {
        write_folder(folder, "csv", &csv::files(report)?)?;
    }
    if let Some(folder) = &args.svg {
        let files = report.charts().map(|chart| (chart.id.clone(), svg::file(chart)));
        write_folder(folder, "svg", &files.collect::<Vec<_>>())?;
    }
    if let Some(path) = &args.markdown {
        let linked = |folder: Option<&Path>| {
            let link = folder.map(|folder| link(path, folder)).transpose();
            link.with_context(|| format!("finding the folder of {}", path.display()))
        };
        let folders = markdown::Folders {
            charts: linked(args.svg.as_deref())?,
            tables: if args.short {
                linked(args.csv.as_deref())?
            } else {
                None
            },
        };
        write(path, &markdown::document(report, &folders))?;
        println!("Markdown -> {}", path.display());
    }
    Ok(())
}

fn write(path: &Path, text: &str) -> anyhow::Result<()> {
    std::fs::write(path, text).with_context(|| format!("writing {}", path.display()))
}

fn write_folder(folder: &Path, extension: &str, files: &[(String, String)]) -> anyhow::Result<()> {
    std::fs::create_dir_all(folder).with_context(|| format!("creating the folder {}", folder.display()))?;
    for (id, text) in files {
        write(&folder.join(format!("{id}.{extension}")), text)?;
    }
    println!(
        "{} {} files -> {}",
        files.len(),
        extension.to_uppercase(),
        folder.display()
    );
    Ok(())
}

/// The relative link from a document to a folder, with a slash after each part. Both folders must exist.
fn link(document: &Path, folder: &Path) -> std::io::Result<String> {
    let mut from = std::path::absolute(document)?;
    from.pop();
    let from = from.canonicalize()?;
    let to = folder.canonicalize()?;
    let shared = from
        .components()
        .zip(to.components())
        .take_while(|(a, b)| a == b)
        .count();
    let up = from.components().skip(shared).map(|_| Component::ParentDir);
    let parts = up.chain(to.components().skip(shared));
    Ok(parts
        .map(|part| format!("{}/", part.as_os_str().display()))
        .collect())
}
