//! `felix streams delete-records`: deletes the first records of a stream, and keeps the stream.

use felix_admin::{Error, FirstOffset};
use serde_json::json;

use super::no_such_stream;
use crate::{
    command::{DeleteRecords, Options, Origin},
    connection::Connection,
    escape,
    exit::Failure,
    output,
};

pub(crate) async fn run(
    flags: &DeleteRecords,
    connection: &Connection,
    options: Options,
) -> Result<(), Failure> {
    let name = &flags.name;
    let mut request = felix_admin::DeleteRecords {
        shard: flags.shard,
        all: flags.all,
        ..felix_admin::DeleteRecords::default()
    };
    match flags.before {
        Some(Origin::Offset(offset)) => request.before_offset = Some(offset),
        Some(Origin::Time(time)) => request.before_time = Some(time.to_string()),
        Some(Origin::Earliest | Origin::Latest) | None => {}
    }
    let deleted = connection.admin(options)?.delete_records(name, &request).await;
    let shards = deleted.map_err(|error| explain(name, error))?.shards;
    let printed = if options.json {
        escape::json_line(&json!({ "stream": name, "shards": shards }))
    } else {
        shards.iter().map(|shard| describe(name, shard)).collect()
    };
    output::write(printed).await.map(drop)
}

fn describe(name: &str, moved: &FirstOffset) -> String {
    let FirstOffset {
        shard,
        former_first_offset: former,
        first_offset: first,
    } = moved;
    if first > former {
        format!(
            "records deleted: shard {shard} of {name} now begins at offset {first}, and began at {former}\n"
        )
    } else {
        format!("nothing to delete: shard {shard} of {name} begins at offset {first}\n")
    }
}

fn explain(name: &str, error: Error) -> Failure {
    if let Error::Rejected { body, .. } = &error {
        match body.field.as_deref() {
            Some("shard") => return Failure::usage(super::about("--shard", &body.message)),
            Some("beforeOffset" | "beforeTime") => {
                return Failure::usage(super::about("--before", &body.message));
            }
            Some(_) | None => {}
        }
    }
    if error.is_missing() {
        return no_such_stream(name);
    }
    error.into()
}
