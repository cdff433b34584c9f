//! Write slots: fair scheduling of the writes that the QUIC streams of one connection make.
//!
//! While a connection's send window is full, QUIC blocks every stream. As soon as a part of the window is free, QUIC wakes all of
//! these streams, the first ones take the free part, and the others wait again. With a thousand streams, this thundering herd took
//! four times the processor time of everything else. So a write first waits for a slot, in FIFO order, and only the few writes with
//! a slot wait for QUIC.
//!
//! A write may also be blocked by the flow control of its own stream, which looks the same from here. So a write that stays blocked
//! for its whole time slice gives up its slot and moves to a separate queue, where it delays only other stalled writes. If the
//! client has granted credit for the write, only the connection's window can block it. Such a write gets a longer time slice, and
//! there is only one slot for them, so that all streams get equal shares.
//!
//! QUIC first wakes the stream that has waited for the shortest time, and that one may take the whole free window. Two streams
//! would alternate and starve the others. So each woken stream decides at random whether it yields first.

use std::{
    future::{Future, poll_fn},
    pin::pin,
    task::Poll,
    time::Duration,
};

use bytes::Bytes;
use felix_quic::{SendStream, WriteError};
use tokio::{sync::Semaphore, time};

/// Number of slots for writes without credit. With several, one stream that is blocked by its own window does not delay all others.
const AT_ONCE: usize = 4;
/// How long a write keeps its slot while QUIC blocks it.
const TURN: Duration = Duration::from_millis(5);
/// The same for a write with credit: longer than acknowledgements take on most paths.
const SURE_TURN: Duration = Duration::from_millis(250);

/// The write slots of one connection.
#[derive(Debug)]
pub(crate) struct Turns {
    /// The slot for [`Line::Sure`].
    sure: Semaphore,
    /// The slots for [`Line::Usual`].
    usual: Semaphore,
    /// The slots for [`Line::Late`].
    late: Semaphore,
}

/// The queue in which a write waits for a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Line {
    /// The client has granted credit for the whole write.
    Sure,
    /// The stream's own flow control may block the write.
    Usual,
    /// The write stayed blocked for its first time slice.
    Late,
}

impl Turns {
    pub(crate) const fn new() -> Self {
        Self {
            sure: Semaphore::const_new(1),
            usual: Semaphore::const_new(AT_ONCE),
            late: Semaphore::const_new(AT_ONCE),
        }
    }

    /// Writes chunks to QUIC, and calls `taken` with the number of bytes each time that QUIC has accepted some. If the future is
    /// dropped before it is done, a part of a frame may have been written, so the QUIC stream has to be reset.
    pub(crate) async fn write(
        &self,
        send: &mut SendStream,
        chunks: &mut [Bytes],
        line: Line,
        mut taken: impl FnMut(usize),
    ) -> Result<(), WriteError> {
        let mut write = self.queue(line);
        let mut rest = chunks;
        while !rest.is_empty() {
            let written = write.take(send.write_chunks(rest)).await?;
            taken(written.bytes);
            rest = &mut rest[written.chunks..];
        }
        Ok(())
    }

    const fn queue(&self, line: Line) -> QueuedWrite<'_> {
        QueuedWrite { turns: self, line }
    }
}

/// A write that needs a slot for each of its parts.
struct QueuedWrite<'a> {
    turns: &'a Turns,
    line: Line,
}

impl QueuedWrite<'_> {
    /// Waits for a slot, then for QUIC to accept a part of the write. If the time slice ends first, the write gives up the slot and
    /// continues to wait for QUIC.
    async fn take<T>(&mut self, part: impl Future<Output = T>) -> T {
        let (turns, length) = match self.line {
            Line::Sure => (&self.turns.sure, SURE_TURN),
            Line::Usual => (&self.turns.usual, TURN),
            Line::Late => (&self.turns.late, TURN),
        };
        // Acquiring fails only if the semaphore is closed, which nobody does.
        let turn = turns.acquire().await.ok();
        let mut part = pin!(in_any_order(part));
        tokio::select! {
            biased;
            taken = &mut part => return taken,
            // This is polled only if QUIC blocks, so other writes need no timer.
            () = async { time::sleep(length).await } => {}
        }
        self.line = Line::Late;
        drop(turn);
        part.await
    }
}

/// Yields to all other runnable tasks, at random on half of its wake-ups. This shuffles the order in which QUIC wakes the streams.
async fn in_any_order<T>(part: impl Future<Output = T>) -> T {
    let mut part = pin!(part);
    let mut may_step_back = false;
    poll_fn(|cx| {
        if may_step_back && rand::random() {
            may_step_back = false;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        may_step_back = true;
        part.as_mut().poll(cx)
    })
    .await
}

#[cfg(test)]
mod tests {
    use std::{
        future::{pending, ready},
        task::{Context, Waker},
    };

    use super::*;

    fn poll<T>(future: std::pin::Pin<&mut impl Future<Output = T>>) -> Poll<T> {
        future.poll(&mut Context::from_waker(Waker::noop()))
    }

    #[tokio::test]
    async fn writes_that_had_no_room_for_a_turn_hold_up_each_other_and_nobody_else() {
        let turns = Turns::new();
        let mut writes: Vec<_> = (0..AT_ONCE).map(|_| turns.queue(Line::Usual)).collect();
        for write in &mut writes {
            // This write completes only after it has given up its slot.
            let all = turns.usual.acquire_many(AT_ONCE as u32);
            write.take(async { drop(all.await) }).await;
        }
        let mut waiting: Vec<_> = writes
            .iter_mut()
            .map(|write| Box::pin(write.take(pending::<()>())))
            .collect();
        for part in &mut waiting {
            assert!(poll(part.as_mut()).is_pending());
        }
        let mut usual = turns.queue(Line::Usual);
        assert!(poll(pin!(usual.take(ready(())))).is_ready());
        let mut late = turns.queue(Line::Late);
        assert!(
            poll(pin!(late.take(ready(())))).is_pending(),
            "it has no turn yet"
        );
    }

    #[tokio::test]
    async fn a_write_that_lacks_promised_room_lets_the_next_one_go_on() {
        let turns = Turns::new();
        let (mut first, mut next) = (turns.queue(Line::Sure), turns.queue(Line::Sure));
        let mut lacking = pin!(first.take(pending::<()>()));
        assert!(poll(lacking.as_mut()).is_pending());
        let mut next = pin!(next.take(ready(())));
        assert!(poll(next.as_mut()).is_pending(), "one at a time");
        assert!(poll(pin!(turns.queue(Line::Usual).take(ready(())))).is_ready());
        tokio::select! {
            () = lacking => {}
            () = next => {}
        }
    }
}
