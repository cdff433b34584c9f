//! `felix subscriptions reset`: moves a named subscription to other offsets.
//!
//! Committed offsets never move back. So the subscription is deleted through the admin API, and recreated by subscribing with its name.
//! The two steps are not atomic: a consumer that reconnects between them recreates it at its own start offsets, and the broker then
//! ignores ours. Therefore the resulting offsets are checked, and both steps are repeated if they are wrong.

use felix_client::{
    Client, Delivery, ErrorCode, StreamClass, SubscribeBuilder, SubscribeError, Subscription,
};
use serde_json::json;
use tokio::time::timeout;

use super::subscriptions;
use crate::{
    command::{Options, ResetSubscription},
    connection::{Connection, RESPONSE_TIMEOUT},
    exit::{Exit, Failure},
    output,
    stop::Stop,
    tail::POLL_INTERVAL,
};

/// Maximum number of times that the subscription is deleted and created.
const MAX_ATTEMPTS: usize = 5;

pub(crate) async fn run(
    flags: &ResetSubscription,
    connection: &Connection,
    options: Options,
    stop: &Stop,
) -> Result<(), Failure> {
    let ResetSubscription { stream, name, .. } = flags;
    let api = connection.admin(options)?;
    if !stop
        .guard(subscriptions::exists(&api, stream, name, options))
        .await?
        && !flags.create
    {
        return Err(Failure::permanent(format!(
            "{stream} has no subscription {name}; check the name, or add --create"
        )));
    }
    let client = stop.guard(connection.client(options)).await?;
    let delete = async || {
        subscriptions::delete_if_present(&api, stream, name)
            .await
            .map(drop)
    };
    let reset = reset(&client, flags, delete, stop).await;
    client.close().await;

    let offsets = reset?;
    let shards = offsets.iter().enumerate();
    let text = subscriptions::offsets(offsets.iter().copied().enumerate());
    let shards = Vec::from_iter(shards.map(|(shard, offset)| json!({ "shard": shard, "position": offset })));
    output::result(
        &format!("subscription {name} of {stream} reset to these offsets: {text}"),
        &json!({ "stream": stream, "name": name, "shards": shards }),
        options.json,
    )
    .await
}

/// Returns the new offset of each shard. If it fails after the first `delete`, the error warns that the subscription may be lost.
async fn reset(
    client: &Client,
    flags: &ResetSubscription,
    mut delete: impl AsyncFnMut() -> Result<(), Failure>,
    stop: &Stop,
) -> Result<Vec<u64>, Failure> {
    let mut may_be_deleted = false;
    let attempts = async {
        if client.metadata(&flags.stream).await?.class == StreamClass::Memory {
            return Err(Failure::permanent(
                "a memory stream keeps no committed offsets; use a durable or quorum stream",
            ));
        }
        let target = client.subscribe(&flags.stream).start(flags.to.start());
        for _ in 0..MAX_ATTEMPTS {
            // Before anything is deleted, this also shows that the start is valid and that the token may subscribe.
            let lowest = target.clone().open().await?.position();
            may_be_deleted = true;
            delete().await?;
            let offsets = match target.clone().name(&flags.name).open().await {
                Ok(named) => Vec::from_iter(named.position().offsets()),
                // A consumer has taken the name while its shards were being opened.
                Err(SubscribeError::Refused {
                    code: ErrorCode::Superseded,
                    ..
                }) => continue,
                Err(error) => return Err(error.into()),
            };
            let is_too_early = offsets
                .iter()
                .zip(lowest.offsets())
                .any(|(offset, lowest)| *offset < lowest);
            if !is_too_early && !skips_records(client, target.clone(), &offsets).await? {
                return Ok(offsets);
            }
        }
        Err(Failure::retry(
            "a running program keeps creating the subscription again before the reset can do so",
        ))
    };
    let outcome = stop.guard(attempts).await;
    outcome.map_err(|failure| {
        if !may_be_deleted {
            return failure;
        }
        let warning = format!(
            "the subscription {} may now be missing or at wrong offsets: stop its consumer, and repeat the command with --create",
            flags.name
        );
        // The message of an interruption is not printed.
        if failure.exit == Exit::Interrupted {
            output::note(&warning);
        }
        Failure::new(failure.exit, format!("{}; {warning}", failure.message))
    })
}

/// Whether `target` yields a record below `offsets`. Comparing offsets is not enough: control batches take offsets too, and the
/// broker advances a named subscription past its own control batches.
async fn skips_records(client: &Client, target: SubscribeBuilder, offsets: &[u64]) -> Result<bool, Failure> {
    let mut probe = target.open().await?;
    let reading = async {
        while is_behind(client, &probe, offsets) {
            let Ok(next) = timeout(POLL_INTERVAL, probe.next()).await else {
                continue;
            };
            let delivery = next?.ok_or_else(|| Failure::retry("the connection was closed"))?;
            if let Delivery::Record(record) = delivery
                && offsets.get(record.shard as usize) > Some(&record.offset)
            {
                return Ok(true);
            }
        }
        Ok(false)
    };
    let read = timeout(RESPONSE_TIMEOUT, reading).await;
    read.map_err(|_| Failure::retry("the new offsets could not be checked in time"))?
}

/// Whether the probe can read anything below `offsets`. A name passes the marker of an open transaction, at which the probe waits.
fn is_behind(client: &Client, probe: &Subscription, offsets: &[u64]) -> bool {
    let waits = client.transaction_waits().all();
    let position = probe.position();
    let mut shards = (0..).zip(position.offsets().zip(offsets));
    shards.any(|(shard, (next, offset))| next < *offset && waits.iter().all(|wait| wait.shard != shard))
}

#[cfg(test)]
mod tests {
    use felix_broker::{EmbeddedConfig, embedded};
    use felix_client::{Record, Start};

    use super::*;
    use crate::command::Origin;

    /// Resets a subscription on a stream with one record. After each of the first `races` deletions, a consumer creates it at `start`.
    /// Returns whether the subscription then yields that record.
    async fn reset_against(to: Origin, start: Start, races: usize) -> Result<bool, Failure> {
        let broker = embedded(EmbeddedConfig::default()).await.unwrap();
        let spec = serde_json::from_value(json!({ "class": "durable" })).unwrap();
        broker.put_stream("payments", spec).await.unwrap();
        let api = felix_admin::Client::new(felix_admin::Config {
            address: &broker.admin_addr().to_string(),
            server_name: "localhost",
            ca_pem: broker.ca_pem(),
            token: broker.admin_token(),
            connect_timeout: RESPONSE_TIMEOUT,
            request_timeout: RESPONSE_TIMEOUT,
        })?;
        let client = Client::builder(&broker.addr().to_string()).ca_pem(broker.ca_pem());
        let client = client.connect_timeout(RESPONSE_TIMEOUT).connect().await?;
        let publisher = client.publisher("payments").open().await?;
        publisher.send(Record::new("one")).await?.await?;

        let mut races = 0..races;
        let delete = async || {
            subscriptions::delete_if_present(&api, "payments", "billing").await?;
            if races.next().is_some() {
                client
                    .subscribe("payments")
                    .name("billing")
                    .start(start)
                    .open()
                    .await?;
            }
            Ok(())
        };
        let flags = ResetSubscription {
            stream: "payments".into(),
            name: "billing".into(),
            to,
            create: true,
            yes: true,
        };
        reset(&client, &flags, delete, &Stop::default()).await?;
        Ok(api.subscriptions("payments").await?.subscriptions[0].lag > 0)
    }

    #[tokio::test]
    async fn a_consumer_that_creates_the_name_first_does_not_decide_its_offsets() {
        assert!(reset_against(Origin::Earliest, Start::Latest, 2).await.unwrap());
        assert!(!reset_against(Origin::Latest, Start::Earliest, 2).await.unwrap());
    }

    #[tokio::test]
    async fn a_reset_that_loses_every_race_says_that_the_offsets_may_be_wrong() {
        let failure = reset_against(Origin::Earliest, Start::Latest, MAX_ATTEMPTS)
            .await
            .unwrap_err();
        assert_eq!(failure.exit, Exit::Retry);
        assert!(failure.message.contains("at wrong offsets"), "{failure:?}");
    }
}
