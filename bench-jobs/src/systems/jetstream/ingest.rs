//! The three ways to publish a batch to JetStream: ordinary messages, an atomic batch, and fast ingest.
//!
//! The last two are a few headers and a reply subject (ADR-50 of NATS). They are written here because the publishers of the crate
//! `jetstream-extra` wait for each commit, or for every third ack. These keep as much in flight as a Felix publisher does.

use std::time::Duration;

use anyhow::{Context, bail, ensure};
use async_nats::header::{NATS_BATCH_COMMIT, NATS_BATCH_COMMIT_FINAL, NATS_BATCH_ID, NATS_BATCH_SEQUENCE};
use async_nats::jetstream::Context as JetStream;
use async_nats::jetstream::context::{ContextBuilder, PublishAckFuture};
use async_nats::{Client, HeaderMap, Subject, Subscriber};
use bytes::Bytes;
use felix_latency::engine::load::Load;
use felix_latency::engine::publishers::{Outgoing, Sender};
use futures::StreamExt;
use serde::Deserialize;

use crate::plan::jetstream::Ingest;
use crate::systems::nats::messages;

/// Timeout for an ack. The client's default is too short for a disk that syncs each message by itself.
const ACK_TIMEOUT: Duration = Duration::from_secs(60);

/// A connection that publishers share.
pub(crate) struct Connection {
    client: Client,
    context: JetStream,
    load: Load,
}

/// One publisher to one stream.
pub(crate) struct Publisher {
    client: Client,
    context: JetStream,
    subject: Subject,
    value_bytes: usize,
    way: Way,
}

enum Way {
    Messages,
    /// With the number that makes the ids of this publisher's batches unique.
    Atomic(u64),
    Fast(FastBatch),
}

/// The acks that a batch waits for.
pub(crate) enum Pending {
    /// One for each message, or that of the commit.
    Acks(Vec<PublishAckFuture>),
    /// The cumulative ack of fast ingest that reaches this sequence number.
    Sequence(u64),
}

/// All that a publisher sends with fast ingest is one batch for the server, which acknowledges it piece by piece.
struct FastBatch {
    /// The reply subjects up to their sequence number.
    reply_prefix: String,
    acks: Subscriber,
    acknowledged: u64,
}

impl Connection {
    pub(crate) fn new(client: Client, load: Load) -> Self {
        // The client's own limit must not be reached, or it would block on acks that nobody awaits.
        let unanswered = (load.unanswered + 1) * load.batch as usize * load.publishers;
        let context = ContextBuilder::new()
            .timeout(ACK_TIMEOUT)
            .max_ack_inflight(2 * unanswered)
            .build(client.clone());
        Self {
            client,
            context,
            load,
        }
    }

    pub(crate) async fn publisher(&self, subject: Subject, ingest: Ingest) -> anyhow::Result<Publisher> {
        let way = match ingest {
            Ingest::Messages => Way::Messages,
            Ingest::Atomic => Way::Atomic(rand::random()),
            Ingest::Fast => {
                let inbox = self.client.new_inbox();
                Way::Fast(FastBatch {
                    // An ack for each of our batches, and a gap is an error.
                    reply_prefix: format!("{inbox}.{}.fail", self.load.batch),
                    acks: self.client.subscribe(format!("{inbox}.>")).await?,
                    acknowledged: 0,
                })
            }
        };
        Ok(Publisher {
            client: self.client.clone(),
            context: self.context.clone(),
            subject,
            value_bytes: self.load.value_bytes,
            way,
        })
    }
}

impl Publisher {
    /// Only the commit asks for an ack. It fails if the server has missed or refused a message before it.
    async fn send_atomic(&self, id: &str, mut values: Vec<Bytes>) -> anyhow::Result<PublishAckFuture> {
        let headers = |sequence: usize| {
            let mut headers = HeaderMap::new();
            headers.insert(NATS_BATCH_ID, id);
            headers.insert(NATS_BATCH_SEQUENCE, sequence.to_string());
            headers
        };
        let mut commit = headers(values.len());
        commit.insert(NATS_BATCH_COMMIT, NATS_BATCH_COMMIT_FINAL);
        let last = values.pop().context("an empty batch")?;
        for (value, sequence) in values.into_iter().zip(1..) {
            self.client
                .publish_with_headers(self.subject.clone(), headers(sequence), value)
                .await?;
        }
        let subject = self.subject.clone();
        Ok(self.context.publish_with_headers(subject, commit, last).await?)
    }
}

impl Sender for Publisher {
    type Pending = Pending;

    async fn send(&mut self, batch: Outgoing<'_>) -> anyhow::Result<Pending> {
        let sequences = batch.sequences.clone();
        let values = messages(batch, self.value_bytes);
        match &self.way {
            Way::Messages => {
                let mut acks = Vec::with_capacity(values.size_hint().0);
                for value in values {
                    acks.push(self.context.publish(self.subject.clone(), value).await?);
                }
                Ok(Pending::Acks(acks))
            }
            Way::Atomic(publisher) => {
                let id = format!("{publisher:x}-{}", sequences.start);
                Ok(Pending::Acks(vec![
                    self.send_atomic(&id, values.collect()).await?,
                ]))
            }
            Way::Fast(fast) => {
                for (value, sequence) in values.zip(sequences.start + 1..) {
                    // The operation: 0 starts the batch, 1 appends to it.
                    let reply = format!("{}.{sequence}.{}.$FI", fast.reply_prefix, u8::from(sequence > 1));
                    self.client
                        .publish_with_reply(self.subject.clone(), reply, value)
                        .await?;
                }
                Ok(Pending::Sequence(sequences.end))
            }
        }
    }

    async fn wait(&mut self, pending: Pending) -> anyhow::Result<u64> {
        match (pending, &mut self.way) {
            (Pending::Acks(acks), _) => {
                let mut sequence = 0;
                for ack in acks {
                    sequence = ack.await?.sequence;
                }
                Ok(sequence)
            }
            (Pending::Sequence(sequence), Way::Fast(fast)) => {
                while fast.acknowledged < sequence {
                    let ack = tokio::time::timeout(ACK_TIMEOUT, fast.acks.next()).await;
                    let ack = ack.ok().flatten().context("fast ingest sent no ack")?;
                    fast.acknowledged = acknowledged_by(&ack.payload)?;
                }
                Ok(sequence)
            }
            (Pending::Sequence(_), Way::Messages | Way::Atomic(_)) => {
                bail!("only fast ingest has cumulative acks")
            }
        }
    }
}

/// The sequence number up to which a response of fast ingest says that all is stored. Gaps and errors have a `seq` too.
fn acknowledged_by(response: &[u8]) -> anyhow::Result<u64> {
    #[derive(Deserialize)]
    struct Response<'a> {
        r#type: &'a str,
        seq: u64,
    }

    let failed = || format!("fast ingest failed: {}", String::from_utf8_lossy(response));
    let parsed: Response<'_> = serde_json::from_slice(response).with_context(failed)?;
    ensure!(parsed.r#type == "ack", failed());
    Ok(parsed.seq)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_ack_of_fast_ingest_acknowledges() {
        assert_eq!(
            acknowledged_by(br#"{"type":"ack","seq":128,"msgs":64}"#).unwrap(),
            128
        );
        for response in [
            r#"{"type":"gap","last_seq":3,"seq":9}"#,
            r#"{"error":{"code":400},"stream":"s","seq":0}"#,
            "",
        ] {
            let error = acknowledged_by(response.as_bytes()).unwrap_err().to_string();
            assert!(error.ends_with(response), "{error}");
        }
    }
}
