//! A back-off for brokers whose admin API times out, for example because a NetworkPolicy blocks the operator. Each attempt
//! occupies one of the few reconcile workers for a whole request timeout, so attempts become rarer. FelixStreams wait to be
//! served, so one of them retries for all every few seconds.

use std::{collections::HashMap, time::Duration};

use backon::{BackoffBuilder as _, ExponentialBackoff, ExponentialBuilder};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::brokers::api::BrokerApiError;

/// The maximum back-off.
const MAX_BACKOFF: Duration = Duration::from_secs(600);
/// The back-off doubles with each timeout.
const BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_secs(30))
    .with_max_delay(MAX_BACKOFF)
    .without_max_times();

/// The fixed back-off for the FelixStreams of the broker's cluster.
const STREAM_BACKOFF: Duration = Duration::from_secs(5);

/// The brokers in back-off, by the uid of their pod. A recreated pod is therefore tried at once.
#[derive(Default)]
pub(crate) struct BrokerBackoff(Mutex<HashMap<String, Backoff>>);

struct Backoff {
    tried: Instant,
    wait: Duration,
    later_waits: ExponentialBackoff,
    error: String,
}

impl BrokerBackoff {
    /// The last error, while a broker is in back-off.
    pub(crate) fn last_error(&self, pod: &str) -> Option<String> {
        self.within(pod, |backoff| backoff.wait)
    }

    /// The last error, while a broker is in the shorter back-off of FelixStreams.
    pub(crate) fn last_error_for_streams(&self, pod: &str) -> Option<String> {
        self.within(pod, |_| STREAM_BACKOFF)
    }

    fn within(&self, pod: &str, wait: impl Fn(&Backoff) -> Duration) -> Option<String> {
        let all = self.0.lock();
        let backoff = all.get(pod)?;
        (backoff.tried.elapsed() < wait(backoff)).then(|| backoff.error.clone())
    }

    /// Records the result of a request. A timeout starts or doubles the back-off, and anything else ends it.
    pub(crate) fn record(&self, pod: &str, error: Option<&BrokerApiError>) {
        let mut all = self.0.lock();
        let before = all.remove(pod);
        let Some(error @ BrokerApiError::Timeout { .. }) = error else {
            return;
        };
        // Drops the entries of pods that have not been tried for long, because they are gone.
        all.retain(|_, backoff| backoff.tried.elapsed() < MAX_BACKOFF * 2);
        let mut waits = before.map_or_else(|| BACKOFF.build(), |backoff| backoff.later_waits);
        let backoff = Backoff {
            tried: Instant::now(),
            wait: waits.next().unwrap_or(MAX_BACKOFF),
            later_waits: waits,
            error: error.to_string(),
        };
        all.insert(pod.to_owned(), backoff);
    }
}
