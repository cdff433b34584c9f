//! The task of an endpoint. In each turn it sends for the connections on its agenda, receives, and looks at the deadlines. On a
//! runtime of one thread the other tasks run next, so that what they answer leaves together with QUIC's acknowledgements. Sending and
//! receiving are both limited in bytes, so that neither keeps the other, or the other tasks, waiting.

mod deadlines;

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::Bytes;
use felix_udp::{Alarm, GroBatch, MAX_TRAIN_BYTES, Socket};
use quinn_proto::{ConnectionEvent, ConnectionHandle, VarInt};
use tokio::runtime::{Handle, RuntimeFlavor};

use crate::agenda::{Line, Lines};
use crate::connection::{Place, Shared};
use crate::endpoint::Router;
use crate::outlet::{Unsent, send_train, with_buffer};
use deadlines::Deadlines;

/// Bytes after which a connection lets the next one send.
const SENT_FOR_ONE: usize = 240 << 10;
/// Bytes after which a turn stops sending.
const SENT_IN_A_TURN: usize = 1 << 20;
/// Bytes after which a turn stops receiving.
const RECEIVED_IN_A_TURN: usize = 240 << 10;
/// What a train counts at least when it is sent: the system call costs about as much as these bytes.
const LEAST_SENT: usize = 16 << 10;
/// What a datagram counts at least when it is received. A turn can so receive more acknowledgements than it can cause.
const LEAST_RECEIVED: usize = 512;
/// How soon a full socket is tried again if the system refuses to watch it.
const RETRY_AFTER: Duration = Duration::from_millis(1);

/// See the module.
pub(crate) struct Driver {
    socket: Socket,
    router: Arc<Router>,
    /// The connections that may have something to send, in the order in which they are served.
    queue: Lines,
    /// A train for which the socket had no room. No other is built until it has left.
    held_back: Option<Unsent>,
    deadlines: Deadlines,
    alarm: Alarm,
    /// Whether the runtime has other threads. Then a turn answers at once what it has received: a task that lets others run first
    /// wakes one of these threads, which costs more than it saves.
    has_other_threads: bool,
    /// These two are empty between turns, and kept for their memory.
    trains: Vec<GroBatch>,
    events: Vec<(ConnectionHandle, ConnectionEvent)>,
}

impl Driver {
    pub(crate) fn new(socket: Socket, router: Arc<Router>) -> io::Result<Self> {
        Ok(Self {
            socket,
            router,
            queue: Lines::default(),
            held_back: None,
            deadlines: Deadlines::default(),
            alarm: Alarm::new()?,
            has_other_threads: Handle::current().runtime_flavor() != RuntimeFlavor::CurrentThread,
            trains: Vec::new(),
            events: Vec::new(),
        })
    }

    /// Runs one turn, and returns whether work is left.
    fn turn(&mut self, cx: &mut Context<'_>) -> io::Result<bool> {
        let sent = self.send();
        // A busy runtime looks at its sockets only now and then, and acknowledgements must not wait for that.
        let received = self.receive(cx, sent > MAX_TRAIN_BYTES)?;
        self.expire();
        if self.has_other_threads && sent == 0 {
            self.send();
        }
        let mut wake_at = self.deadlines.earliest();
        let has_more_to_send = if self.held_back.is_none() {
            self.socket.stop_waiting_for_room();
            !self.queue.is_empty()
        } else {
            let room = self.socket.poll_room(cx);
            if let Poll::Ready(Err(_)) = room {
                wake_at = Some(Instant::now() + RETRY_AFTER);
            }
            matches!(room, Poll::Ready(Ok(())))
        };
        if received >= RECEIVED_IN_A_TURN || has_more_to_send {
            return Ok(true);
        }
        Ok(wake_at
            .map_or(Poll::Pending, |at| self.alarm.poll_at(cx, at))?
            .is_ready())
    }

    /// Serves each waiting connection once at most, and returns the bytes that count for this.
    fn send(&mut self) -> usize {
        let router = Arc::clone(&self.router);
        router.agenda.take_into(&mut self.queue);
        self.held_back
            .take_if(|(transmit, bytes)| send_train(self.socket.sender(), transmit, bytes));
        self.send_line(&router, Line::Preferred) + self.send_line(&router, Line::Usual)
    }

    fn send_line(&mut self, router: &Arc<Router>, line: Line) -> usize {
        let mut sent = 0;
        for _ in 0..self.queue.of(line).len() {
            if sent >= SENT_IN_A_TURN || self.held_back.is_some() {
                break;
            }
            if let Some(connection) = self.queue.of(line).pop_front() {
                sent += router
                    .isolated(&connection, || {
                        with_buffer(|train| self.serve(&connection, train))
                    })
                    .unwrap_or(0);
            }
        }
        sent
    }

    /// Sends for one connection, and returns the bytes that count for this. It goes to the end of the queue if it may have more.
    fn serve(&mut self, connection: &Arc<Shared>, train: &mut Vec<u8>) -> usize {
        let mut sent = 0;
        loop {
            let mut state = connection.lock();
            if state.place == Place::Gone {
                return sent;
            }
            state.place = Place::Sending;
            connection.wake_users(&mut state);
            if let Some(request) = state.protocol.poll_endpoint_events() {
                drop(state);
                self.router.serve(connection, request);
                continue;
            }
            state.writes.note_turn();
            self.held_back = self.held_back.take().or_else(|| state.unsent.take());
            let may_send = sent < SENT_FOR_ONE && self.held_back.is_none();
            let fit = MAX_TRAIN_BYTES / usize::from(state.protocol.current_mtu());
            let datagrams = fit.clamp(1, self.socket.sender().max_datagrams());
            train.clear();
            if may_send && let Some(transmit) = state.protocol.poll_transmit(Instant::now(), datagrams, train)
            {
                drop(state);
                sent += transmit.size.max(LEAST_SENT);
                if !send_train(self.socket.sender(), &transmit, train) {
                    self.held_back = Some((transmit, train.clone()));
                }
                continue;
            }
            if let Some(at) = state.protocol.poll_timeout() {
                self.deadlines.no_later_than(connection.handle, at);
            }
            // `expire` leaves this out while a closed connection is queued, which a peer that goes on sending could keep up.
            if may_send && state.protocol.is_closed() {
                state.protocol.handle_timeout(Instant::now());
            }
            // A connection that has just drained needs one more round, in which the endpoint forgets it.
            if may_send && !state.protocol.is_drained() {
                state.place = Place::Idle;
            } else {
                self.queue.of(state.line).push_back(Arc::clone(connection));
            }
            return sent;
        }
    }

    /// Receives up to the limit of a turn, and returns the bytes that count for this.
    /// If `unasked`, it reads although the runtime has seen nothing arrive.
    fn receive(&mut self, cx: &mut Context<'_>, mut unasked: bool) -> io::Result<usize> {
        let mut received = 0;
        while received < RECEIVED_IN_A_TURN {
            if unasked {
                unasked = !self.socket.receive(&mut self.trains) && !self.trains.is_empty();
            } else if self.socket.poll_receive(cx, &mut self.trains)?.is_pending() {
                // Each call uses up some of the task's budget, so this also comes if nothing but errors is read.
                break;
            }
            for train in self.trains.drain(..) {
                let datagrams = train.bytes.len().checked_div(train.meta.stride).unwrap_or(1);
                received += train.bytes.len().max(datagrams.max(1) * LEAST_RECEIVED);
                self.router.deliver(Instant::now(), train, &mut self.events);
            }
        }
        Ok(received)
    }

    /// Tells the time to the connections whose deadline has come.
    fn expire(&mut self) {
        let now = Instant::now();
        while let Some(handle) = self.deadlines.pop_due(now) {
            let Some(connection) = self.router.lock().connections.get(&handle).cloned() else {
                continue;
            };
            self.router.isolated(&connection, || {
                connection.change(|state| {
                    // The peer is yet to be told of the end. The connection's turn does that, and sets the deadline again.
                    if state.protocol.is_closed() && state.place != Place::Idle {
                        return;
                    }
                    state.protocol.handle_timeout(now);
                    // A full socket may hold up the connection's turn for long, and its users must still learn of a time-out.
                    connection.wake_users(state);
                    if let Some(at) = state.protocol.poll_timeout() {
                        self.deadlines
                            .no_later_than(handle, at.max(now + Duration::from_nanos(1)));
                    }
                });
            });
        }
    }

    /// Sends the endpoint's own datagrams, and returns whether the endpoint is still needed.
    fn serve_endpoint(&self) -> bool {
        let mut routes = self.router.lock();
        let replies = std::mem::take(&mut routes.replies);
        let is_needed = routes.is_held || !routes.connections.is_empty();
        drop(routes);
        for (transmit, bytes) in replies {
            // If the socket is full, the peer asks again.
            send_train(self.socket.sender(), &transmit, &bytes);
        }
        is_needed
    }
}

impl Future for Driver {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        // A turn fails only when the runtime ends.
        let Ok(has_more) = self.turn(cx) else {
            return Poll::Ready(());
        };
        if !self.serve_endpoint() {
            return Poll::Ready(());
        }
        if has_more || !self.router.agenda.try_sleep(cx.waker()) {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }
}

impl Drop for Driver {
    /// A runtime that ends drops its tasks, as where `main` returns. Users of the connections on other runtimes are told. So are
    /// servers, which would otherwise keep a client's place until they gave the silent connection up.
    fn drop(&mut self) {
        self.router.close(
            VarInt::from_u32(0),
            &Bytes::from_static(b"the client's runtime has ended"),
        );
        let connections: Vec<_> = self.router.lock().connections.values().cloned().collect();
        for connection in connections {
            self.router.forget(&connection);
            let mut bytes = Vec::new();
            let mut state = connection.lock();
            if state.protocol.side().is_client()
                && let Some(transmit) = state.protocol.poll_transmit(Instant::now(), 1, &mut bytes)
            {
                drop(state);
                send_train(self.socket.sender(), &transmit, &bytes);
            }
        }
        // The agenda and its connections hold each other.
        self.router.agenda.take_into(&mut self.queue);
    }
}
