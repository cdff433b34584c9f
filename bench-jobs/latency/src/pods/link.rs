//! A pod's own connection to the broker. It carries the messages of the pods on the measured stream, and notices a lost broker.
//!
//! All messages have one key. So they are in one shard and in order, and a subscription with that key is sent none of the load. It
//! begins with the next record, so the records that a durable stream has kept are never read.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use felix_client::{Client, Delivery, Publisher, Record, Subscription, TrySendError};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::Place;
use super::protocol::Protocol;
use crate::Target;
use crate::engine::payload::MESSAGE_PREFIX;

const KEY: &[u8] = b"felix-bench.pods";

/// The time between two requests by which the connection is checked.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// What a pod shares with the task of its connection.
pub(super) struct State {
    pub(super) protocol: watch::Sender<Protocol>,
    /// Asks for the pod's message to be published before the next heartbeat.
    pub(super) changed: Notify,
}

/// The task of the connection.
pub(super) struct Link {
    pub(super) target: Target,
    pub(super) stream: String,
    pub(super) place: Place,
    pub(super) state: Arc<State>,
    /// Ends this task.
    pub(super) leaving: CancellationToken,
    /// Ends the run.
    pub(super) cancel: CancellationToken,
}

impl Link {
    /// Runs until the pod leaves or the run fails, and then publishes the pod's last message.
    pub(super) async fn run(self) {
        let mut client = None;
        let mut messages = None;
        let mut changes = self.state.protocol.subscribe();
        let failed = async {
            changes
                .wait_for(|protocol| protocol.failure().is_some())
                .await
                .is_ok()
        };
        let name = self.state.protocol.borrow().name_of(self.place.index);
        let failure = tokio::select! {
            biased;
            () = self.leaving.cancelled() => None,
            _ = failed => None,
            () = self.cancel.cancelled() => Some(format!("{name} was stopped by a signal or by its deadline")),
            Err(error) = self.serve(&mut client, &mut messages) => Some(format!("{name} failed: {error:#}")),
        };
        if let Some(why) = failure {
            self.state.protocol.send_modify(|protocol| protocol.fail(why));
        }
        self.cancel.cancel();
        if let Some(messages) = messages {
            messages.close().await;
        }
        if let Some(client) = client {
            client.abort().await;
        }
    }

    /// Fills in what it has opened, so that it can be closed after this future is dropped.
    async fn serve(
        &self,
        client: &mut Option<Client>,
        messages: &mut Option<Messages>,
    ) -> anyhow::Result<()> {
        let broker = &self.target.name;
        let connected = self.target.connect().await;
        let client =
            client.insert(connected.with_context(|| format!("connecting to the broker at {broker}"))?);
        let exchange = async {
            let opened = Messages::open(client, &self.stream, self.state.clone()).await?;
            messages.insert(opened).exchange().await
        };
        tokio::select! {
            ended = exchange, if self.place != Place::ALONE => ended,
            () = until_disconnected(client, &self.stream) => {
                bail!("the connection to the broker at {broker} was lost: the broker was stopped or killed, or the network is down")
            }
        }
    }
}

/// The publisher and the subscription of the messages.
struct Messages {
    state: Arc<State>,
    publisher: Publisher,
    subscription: Subscription,
}

impl Messages {
    async fn open(client: &Client, stream: &str, state: Arc<State>) -> anyhow::Result<Self> {
        let subscription = client.subscribe(stream).key(KEY).open().await;
        let subscription = subscription.with_context(|| format!("subscribing to stream {stream:?}"))?;
        let publisher = client.publisher(stream).open().await;
        Ok(Self {
            state,
            publisher: publisher.with_context(|| format!("publishing to stream {stream:?}"))?,
            subscription,
        })
    }

    /// Publishes heartbeats and reads the messages of the others, until that fails.
    async fn exchange(&mut self) -> anyhow::Result<()> {
        let began = Instant::now();
        let state = self.state.clone();
        let mut heartbeat = interval(state.protocol.borrow().heartbeat_interval());
        heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = heartbeat.tick() => {
                    state.protocol.send_modify(|protocol| protocol.check(began.elapsed()));
                    self.publish()?;
                }
                () = state.changed.notified() => self.publish()?,
                delivery = self.subscription.next() => self.take(delivery?, began.elapsed())?,
            }
        }
    }

    /// Publishes the pod's last message, and waits for its ack.
    async fn close(self) {
        // The others notice a missing last message by their timeouts.
        if self.publish().is_ok() {
            self.publisher.close().await.ok();
        }
    }

    fn publish(&self) -> anyhow::Result<()> {
        let mut value = MESSAGE_PREFIX.to_vec();
        serde_json::to_writer(&mut value, self.state.protocol.borrow().message())?;
        // The ack is not awaited: a message that is not stored is replaced by the next heartbeat.
        if let Err(TrySendError::Failed(error)) = self.publisher.try_send(&Record::new(&value).key(KEY)) {
            return Err(error).context("publishing to the other pods");
        }
        Ok(())
    }

    fn take(&self, delivery: Option<Delivery>, now: Duration) -> anyhow::Result<()> {
        let record = match delivery {
            Some(Delivery::Record(record)) => record,
            Some(Delivery::Gap(_)) => return Ok(()),
            None => bail!("the subscription to the other pods was closed"),
        };
        // A message that cannot be parsed is ignored. Another program or version has sent it, so it belongs to another attempt.
        let json = record.value.strip_prefix(MESSAGE_PREFIX);
        if let Some(message) = json.and_then(|json| serde_json::from_slice(json).ok()) {
            self.state
                .protocol
                .send_modify(|protocol| protocol.hear(message, now));
        }
        Ok(())
    }
}

/// Returns when the client has lost its connection. It would reconnect and send its records again, which hides a restart of the broker.
async fn until_disconnected(client: &Client, stream: &str) {
    while client.broker().is_some() && client.reconnects() == 0 {
        // The client notices a dead broker only by packets that are not acknowledged. The response does not matter.
        let _ = tokio::join!(
            timeout(PROBE_INTERVAL, client.metadata(stream)),
            sleep(PROBE_INTERVAL)
        );
    }
}
