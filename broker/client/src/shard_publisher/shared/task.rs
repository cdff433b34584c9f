//! The task of a shared stream. It writes the batches of the shards that are due, and hands the broker's frames to their shards.

use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use felix_wire::{ChannelId, Evicted, Frame, MAX_ANSWER_BYTES, PublishOpened, ResetChannel};

use super::{Channels, SharedStream, encode, shard::ChannelOf};
use crate::frames::FrameReader;
use crate::link::Link;
use crate::shard_publisher::{ShardPublisher, task::ended_by};

/// A write takes no further batch once it has this many bytes. The others go on filling while it waits for flow control.
const WRITE_BYTES: usize = 64 << 10;

impl SharedStream {
    /// Runs until the QUIC stream has ended, or has no channel any more. The shards that are left then open QUIC streams of their own,
    /// where they learn of any error.
    pub(super) async fn run(self: Arc<Self>, link: Arc<Link>, first: Frame) {
        let opened = link.open(&first).await;
        drop(link);
        if let Ok((send, recv)) = opened {
            self.lock().send = Some(send);
            tokio::select! {
                biased;
                Err(reason) = self.read(FrameReader::new(recv, MAX_ANSWER_BYTES)) => {
                    tracing::debug!(reason, "a shared QUIC stream has ended");
                }
                _ = self.write() => {}
            }
        }
        *self.lock() = Channels {
            has_ended: true,
            ..Channels::default()
        };
    }

    async fn write(&self) -> Option<Infallible> {
        loop {
            self.until(|channels, _| {
                let has_work = !channels.due.is_empty() || !channels.control.is_empty();
                if has_work { Poll::Ready(()) } else { Poll::Pending }
            })
            .await?;
            // The senders first append what they have at hand, so that the batches get larger.
            tokio::task::yield_now().await;
            let bytes = self.take_frames();
            if !bytes.is_empty() {
                self.until(|channels, cx| channels.poll_write(cx, &bytes)).await?;
            }
        }
    }

    /// Waits until `poll` is ready. Returns `None` instead when the last channel is closed.
    async fn until(&self, poll: impl Fn(&mut Channels, &Context<'_>) -> Poll<()>) -> Option<()> {
        poll_fn(|cx| {
            let mut channels = self.lock();
            if channels.by_id.is_empty() {
                channels.has_ended = true;
                return Poll::Ready(None);
            }
            let polled = poll(&mut channels, cx);
            if polled.is_pending() {
                channels.task = Some(cx.waker().clone());
            }
            polled.map(Some)
        })
        .await
    }

    /// The control frames, and a batch of each of the shards that have been due for longest.
    fn take_frames(&self) -> Bytes {
        let mut channels = self.lock();
        let control = std::mem::take(&mut channels.control);
        let due = channels.due.len();
        drop(channels);
        let mut batches = Vec::with_capacity(due);
        let mut bytes = 0;
        for _ in 0..due {
            let next = self.lock().due.pop_front();
            if let Some(id) = next
                && let Some(shard) = self.shard(id)
                && let Some(frame) = shard.take_batch(ChannelOf(self, id))
            {
                bytes += frame.len();
                batches.push((id, frame));
            }
            if bytes >= WRITE_BYTES {
                break;
            }
        }
        encode(control, &batches)
    }

    fn shard(&self, id: ChannelId) -> Option<Arc<ShardPublisher>> {
        self.lock().by_id.get(&id)?.shard.upgrade()
    }

    /// Fails with the reason for the end of the QUIC stream.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "every other frame is equally unexpected"
    )]
    async fn read(&self, mut reader: FrameReader) -> Result<Infallible, String> {
        let mut selected = ChannelId(0);
        loop {
            match reader.next().await.map_err(|end| format!("{end:?}"))? {
                Frame::Channel(id) => selected = id,
                Frame::Acks(acks) => {
                    if let Some(shard) = self.shard(selected) {
                        shard.handle_channel_acks(ChannelOf(self, selected), acks);
                    }
                }
                Frame::PublishOpened(opened) => self.report_opened(selected, opened),
                Frame::Evicted(evicted) => self.handle_eviction(evicted),
                Frame::ResetChannel(ResetChannel { channel, code }) => {
                    self.lock().end(channel, ended_by(code, 0));
                }
                other => return Err(format!("{other:?}")),
            }
        }
    }

    fn report_opened(&self, id: ChannelId, opened: PublishOpened) {
        let Channels { by_id, send, .. } = &mut *self.lock();
        if let Some(on_opened) = by_id.get_mut(&id).and_then(|entry| entry.opened.take())
            && let Some(send) = send
        {
            // The shard may have stopped waiting.
            on_opened.send((opened, send.downgrade())).ok();
        }
    }

    fn handle_eviction(&self, Evicted { channel, unanswered }: Evicted) {
        let shard = self.shard(channel);
        if !shard.is_some_and(|shard| shard.handle_eviction(ChannelOf(self, channel), unanswered)) {
            self.lock().close(channel);
        }
    }
}
