//! The driver: the event loop of an endpoint. In each iteration it sends for the connections in its run queue, receives, and
//! handles expired timers. On a single-threaded runtime the other tasks run next, so that their responses leave together with
//! QUIC's acknowledgements. Sending and receiving are both limited in bytes, so that neither starves the other, or the other tasks.

mod deadlines;

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::Bytes;
use felix_udp::{Alarm, GroBatch, MAX_GSO_BYTES, Socket};
use quinn_proto::{ConnectionEvent, ConnectionHandle, VarInt};
use tokio::runtime::{Handle, RuntimeFlavor};

use crate::busy_poll::record_traffic;
use crate::connection::{Shared, Status};
use crate::endpoint::Router;
use crate::run_queue::{Priority, Queues};
use crate::tcp;
use crate::transmit::{Sender, Unsent, with_buffer};
use crate::wake_affinity::{Placement, record_work};
use deadlines::Deadlines;

/// Bytes after which a connection yields to the next one.
const MAX_SENT_PER_CONNECTION: usize = 240 << 10;
/// Bytes after which an iteration stops sending.
const MAX_SENT_PER_ITERATION: usize = 1 << 20;
/// Bytes after which an iteration stops receiving.
const MAX_RECEIVED_PER_ITERATION: usize = 240 << 10;
/// Minimum number of bytes that a sent GSO batch counts as: the system call costs about as much as sending them.
const MIN_SEND_COST: usize = 16 << 10;
/// Minimum number of bytes that a received datagram counts as. With it, an iteration can receive more acknowledgements than it can
/// cause.
const MIN_RECEIVE_COST: usize = 512;
/// Delay before a full socket is tried again, if the system refuses to watch it.
const RETRY_AFTER: Duration = Duration::from_millis(1);

/// The receiving half of an endpoint's socket.
pub(crate) enum Receiver {
    Udp(Socket),
    Tcp(tcp::Reader),
}

/// The task that owns an endpoint's socket and timers.
pub(crate) struct Driver {
    receiver: Receiver,
    sender: Arc<Sender>,
    router: Arc<Router>,
    /// The connections that may have something to send, in the order in which they are served.
    queue: Queues,
    /// A GSO batch that did not fit into a UDP socket's send buffer. No other is built until it is sent.
    held_back: Option<Unsent>,
    deadlines: Deadlines,
    alarm: Alarm,
    placement: Placement,
    /// Whether the runtime has other threads. Then an iteration responds at once to what it has received, because a task that
    /// yields wakes one of these threads, which costs more than it saves.
    has_other_threads: bool,
    /// This and `events` are empty between iterations, and kept to reuse their memory.
    gro_batches: Vec<GroBatch>,
    events: Vec<(ConnectionHandle, ConnectionEvent)>,
}

impl Driver {
    pub(crate) fn new(receiver: Receiver, sender: Arc<Sender>, router: Arc<Router>) -> io::Result<Self> {
        Ok(Self {
            receiver,
            sender,
            router,
            queue: Queues::default(),
            held_back: None,
            deadlines: Deadlines::default(),
            alarm: Alarm::new()?,
            placement: Placement::new(),
            has_other_threads: Handle::current().runtime_flavor() != RuntimeFlavor::CurrentThread,
            gro_batches: Vec::new(),
            events: Vec::new(),
        })
    }

    /// Moves a UDP socket and its timer to the thread that has borrowed the driver, or back. What the system refuses to move stays
    /// where it is, which only costs wake-ups.
    fn follow_thread(&mut self) {
        if let Receiver::Udp(socket) = &mut self.receiver
            && let Some(runtime) = self.placement.follow_thread(Instant::now)
        {
            let _entered = runtime.enter();
            socket.move_to_current_runtime().ok();
            if let Ok(alarm) = Alarm::new() {
                self.alarm = alarm;
            }
        }
    }

    /// Runs one iteration, and returns whether work is left.
    fn iterate(&mut self, cx: &mut Context<'_>) -> io::Result<bool> {
        let sent = self.send();
        // A busy runtime polls its sockets only now and then, and acknowledgements must not wait for that.
        let received = self.receive(cx, sent > MAX_GSO_BYTES)?;
        if sent + received > 0 {
            record_traffic();
        }
        record_work(received);
        self.expire();
        if self.has_other_threads && sent == 0 {
            self.send();
        }
        let mut wake_at = self.deadlines.earliest();
        let mut has_more_to_send = !self.queue.is_empty();
        if let Receiver::Udp(socket) = &mut self.receiver {
            if self.held_back.is_none() {
                socket.stop_waiting_until_writable();
            } else {
                let writable = socket.poll_writable(cx);
                if let Poll::Ready(Err(_)) = writable {
                    wake_at = Some(Instant::now() + RETRY_AFTER);
                }
                has_more_to_send = matches!(writable, Poll::Ready(Ok(())));
            }
        } else if matches!(&*self.sender, Sender::Tcp(writer) if writer.poll_flush(cx)) {
            self.router.schedule_all();
        }
        if received >= MAX_RECEIVED_PER_ITERATION || has_more_to_send {
            return Ok(true);
        }
        Ok(wake_at
            .map_or(Poll::Pending, |at| self.alarm.poll_at(cx, at))?
            .is_ready())
    }

    /// Serves each waiting connection at most once, and returns the bytes that count against the budget.
    fn send(&mut self) -> usize {
        let router = Arc::clone(&self.router);
        router.run_queue.take_into(&mut self.queue);
        self.held_back
            .take_if(|(transmit, bytes)| self.sender.send(transmit, bytes));
        self.send_queue(&router, Priority::High) + self.send_queue(&router, Priority::Normal)
    }

    fn send_queue(&mut self, router: &Arc<Router>, priority: Priority) -> usize {
        let mut sent = 0;
        for _ in 0..self.queue.of(priority).len() {
            if sent >= MAX_SENT_PER_ITERATION || self.held_back.is_some() {
                break;
            }
            if let Some(connection) = self.queue.of(priority).pop_front() {
                sent += router
                    .isolated(&connection, || {
                        with_buffer(|gso_batch| self.serve(&connection, gso_batch))
                    })
                    .unwrap_or(0);
            }
        }
        sent
    }

    /// Sends for one connection, and returns the bytes that count against the budget. If the connection may have more to send, it
    /// goes to the end of the queue.
    fn serve(&mut self, connection: &Arc<Shared>, gso_batch: &mut Vec<u8>) -> usize {
        let mut sent = 0;
        loop {
            let mut state = connection.lock();
            if state.status == Status::Gone {
                return sent;
            }
            state.status = Status::Sending;
            connection.wake_users(&mut state);
            if let Some(request) = state.protocol.poll_endpoint_events() {
                drop(state);
                self.router.serve(connection, request);
                continue;
            }
            state.writes.record_iteration();
            self.held_back = self.held_back.take().or_else(|| state.unsent.take());
            let may_send = sent < MAX_SENT_PER_CONNECTION && self.held_back.is_none();
            let datagrams = self.sender.max_datagrams(state.protocol.current_mtu());
            // Behind a full TCP socket the connection is idle, so its timers run and it can end, even if the peer never reads again.
            let has_space = !self.sender.is_full() || state.protocol.is_closed();
            gso_batch.clear();
            let now = Instant::now();
            if may_send
                && has_space
                && let Some(transmit) = state.protocol.poll_transmit(now, datagrams, gso_batch)
            {
                state.early_ack.record_sent(now);
                drop(state);
                record_work(transmit.size);
                sent += transmit.size.max(MIN_SEND_COST);
                if !self.sender.send(&transmit, gso_batch) {
                    self.held_back = Some((transmit, gso_batch.clone()));
                }
                continue;
            }
            let round_trip = state.protocol.min_rtt();
            if may_send && state.early_ack.take_due(now, round_trip) {
                // quinn-proto has no call that sends an acknowledgement, but it adds one to a ping.
                state.protocol.ping();
                continue;
            }
            if let Some(at) = state.protocol.poll_timeout() {
                self.deadlines.no_later_than(connection.handle, at);
            }
            // `expire` skips this while a closed connection is queued, and a peer that keeps sending could keep it queued for ever.
            if may_send && state.protocol.is_closed() {
                state.protocol.handle_timeout(Instant::now());
            }
            // A connection that has just drained needs one more round, in which the endpoint forgets it.
            if may_send && !state.protocol.is_drained() {
                state.status = Status::Idle;
            } else {
                self.queue.of(state.priority).push_back(Arc::clone(connection));
            }
            return sent;
        }
    }

    /// Receives up to the limit of an iteration, and returns the bytes that count against it. With `eagerly`, it reads a UDP socket
    /// although the runtime has not reported it as readable.
    fn receive(&mut self, cx: &mut Context<'_>, mut eagerly: bool) -> io::Result<usize> {
        let mut received = 0;
        while received < MAX_RECEIVED_PER_ITERATION {
            let read = match &mut self.receiver {
                Receiver::Udp(socket) if eagerly => {
                    eagerly = !socket.receive(&mut self.gro_batches) && !self.gro_batches.is_empty();
                    Poll::Ready(Ok(()))
                }
                Receiver::Udp(socket) => socket.poll_receive(cx, &mut self.gro_batches)?.map(Ok),
                Receiver::Tcp(reader) => reader.poll_receive(cx, &mut self.gro_batches),
            };
            for gro_batch in self.gro_batches.drain(..) {
                let datagrams = gro_batch
                    .bytes
                    .len()
                    .checked_div(gro_batch.meta.stride)
                    .unwrap_or(1);
                received += gro_batch.bytes.len().max(datagrams.max(1) * MIN_RECEIVE_COST);
                self.router.deliver(Instant::now(), gro_batch, &mut self.events);
            }
            match read {
                Poll::Ready(Ok(())) => {}
                Poll::Ready(Err(reason)) => {
                    self.router.disconnect(&reason);
                    break;
                }
                // Each poll uses some of tokio's cooperative budget, so the loop also ends if only errors are read.
                Poll::Pending => break,
            }
        }
        Ok(received)
    }

    /// Handles the timeouts of the connections whose deadline has come.
    fn expire(&mut self) {
        let now = Instant::now();
        while let Some(handle) = self.deadlines.pop_due(now) {
            let Some(connection) = self.router.lock().connections.get(&handle).cloned() else {
                continue;
            };
            self.router.isolated(&connection, || {
                connection.change(|state| {
                    // The peer has not been sent the close yet. `serve` does that, and sets the deadline again.
                    if state.protocol.is_closed() && state.status != Status::Idle {
                        return;
                    }
                    state.protocol.handle_timeout(now);
                    // A full socket may delay `serve` for long, and the connection's users must still learn of a timeout.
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
        let is_needed = !routes.is_disconnected && (routes.is_held || !routes.connections.is_empty());
        drop(routes);
        for (transmit, bytes) in replies {
            // If the socket is full, the reply is dropped and the peer retries.
            self.sender.send(&transmit, &bytes);
        }
        is_needed
    }
}

impl Future for Driver {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        self.follow_thread();
        // An iteration fails only when the runtime shuts down.
        let Ok(has_more) = self.iterate(cx) else {
            return Poll::Ready(());
        };
        if !self.serve_endpoint() {
            return Poll::Ready(());
        }
        if has_more || !self.router.run_queue.try_sleep(cx.waker()) {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }
}

impl Drop for Driver {
    /// A runtime that shuts down drops its tasks, for example when `main` returns. Users of the connections on other runtimes are
    /// woken. Servers are sent a close; otherwise they would keep the client's connection until their idle timeout.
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
                self.sender.send(&transmit, &bytes);
            }
        }
        // The run queue and its connections form a reference cycle, which this breaks.
        self.router.run_queue.take_into(&mut self.queue);
    }
}
