//! `felix clients`: who is connected, in the broker's order.

use felix_admin::paths;
use serde_json::Value;

use crate::{
    command::Options,
    connection::Connection,
    escape,
    exit::Failure,
    json::items,
    output,
    table::{self, cell},
};

/// A longer cell is cut, so that one client cannot make the whole table unreadable.
const MAX_CELL_CHARS: usize = 64;

/// The heading and the field of each column that is shown only if a client has a value for it.
const OPTIONAL_COLUMNS: [(&str, &str); 4] = [
    ("TRANSPORT", "transport"),
    ("GROUPS", "groups"),
    ("REQUESTS", "requests"),
    ("WOULD BE REFUSED", "wouldBeRefused"),
];

pub(crate) async fn list(connection: &Connection, options: Options) -> Result<(), Failure> {
    let response: Value = connection.admin(options)?.get(paths::CLIENTS).await?;
    let clients = items(&response["clients"]);
    let printed = if options.json {
        clients.iter().map(escape::json_line).collect()
    } else {
        render(clients)
    };
    output::write(printed).await?;
    let total = response["total"].as_u64().unwrap_or(0);
    if total > clients.len() as u64 {
        output::note(&format!("{} of {total} clients are shown", clients.len()));
    }
    if let Some(refused @ 1..) = response["wouldBeRefused"].as_u64() {
        output::note(&format!(
            "{refused} of {total} clients would be refused if the type of authentication were Token"
        ));
    }
    Ok(())
}

fn render(clients: &[Value]) -> String {
    let mut headings = vec!["WHO", "ADDRESS", "AGENT", "AGE", "PUBLISHES", "SUBSCRIBES", "LAG"];
    let mut optional = OPTIONAL_COLUMNS.to_vec();
    optional.retain(|(_, field)| clients.iter().any(|client| !client[field].is_null()));
    headings.extend(optional.iter().map(|(heading, _)| heading));
    let rows = clients.iter().map(|client| {
        let mut row = vec![
            cell(&client["who"]),
            cell(&client["address"]),
            short_cell(&client["agent"]),
            table::age(client["connectedSeconds"].as_u64().unwrap_or(0)),
            short_cell(&client["publishes"]),
            short_cell(&client["subscribes"]),
            client["lagRecords"]
                .as_u64()
                .map_or_else(|| "-".to_owned(), table::at_most),
        ];
        row.extend(optional.iter().map(|(_, field)| {
            let value = &client[field];
            if value.is_array() {
                short_cell(value)
            } else {
                cell(value)
            }
        }));
        row
    });
    table::render(&headings, rows)
}

fn short_cell(value: &Value) -> String {
    let text = cell(value);
    if text.chars().count() <= MAX_CELL_CHARS {
        return text;
    }
    format!("{text:.MAX_CELL_CHARS$}...")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_clients_say_of_themselves_is_escaped() {
        let client = serde_json::json!({
            "who": "a:\u{1b}c", "address": "[::1]:9", "agent": "x\ny", "connectedSeconds": 7300,
            "publishes": [], "subscribes": ["a", "b"], "lagRecords": 5, "wouldBeRefused": "\u{9b}",
        });
        let expected = r"
WHO       ADDRESS   AGENT   AGE   PUBLISHES   SUBSCRIBES   LAG   WOULD BE REFUSED
a:\x1bc   [::1]:9   x\ny    2h    -           a,b          <=5   \u{9b}
";
        assert_eq!(render(&[client]), expected.trim_start());
    }

    #[test]
    fn the_long_list_of_one_client_is_cut() {
        let table = render(&[serde_json::json!({ "subscribes": vec!["orders"; 100] })]);
        assert!(table.contains("orders,o...") && table.len() < 300, "{table}");
    }
}
