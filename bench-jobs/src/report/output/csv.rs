//! The tables of a report as CSV, one file each. Figures are unrounded numbers, with spread and unit in columns of their own. Pure.

use crate::report::figure::Figure;
use crate::report::model::{Block, Cell, Report, Table};

/// The id and the text of each file.
pub(in crate::report) fn files(report: &Report) -> anyhow::Result<Vec<(String, String)>> {
    let named = |table: &Table| Ok((table.id.clone(), file(table)?));
    let tables = report.blocks().filter_map(|block| match block {
        Block::Table(table) => Some(named(table)),
        Block::Headlines(headlines) => Some(named(&Table::of_headlines(headlines))),
        Block::Answer(_)
        | Block::Heading(_)
        | Block::Text(_)
        | Block::Notice(..)
        | Block::Charts(_)
        | Block::Facts(_) => None,
    });
    tables.collect()
}

fn file(table: &Table) -> anyhow::Result<String> {
    let mut lines = vec![Vec::new(); table.rows.len() + 1];
    for (column, name) in table.columns.iter().enumerate() {
        // A column that would be empty is left out.
        let mut add = |suffix: &str, field: &dyn Fn(&Cell) -> Option<String>| {
            let fields: Vec<_> = table.cells(column).map(field).collect();
            if fields.iter().any(Option::is_some) {
                let heading = Some(text(&format!("{name}{suffix}")));
                for (line, field) in lines.iter_mut().zip([heading].into_iter().chain(fields)) {
                    line.push(field.unwrap_or_default());
                }
            }
        };
        add("", &|cell| {
            Some(figure(cell).map_or_else(|| text(&cell.plain()), |one| one.value.to_string()))
        });
        add(" low", &|cell| Some(figure(cell)?.spread?.0.to_string()));
        add(" high", &|cell| Some(figure(cell)?.spread?.1.to_string()));
        add(" unit", &|cell| {
            Some(figure(cell)?.unit.symbol().to_owned()).filter(|unit| !unit.is_empty())
        });
    }
    let mut writer = csv::Writer::from_writer(Vec::new());
    lines.iter().try_for_each(|line| writer.write_record(line))?;
    Ok(String::from_utf8(writer.into_inner()?)?)
}

fn figure(cell: &Cell) -> Option<&Figure> {
    if let Cell::Figure(figure) = cell {
        Some(figure)
    } else {
        None
    }
}

/// An apostrophe keeps a spreadsheet from taking a text for a formula.
fn text(text: &str) -> String {
    if text.trim_start().starts_with(['=', '+', '-', '@']) {
        format!("'{text}")
    } else {
        text.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::figure::Unit;

    #[test]
    fn figures_are_numbers_and_text_is_no_formula() {
        let p50 = Figure::of_trials(Unit::Nanoseconds, [1000.0, 1234.0, 2000.0]);
        let table = Table {
            id: String::new(),
            title: String::new(),
            columns: ["System", "Trials", "p50"].map(String::from).into(),
            keys: 1,
            rows: vec![
                vec![Cell::text("a, \"b\""), Cell::number(Unit::Count, 3), p50.into()],
                vec![Cell::text("=1+1"), Cell::number(Unit::Count, 0), Cell::Empty],
            ],
            folded: false,
        };
        let expected = "System,Trials,p50,p50 low,p50 high,p50 unit\n\"a, \"\"b\"\"\",3,1234,1000,2000,ns\n'=1+1,0,,,,\n";
        assert_eq!(file(&table).unwrap(), expected);
    }
}
