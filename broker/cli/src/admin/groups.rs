//! `felix groups`, with its `reset`, `reserve` and `delete`: the consumer groups of one stream or of all.

use std::time::Duration;

use felix_admin::{Client, Error, StreamClass, paths};
use serde_json::{Value, json};

use super::{get, get_of_stream, group_settings, group_waits, is_empty, not_a_broker};
use crate::{
    command::{DeleteGroup, Options, Origin, ReserveName, ResetGroup},
    connection::Connection,
    escape,
    exit::{Exit, Failure},
    json::{items, text},
    output,
    table::{self, cell},
};

const HEADINGS: [&str; 7] = [
    "NAME",
    "KIND",
    "MEMBERS",
    "LAG",
    "UNACKNOWLEDGED",
    "HIGHEST ATTEMPT",
    "DELAYED",
];

pub(crate) async fn list(stream: &str, connection: &Connection, options: Options) -> Result<(), Failure> {
    let api = connection.admin_for_reader(options)?;
    let response = fetch(&api, stream, options).await?;
    let groups = items(&response["groups"]);
    let printed = if options.json {
        groups.iter().map(escape::json_line).collect()
    } else {
        render(&HEADINGS, rows(&api, stream, groups).await?)
    };
    output::write(printed).await.map(drop)
}

/// Lists the groups of all streams. A stream that is unavailable does not hide the others, but makes the command fail.
pub(crate) async fn list_all(connection: &Connection, mut options: Options) -> Result<(), Failure> {
    let api = connection.admin(options)?;
    let streams = get(&api, paths::STREAMS).await?.ok_or_else(not_a_broker)?;
    let mut json_lines = String::new();
    let mut all_rows = Vec::new();
    let mut unavailable = Vec::new();
    for stream in items(&streams["streams"]) {
        let stream = text(&stream["name"]);
        let response = match fetch(&api, stream, options).await {
            Ok(response) => response,
            // This also ends the command if the broker no longer responds.
            Err(_) if api.stream(stream).await?.is_none() => continue,
            Err(failure) if failure.exit == Exit::Retry => {
                output::note(&failure.in_stream(stream).message);
                unavailable.push(stream);
                // A broker that is down affects many streams, and one wait for it is enough.
                options.timeout = Some(Duration::ZERO);
                continue;
            }
            Err(failure) => return Err(failure),
        };
        let groups = items(&response["groups"]);
        if options.json {
            for mut group in groups.iter().filter(|group| group.is_object()).cloned() {
                group["stream"] = stream.into();
                json_lines += &escape::json_line(&group);
            }
        } else {
            for mut row in rows(&api, stream, groups).await? {
                row.insert(0, stream.to_owned());
                all_rows.push(row);
            }
        }
    }
    let printed = if options.json {
        json_lines
    } else {
        render(&[&["STREAM"], &HEADINGS[..]].concat(), all_rows)
    };
    output::write(printed).await?;
    if unavailable.is_empty() {
        return Ok(());
    }
    Err(Failure::retry(format!(
        "the list lacks the groups of these streams, which are unavailable: {}",
        unavailable.join(", ")
    )))
}

/// The last cell of each row has the group's settings. That column is left out unless some group has any.
fn render(headings: &[&str], mut rows: Vec<Vec<String>>) -> String {
    let mut headings = headings.to_vec();
    if rows
        .iter()
        .any(|row| row.last().is_some_and(|cell| !cell.is_empty()))
    {
        headings.push("SETTINGS");
    }
    for row in &mut rows {
        row.truncate(headings.len());
    }
    table::render(&headings, rows.into_iter())
}

async fn rows(api: &Client, stream: &str, groups: &[Value]) -> Result<Vec<Vec<String>>, Failure> {
    if groups.is_empty() {
        return Ok(Vec::new());
    }
    for note in group_waits::notes(stream, groups) {
        output::note(&note);
    }
    let found = match api.stream(stream).await {
        // A client's token shows only the groups.
        Err(Error::Rejected { status: 401, .. }) => None,
        found => found?,
    };
    // The lag is exact only in a memory stream, where all offsets are records.
    let is_exact = found.is_some_and(|found| found.stream.spec.class == StreamClass::Memory);
    let is_empty = !is_exact && is_empty(api, stream).await;
    let row = |group: &Value| {
        let lag = match group["lag"].as_u64() {
            Some(_) if is_empty && group["unacknowledged"].as_u64().unwrap_or(0) == 0 => "0".to_owned(),
            Some(offsets) if !is_exact => table::at_most(offsets),
            _ => cell(&group["lag"]),
        };
        vec![
            cell(&group["name"]),
            cell(&group["kind"]),
            items(&group["members"]).len().to_string(),
            lag,
            cell(&group["unacknowledged"]),
            cell(&group["highestAttempt"]),
            cell(&group["postponed"]),
            group_settings::of_listed(group),
        ]
    };
    Ok(groups.iter().map(row).collect())
}

pub(crate) async fn reset(
    flags: &ResetGroup,
    connection: &Connection,
    options: Options,
) -> Result<(), Failure> {
    let ResetGroup { stream, name, to, .. } = flags;
    let request = felix_admin::ResetGroup {
        to: to.map(Origin::in_request),
        offsets: flags.offsets.clone().map(|offsets| offsets.0).unwrap_or_default(),
    };
    let api = connection.admin(options)?;
    fetch(&api, stream, options).await?;
    let reset = api.reset_group(stream, name, &request).await;
    reset.map_err(|error| explain(error, stream, name))?;
    let mut json = json!(request);
    json["stream"] = json!(stream);
    json["name"] = json!(name);
    output::result(
        &format!("group {name} of {stream} reset to {}", flags.target()),
        &json,
        options.json,
    )
    .await
}

pub(crate) async fn reserve(
    flags: &ReserveName,
    connection: &Connection,
    options: Options,
) -> Result<(), Failure> {
    let ReserveName {
        stream, name, owner, ..
    } = flags;
    let api = connection.admin(options)?;
    fetch(&api, stream, options).await?;
    let request = felix_admin::ReserveName {
        namespace: owner.clone(),
    };
    api.reserve_name(stream, name, &request).await?;
    let json = json!({ "stream": stream, "name": name, "namespace": owner });
    let line = format!("name {name} on {stream} reserved for {owner}");
    output::result(&line, &json, options.json).await
}

pub(crate) async fn delete(
    flags: &DeleteGroup,
    connection: &Connection,
    options: Options,
) -> Result<(), Failure> {
    let DeleteGroup { stream, name, .. } = flags;
    let api = connection.admin(options)?;
    fetch(&api, stream, options).await?;
    let deleted = api.delete_group(stream, name).await;
    deleted.map_err(|error| explain(error, stream, name))?;
    let json = json!({ "stream": stream, "name": name, "deleted": true });
    output::result(&format!("group {name} of {stream} deleted"), &json, options.json).await
}

/// A change calls this first, to wait for the stream's shards and to tell a missing stream from a missing group.
pub(super) async fn fetch(api: &Client, stream: &str, options: Options) -> Result<Value, Failure> {
    get_of_stream(api, stream, &paths::groups(stream), options).await
}

pub(super) fn explain(error: Error, stream: &str, name: &str) -> Failure {
    if error.is_missing() {
        return no_such_group(stream, name);
    }
    error.into()
}

pub(super) fn no_such_group(stream: &str, name: &str) -> Failure {
    Failure::permanent(format!(
        "{stream} has no group {name}; the command `groups {stream}` lists them"
    ))
}
