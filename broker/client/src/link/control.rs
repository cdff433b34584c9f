//! The control stream of a connection. It carries requests and their responses, and the broker's notifications that it is
//! shutting down or that shards have moved.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use felix_quic::{SendStream, VarInt};
use felix_wire::{ErrorFrame, Frame, MetadataRequest, Owner, StreamName};
use tokio::sync::{mpsc, oneshot, watch};

use super::Connector;
use crate::connect::encoded;
use crate::frames::FrameReader;

/// Maximum number of requests that wait for the broker at a time.
pub(super) const CONTROL_QUEUE: usize = 16;

/// The broker's response to a request.
pub(super) type Response = Result<Frame, ErrorFrame>;

/// A request, and the channel for its response.
pub(super) struct Request {
    frame: Frame,
    answer: oneshot::Sender<Response>,
}

impl Request {
    pub(super) fn for_metadata(stream: StreamName) -> (Self, oneshot::Receiver<Response>) {
        Self::new(Frame::MetadataRequest(MetadataRequest { stream }))
    }

    pub(super) fn new(frame: Frame) -> (Self, oneshot::Receiver<Response>) {
        let (answer, answered) = oneshot::channel();
        (Self { frame, answer }, answered)
    }
}

/// Where the task of the control stream publishes what the broker notifies it of.
pub(super) struct Notifications {
    /// Set when the broker has announced its shutdown.
    pub(super) leaving: Arc<AtomicBool>,
    pub(super) suspected: watch::Sender<bool>,
    pub(super) alive_brokers: watch::Sender<Vec<Owner>>,
}

/// The task that owns the control stream. It writes requests, dispatches the responses in order, and handles notifications.
pub(super) struct Control {
    send: SendStream,
    reader: FrameReader,
    queue: mpsc::Receiver<Request>,
    /// The channels for the pending responses, in the order of the requests. No request is sent while this holds
    /// [`CONTROL_QUEUE`] entries.
    waiting: VecDeque<oneshot::Sender<Response>>,
    notifications: Notifications,
    connector: Weak<Connector>,
}

impl Control {
    pub(super) fn new(
        send: SendStream,
        reader: FrameReader,
        queue: mpsc::Receiver<Request>,
        notifications: Notifications,
        connector: Weak<Connector>,
    ) -> Self {
        Self {
            send,
            reader,
            queue,
            waiting: VecDeque::with_capacity(CONTROL_QUEUE),
            notifications,
            connector,
        }
    }

    /// Runs until the control stream ends. Then it closes the connection, so that all publishers and subscriptions on it move to
    /// the next one.
    pub(super) async fn run(mut self, connection: felix_quic::Connection, broker_id: String) {
        loop {
            tokio::select! {
                request = self.queue.recv(), if self.waiting.len() < CONTROL_QUEUE => {
                    let Some(request) = request else { return };
                    if self.send.write_frame(&encoded(&request.frame)).await.is_err() {
                        break;
                    }
                    self.waiting.push_back(request.answer);
                }
                frame = self.reader.next() => {
                    let Ok(frame) = frame else { break };
                    if !self.take(frame, &broker_id) {
                        break;
                    }
                }
            }
        }
        connection.close(VarInt::from_u32(0), b"the control stream ended");
        self.notify(|client| client.changed.notify_waiters());
    }

    /// Calls `callback` with the client. Returns false if the client is gone.
    fn notify(&self, callback: impl FnOnce(&Connector)) -> bool {
        self.connector.upgrade().map(|client| callback(&client)).is_some()
    }

    /// Handles a frame. Returns false if the frame is not allowed on the control stream.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "every other frame is equally unexpected"
    )]
    fn take(&mut self, frame: Frame, broker_id: &str) -> bool {
        let answer = match frame {
            Frame::Metadata(_)
            | Frame::KafkaMetadata(_)
            | Frame::GrownMetadata(_)
            | Frame::Committed
            | Frame::TokenRenewed => Ok(frame),
            Frame::Error(error) => Err(error),
            Frame::Routes(routes) => return self.notify(|client| client.routes.update(&routes)),
            Frame::Leaders(leaders) => return self.notify(|client| client.routes.update_leaders(&leaders)),
            Frame::Brokers(brokers) => {
                self.notifications
                    .alive_brokers
                    .send_replace(brokers.living.clone());
                return self
                    .notify(|client| client.record_alive_brokers(&self.notifications.suspected, brokers));
            }
            Frame::GoAway(going) => {
                tracing::debug!(code = %going.code, message = going.message, "the broker leaves");
                self.notifications.leaving.store(true, Ordering::Relaxed);
                return self.notify(|client| client.record_leaving(broker_id));
            }
            other => {
                tracing::warn!(kind = ?other.kind(), "unexpected frame on the control stream");
                return false;
            }
        };
        match self.waiting.pop_front() {
            // The caller may have stopped waiting.
            Some(waiting) => {
                waiting.send(answer).ok();
                true
            }
            None => false,
        }
    }
}
