//! Whose turn it is to write on a connection.
//!
//! A connection has a window: the bytes that it may have on the way to the client. While the window is full, QUIC lets every stream
//! wait. As soon as a part of the window is free again, QUIC wakes all of these streams, the first ones take the free part, and the
//! others wait again. With a thousand streams this waking took four times the processor time of everything else. So the streams wait
//! for each other first, in the order in which they came, and only a few of them wait for QUIC.
//!
//! A write may also wait because its own stream has no room, which looks the same from here. A write that got no room for a whole
//! turn therefore gives up its turn and goes on in a line of its own, where it holds up only writes like itself. If the client has
//! promised room for the write, it can only lack room in the connection's window. Such a turn lasts longer, and there is one at a
//! time, so that all streams get equal parts.
//!
//! QUIC wakes the stream that has waited for the shortest time first, and the first one may take all the room. Two streams would take
//! turns and get everything. So each stream that is woken decides by chance whether it lets the others go first.

use std::{
    future::{Future, poll_fn},
    pin::pin,
    task::Poll,
    time::Duration,
};

use bytes::Bytes;
use felix_quic::{SendStream, WriteError};
use tokio::{sync::Semaphore, time};

/// How many writes have their turn at once. With several, a stream without room of its own does not hold up all others.
const AT_ONCE: usize = 4;
/// How long a write keeps its turn while QUIC has no room for it.
const TURN: Duration = Duration::from_millis(5);
/// How long it does so if the client has promised room: longer than acknowledgements take on most paths.
const SURE_TURN: Duration = Duration::from_millis(250);

/// The turns of one connection.
#[derive(Debug)]
pub(crate) struct Turns {
    /// The turns of writes in [`Line::Sure`].
    sure: Semaphore,
    /// The turns of writes in [`Line::Usual`].
    usual: Semaphore,
    /// The turns of writes in [`Line::Late`].
    late: Semaphore,
}

/// Where a write waits for its turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Line {
    /// The client has promised room on the stream for the whole write.
    Sure,
    /// The stream may have no room.
    Usual,
    /// The write got no room during its first turn.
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

    /// Hands chunks to QUIC, and calls `taken` with the number of bytes each time that QUIC has taken some. If the future is
    /// dropped before it is done, a part of a frame may have been written, so the stream has to be reset.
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

/// A write that waits for its turns.
struct QueuedWrite<'a> {
    turns: &'a Turns,
    line: Line,
}

impl QueuedWrite<'_> {
    /// Waits for a turn, then for QUIC to take a part of the write. If the turn ends first, the write goes on waiting for QUIC without
    /// one.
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
            // This is polled only if QUIC has no room, so other writes need no timer.
            () = async { time::sleep(length).await } => {}
        }
        self.line = Line::Late;
        drop(turn);
        part.await
    }
}

/// Lets all other tasks that can run go first, half of the times that it is woken. This shuffles the order in which QUIC wakes the
/// streams.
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
            // There is room only when the turn was given back.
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
