//! The steps in which a subscription with a key filter differs from others.

use std::sync::atomic::Ordering::Relaxed;

use felix_broker_service::{RequestError, read::ReadCredit};
use felix_core::Source;
use felix_quic::SendStream;
use tokio::task;

use super::{Subscription, write::Write};

impl Subscription<'_> {
    /// Reads once and sends what matches. Returns false if there was nothing to read or send.
    pub(super) async fn deliver_filtered(
        &mut self,
        send: &mut SendStream,
        credit: ReadCredit,
    ) -> Result<bool, RequestError> {
        // Selections use credit too, and take less than half as many bytes as their batches.
        let credit = ReadCredit {
            ring: credit.ring.div_ceil(2),
            log: credit.log.div_ceil(2),
        };
        let Some(polled) = self.inner.poll_filtered(credit).await? else {
            return Ok(false);
        };
        if polled.items.is_empty() && polled.read_bytes == 0 {
            self.has_caught_up |= polled.source == Source::Ring;
            return Ok(false);
        }
        let is_parked = self.inner.is_parked();
        let mut write = Write::of_selected(polled.items, polled.source, self.features, |next| {
            self.inner.append_bound_below(next)
        });
        // For publishers that wait, a record that is filtered out is as much progress as one that is sent.
        self.taken
            .fetch_add(polled.read_bytes.saturating_sub(write.bytes), Relaxed);
        if !write.chunks.is_empty() {
            if polled.source == Source::Log {
                // A batch of the log keeps the buffer of its whole read in memory.
                write.own_bytes = write.own_bytes.max(polled.read_bytes);
            }
            self.sent += write.deliver_bytes;
            self.write(send, write, polled.source).await?;
        }
        if is_parked {
            self.has_caught_up = true;
            task::consume_budget().await;
        } else {
            // Neither credit nor flow control stops a subscription that filters a backlog in which nothing matches.
            task::yield_now().await;
        }
        Ok(true)
    }
}
