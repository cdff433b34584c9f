//! Replies on their way from responders to one requester. They count in the memory budget until QUIC has taken them.

use std::{collections::VecDeque, time::Duration};

use felix_core::Answer;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{
    base::memory::shares::{self, Fraction},
    shards::memory_account::MemoryAccount,
};

/// Bytes that a reply costs besides its value: its entry in the queue, and its allocation.
const REPLY_OVERHEAD: u64 = 128;
/// However short memory is, a requester may have this many bytes of replies, and one reply more.
const ASSURED_BYTES: u64 = 64 << 10;
/// A requester with more is behind. This much keeps its link busy until the responders go on.
const BEHIND_BYTES: u64 = 1 << 20;
/// A write takes no further reply beyond this size, because it copies them, and frees their memory only at its end.
const WRITE_BYTES: u64 = 256 << 10;

/// The replies that wait to be written to one requester.
#[derive(Debug)]
pub struct Replies {
    memory: MemoryAccount,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// With the times of their arrival.
    queue: VecDeque<(Instant, Answer)>,
    /// Bytes in the queue and in the write.
    unsent: u64,
    /// Bytes that the requester's task has taken and is writing.
    in_write: u64,
}

impl Replies {
    pub(super) fn new(memory: MemoryAccount) -> Self {
        Self {
            memory,
            state: Mutex::default(),
        }
    }

    /// Queues an answer, and returns whether the requester has to be woken.
    pub(super) fn put(&self, answer: Answer) -> bool {
        let bytes = cost(&answer);
        let mut state = self.state.lock();
        state.unsent += bytes;
        state.queue.push_back((Instant::now(), answer));
        self.memory.change_replies(0, bytes);
        state.queue.len() == 1
    }

    /// Takes the replies for one write, or `None` if the queue is empty. They stay counted until [`Self::finish_write`]. Those that
    /// are older than the requester's `timeout` are left out, because nobody waits for them, and they would make the next ones late too.
    pub fn begin_write(&self, timeout: Duration) -> Option<Vec<Answer>> {
        let mut state = self.state.lock();
        if state.queue.is_empty() {
            // The capacity that a burst has left is not counted.
            state.queue = VecDeque::new();
            return None;
        }
        let now = Instant::now();
        let mut answers = Vec::new();
        while state.in_write < WRITE_BYTES
            && let Some((arrived, answer)) = state.queue.pop_front()
        {
            state.in_write += cost(&answer);
            if now - arrived <= timeout || matches!(answer, Answer::Shed(_)) {
                answers.push(answer);
            }
        }
        Some(answers)
    }

    /// Frees the memory of the replies that [`Self::begin_write`] has returned.
    pub fn finish_write(&self) {
        let mut state = self.state.lock();
        let written = std::mem::take(&mut state.in_write);
        state.unsent -= written;
        self.memory.change_replies(written, 0);
    }

    /// Whether responders should get no further requests of this requester.
    pub fn is_behind(&self) -> bool {
        self.exceeds(shares::PAUSING_REPLIES) || self.state.lock().unsent > BEHIND_BYTES
    }

    /// Whether a responder has to wait with a further reply.
    pub fn is_full(&self) -> bool {
        self.exceeds(shares::UNSENT_REPLIES)
    }

    fn exceeds(&self, ceiling: Fraction) -> bool {
        self.memory.is_full_for_replies(ceiling) && self.state.lock().unsent > ASSURED_BYTES
    }
}

impl Drop for Replies {
    fn drop(&mut self) {
        self.memory.change_replies(self.state.get_mut().unsent, 0);
    }
}

fn cost(answer: &Answer) -> u64 {
    match answer {
        Answer::Reply(reply) => REPLY_OVERHEAD + reply.value.len() as u64,
        Answer::Shed(_) => REPLY_OVERHEAD,
    }
}

#[cfg(test)]
mod tests {
    use felix_wire::{Offset, Reply};

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(10);

    fn put(replies: &Replies, bytes: usize) {
        replies.put(Answer::Reply(Reply {
            offset: Offset(0),
            value: vec![0; bytes - REPLY_OVERHEAD as usize].into(),
        }));
    }

    #[tokio::test(start_paused = true)]
    async fn a_burst_first_pauses_its_requester_and_then_its_responders() {
        let memory = MemoryAccount::new(5 << 20);
        let [slow, other] = [(); 2].map(|()| Replies::new(memory.clone()));
        for (kibibytes, expected) in [(512, (false, false)), (512, (true, false)), (2048, (true, true))] {
            put(&slow, kibibytes << 10);
            assert_eq!((slow.is_behind(), slow.is_full()), expected);
        }
        assert!(!other.is_behind());
        assert_eq!(slow.begin_write(TIMEOUT).unwrap().len(), 1);
        assert!(slow.is_full());
        slow.finish_write();
        assert_eq!((memory.used(), slow.is_full()), (2560 << 10, false));
        drop(slow);
        assert_eq!(memory.used(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn replies_that_nobody_waits_for_are_not_sent() {
        let memory = MemoryAccount::new(5 << 20);
        let replies = Replies::new(memory.clone());
        put(&replies, 1000);
        tokio::time::advance(2 * TIMEOUT).await;
        put(&replies, 1000);
        assert_eq!(replies.begin_write(TIMEOUT).unwrap().len(), 1);
        replies.finish_write();
        assert_eq!(memory.used(), 0);
    }
}
