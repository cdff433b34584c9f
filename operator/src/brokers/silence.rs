//! Brokers whose admin API gives no answer, for one because a NetworkPolicy keeps the operator out. Each try takes as long as
//! one request may, in one of the few places in which all clusters are worked on: so they are tried less and less often. The streams of a
//! cluster, which wait to be served, try every few seconds, one of them for all.

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::Instant;

use crate::broker_api::BrokerApiError;

/// How long a broker is left alone after its first silence. It doubles with each further one.
const FIRST_WAIT: Duration = Duration::from_secs(30);
/// How long it is left alone at most.
const LONGEST_WAIT: Duration = Duration::from_secs(600);

/// How long a broker is left alone by the streams of its cluster.
const JUST_NOW: Duration = Duration::from_secs(5);

/// The silent brokers, by the uid of their pod: one that is made again is asked at once.
#[derive(Default)]
pub(crate) struct Silences(Mutex<HashMap<String, Silence>>);

struct Silence {
    tried: Instant,
    wait: Duration,
    error: String,
}

impl Silences {
    /// What came of the last try, while a broker is left alone.
    pub(crate) fn of(&self, pod: &str) -> Option<String> {
        self.within(pod, |silence| silence.wait)
    }

    /// The same for the streams of its cluster.
    pub(crate) fn just_now(&self, pod: &str) -> Option<String> {
        self.within(pod, |_| JUST_NOW)
    }

    fn within(&self, pod: &str, wait: impl Fn(&Silence) -> Duration) -> Option<String> {
        let all = self.lock();
        let silence = all.get(pod)?;
        (silence.tried.elapsed() < wait(silence)).then(|| silence.error.clone())
    }

    /// Remembers what came of a try: an answer, or this error.
    pub(crate) fn heed(&self, pod: &str, error: Option<&BrokerApiError>) {
        let mut all = self.lock();
        let before = all.remove(pod);
        let Some(error @ BrokerApiError::Timeout { .. }) = error else {
            return;
        };
        // Those that were not asked again for so long are gone.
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
        // Entries come and go whole: a panic elsewhere cannot have left half of one.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
