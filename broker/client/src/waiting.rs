//! [`Wait`]: a call that waits for a broker, a stream or a right says so, because a typo would otherwise look like a hang.

use std::fmt::Display;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::link::Links;
use crate::lock::lock;

/// A restart of a broker takes less than this.
const FIRST_WARNING: Duration = Duration::from_secs(3);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

pub(crate) struct Wait {
    /// A wait in the background must not keep the client open.
    links: Weak<Links>,
    stream: Option<String>,
    last_error: Mutex<Option<String>>,
}

impl Wait {
    pub(crate) fn new(links: &Arc<Links>, stream: Option<&str>) -> Self {
        Self {
            links: Arc::downgrade(links),
            stream: stream.map(str::to_owned),
            last_error: Mutex::default(),
        }
    }

    /// Keeps the error of an attempt for the next warning.
    pub(crate) fn note(&self, error: &impl Display) {
        *lock(&self.last_error) = Some(error.to_string());
    }

    pub(crate) async fn warning_meanwhile<T>(&self, attempts: impl Future<Output = T>) -> T {
        let warnings = async {
            let begun = Instant::now();
            sleep(FIRST_WARNING).await;
            loop {
                self.warn(begun.elapsed().as_secs());
                sleep(WARNING_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            done = attempts => done,
            never = warnings => never,
        }
    }

    fn warn(&self, seconds: u64) {
        let Some(links) = self.links.upgrade() else { return };
        let noted = lock(&self.last_error).clone();
        let stream = self.stream.as_deref();
        if links.established().is_none() {
            let reason = links.connect_error().or(noted);
            let address = links.address();
            tracing::warn!(address, stream, seconds, reason, "waiting for a broker");
        } else if let Some(reason) = noted {
            tracing::warn!(
                stream,
                seconds,
                reason,
                "waiting for a stream, or for the right to it"
            );
        }
    }
}
