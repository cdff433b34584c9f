//! The connection attempts of one lane that wait for their handshake. It is pure: the caller passes in the time.

use std::{collections::VecDeque, time::Duration};

use tokio::time::Instant;

/// Maximum time that an attempt waits. Its client gives up after 3 s, so with a longer queue a lane would spend its time on
/// handshakes that come too late.
const MAX_WAIT: Duration = Duration::from_secs(1);

/// First in, first out.
pub(super) struct HandshakeQueue<T>(VecDeque<(Instant, T)>);

impl<T> HandshakeQueue<T> {
    pub(super) const fn new() -> Self {
        Self(VecDeque::new())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn push(&mut self, attempt: T, now: Instant) {
        self.0.push_back((now, attempt));
    }

    /// The oldest attempt that has not waited too long. Those before it go to `discard`.
    pub(super) fn pop(&mut self, now: Instant, mut discard: impl FnMut(T)) -> Option<T> {
        loop {
            let (arrived, attempt) = self.0.pop_front()?;
            if now - arrived <= MAX_WAIT {
                return Some(attempt);
            }
            discard(attempt);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempts_keep_their_order_and_late_ones_are_discarded() {
        let start = Instant::now();
        let mut queue = HandshakeQueue::new();
        for number in 0..4 {
            queue.push(number, start + MAX_WAIT * number);
        }
        let mut discarded = Vec::new();
        let popped = [(); 3].map(|()| queue.pop(start + MAX_WAIT * 3, |late| discarded.push(late)));
        assert_eq!(popped, [Some(2), Some(3), None]);
        assert_eq!(discarded, [0, 1]);
    }
}
