//! `felix groups`, with its `reset` and `delete`: the consumer groups of a stream.

use felix_admin::{Client, Error, StreamClass, paths};
use serde_json::{Value, json};

use super::get_of_stream;
use crate::{
    command::{DeleteGroup, Options, Origin, ResetGroup},
    connection::Connection,
    escape,
    exit::Failure,
    json::items,
    output,
    table::{self, cell},
};

pub(crate) async fn list(stream: &str, connection: &Connection, options: Options) -> Result<(), Failure> {
    let api = connection.admin(options)?;
    let response = fetch(&api, stream, options).await?;
    let groups = items(&response["groups"]);
    let printed = if options.json {
        groups.iter().map(escape::json_line).collect()
    } else {
        let headings = [
            "NAME",
            "KIND",
            "MEMBERS",
            "LAG",
            "UNACKNOWLEDGED",
            "HIGHEST ATTEMPT",
            "POSTPONED",
        ];
        let found = api.stream(stream).await?;
        let is_exact = found.is_some_and(|found| found.stream.spec.class == StreamClass::Memory);
        table::render(&headings, groups.iter().map(|group| row(group, is_exact)))
    };
    output::write(printed).await.map(drop)
}

/// The lag is exact only in a memory stream, where all offsets are records.
fn row(group: &Value, is_exact: bool) -> Vec<String> {
    let upper_limit = group["lag"].as_u64().filter(|_| !is_exact);
    vec![
        cell(&group["name"]),
        cell(&group["kind"]),
        items(&group["members"]).len().to_string(),
        upper_limit.map_or_else(|| cell(&group["lag"]), table::at_most),
        cell(&group["unacknowledged"]),
        cell(&group["highestAttempt"]),
        cell(&group["postponed"]),
    ]
}

pub(crate) async fn reset(
    flags: &ResetGroup,
    connection: &Connection,
    options: Options,
) -> Result<(), Failure> {
    let ResetGroup { stream, name, to, .. } = flags;
    let request = felix_admin::ResetGroup {
        to: match to {
            Origin::Latest => "latest".to_owned(),
            Origin::Earliest => "earliest".to_owned(),
            Origin::Time(time) => time.to_string(),
            Origin::Offset(offset) => offset.to_string(),
        },
    };
    let api = connection.admin(options)?;
    fetch(&api, stream, options).await?;
    let reset = api.reset_group(stream, name, &request).await;
    reset.map_err(|error| explain(error, stream, name))?;
    let json = json!({ "stream": stream, "name": name, "to": request.to });
    output::result(
        &format!("group {name} of {stream} reset to {to}"),
        &json,
        options.json,
    )
    .await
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
    get_of_stream(api, stream, (&paths::groups(stream), "groups"), options).await
}

pub(super) fn explain(error: Error, stream: &str, name: &str) -> Failure {
    if error.is_not_found() {
        return no_such_group(stream, name);
    }
    error.into()
}

pub(super) fn no_such_group(stream: &str, name: &str) -> Failure {
    Failure::permanent(format!(
        "{stream} has no group {name}; the command `groups {stream}` lists them"
    ))
}
