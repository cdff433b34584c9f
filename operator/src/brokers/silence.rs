//! A back-off for brokers whose admin API times out, for example because a NetworkPolicy blocks the operator. Each attempt
//! occupies one of the few reconcile workers for a whole request timeout, so attempts become rarer. FelixStreams wait to be
//! served, so one of them retries for all every few seconds.

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::Instant;

use crate::broker_api::BrokerApiError;

/// The back-off after the first timeout. It doubles with each further one.
const FIRST_WAIT: Duration = Duration::from_secs(30);
/// The maximum back-off.
const LONGEST_WAIT: Duration = Duration::from_secs(600);

/// The fixed back-off for the FelixStreams of the broker's cluster.
const JUST_NOW: Duration = Duration::from_secs(5);

/// The brokers in back-off, by the uid of their pod. A recreated pod is therefore tried at once.
#[derive(Default)]
pub(crate) struct Silences(Mutex<HashMap<String, Silence>>);

struct Silence {
    tried: Instant,
    wait: Duration,
    error: String,
}

impl Silences {
    /// The last error, while a broker is in back-off.
    pub(crate) fn of(&self, pod: &str) -> Option<String> {
        self.within(pod, |silence| silence.wait)
    }

    /// The same with the shorter back-off of FelixStreams.
    pub(crate) fn just_now(&self, pod: &str) -> Option<String> {
        self.within(pod, |_| JUST_NOW)
    }

    fn within(&self, pod: &str, wait: impl Fn(&Silence) -> Duration) -> Option<String> {
        let all = self.lock();
        let silence = all.get(pod)?;
        (silence.tried.elapsed() < wait(silence)).then(|| silence.error.clone())
    }

    /// Records the result of a request. A timeout starts or doubles the back-off, and anything else ends it.
    pub(crate) fn heed(&self, pod: &str, error: Option<&BrokerApiError>) {
        let mut all = self.lock();
        let before = all.remove(pod);
        let Some(error @ BrokerApiError::Timeout { .. }) = error else {
            return;
        };
        // Drops the entries of pods that have not been tried for long, because they are gone.
        all.retain(|_, silence| silence.tried.elapsed() < LONGEST_WAIT * 2);
        let wait = before.map_or(FIRST_WAIT, |silence| (silence.wait * 2).min(LONGEST_WAIT));
        let silence = Silence {
            tried: Instant::now(),
            wait,
            error: error.to_string(),
        };
        all.insert(pod.to_owned(), silence);
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, Silence>> {
        // A panic cannot leave a partial entry, so a poisoned lock is safe to use.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
