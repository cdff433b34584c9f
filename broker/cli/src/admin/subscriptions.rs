//! `felix subscriptions` and `felix subscriptions delete`: the named subscriptions of a stream.

use felix_admin::{Client, Subscription, SubscriptionList, paths};
use serde_json::{Value, json};

use super::{get_of_stream, is_empty, typed};
use crate::{
    command::{DeleteSubscription, Options},
    connection::Connection,
    escape,
    exit::Failure,
    json::items,
    output, table,
};

pub(crate) async fn list(stream: &str, connection: &Connection, options: Options) -> Result<(), Failure> {
    let api = connection.admin(options)?;
    let response = fetch(&api, stream, options).await?;
    let printed = if options.json {
        items(&response["subscriptions"])
            .iter()
            .map(escape::json_line)
            .collect()
    } else {
        let list: SubscriptionList = typed(&response)?;
        let is_empty = is_empty(&api, stream).await;
        table::render(
            &["NAME", "LAG", "COMMITTED OFFSETS"],
            list.subscriptions
                .iter()
                .map(|subscription| row(subscription, is_empty)),
        )
    };
    output::write(printed).await.map(drop)
}

fn row(subscription: &Subscription, is_stream_empty: bool) -> Vec<String> {
    let lag = if is_stream_empty { 0 } else { subscription.lag };
    let shards = subscription.shards.iter();
    vec![
        subscription.name.clone(),
        table::at_most(lag),
        offsets(shards.map(|shard| (shard.shard, shard.committed_offset))),
    ]
}

/// An offset for each shard, as people read them.
pub(super) fn offsets(of_shards: impl Iterator<Item = (usize, u64)>) -> String {
    Vec::from_iter(of_shards.map(|(shard, offset)| format!("shard {shard}: {offset}"))).join(", ")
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
            "{stream} has no subscription {name}; the command `subscriptions {stream}` lists them"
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

async fn fetch(api: &Client, stream: &str, options: Options) -> Result<Value, Failure> {
    get_of_stream(api, stream, &paths::subscriptions(stream), options).await
}
