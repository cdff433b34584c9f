//! The order and the shares of streams, with a sink whose windows the test opens.

use quinn_proto::{Dir, Side};

use super::FrameClass::{Bulk, Interleaved, Urgent};
use super::*;

fn stream(index: usize) -> StreamId {
    StreamId::new(Side::Client, Dir::Bi, index as u64)
}

#[derive(Default)]
struct Window {
    free: usize,
    /// What expedited bytes may take beyond that. It is 0 if flow control is the limit, and not the link.
    spare: usize,
    /// The index and the bytes of each run of writes to one stream.
    writes: Vec<(usize, usize)>,
    attempts: usize,
}

impl Sink for Window {
    fn link_window(&self) -> usize {
        1 << 20
    }

    fn write(&mut self, stream: StreamId, bytes: &mut Bytes, precedence: Precedence) {
        self.attempts += 1;
        let room = match precedence {
            Precedence::Expedited if self.spare > 0 => &mut self.spare,
            Precedence::Expedited | Precedence::Normal => &mut self.free,
        };
        let taken = bytes.len().min(*room);
        *room -= taken;
        bytes.advance(taken);
        let index = stream.index() as usize;
        match self.writes.last_mut() {
            Some((last, run)) if *last == index => *run += taken,
            _ if taken > 0 => self.writes.push((index, taken)),
            _ => {}
        }
    }
}

struct Link {
    queue: FrameQueue,
    window: Window,
}

impl Link {
    fn full() -> Self {
        Self {
            queue: FrameQueue::new(),
            window: Window::default(),
        }
    }

    fn push(&mut self, index: usize, length: usize, class: FrameClass) -> usize {
        let frames = &mut [vec![0; length].into()];
        self.queue.push(&mut self.window, stream(index), frames, class)
    }

    /// Opens the window by `free` bytes, and returns the writes since the last call.
    fn open(&mut self, free: usize) -> Vec<(usize, usize)> {
        self.window.free = free;
        while self.queue.has_ready_streams() {
            if let Some(refused) = self.queue.flush(&mut self.window, drop) {
                self.queue.unblock(refused);
                break;
            }
        }
        self.window.free = 0;
        mem::take(&mut self.window.writes)
    }

    /// The bytes that busy streams with these frames get while the window opens by `step` bytes at a time.
    fn shares(mut self, frames: &[(usize, FrameClass)], step: usize) -> Vec<usize> {
        let mut shares = vec![0; frames.len()];
        for _ in 0..(32 << 20) / step {
            for (index, (length, class)) in frames.iter().enumerate() {
                while !self.queue.is_full(stream(index)) {
                    self.push(index, *length, *class);
                }
            }
            for (index, bytes) in self.open(step) {
                shares[index] += bytes;
            }
        }
        shares
    }
}

#[test]
fn under_flow_control_a_small_frame_overtakes_large_ones_but_not_one_that_is_begun() {
    let mut link = Link::full();
    link.push(2, 1000, Bulk);
    link.push(0, 1000, Bulk);
    assert_eq!(link.open(100), [(2, 100)]);
    link.push(1, 10, Bulk);
    assert_eq!(link.open(5000), [(2, 900), (1, 10), (0, 1000)]);
    assert!(link.queue.streams.is_empty());
}

#[test]
fn urgent_frames_overtake_a_begun_bulk_frame() {
    let mut link = Link::full();
    link.push(0, 100, Bulk);
    link.open(50);
    link.push(1, 1000, Urgent);
    link.push(1, 10, Urgent);
    assert_eq!(link.open(5000), [(1, 1010), (0, 50)]);
}

#[test]
fn a_heartbeat_overtakes_large_urgent_frames() {
    let mut link = Link::full();
    for index in 0..32 {
        link.push(index, 300_000, Urgent);
    }
    link.open(2 << 20);
    link.push(32, 10, Urgent);
    assert!(link.open(3 * QUANTUM_BYTES).contains(&(32, 10)));
}

#[test]
fn small_frames_pass_a_full_link_and_leave_tokens_for_urgent_ones() {
    let mut link = Link::full();
    link.window.spare = usize::MAX;
    link.push(0, 1 << 20, Bulk);
    link.open(100_000);
    let passed: usize = (1..1000).map(|index| link.push(index, 1024, Bulk)).sum();
    assert_eq!(passed, 2 * QUANTUM_BYTES);
    assert_eq!(link.push(1000, 100, Urgent), 100);
}

#[test]
fn floods_of_urgent_frames_leave_a_quarter_to_bulk_frames() {
    for (length, spare) in [(2000, 0), (2000, usize::MAX), (500_000, 0), (500_000, usize::MAX)] {
        let mut link = Link::full();
        link.window.spare = spare;
        let shares = link.shares(&[(100_000, Bulk), (length, Urgent), (length, Urgent)], 10_000);
        let percent = 100 * shares[0] / shares.iter().sum::<usize>();
        assert!((24..=26).contains(&percent), "{shares:?}");
    }
}

#[test]
fn busy_streams_get_about_equal_bytes_whatever_the_sizes_of_frames_and_steps() {
    for class in [Urgent, Bulk, Interleaved] {
        for step in [10_000, 1 << 20] {
            let frames = [300, 3000, 60_000, 500_000].map(|length| (length, class));
            let shares = Link::full().shares(&frames.repeat(4), step);
            let even = shares.iter().sum::<usize>() / shares.len();
            assert!(
                shares.iter().all(|bytes| *bytes > even / 2),
                "{class:?}, steps of {step}: {shares:?}"
            );
        }
    }
}

#[test]
fn an_opening_costs_the_same_however_many_streams_wait_and_they_leave_no_memory_behind() {
    let mut link = Link::full();
    for index in 0..4000 {
        link.push(index, 100, Interleaved);
    }
    link.window.attempts = 0;
    link.open(1000);
    assert_eq!(link.window.attempts, 11);
    link.open(1 << 20);
    assert!(link.queue.streams.capacity() < 8);
}
