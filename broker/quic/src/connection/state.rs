//! The state that the driver and the users of a connection share: quinn-proto's connection, and the wakers of waiting tasks.

use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::task::Waker;
use std::time::Instant;

use bytes::Bytes;
use quinn_proto::{ConnectionError, ConnectionHandle, Event, StreamEvent, StreamId, VarInt};
use rustc_hash::FxHashMap;
use tokio::sync::Notify;

use super::backlog::Backlog;
use super::early_ack::EarlyAck;
use super::frame_queue::{FrameClass, FrameQueue};
use super::sink::ProtocolSink;
use super::writes::Writes;
use crate::busy_poll::record_traffic;
use crate::lock;
use crate::run_queue::{Priority, RunQueue};
use crate::transmit::{Sender, Unsent, with_buffer};
use crate::wake_affinity::record_work;

/// The shared state of one connection.
pub(crate) struct Shared {
    /// Its handle at the endpoint. Another connection may get it once this one is [`Status::Gone`].
    pub(crate) handle: ConnectionHandle,
    state: Mutex<State>,
    run_queue: Arc<RunQueue>,
    /// A connection that outlives its driver does not keep the socket open.
    pub(super) sender: Weak<Sender>,
    pub(super) is_over_tcp: bool,
    /// Notified when the handshake is complete, the peer has opened a stream, or the connection has ended.
    pub(super) changed: Notify,
    /// Notified when the peer allows more streams, or the connection has ended.
    pub(super) more_streams: Notify,
}

/// The scheduling status of a connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    /// It has nothing to send.
    Idle,
    /// It is in the run queue or in the driver's own queue.
    Queued,
    /// The driver is sending for it, or had to stop early and has queued it again.
    Sending,
    /// The driver has forgotten it. What was received can still be read.
    Gone,
}

/// What the lock of a connection guards.
pub(crate) struct State {
    pub(crate) protocol: quinn_proto::Connection,
    pub(crate) status: Status,
    pub(crate) priority: Priority,
    pub(crate) backlog: Backlog,
    pub(crate) writes: Writes,
    pub(crate) early_ack: EarlyAck,
    /// A packet that a writer has built while the socket's send buffer was full.
    pub(crate) unsent: Option<Unsent>,
    pub(crate) is_connected: bool,
    /// The number of [`RecvStream`](crate::RecvStream)s that exist.
    pub(crate) open_streams: usize,
    /// Why the connection has ended.
    pub(crate) end: Option<ConnectionError>,
    /// The tasks that wait for data.
    pub(crate) readers: FxHashMap<StreamId, Waker>,
    /// The tasks that wait for the queue of a stream, or for its end.
    pub(crate) writers: FxHashMap<StreamId, Waker>,
    /// `None` while the window of the configuration applies, which quinn-proto does not reveal.
    pub(super) send_window: Option<u64>,
    pub(crate) frame_queue: FrameQueue,
    /// Since when data waits for an acknowledgement, and nothing has arrived.
    pub(crate) unanswered_since: Option<Instant>,
}

impl Shared {
    /// Creates a connection and schedules it.
    pub(crate) fn start(
        handle: ConnectionHandle,
        protocol: quinn_proto::Connection,
        run_queue: &Arc<RunQueue>,
        sender: Weak<Sender>,
        is_over_tcp: bool,
    ) -> Arc<Self> {
        let shared = Arc::new(Self {
            handle,
            state: Mutex::new(State {
                protocol,
                status: Status::Idle,
                priority: Priority::Normal,
                backlog: Backlog::default(),
                writes: Writes::default(),
                early_ack: EarlyAck::default(),
                unsent: None,
                is_connected: false,
                open_streams: 0,
                end: None,
                readers: FxHashMap::default(),
                writers: FxHashMap::default(),
                send_window: None,
                unanswered_since: None,
                frame_queue: FrameQueue::new(),
            }),
            run_queue: Arc::clone(run_queue),
            sender,
            is_over_tcp,
            changed: Notify::new(),
            more_streams: Notify::new(),
        });
        shared.schedule(&mut shared.lock());
        shared
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Whether a task has panicked while it held the state, which may be half changed then.
    pub(crate) fn is_broken(&self) -> bool {
        self.state.is_poisoned()
    }

    /// Schedules the connection with the driver, because it may have something to send or a new deadline.
    pub(crate) fn schedule(self: &Arc<Self>, state: &mut State) {
        if state.status == Status::Idle {
            state.status = Status::Queued;
            self.run_queue.add(Arc::clone(self), state.priority);
        }
    }

    /// Changes the protocol's state and schedules the connection.
    pub(crate) fn change<T>(self: &Arc<Self>, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.lock();
        let result = change(&mut state);
        self.schedule(&mut state);
        result
    }

    /// Sends what was just written, if it fits into a packet and nothing else is likely to join it. That saves the wait for the
    /// driver, which may be on another thread or behind many tasks.
    fn send_if_alone(&self, state: &mut State, bytes: usize) {
        // This packet must not overtake one that is built already.
        let is_alone = state.writes.add() && state.status != Status::Sending && state.unsent.is_none();
        if is_alone
            && bytes < usize::from(state.protocol.current_mtu())
            && let Some(sender) = self.sender.upgrade()
            && !sender.is_full()
        {
            record_traffic();
            state.unsent = with_buffer(|packet| {
                let now = Instant::now();
                let transmit = state.protocol.poll_transmit(now, 1, packet)?;
                state.early_ack.record_sent(now);
                (!sender.send(&transmit, packet)).then(|| (transmit, packet.clone()))
            });
        }
    }

    /// Closes the connection, unless it has ended already.
    pub(crate) fn close(self: &Arc<Self>, code: VarInt, reason: Bytes) {
        self.change(|state| {
            if state.end.is_none() {
                state.protocol.close(Instant::now(), code, reason);
                self.end(state, ConnectionError::LocallyClosed);
            }
        });
    }

    /// Marks the connection as ended and wakes all waiting tasks. The first reason is kept.
    pub(crate) fn end(&self, state: &mut State, reason: ConnectionError) {
        state.end.get_or_insert(reason);
        state.frame_queue = FrameQueue::new();
        for (_, task) in state.readers.drain().chain(state.writers.drain()) {
            task.wake();
        }
        self.changed.notify_waiters();
        self.more_streams.notify_waiters();
    }

    /// Writes what the connection takes at once of the frames, and queues the rest.
    pub(crate) fn write(&self, state: &mut State, id: StreamId, frames: &mut [Bytes], class: FrameClass) {
        let mut sink = ProtocolSink::new(&mut state.protocol, state.send_window);
        let written = state.frame_queue.push(&mut sink, id, frames, class);
        drop(sink);
        if written > 0 {
            record_work(written);
            state.unanswered_since.get_or_insert_with(Instant::now);
            self.send_if_alone(state, written);
        }
    }

    /// Wakes the tasks for which the protocol has events, and writes queued frames.
    pub(crate) fn wake_users(&self, state: &mut State) {
        self.handle_events(state);
        while state.frame_queue.has_ready_streams() {
            let mut sink = ProtocolSink::new(&mut state.protocol, state.send_window);
            let refused = state
                .frame_queue
                .flush(&mut sink, |id| wake(&mut state.writers, id));
            drop(sink);
            if refused.is_none() {
                return;
            }
            // If the refused stream is writable again at once, the window is full, and the others need not try.
            if self.handle_events(state) == refused {
                state.unanswered_since.get_or_insert_with(Instant::now);
                return;
            }
        }
    }

    /// Returns the last stream that has become writable.
    fn handle_events(&self, state: &mut State) -> Option<StreamId> {
        let mut writable = None;
        while let Some(event) = state.protocol.poll() {
            match event {
                Event::Stream(StreamEvent::Readable { id }) => {
                    state.backlog.record_data(id);
                    wake(&mut state.readers, id);
                }
                Event::Stream(StreamEvent::Writable { id }) => {
                    state.frame_queue.unblock(id);
                    writable = Some(id);
                }
                Event::Stream(StreamEvent::Finished { id } | StreamEvent::Stopped { id, .. }) => {
                    state.frame_queue.remove(id);
                    wake(&mut state.writers, id);
                }
                Event::Stream(StreamEvent::Opened { .. }) => self.changed.notify_waiters(),
                Event::Stream(StreamEvent::Available { .. }) => self.more_streams.notify_waiters(),
                Event::Connected => {
                    state.is_connected = true;
                    self.changed.notify_waiters();
                }
                Event::ConnectionLost { reason } => self.end(state, reason),
                Event::HandshakeDataReady | Event::DatagramReceived | Event::DatagramsUnblocked => {}
            }
        }
        writable
    }
}

fn wake(tasks: &mut FxHashMap<StreamId, Waker>, stream: StreamId) {
    if let Some(task) = tasks.remove(&stream) {
        task.wake();
    }
}
