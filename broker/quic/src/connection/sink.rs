//! Hands the frames of a connection's queue to quinn-proto, within the send window and the link's window.

use std::slice;

use bytes::Bytes;
use quinn_proto::{StreamId, WriteError};

use super::frame_queue::{Precedence, Sink};

/// The send window applies only while this exists. So afterwards quinn-proto reports a refused stream as writable at once, unless the
/// peer's flow control blocks it. Nothing else tells the two causes apart.
pub(super) struct ProtocolSink<'a> {
    protocol: &'a mut quinn_proto::Connection,
    /// `None` leaves the window of the connection's configuration in place.
    send_window: Option<u64>,
    link_window: u64,
}

impl<'a> ProtocolSink<'a> {
    pub(super) fn new(protocol: &'a mut quinn_proto::Connection, send_window: Option<u64>) -> Self {
        let link_window = match send_window {
            Some(_) => protocol.congestion_state().metrics().congestion_window,
            None => u64::MAX,
        };
        Self {
            protocol,
            send_window,
            link_window,
        }
    }
}

impl Sink for ProtocolSink<'_> {
    fn link_window(&self) -> usize {
        usize::try_from(self.link_window).unwrap_or(usize::MAX)
    }

    fn write(&mut self, stream: StreamId, bytes: &mut Bytes, precedence: Precedence) {
        if let Some(window) = self.send_window {
            self.protocol.set_send_window(match precedence {
                Precedence::Normal => window.min(self.link_window),
                Precedence::Expedited => window,
            });
        }
        let mut stream = self.protocol.send_stream(stream);
        let written = match precedence {
            Precedence::Normal => stream.write_chunks(slice::from_mut(bytes)),
            Precedence::Expedited => {
                // The stream keeps its place for one packet. A lasting priority would let it starve the others.
                let priority = stream.priority().unwrap_or(0);
                stream.set_priority(priority.saturating_add(1)).ok();
                let written = stream.write_chunks(slice::from_mut(bytes));
                stream.set_priority(priority).ok();
                written
            }
        };
        if let Err(WriteError::Stopped(_) | WriteError::ClosedStream) = written {
            bytes.clear();
        }
    }
}

impl Drop for ProtocolSink<'_> {
    fn drop(&mut self) {
        if self.send_window.is_some() {
            self.protocol.set_send_window(u64::MAX);
        }
    }
}
