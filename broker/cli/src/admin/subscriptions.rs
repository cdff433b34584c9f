//! `felix subscriptions` and `felix subscriptions delete`: the named subscriptions of a stream.

use felix_admin::{Client, Error, Subscription, SubscriptionList, paths};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{RETRY_PAUSE, no_such_stream, typed};
use crate::{
    command::{DeleteSubscription, Options},
    connection::{CONNECT_TIMEOUT, Connection},
    escape,
    exit::Failure,
    json::items,
    output, table,
};

pub(crate) async fn list(stream: &str, connection: &Connection, options: Options) -> Result<(), Failure> {
    let response = fetch(&connection.admin(options)?, stream, options).await?;
    let printed = if options.json {
        items(&response["subscriptions"])
            .iter()
            .map(escape::json_line)
            .collect()
    } else {
        let list: SubscriptionList = typed(&response)?;
        table::render(
            &["NAME", "LAG", "COMMITTED (SHARD:OFFSET)"],
            list.subscriptions.iter().map(row),
        )
    };
    output::write(printed).await.map(drop)
}

fn row(subscription: &Subscription) -> Vec<String> {
    let offsets = subscription
        .shards
        .iter()
        .map(|shard| format!("{}:{}", shard.shard, shard.committed_offset));
    vec![
        subscription.name.clone(),
        subscription.lag.to_string(),
        Vec::from_iter(offsets).join(","),
    ]
}

pub(crate) async fn delete(
    flags: &DeleteSubscription,
    connection: &Connection,
    options: Options,
) -> Result<(), Failure> {
    let DeleteSubscription { stream, name, .. } = flags;
    let api = connection.admin(options)?;
    if !exists(&api, stream, name, options).await? || !delete_if_present(&api, stream, name).await? {
        return Err(Failure::permanent(format!(
            "{stream} has no subscription {name}; the command subscriptions {stream} lists them"
        )));
    }
    let json = json!({ "stream": stream, "name": name, "deleted": true });
    output::result(
        &format!("subscription {name} of {stream} deleted"),
        &json,
        options.json,
    )
    .await
}

/// Returns whether the subscription existed.
pub(super) async fn delete_if_present(api: &Client, stream: &str, name: &str) -> Result<bool, Failure> {
    match api.delete_subscription(stream, name).await {
        Ok(()) => Ok(true),
        Err(error) if error.is_not_found() => Ok(false),
        Err(error) => Err(error.into()),
    }
}

pub(super) async fn exists(
    api: &Client,
    stream: &str,
    name: &str,
    options: Options,
) -> Result<bool, Failure> {
    let list: SubscriptionList = typed(&fetch(api, stream, options).await?)?;
    Ok(list
        .subscriptions
        .iter()
        .any(|subscription| subscription.name == name))
}

/// Fetches the named subscriptions of a stream. Retries while the broker is opening the stream's logs, as it is right after
/// `streams create`.
async fn fetch(api: &Client, stream: &str, options: Options) -> Result<Value, Failure> {
    let deadline = Instant::now() + options.timeout.unwrap_or(CONNECT_TIMEOUT);
    let response = loop {
        match api.get(&paths::subscriptions(stream)).await {
            Err(Error::Rejected { status: 503, .. }) if Instant::now() < deadline => sleep(RETRY_PAUSE).await,
            response => break response,
        }
    };
    response.map_err(|error| match error.code() {
        Some("NoSuchPath") => Failure::permanent("this broker has no named subscriptions; upgrade it"),
        Some(_) if error.is_not_found() => no_such_stream(stream),
        Some(_) | None => error.into(),
    })
}
