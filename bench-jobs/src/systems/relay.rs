//! Publisher and subscribers of the raw relay, which send unframed bytes as fast as QUIC allows.

use anyhow::Context;
use bytes::Bytes;
use felix_latency::clock::now_ns;
use felix_latency::engine::load::{Load, Span};
use felix_latency::engine::meter::Meter;
use felix_latency::engine::pace::Pace;
use felix_latency::engine::subscribers::Consume;
use felix_quic::{Connection, RecvStream, SendStream};

use crate::access::Access;
use crate::limits::quic::{Dialer, skip};
use crate::limits::relay;
use crate::plan::Case;

/// A message of the latency case begins with its send time.
const STAMP_BYTES: usize = 8;

/// A subscriber's connection and stream.
pub(crate) struct Subscriber {
    connection: Connection,
    stream: RecvStream,
    /// Whether messages come one at a time, each with its send time.
    messages: bool,
}

/// A publisher's connection and streams.
pub(crate) struct Publisher {
    connection: Connection,
    send: SendStream,
    acks: RecvStream,
}

pub(crate) async fn subscribe(case: &Case, access: &Access) -> anyhow::Result<Subscriber> {
    let dialer = Dialer::new(&access.ca_pem()?)?;
    let (connection, stream) = relay::subscriber(&dialer, access.address).await?;
    Ok(Subscriber {
        connection,
        stream,
        messages: case.acked,
    })
}

pub(crate) async fn open(access: &Access) -> anyhow::Result<Publisher> {
    let connection = Dialer::new(&access.ca_pem()?)?.connect(access.address).await?;
    let (send, acks) = connection.open_bi().await?;
    Ok(Publisher {
        connection,
        send,
        acks,
    })
}

impl Consume for Subscriber {
    async fn consume_all(&mut self, meter: &mut Meter) -> anyhow::Result<()> {
        if self.messages {
            return self.consume_messages(meter).await;
        }
        while let Some(chunk) = self.stream.read_chunk(usize::MAX).await? {
            meter.bytes(chunk.len() as u64, now_ns());
            meter.report_progress();
        }
        Ok(())
    }
}

impl Subscriber {
    async fn consume_messages(&mut self, meter: &mut Meter) -> anyhow::Result<()> {
        let length = meter.value_bytes();
        let (mut waiting, mut sent) = (length, 0);
        while let Some(chunk) = self.stream.read_chunk(waiting).await? {
            if waiting == length {
                let stamp = chunk
                    .first_chunk()
                    .context("a message was split in its first bytes")?;
                sent = u64::from_le_bytes(*stamp);
            }
            waiting -= chunk.len();
            let now = now_ns();
            meter.bytes(chunk.len() as u64, now);
            if waiting == 0 {
                meter.message(sent, now);
                meter.report_progress();
                waiting = length;
            }
        }
        Ok(())
    }
}

/// Writes a span. Returns the number of records that its bytes correspond to.
pub(crate) async fn publish(
    publisher: &mut Publisher,
    load: &Load,
    span: Span,
    pace: &Pace,
) -> anyhow::Result<u64> {
    let sent = if load.acked {
        publish_messages(publisher, load, span, pace).await?
    } else {
        publish_chunks(publisher, load, span, pace).await?
    };
    publisher.send.finish();
    Ok(sent)
}

async fn publish_chunks(
    publisher: &mut Publisher,
    load: &Load,
    span: Span,
    pace: &Pace,
) -> anyhow::Result<u64> {
    let chunk = Bytes::from(vec![7; load.value_bytes * load.batch as usize]);
    let mut sent = span.from;
    while let Some(end) = span.end_of_batch(sent, load.batch) {
        pace.wait_until_allowed(end).await?;
        publisher.send.write_chunk(chunk.clone()).await?;
        sent = end;
    }
    Ok(sent)
}

async fn publish_messages(
    publisher: &mut Publisher,
    load: &Load,
    span: Span,
    pace: &Pace,
) -> anyhow::Result<u64> {
    let mut message = vec![7; load.value_bytes];
    let mut sent = span.from;
    while let Some(end) = span.end_of_batch(sent, 1) {
        message[..STAMP_BYTES].copy_from_slice(&now_ns().to_le_bytes());
        publisher
            .send
            .write_chunk(Bytes::copy_from_slice(&message))
            .await?;
        skip(&mut publisher.acks, 1).await?;
        sent = end;
        pace.wait_until_allowed(sent + 1).await?;
    }
    Ok(sent)
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        self.connection.close(0_u32.into(), b"done");
    }
}

impl Drop for Publisher {
    fn drop(&mut self) {
        self.connection.close(0_u32.into(), b"done");
    }
}
