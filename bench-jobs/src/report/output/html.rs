//! A report as one HTML page. Nothing is fetched, and no script runs. Pure.

use maud::{DOCTYPE, Markup, PreEscaped, html};

use crate::report::draw::{self, bars, lines};
use crate::report::figure::Figure;
use crate::report::model::{Bar, Block, Cell, Chart, Lines, Plot, Report, Table, Tone};

const STYLE: &str = include_str!("page.css");

/// A longer text gets a line of its own in a phone's view of a table.
const SHORT_LETTERS_MAX: usize = 16;

/// A table of short cells with no more columns fits a phone as it is.
const COMPACT_COLUMNS_MAX: usize = 4;

/// The whole page.
pub(in crate::report) fn page(report: &Report) -> String {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                link rel="icon" href="data:,";
                title { "Felix benchmark, " (report.date) }
                style { (PreEscaped([draw::PALETTE, draw::STYLE, STYLE].concat())) }
            }
            body { main {
                header {
                    h1 { "Felix benchmark " span { (report.date) } }
                    @for one in &report.summary { (block(one)) }
                    nav aria-label="Sections" {
                        @for one in &report.sections { a href={ "#" (one.id) } { (one.title) } }
                    }
                }
                @for section in &report.sections {
                    section id=(section.id) {
                        h2 { (section.title) }
                        @for one in &section.blocks { (block(one)) }
                    }
                }
            } }
        }
    };
    page.into_string() + "\n"
}

fn block(block: &Block) -> Markup {
    match block {
        Block::Answer(text) => html! { p class="answer" { (prose(text)) } },
        Block::Heading(text) => html! { h3 { (text) } },
        Block::Text(text) => html! { p { (prose(text)) } },
        Block::Notice(tone, text) => html! { p class={ "notice " (class(*tone)) } { (prose(text)) } },
        Block::Headlines(all) => html! {
            dl class="headlines" {
                @for one in all {
                    div { dt { (one.name) } dd { (figure(&one.figure)) p { (prose(&one.conditions)) } } }
                }
            }
        },
        Block::Charts(all) => html! { div class="charts" { @for one in all { (chart(one)) } } },
        Block::Table(one) if one.folded => html! { details { summary { (one.title) } (table(one)) } },
        Block::Table(one) => table(one),
        Block::Facts(facts) => html! {
            dl class="facts" { @for (name, value) in facts { div { dt { (name) } dd { (value) } } } }
        },
    }
}

/// Keeps each number of a sentence on one line with its unit.
fn prose(text: &str) -> String {
    const UNITS: [&str; 11] = [
        "B", "KiB", "MiB", "kB", "MB", "GB", "µs", "ms", "s", "million", "%",
    ];
    let mut tied = String::with_capacity(text.len());
    for word in text.split(' ') {
        let unit = word.split(['/', ',', '.', ';', ':', ')']).next();
        let follows_number = tied.ends_with(|letter: char| letter.is_ascii_digit());
        if follows_number && unit.is_some_and(|unit| UNITS.contains(&unit)) {
            tied.push('\u{a0}');
        } else if !tied.is_empty() {
            tied.push(' ');
        }
        tied.push_str(word);
    }
    tied
}

fn class(tone: Tone) -> &'static str {
    match tone {
        Tone::Good => "good",
        Tone::Warning => "warning",
        Tone::Bad => "bad",
    }
}

fn figure(figure: &Figure) -> Markup {
    html! {
        b { (figure.text()) }
        @if let Some(spread) = figure.spread_text() { " " small { (spread) } }
    }
}

fn chart(chart: &Chart) -> Markup {
    html! {
        figure id={ "chart-" (chart.id) } {
            figcaption { b { (chart.title) } " " (prose(&chart.caption)) }
            @match &chart.plot {
                Plot::Lines(lines) => { (line_chart(lines, &chart.title)) }
                Plot::Bars(bars) => { (bar_chart(bars)) }
            }
        }
    }
}

fn line_chart(chart: &Lines, title: &str) -> Markup {
    let drawing = lines::draw(chart);
    let (width, height) = lines::SYMBOL_PIXELS;
    let (left, right) = drawing.margins;
    html! {
        ul class="legend" {
            @for (symbol, name) in &drawing.legend {
                li { svg width=(width) height=(height) aria-hidden="true" { (PreEscaped(symbol)) } (name) }
            }
        }
        div class="plot" style=(format!("margin-inline:{left}px {right}px")) {
            svg role="img" aria-label=(title) { (PreEscaped(&drawing.plot)) }
        }
    }
}

fn bar_chart(chart: &[Bar]) -> Markup {
    html! {
        ul class="bars" {
            @for (bar, shapes) in chart.iter().zip(bars::draw(chart)) {
                li {
                    span { (prose(&bar.label)) }
                    span class="value" { small { (bars::small_print(bar)) } " " b { (bars::value(bar)) } }
                    svg height=(bars::BAR_PIXELS) aria-hidden="true" { (PreEscaped(shapes)) }
                    small class="remark" { (prose(&bar.remark)) }
                }
            }
        }
    }
}

/// On a narrow screen each row becomes a card. Browsers then drop the table's semantics, hence the explicit roles.
fn table(table: &Table) -> Markup {
    let classes = Vec::from_iter((0..table.columns.len()).map(|column| column_class(table, column)));
    let columns = || table.columns.iter().zip(&classes);
    let is_compact = table.columns.len() <= COMPACT_COLUMNS_MAX && !table.rows.iter().flatten().any(is_long);
    let layout = if is_compact { "compact" } else { "cards" };
    html! {
        div class="table" {
            table role="table" class=(layout) id={ "table-" (table.id) } aria-label=(table.title) {
                thead role="rowgroup" {
                    tr role="row" {
                        @for (name, class) in columns() { th role="columnheader" scope="col" class=(class) { (name) } }
                    }
                }
                tbody role="rowgroup" {
                    @for row in &table.rows {
                        tr role="row" {
                            @for (column, (one, (name, class))) in row.iter().zip(columns()).enumerate() {
                                (cell(one, name, class, column < table.keys))
                            }
                        }
                    }
                }
            }
        }
    }
}

fn is_long(cell: &Cell) -> bool {
    !matches!(cell, Cell::Figure(_)) && cell.plain().chars().count() > SHORT_LETTERS_MAX
}

fn column_class(table: &Table, column: usize) -> &'static str {
    if table.has_figures(column) {
        "number"
    } else {
        "words"
    }
}

fn cell(cell: &Cell, name: &str, column_class: &str, is_key: bool) -> Markup {
    let content = match cell {
        Cell::Empty => html! { "–" },
        Cell::Text(text) => html! { (prose(text)) },
        Cell::Figure(one) => figure(one),
        Cell::Verdict(tone, word, reasons) => {
            html! { b class=(class(*tone)) { (word) } " " small { (prose(reasons)) } }
        }
    };
    let length = if *cell == Cell::Empty {
        " empty"
    } else if is_long(cell) {
        " long"
    } else {
        ""
    };
    html! {
        @if is_key {
            th role="rowheader" class={ (column_class) (length) } data-name=(name) { (content) }
        } @else {
            td role="cell" class={ (column_class) (length) } data-name=(name) { (content) }
        }
    }
}
