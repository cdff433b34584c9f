//! The publisher or the subscriber of one run. `dev/measure/fire-and-forget/compare` starts the servers, and alternates the runs.
//!
//! The publisher sends until it is killed. The subscriber prints how many records it has received a second.

use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::Context;
use bytes::Bytes;
use clap::{Parser, ValueEnum};
use felix_client::{BatchDelivery, Client, Record};
use futures::StreamExt;

const NAME: &str = "logs";
const VALUE: Bytes = Bytes::from_static(&[b'x'; 256]);
const WARM_UP: Duration = Duration::from_secs(1);
const MEASURED: Duration = Duration::from_secs(3);
/// The publisher lets its runtime work after this many records.
const BURST: u64 = 1000;
/// It pauses above this number, because dropping records would only take time from the others. The NATS client waits by itself.
const MAX_PENDING: u64 = 10_000;

#[derive(Parser)]
#[command(about)]
struct Arguments {
    role: Role,
    /// The server's host and port.
    address: String,
    /// The CA of a Felix broker. Without it, the server is NATS without TLS.
    ca: Option<PathBuf>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Role {
    Publish,
    Receive,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let Arguments { role, address, ca } = Arguments::parse();
    match ca {
        Some(ca) => with_felix(role, &Client::builder(&address).ca_file(ca).connect().await?).await,
        None => with_nats(role, &async_nats::connect(address).await?).await,
    }
}

async fn with_felix(role: Role, client: &Client) -> anyhow::Result<()> {
    if matches!(role, Role::Receive) {
        let mut subscription = client.subscribe(NAME).open().await?;
        let next = async || match subscription
            .next_batch()
            .await?
            .context("the subscription has ended")?
        {
            BatchDelivery::Batch(batch) => Ok(batch.records().filter(Result::is_ok).count()),
            BatchDelivery::Gap(_) => Ok(0),
        };
        return print_rate(next).await;
    }
    let publisher = client.publisher(NAME).fire_and_forget()?;
    let value = VALUE;
    loop {
        for _ in 0..BURST {
            publisher.send(&Record::new(&value[..]))?;
        }
        tokio::task::yield_now().await;
        while publisher.counts().pending > MAX_PENDING {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
}

async fn with_nats(role: Role, client: &async_nats::Client) -> anyhow::Result<()> {
    if matches!(role, Role::Receive) {
        let mut subscription = client.subscribe(NAME).await?;
        let next = async || {
            subscription
                .next()
                .await
                .map(|_| 1)
                .context("the subscription has ended")
        };
        return print_rate(next).await;
    }
    let subject = async_nats::Subject::from_static(NAME);
    loop {
        client.publish(subject.clone(), VALUE).await?;
    }
}

/// `next` waits for some records, and returns their number.
async fn print_rate(mut next: impl AsyncFnMut() -> anyhow::Result<usize>) -> anyhow::Result<()> {
    next().await?;
    let mut rate = 0.0;
    for span in [WARM_UP, MEASURED] {
        let (begun, mut records) = (Instant::now(), 0);
        while begun.elapsed() < span {
            // Reading the clock for each record would slow the subscriber down.
            let target = records + 100;
            while records < target {
                records += next().await?;
            }
        }
        rate = records as f64 / begun.elapsed().as_secs_f64();
    }
    println!("{rate}");
    Ok(())
}
