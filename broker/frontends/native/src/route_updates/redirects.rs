//! The streams whose leaders a client has to learn now, because the broker cannot forward it there.

use felix_wire::StreamName;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Maximum number of streams that wait. A client that is not told of a further one is told when it tries again.
const MAX_STREAMS: usize = 16;

/// The tasks of a connection's QUIC streams add streams, and the task of its control stream takes them.
#[derive(Default)]
pub(crate) struct Redirects {
    streams: Mutex<Vec<StreamName>>,
    added: Notify,
}

impl Redirects {
    pub(crate) fn add(&self, stream: &StreamName) {
        let mut streams = self.streams.lock();
        if streams.len() < MAX_STREAMS && !streams.contains(stream) {
            streams.push(stream.clone());
            self.added.notify_one();
        }
    }

    /// Waits until streams were added. It is cancel safe.
    pub(super) async fn take(&self) -> Vec<StreamName> {
        self.added.notified().await;
        std::mem::take(&mut *self.streams.lock())
    }
}
