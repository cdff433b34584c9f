//! A case on a given Felix stream, of which each pod measures its share.
//!
//! The pods begin their windows when the last of them is ready, each by its own clock. So their windows differ by the latency of one
//! message, and their rates can be added.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use felix_client::SlowPolicy;
use felix_latency::engine::meter::{Totals, Window};
use felix_latency::engine::pace::{Pace, Report};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::backlog::{self, CatchUp};
use super::ends::{self, Delivered, Sent};
use super::outcome::Outcome;
use super::usage::Usage;
use crate::job::Job;
use crate::plan::{Case, Pattern};
use crate::systems::FelixStream;

/// One run, as pod 0 orders it.
#[derive(Deserialize, Serialize)]
pub(crate) struct Order {
    pub(crate) case: Case,
    pub(crate) stream: String,
    /// The consumer group of workers.
    pub(crate) group: String,
    /// Whether subscribers ask for the policy `block`.
    pub(crate) blocks: bool,
    pub(crate) stall: Duration,
    pub(crate) warmup: f64,
    pub(crate) seconds: f64,
}

/// What one pod has measured.
#[derive(Deserialize, Serialize)]
struct Share {
    window: Window,
    sent: Sent,
    got: Totals,
    catch_up: Option<CatchUp>,
}

/// Pod 0 has all pods measure a run, and returns the object that `case` would print.
pub(crate) async fn lead(order: &Order, job: &Job) -> Result<Value, String> {
    let mut shares = job.pods.lead(order, measure(order, job)).await?.into_iter();
    let Share {
        window,
        mut sent,
        mut got,
        catch_up,
    } = shares.next().ok_or("no pod has measured")?;
    for other in shares {
        sent = sent.plus(other.sent);
        got = got.plus(other.got);
    }
    // Other programs may publish to a given stream, which only causes a warning. But they do not use the keys of our topics, so with topics
    // a foreign record counts as a wrong delivery.
    let foreign = match order.case.pattern {
        Pattern::Topics => 0,
        Pattern::Broadcast | Pattern::Work | Pattern::Requests | Pattern::Keyed => {
            std::mem::take(&mut got.foreign)
        }
    };
    let outcome = Outcome {
        window,
        sent,
        delivered: Delivered::of(got, &order.case),
        path: None,
        usage: Usage {
            all: Duration::ZERO,
            target: None,
            clients: None,
            busy: (foreign > 0).then(|| "records of other publishers were on the stream".into()),
        },
        compression_ratio: None,
        tcp_share: None,
        catch_up,
    };
    let has_no_reply = order.case.pattern == Pattern::Requests && outcome.sent.round_trips.latencies == 0;
    if (outcome.delivered.window_bytes == 0 || has_no_reply) && outcome.delivered.faults.none() {
        return Err("nothing arrived in the window: measure for longer".into());
    }
    let mut object = outcome.object(&order.case);
    // The broker's processor time cannot be read from here.
    object["cpuSecondsPerGigabyte"] = Value::Null;
    object["publishedPerSecond"] = (outcome.sent.records() as f64 / outcome.sent.time.as_secs_f64()).into();
    Ok(object)
}

/// Another pod measures its share of each run that pod 0 orders, until that leaves.
pub(crate) async fn follow(job: &Job) -> Result<(), String> {
    let mut next = job.pods.ready().await?;
    while let Some(order) = next {
        let share = measure(&order, job).await;
        next = job.pods.report(share).await?;
    }
    Ok(())
}

async fn measure(order: &Order, job: &Job) -> Result<Share, String> {
    let case = &Case {
        place: job.pods.place(),
        ..order.case.clone()
    };
    let connect = async {
        let target = job.target.as_ref().context("no --address")?;
        // The first connection chooses the transport for all.
        let first = target.connect().await.context("connecting")?;
        let stream = FelixStream {
            client: target.like(&first).client,
            name: order.stream.clone(),
            group: order.group.clone(),
            policy: order.blocks.then_some(SlowPolicy::Block),
            from: None,
        };
        let subscribers = stream.subscribers(case).await?;
        Ok((stream.publishers(case).await?, subscribers, stream))
    };
    let (mut publishers, subscribers, stream) = job.pods.barrier(unless_stopped(connect, job).await).await?;
    // Without a subscriber of its own, a pod is held back by its acks alone.
    let in_flight = if subscribers.is_empty() {
        u64::MAX
    } else {
        case.in_flight()
    };
    let pace = Arc::new(Pace::new(in_flight, order.stall));
    let window = ends::window(order.warmup, order.seconds);
    let consumers = ends::begin(subscribers, case, window, Report::Here(pace.clone()));
    let publish = async {
        tokio::select! {
            sent = ends::publish(&mut publishers, case, window, pace) => sent,
            why = consumers.shared().arrivals.until_failed() => Err(anyhow::Error::msg(why)),
        }
    };
    let sent = unless_stopped(publish, job).await;
    let counts = sent
        .as_ref()
        .map(|sent| sent.counts.clone())
        .map_err(String::clone);
    let published = job.pods.gather(counts).await?.concat();
    let mut got = unless_stopped(ends::drain(consumers, case, &published, order.stall), job).await?;
    drop(publishers);
    let mut catch_up = None;
    if case.keyed.backlog_mib.is_some() {
        let threads = tokio::runtime::Handle::current().metrics().num_workers();
        let reading = backlog::measure(case, stream, Vec::new(), threads, order.stall);
        let (measured, more) = unless_stopped(reading, job).await?;
        got.faults = got.faults.plus(more.faults);
        catch_up = Some(measured);
    }
    Ok(Share {
        window,
        sent: sent?,
        got,
        catch_up,
    })
}

async fn unless_stopped<T>(work: impl Future<Output = anyhow::Result<T>>, job: &Job) -> Result<T, String> {
    let done = job.cancel.run_until_cancelled(work).await;
    done.ok_or("stopped before it was finished")?
        .map_err(|error| format!("{error:#}"))
}
