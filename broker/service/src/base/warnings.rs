//! Logs what the broker cannot tell a client, or what clients do not show. No client can flood the log with it.

use std::{
    collections::HashMap,
    fmt::Display,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

/// Minimum time between two warnings of one kind. Some clients retry without end.
const INTERVAL: Duration = Duration::from_secs(10);

/// When each kind of warning was last logged.
#[derive(Default)]
pub(crate) struct Warnings(Mutex<HashMap<&'static str, Instant>>);

impl Warnings {
    pub(crate) fn warn(&self, kind: &'static str, message: impl Display) {
        let mut warned = self.0.lock();
        if warned.get(kind).is_some_and(|last| last.elapsed() < INTERVAL) {
            return tracing::debug!(kind, "{message}");
        }
        warned.insert(kind, Instant::now());
        tracing::warn!(kind, "{message}");
    }
}
