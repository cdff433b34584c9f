//! Puts the client's log lines into a queue, from which Python's `logging` gets them.

use std::fmt::Debug;

use tokio::sync::mpsc;
use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Dispatch, Event, Level, Metadata, Subscriber};

/// Maximum number of queued lines. Further ones are dropped, so that a slow handler does not block the connection.
const LINES: usize = 256;

/// A log line: whether it is a warning, and its text.
pub(crate) type Line = (bool, String);

pub(crate) fn queue() -> (Dispatch, mpsc::Receiver<Line>) {
    let (sender, lines) = mpsc::channel(LINES);
    (Dispatch::new(Queue(sender)), lines)
}

struct Queue(mpsc::Sender<Line>);

impl Subscriber for Queue {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && *metadata.level() <= Level::INFO && metadata.target().starts_with("felix")
    }

    fn event(&self, event: &Event<'_>) {
        let mut parts = Vec::new();
        event.record(&mut |field: &Field, value: &dyn Debug| match field.name() {
            "message" => parts.insert(0, format!("{value:?}")),
            name => parts.push(format!("{name}: {value:?}")),
        });
        let text = felix_logging::one_line(&parts.join("; ")).into_owned();
        self.0
            .try_send((*event.metadata().level() <= Level::WARN, text))
            .ok();
    }

    // Spans are never enabled.
    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }
    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}
