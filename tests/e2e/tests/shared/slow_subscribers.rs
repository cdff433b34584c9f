//! The slow-subscriber policies, through the client Service: the gaps that a stalled subscriber receives, and the metrics.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use anyhow::{Context, Result, ensure};
use felix_client::{
    Client, Delivery, Gap, Publisher, Receipt, Record, SlowPolicy, Start, Subscription, Transport,
};
use felix_e2e::{Prometheus, QUICK, Samples, Space, await_alert, cluster, scenario, stream};
use serde_json::json;

const CLUSTER: &str = "felix";
const STREAM: &str = "orders";
/// Bytes of each record's value.
const RECORD_BYTES: usize = 4096;
/// Bytes that a subscription may lag behind.
const WINDOW_BYTES: u32 = 1 << 20;
/// Bytes that the broker keeps.
const RING_BYTES: u64 = 8 << 20;
/// Number of records that are published between two checks.
const ROUND: u64 = 512;
/// Bytes to publish while a subscriber blocks: more than ring, window and QUIC's buffers hold together.
const BLOCKED_BYTES: u64 = 64 << 20;
/// No client buffers more unread bytes than this, so a policy must have taken effect by then.
const MAX_BYTES: u64 = 256 << 20;

#[test]
fn drop_new_counts_while_nobody_reads_and_tells_every_loss() -> Result<()> {
    scenario("drop-new", async |space| {
        drops(space, SlowPolicy::DropNew, "drop_new").await?;
        // Its first sample already has all drops.
        let prometheus = Prometheus::install(space).await?;
        await_alert(&prometheus, "FelixRecordsDropped", true).await
    })
}

#[test]
fn drop_old_counts_while_nobody_reads_and_tells_every_loss() -> Result<()> {
    scenario("drop-old", async |space| {
        drops(space, SlowPolicy::DropOld, "drop_old").await
    })
}

#[test]
fn block_paces_the_publisher_and_loses_nothing() -> Result<()> {
    scenario("block", async |space| {
        let client = prepare(space).await?;
        let mut subscription = subscribe(&client, SlowPolicy::Block).await?;
        let publisher = client.publisher(STREAM).open().await?;
        let acked = Arc::new(AtomicU64::new(0));
        let total = BLOCKED_BYTES / RECORD_BYTES as u64;
        let publishing = tokio::spawn(publish_counted(publisher, total, acked.clone()));

        space
            .await_metric(CLUSTER, "publishing stands still", standing_still())
            .await?;
        ensure!(
            !publishing.is_finished(),
            "all {total} records were acked although nobody reads"
        );

        let received = read(&mut subscription, total).await?;
        ensure!(
            received.gaps.is_empty(),
            "block is lossless, yet there were gaps: {:?}",
            received.gaps
        );
        publishing.await??;
        ensure!(
            acked.load(Ordering::Relaxed) == total,
            "publishing did not resume to its end"
        );
        Ok(())
    })
}

async fn drops(space: &Space, policy: SlowPolicy, label: &str) -> Result<()> {
    let client = prepare(space).await?;
    let before = space
        .await_metric(CLUSTER, "the counter's series, before any subscription", |s| {
            dropped(s, label)
        })
        .await?;
    ensure!(before == 0.0, "{before} drops before anything was published");
    let mut subscription = subscribe(&client, policy).await?;

    let publisher = client.publisher(STREAM).open().await?;
    let mut published = 0;
    let mut while_not_reading = 0.0;
    // A busy broker drops records before the client's buffers are full, and then delivers later ones. So only a round that is dropped
    // as a whole shows that no record follows the losses.
    while published * RECORD_BYTES as u64 <= MAX_BYTES {
        let before_round = while_not_reading;
        published = publish(&publisher, ROUND).await?;
        while_not_reading = counted(space, label).await?;
        if while_not_reading - before_round >= ROUND as f64 {
            break;
        }
    }
    ensure!(
        while_not_reading > 0.0,
        "no drop was counted while {published} records went by unread"
    );

    let received = read(&mut subscription, published).await?;
    let lost: u64 = received.gaps.iter().filter_map(Gap::records).sum();
    ensure!(
        lost > 0,
        "the counter says {while_not_reading}, the subscription was told of no gap"
    );
    if policy == SlowPolicy::DropNew {
        ensure!(
            received.ends_with_gap,
            "the newest records were dropped, yet the last delivery was a record"
        );
    }
    let after = counted(space, label).await?;
    ensure!(
        after - before == lost as f64,
        "the counter grew by {}, the gaps add up to {lost}",
        after - before
    );

    // The next subscription must be the only one, or this one's drops would hide its count.
    drop(subscription);
    nobody_subscribes(space).await?;
    leaves_with_an_open_gap(space, &client, policy, label, &publisher).await
}

async fn nobody_subscribes(space: &Space) -> Result<()> {
    space
        .await_metric(CLUSTER, "every subscription is gone", |samples| {
            samples
                .value("felix_subscriptions", &[])
                .filter(|open| *open == 0.0)
                .map(drop)
        })
        .await
}

/// A subscriber disconnects instead of reading on. Its dropped records stay counted.
async fn leaves_with_an_open_gap(
    space: &Space,
    client: &Client,
    policy: SlowPolicy,
    label: &str,
    publisher: &Publisher,
) -> Result<()> {
    let before = counted(space, label).await?;
    let subscription = subscribe(client, policy).await?;
    let most = MAX_BYTES / RECORD_BYTES as u64;
    let mut sent = 0;
    while counted(space, label).await? == before && sent < most {
        publish(publisher, ROUND).await?;
        sent += ROUND;
    }
    let open = counted(space, label).await?;
    ensure!(open > before, "no drop was counted for the second subscription");
    drop(subscription);
    nobody_subscribes(space).await?;
    let after = counted(space, label).await?;
    ensure!(
        after == open,
        "the counter was {open} before the subscriber left and {after} afterwards"
    );
    Ok(())
}

/// A probe that succeeds once more than the window was acked, and then nothing during ten polls, although more waits to be sent.
fn standing_still() -> impl FnMut(&Samples) -> Option<()> {
    const POLLS: usize = 10;
    let mut before = 0.0;
    let mut same = 0;
    move |samples| {
        let now = samples.value("felix_publish_records_total", &[])?;
        same = if now == before { same + 1 } else { 0 };
        before = now;
        (same >= POLLS && now * RECORD_BYTES as f64 >= f64::from(WINDOW_BYTES)).then_some(())
    }
}

async fn prepare(space: &Space) -> Result<Client> {
    space.install_operator(&[]).await?;
    let orders = json!({
        "shards": 1,
        "ringBytes": RING_BYTES,
        "slowSubscriber": { "policy": "drop_new", "windowBytes": WINDOW_BYTES, "allowBlock": true },
    });
    space
        .ready_cluster(&cluster(CLUSTER, &json!({})), &[stream(STREAM, CLUSTER, &orders)])
        .await?;
    // `auto` may begin over TCP while the Service is new. A subscription that then moves to UDP is counted on both connections.
    let client = space.client_of(CLUSTER).await?.transport(Transport::Udp);
    Ok(client.connect().await?)
}

async fn subscribe(client: &Client, policy: SlowPolicy) -> Result<Subscription> {
    let builder = client
        .subscribe(STREAM)
        .start(Start::Latest)
        .policy(policy)
        .window_bytes(WINDOW_BYTES.into());
    Ok(builder.open().await?)
}

fn broker() -> String {
    format!("{CLUSTER}-broker-0")
}

fn dropped(samples: &Samples, policy: &str) -> Option<f64> {
    samples.value(
        "felix_subscribe_dropped_total",
        &[("stream", STREAM), ("policy", policy)],
    )
}

async fn counted(space: &Space, policy: &str) -> Result<f64> {
    dropped(&space.scrape(&broker(), 8080).await?, policy).context("the counter's series is gone")
}

/// Publishes this number of records. Returns the shard's next offset after the last ack.
async fn publish(publisher: &Publisher, records: u64) -> Result<u64> {
    let value = vec![7; RECORD_BYTES];
    let mut acks = Vec::new();
    for _ in 0..records {
        acks.push(publisher.send(Record::new(&value)).await?);
    }
    let mut last: Option<Receipt> = None;
    for ack in acks {
        last = Some(ack.await?);
    }
    Ok(last.context("nothing was published")?.offset + 1)
}

async fn publish_counted(publisher: Publisher, records: u64, acked: Arc<AtomicU64>) -> Result<()> {
    let value = vec![7; RECORD_BYTES];
    let mut acks = VecDeque::new();
    for _ in 0..records {
        acks.push_back(publisher.send(Record::new(&value)).await?);
        if acks.len() > 64
            && let Some(ack) = acks.pop_front()
        {
            ack.await?;
            acked.fetch_add(1, Ordering::Relaxed);
        }
    }
    for ack in acks {
        ack.await?;
        acked.fetch_add(1, Ordering::Relaxed);
    }
    Ok(())
}

/// What a subscription has received.
#[derive(Default)]
struct Received {
    gaps: Vec<Gap>,
    ends_with_gap: bool,
}

/// Reads until records and gaps cover every offset below `end`, in order and without a hole.
async fn read(subscription: &mut Subscription, end: u64) -> Result<Received> {
    let mut received = Received::default();
    let mut next = 0;
    while next < end {
        let delivery = tokio::time::timeout(QUICK, subscription.next())
            .await
            .with_context(|| format!("nothing more was told at offset {next} of {end}"))??
            .context("the subscription ended")?;
        match delivery {
            Delivery::Record(record) => {
                ensure!(
                    record.offset == next,
                    "expected offset {next}, got {}",
                    record.offset
                );
                next += 1;
                received.ends_with_gap = false;
            }
            Delivery::Gap(gap) => {
                ensure!(gap.from == next, "expected a gap from {next}, got {gap:?}");
                next = gap.to.context("a gap without an end")?;
                ensure!(
                    Some(next - gap.from) == gap.records(),
                    "the gap's count is not its range: {gap:?}"
                );
                received.gaps.push(gap);
                received.ends_with_gap = true;
            }
        }
    }
    ensure!(next == end, "told of offset {next}, but only {end} exist");
    Ok(received)
}
