//! How long a controller waits after one of its watches has failed.

use std::time::Duration;

use kube::runtime::utils::Backoff;

const PAUSE: Duration = Duration::from_secs(1);

/// A constant back-off. The pause stops all watches of a controller, and after a restart of the API server each of them fails
/// once. With kube's default, which doubles, a controller with a dozen watches would see no change for minutes.
pub(crate) struct WatchPause;

impl Iterator for WatchPause {
    type Item = Duration;

    fn next(&mut self) -> Option<Duration> {
        Some(PAUSE)
    }
}

impl Backoff for WatchPause {
    fn reset(&mut self) {}
}
