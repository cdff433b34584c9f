//! `felix clients`: who is connected and who has lost records, in the broker's order.

use clap::Args;
use felix_admin::paths;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{
    command::Options,
    connection::Connection,
    escape,
    exit::Failure,
    json::{items, text},
    output,
    table::{self, cell},
};

/// A longer cell is cut, so that one client cannot make the whole table unreadable.
const MAX_CELL_CHARS: usize = 64;
/// The place of the column that the table of losses has only if it lists a group.
const GROUP_COLUMN: usize = 4;
/// The name under which metrics and alerts count the streams beyond their limit.
const OTHERS: &str = "_others";

/// The heading and the field of each column that is shown only if a client has a value for it.
const OPTIONAL_COLUMNS: [(&str, &str); 6] = [
    ("LOST", "lostRecords"),
    ("POD", "pod"),
    ("TRANSPORT", "transport"),
    ("GROUPS", "groups"),
    ("REQUESTS", "requests"),
    ("WOULD BE REFUSED", "wouldBeRefused"),
];

#[derive(Args, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Filter {
    /// List only the subscribers and groups that have lost records in the last day, also those that have gone
    #[arg(long)]
    pub(crate) lost: bool,
    /// List only the clients of this stream
    #[arg(long, value_name = "NAME")]
    stream: Option<String>,
}

impl Filter {
    fn stream(&self) -> Option<&str> {
        self.stream.as_deref().filter(|stream| *stream != OTHERS)
    }

    fn has_client(&self, client: &Value) -> bool {
        let mut streams = items(&client["publishes"])
            .iter()
            .chain(items(&client["subscribes"]));
        self.stream()
            .is_none_or(|wanted| streams.any(|stream| stream == wanted))
    }

    fn has_loss(&self, loss: &Value) -> bool {
        self.stream().is_none_or(|wanted| loss["stream"] == wanted)
    }
}

pub(crate) async fn list(connection: &Connection, filter: &Filter, options: Options) -> Result<(), Failure> {
    let response: Value = connection.admin(options)?.get(paths::CLIENTS).await?;
    print(&response, filter, options).await
}

/// Prints the broker's `response`.
pub(crate) async fn print(response: &Value, filter: &Filter, options: Options) -> Result<(), Failure> {
    let (printed, notes) = report(response, filter, options.json)?;
    output::write(printed).await?;
    for note in notes {
        output::note(&note);
    }
    Ok(())
}

/// The output, and the notes that follow it.
fn report(response: &Value, filter: &Filter, as_json: bool) -> Result<(String, Vec<String>), Failure> {
    if filter.lost && response["losses"].is_null() {
        return Err(Failure::permanent(
            "this broker does not know who has lost records; upgrade it to 0.8.0, or leave out --lost and look at the column LAG",
        ));
    }
    let losses = items(&response["losses"])
        .iter()
        .filter(|loss| filter.has_loss(loss));
    let losses = Vec::from_iter(losses.cloned());
    let clients = items(&response["clients"])
        .iter()
        .filter(|client| filter.has_client(client));
    let clients = Vec::from_iter(clients.cloned());
    let mut notes = if filter.lost {
        Vec::new()
    } else {
        notes_on_clients(response, filter)
    };
    let printed = match (filter.lost, as_json) {
        (true, true) => losses.iter().map(escape::json_line).collect(),
        (true, false) => render_losses(&losses),
        (false, true) => {
            notes.extend(
                (!losses.is_empty()).then(|| "subscribers have lost records; --lost lists them".to_owned()),
            );
            clients.iter().map(escape::json_line).collect()
        }
        (false, false) if losses.is_empty() => render(&clients),
        (false, false) => format!(
            "{}\nSubscribers that have lost records:\n{}",
            render(&clients),
            render_losses(&losses)
        ),
    };
    if let Some(missing) = response["missingBrokers"].as_u64() {
        notes.push(format!(
            "the losses at {missing} of the brokers are missing, because these have not responded or are older than 0.8.0"
        ));
    }
    if filter.lost && losses.is_empty() {
        notes.push("no loss is known; a broker that has crashed forgets its latest ones, so search its former log (`kubectl logs --previous`) for `has lost records`".to_owned());
    }
    Ok((printed, notes))
}

fn notes_on_clients(response: &Value, filter: &Filter) -> Vec<String> {
    let mut notes = Vec::new();
    let listed = items(&response["clients"]).len() as u64;
    let total = response["total"].as_u64().unwrap_or(0);
    if total > listed {
        let verb = if filter.stream().is_some() {
            "were searched"
        } else {
            "are shown"
        };
        notes.push(format!("{listed} of {total} clients {verb}"));
    }
    if let Some(refused @ 1..) = response["wouldBeRefused"].as_u64() {
        notes.push(format!(
            "{refused} of {total} clients would be refused if the type of authentication were Token"
        ));
    }
    notes
}

fn render_losses(losses: &[Value]) -> String {
    let mut headings = vec![
        "POD",
        "WHO",
        "ADDRESS",
        "STREAM",
        "REASON",
        "LOST",
        "FIRST",
        "LAST",
        "CONNECTED",
        "AGENT",
    ];
    let has_groups = losses.iter().any(|loss| !loss["group"].is_null());
    if has_groups {
        headings.insert(GROUP_COLUMN, "GROUP");
    }
    let rows = losses.iter().map(|loss| {
        let number = |field: &str| loss[field].as_u64().unwrap_or(0);
        let is_sum = ["address", "group", "who"]
            .iter()
            .all(|field| loss[field].is_null());
        let is_exact = matches!(text(&loss["reason"]), "drop_new" | "drop_old");
        let connected = match loss["connected"].as_bool() {
            _ if is_sum => "-",
            Some(true) => "yes",
            Some(false) | None => "no",
        };
        let mut row = vec![
            if is_sum {
                "(others)".to_owned()
            } else if loss["members"].is_array() {
                short_cell(&loss["members"])
            } else {
                cell(&loss["pod"])
            },
            cell(&loss["who"]),
            cell(&loss["address"]),
            cell(&loss["stream"]),
            cell(&loss["reason"]),
            if is_exact {
                cell(&loss["lostRecords"])
            } else {
                table::at_most(number("lostRecords"))
            },
            table::age(number("firstSecondsAgo")),
            table::age(number("lastSecondsAgo")),
            connected.to_owned(),
            short_cell(&loss["agent"]),
        ];
        if has_groups {
            row.insert(GROUP_COLUMN, short_cell(&loss["group"]));
        }
        row
    });
    table::render(&headings, rows)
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

    fn lost_in(stream: &str) -> Filter {
        Filter {
            lost: true,
            stream: Some(stream.to_owned()),
        }
    }

    #[test]
    fn losses_are_narrowed_to_a_stream_and_missing_brokers_are_named() {
        let response = serde_json::json!({ "missingBrokers": 1, "losses": [
            { "pod": "a\n", "address": "[::1]:9", "stream": "prices", "reason": "drop_new", "lostRecords": 7, "firstSecondsAgo": 200 },
            { "stream": "prices", "reason": "not_kept", "lostRecords": 5 },
            { "stream": "alarms" },
        ]});
        let (table, notes) = report(&response, &lost_in("prices"), false).unwrap();
        let expected = r"
POD        WHO   ADDRESS   STREAM   REASON     LOST   FIRST   LAST   CONNECTED   AGENT
a\n        -     [::1]:9   prices   drop_new   7      3m      0s     no          -
(others)   -     -         prices   not_kept   <=5    0s      0s     -           -
";
        assert_eq!(table, expected.trim_start());
        assert!(notes[0].contains("at 1 of the brokers"), "{notes:?}");
        assert_eq!(
            report(&response, &lost_in(OTHERS), true)
                .unwrap()
                .0
                .lines()
                .count(),
            3
        );
    }

    #[test]
    fn a_broker_of_0_7_0_lists_its_clients_but_does_not_say_that_nobody_has_lost_records() {
        let response = serde_json::json!({ "total": 2, "clients": [{ "subscribes": ["prices"] }, { "publishes": ["alarms"] }] });
        let mut filter = lost_in("prices");
        assert!(report(&response, &filter, true).is_err());
        filter.lost = false;
        assert_eq!(
            report(&response, &filter, true).unwrap(),
            ("{\"subscribes\":[\"prices\"]}\n".to_owned(), vec![])
        );
    }

    #[test]
    fn the_long_list_of_one_client_is_cut() {
        let table = render(&[serde_json::json!({ "subscribes": vec!["orders"; 100] })]);
        assert!(table.contains("orders,o...") && table.len() < 300, "{table}");
    }
}
