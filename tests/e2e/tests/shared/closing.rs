//! A cluster's authentication changes from None through Audit to Token and back, under load. Nothing restarts, no record is lost,
//! and no authorized client is disconnected.

use std::{cell::Cell, time::Duration};

use anyhow::{Result, bail, ensure};
use felix_client::{Client, Delivery, Record, Transport};
use felix_e2e::{Kind, QUICK, Space, cluster, poll, round_trip, scenario, stream};
use serde_json::json;

/// Number of records in flight.
const BURST: u64 = 50;

#[test]
fn the_type_changes_under_load() -> Result<()> {
    scenario("closing", async |space| {
        space.install_operator(&[]).await?;
        let streams = ["load", "orders"].map(|name| stream(name, "demo", &json!({})));
        space
            .ready_cluster(&cluster("demo", &json!({})), &streams)
            .await?;
        let container = space.broker_container("demo").await?;
        // `auto` may begin over TCP while the Service is new, and its return to UDP would look like a reconnect.
        let client = space.client_of("demo").await?.transport(Transport::Udp);
        let client = space.with_token(client, "demo").await?.connect().await?;
        let read = Cell::new(0);
        tokio::select! {
            ended = load(&client, &read) => ended?,
            ended = change_types(space, &read) => ended?,
        }
        ensure!(
            space.broker_container("demo").await? == container,
            "the broker was restarted"
        );
        eprintln!(
            "closing: {} records in order on one connection, no gap, no restart",
            read.get()
        );
        Ok(())
    })
}

async fn change_types(space: &Space, read: &Cell<u64>) -> Result<()> {
    // The last two steps leave Audit out.
    for kind in ["None", "Audit", "Token", "Audit", "None", "Token", "None"] {
        space
            .change(
                Kind::Cluster,
                "demo",
                json!({ "authentication": { "type": kind } }),
            )
            .await?;
        let column = space.access_column().await?;
        ensure!(
            column == kind.replace("None", "Open"),
            "the column says {column} with {kind}"
        );
        let stranger = async { round_trip(&space.connect("demo").await?).await }.await;
        ensure!(
            stranger.is_ok() == (kind != "Token"),
            "without a token, with {kind}: {stranger:?}"
        );
        let enough = read.get() + 100 * BURST;
        poll("the load goes on", QUICK, async || {
            Ok((read.get() >= enough).then_some(()))
        })
        .await?;
        eprintln!(
            "closing: {kind}: column {column}; gets in without a token: {}",
            stranger.is_ok()
        );
    }
    Ok(())
}

/// Publishes numbers and reads them back until something is wrong.
async fn load(client: &Client, read: &Cell<u64>) -> Result<()> {
    let mut numbers = client.subscribe("load").open().await?;
    let publisher = client.publisher("load").open().await?;
    let mut pace = tokio::time::interval(Duration::from_millis(10));
    let mut sent_packets = None;
    loop {
        pace.tick().await;
        let burst = read.get()..read.get() + BURST;
        for number in burst.clone() {
            drop(publisher.send(Record::new(&number.to_be_bytes())).await?);
        }
        publisher.flush().await?;
        for number in burst {
            match numbers.next().await? {
                Some(Delivery::Record(record)) if record.value[..] == number.to_be_bytes() => {
                    read.set(number + 1)
                }
                other => bail!("expected record {number}, got {other:?}"),
            }
        }
        // The client would hide a reconnect, but a new connection counts from zero.
        let now = client.transport_stats().map(|stats| stats.sent_packets);
        ensure!(now > sent_packets, "the client was cut off");
        sent_packets = now;
    }
}
