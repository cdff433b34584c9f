//! `felix transactions`: lists the open transactions of Kafka's producers, and aborts one.

use std::collections::BTreeSet;

use felix_admin::{Error, Transaction, TransactionList, paths};
use serde_json::json;

use super::{get_when_served, typed};
use crate::{
    command::{AbortTransaction, Options},
    connection::Connection,
    escape,
    exit::Failure,
    json::items,
    output, table,
};

const HEADINGS: [&str; 7] = [
    "ID",
    "CLIENT",
    "STATE",
    "AGE",
    "TIMEOUT",
    "STREAMS",
    "WAITING READERS",
];

pub(crate) async fn list(connection: &Connection, options: Options) -> Result<(), Failure> {
    let response = get_when_served(&connection.admin(options)?, paths::TRANSACTIONS, options).await?;
    let printed = if options.json {
        items(&response["transactions"])
            .iter()
            .map(escape::json_line)
            .collect()
    } else {
        let list: TransactionList = typed(&response)?;
        table::render(&HEADINGS, list.transactions.iter().map(row))
    };
    output::write(printed).await.map(drop)
}

fn row(transaction: &Transaction) -> Vec<String> {
    let mut streams = BTreeSet::new();
    let mut readers = BTreeSet::new();
    for shard in &transaction.shards {
        streams.insert(&shard.stream);
        readers.extend(&shard.waiting_subscriptions);
        readers.extend(&shard.waiting_groups);
    }
    vec![
        transaction.id.clone(),
        table::cell(&json!(transaction.client)),
        table::cell(&json!(transaction.state)),
        table::age(transaction.age_ms / 1000),
        table::age(transaction.timeout_ms / 1000),
        table::cell(&json!(streams)),
        table::cell(&json!(readers)),
    ]
}

pub(crate) async fn abort(
    flags: &AbortTransaction,
    connection: &Connection,
    options: Options,
) -> Result<(), Failure> {
    let api = connection.admin(options)?;
    // This waits for a coordinator.
    get_when_served(&api, paths::TRANSACTIONS, options).await?;
    let id = &flags.id;
    let request = felix_admin::AbortTransaction {
        id: id.clone(),
        // The list shows a client without an identity as `-`.
        client: flags
            .client
            .clone()
            .map(|client| if client == "-" { String::new() } else { client }),
        number: None,
    };
    let aborted = match api.abort_transaction(&request).await {
        Err(error) if error.is_not_found() => {
            return Err(Failure::permanent(format!(
                "there is no open transaction {id}; the command `transactions` lists them"
            )));
        }
        Err(Error::Rejected { body, .. }) if body.field.as_deref() == Some("client") => {
            return Err(Failure::usage(format!("--client {}", body.message)));
        }
        response => response?,
    };
    let json = json!({ "id": id, "client": aborted.client, "aborted": true });
    output::result(&format!("transaction {id} aborted"), &json, options.json).await
}
