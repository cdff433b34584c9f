//! The control stream of a connection: it carries requests and their answers, and the broker says there that it leaves, or that
//! shards have moved.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use felix_quic::{SendStream, VarInt};
use felix_wire::{ErrorFrame, Frame, MetadataRequest, Owner, StreamName};
use tokio::sync::{mpsc, oneshot, watch};

use super::Connector;
use crate::connect::encoded;
use crate::frames::FrameReader;

/// Requests that may wait for the broker at a time.
pub(super) const CONTROL_QUEUE: usize = 16;

/// What the broker answers to a request.
pub(super) type Response = Result<Frame, ErrorFrame>;

/// A request, and where its answer goes.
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

/// Owns the control stream: writes requests, hands answers out in their order, notes that the broker leaves.
pub(super) struct Control {
    send: SendStream,
    reader: FrameReader,
    queue: mpsc::Receiver<Request>,
    /// Who waits for an answer, in the order of the requests. No request is taken while this is as long as the queue.
    waiting: VecDeque<oneshot::Sender<Response>>,
    /// Set once the broker has said that it leaves.
    leaving: Arc<AtomicBool>,
    suspected: watch::Sender<bool>,
    alive_brokers: watch::Sender<Vec<Owner>>,
    connector: Weak<Connector>,
}

impl Control {
    pub(super) fn new(
        (send, reader): (SendStream, FrameReader),
        queue: mpsc::Receiver<Request>,
        leaving: Arc<AtomicBool>,
        suspected: watch::Sender<bool>,
        alive_brokers: watch::Sender<Vec<Owner>>,
        connector: Weak<Connector>,
    ) -> Self {
        Self {
            send,
            reader,
            queue,
            waiting: VecDeque::with_capacity(CONTROL_QUEUE),
            leaving,
            suspected,
            alive_brokers,
            connector,
        }
    }

    /// Runs until the stream ends. Then it closes the connection, so that everything that is open there moves to the next one.
    pub(super) async fn run(mut self, connection: felix_quic::Connection, broker_id: String) {
        loop {
            tokio::select! {
                request = self.queue.recv(), if self.waiting.len() < CONTROL_QUEUE => {
                    let Some(request) = request else { return };
                    if self.send.write_chunk(encoded(&request.frame)).await.is_err() {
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

    /// Passes news on to the client; `false` if that is gone.
    fn notify(&self, callback: impl FnOnce(&Connector)) -> bool {
        self.connector.upgrade().map(|client| callback(&client)).is_some()
    }

    /// Handles a frame; `false` where it has no place here.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "every other frame is equally out of place"
    )]
    fn take(&mut self, frame: Frame, broker_id: &str) -> bool {
        let answer = match frame {
            Frame::Metadata(_) | Frame::Committed | Frame::TokenRenewed => Ok(frame),
            Frame::Error(error) => Err(error),
            Frame::Routes(routes) => return self.notify(|client| client.routes.update(&routes)),
            Frame::Leaders(leaders) => return self.notify(|client| client.routes.update_leaders(&leaders)),
            Frame::Brokers(brokers) => {
                self.alive_brokers.send_replace(brokers.living.clone());
                return self.notify(|client| client.record_alive_brokers(&self.suspected, brokers));
            }
            Frame::GoAway(going) => {
                tracing::debug!(code = %going.code, message = going.message, "the broker leaves");
                self.leaving.store(true, Ordering::Relaxed);
                return self.notify(|client| client.record_leaving(broker_id));
            }
            other => {
                tracing::warn!(kind = ?other.kind(), "a frame that has no place on the control stream");
                return false;
            }
        };
        match self.waiting.pop_front() {
            // Whoever asked may have stopped waiting.
            Some(waiting) => {
                waiting.send(answer).ok();
                true
            }
            None => false,
        }
    }
}
