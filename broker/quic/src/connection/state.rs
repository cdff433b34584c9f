//! What the driver and the users of a connection share: the state of the protocol, and who waits for what.

use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::task::Waker;
use std::time::Instant;

use bytes::Bytes;
use felix_udp::Sender;
use quinn_proto::{ConnectionError, ConnectionHandle, Event, StreamEvent, StreamId, VarInt};
use rustc_hash::FxHashMap;
use tokio::sync::Notify;

use super::backlog::Backlog;
use super::writes::Writes;
use crate::agenda::{Agenda, Line};
use crate::lock;
use crate::outlet::{Unsent, send_train, with_buffer};

/// One connection.
pub(crate) struct Shared {
    /// Its number at the endpoint. Another connection may get it once this one is [`Place::Gone`].
    pub(crate) handle: ConnectionHandle,
    state: Mutex<State>,
    agenda: Arc<Agenda>,
    /// A connection that outlives its driver does not keep the socket open.
    sender: Weak<Sender>,
    /// Tells that the handshake is complete, that the peer has opened a stream, or that the connection has ended.
    pub(super) changed: Notify,
    /// Tells that the peer allows more streams, or that the connection has ended.
    pub(super) more_streams: Notify,
}

/// Where a connection is for its driver.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Place {
    /// It has nothing to send.
    Idle,
    /// It is on the agenda or in the driver's queue.
    Queued,
    /// The driver sends for it, or has had to break off and has queued it again.
    Sending,
    /// The driver has forgotten it. What was received can still be read.
    Gone,
}

/// What the lock of a connection guards.
pub(crate) struct State {
    pub(crate) protocol: quinn_proto::Connection,
    pub(crate) place: Place,
    pub(crate) line: Line,
    pub(crate) backlog: Backlog,
    pub(crate) writes: Writes,
    /// A packet that a writer has built, and for which the socket had no room.
    pub(crate) unsent: Option<Unsent>,
    pub(crate) is_connected: bool,
    /// Why the connection has ended.
    pub(crate) end: Option<ConnectionError>,
    /// The tasks that wait for data.
    pub(crate) readers: FxHashMap<StreamId, Waker>,
    /// The tasks that wait for room on a stream, or for its end.
    pub(crate) writers: FxHashMap<StreamId, Waker>,
}

impl Shared {
    /// Makes a connection and asks for its first turn.
    pub(crate) fn start(
        handle: ConnectionHandle,
        protocol: quinn_proto::Connection,
        agenda: &Arc<Agenda>,
        sender: Weak<Sender>,
    ) -> Arc<Self> {
        let shared = Arc::new(Self {
            handle,
            state: Mutex::new(State {
                protocol,
                place: Place::Idle,
                line: Line::Usual,
                backlog: Backlog::default(),
                writes: Writes::default(),
                unsent: None,
                is_connected: false,
                end: None,
                readers: FxHashMap::default(),
                writers: FxHashMap::default(),
            }),
            agenda: Arc::clone(agenda),
            sender,
            changed: Notify::new(),
            more_streams: Notify::new(),
        });
        shared.ask_for_turn(&mut shared.lock());
        shared
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Whether a task has panicked while it held the state, which may be half changed then.
    pub(crate) fn is_broken(&self) -> bool {
        self.state.is_poisoned()
    }

    /// Has the driver look at the connection, which may have something to send or a new deadline.
    pub(crate) fn ask_for_turn(self: &Arc<Self>, state: &mut State) {
        if state.place == Place::Idle {
            state.place = Place::Queued;
            self.agenda.add(Arc::clone(self), state.line);
        }
    }

    /// Changes the protocol's state and has the driver look at it.
    pub(crate) fn change<T>(self: &Arc<Self>, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.lock();
        let result = change(&mut state);
        self.ask_for_turn(&mut state);
        result
    }

    /// Sends what was just written, if it fits into a packet and nothing else is likely to join it. That saves the wait for the
    /// driver, which may be on another thread or behind many tasks.
    pub(crate) fn send_if_alone(&self, state: &mut State, bytes: usize) {
        // This packet must not overtake one that is built already.
        let is_alone = state.writes.add() && state.place != Place::Sending && state.unsent.is_none();
        if is_alone
            && bytes < usize::from(state.protocol.current_mtu())
            && let Some(sender) = self.sender.upgrade()
        {
            state.unsent = with_buffer(|packet| {
                let transmit = state.protocol.poll_transmit(Instant::now(), 1, packet)?;
                (!send_train(&sender, &transmit, packet)).then(|| (transmit, packet.clone()))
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

    /// Tells everybody that the connection has ended. The first reason stays.
    pub(crate) fn end(&self, state: &mut State, reason: ConnectionError) {
        state.end.get_or_insert(reason);
        for (_, task) in state.readers.drain().chain(state.writers.drain()) {
            task.wake();
        }
        self.changed.notify_waiters();
        self.more_streams.notify_waiters();
    }

    /// Wakes the tasks for which the protocol has news.
    pub(crate) fn wake_users(&self, state: &mut State) {
        while let Some(event) = state.protocol.poll() {
            match event {
                Event::Stream(StreamEvent::Readable { id }) => {
                    state.backlog.note_data(id);
                    wake(&mut state.readers, id);
                }
                Event::Stream(
                    StreamEvent::Writable { id }
                    | StreamEvent::Finished { id }
                    | StreamEvent::Stopped { id, .. },
                ) => wake(&mut state.writers, id),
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
    }
}

fn wake(tasks: &mut FxHashMap<StreamId, Waker>, stream: StreamId) {
    if let Some(task) = tasks.remove(&stream) {
        task.wake();
    }
}
