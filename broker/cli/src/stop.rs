//! Counts the user's requests to stop: SIGINT and SIGTERM. The first asks for an orderly end, the second for an end at once.

use std::time::Duration;

use tokio::{
    signal::unix::{SignalKind, signal},
    sync::watch,
};

use crate::exit::Failure;

/// Time for a signal to get from its handler to the count.
const SIGNAL_DELAY: Duration = Duration::from_millis(50);

/// Clones share the count.
#[derive(Clone, Default)]
pub(crate) struct Stop(watch::Sender<u8>);

impl Stop {
    /// Counts SIGINT and SIGTERM.
    pub(crate) fn on_signals() -> Result<Self, Failure> {
        let stop = Self::default();
        stop.count(SignalKind::interrupt())?;
        stop.count(SignalKind::terminate())?;
        Ok(stop)
    }

    /// Also counts SIGHUP, for a command that must clean up when its terminal closes.
    pub(crate) fn count_hangups(&self) -> Result<(), Failure> {
        self.count(SignalKind::hangup())
    }

    fn count(&self, kind: SignalKind) -> Result<(), Failure> {
        let mut signals =
            signal(kind).map_err(|error| Failure::retry(format!("signals cannot be received: {error}")))?;
        let stop = self.clone();
        tokio::spawn(async move {
            while signals.recv().await.is_some() {
                stop.request();
            }
        });
        Ok(())
    }

    pub(crate) fn request(&self) {
        self.0.send_modify(|count| *count = count.saturating_add(1));
    }

    pub(crate) async fn requested(&self) {
        self.0.subscribe().wait_for(|count| *count >= 1).await.ok();
    }

    pub(crate) async fn requested_twice(&self) {
        self.0.subscribe().wait_for(|count| *count >= 2).await.ok();
    }

    /// Whether there is a request, also one whose signal has only just arrived.
    pub(crate) async fn is_requested_or_pending(&self) -> bool {
        tokio::time::timeout(SIGNAL_DELAY, self.requested()).await.is_ok()
    }

    /// Drops `work` at the first request.
    pub(crate) async fn guard<T>(
        &self,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        tokio::select! {
            biased;
            () = self.requested() => Err(Failure::interrupted()),
            outcome = work => outcome,
        }
    }
}
