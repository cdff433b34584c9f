//! The errors of a reconcile, and the exponential back-off for each object that fails.

use std::{collections::HashMap, hash::Hash, time::Duration};

use backon::{BackoffBuilder as _, ExponentialBackoff, ExponentialBuilder};
use felix_crds::Reason;
use kube::runtime::controller::Action;
use parking_lot::Mutex;

use crate::{
    brokers::api::BrokerApiError,
    k8s::{
        api_error::{is_conflict, message},
        apply::ApplyError,
    },
};

/// The maximum back-off without its jitter, which makes it up to twice as long.
const MAX_BACKOFF: Duration = Duration::from_secs(30);
/// The back-off doubles with each failure.
const BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(250))
    .with_max_delay(MAX_BACKOFF)
    .with_jitter()
    .without_max_times();

/// Why a reconcile has failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReconcileError {
    /// The API server refused or could not be reached.
    #[error("Kubernetes API: {}", message(.0))]
    Kube(#[from] kube::Error),
    /// An owned object could not be applied.
    #[error(transparent)]
    Apply(#[from] ApplyError),
    /// A broker refused or could not be reached.
    #[error(transparent)]
    Broker(#[from] BrokerApiError),
    /// The reconcile timed out.
    #[error("not finished within {0:?}")]
    TimedOut(Duration),
    /// The object cannot be read by this version of the operator; only a change of it can help.
    #[error("the object cannot be read: {0}")]
    Unreadable(String),
    /// The FelixCluster that an object was to be created for is deleted, or being deleted.
    #[error("FelixCluster {0} was deleted meanwhile")]
    OwnerGone(String),
    /// A step has failed, and the status says so.
    #[error("{error}")]
    Reported {
        /// The error of the step.
        error: Box<Self>,
        /// The maximum back-off, so that the other steps and the status do not fall behind.
        requeue: Duration,
    },
    /// A bug in the operator.
    #[error("{0}")]
    Internal(String),
}

impl ReconcileError {
    /// Whether this is a race with another writer, which the next reconcile resolves.
    pub(crate) fn is_race(&self) -> bool {
        match self {
            Self::OwnerGone(_) => true,
            Self::Apply(error) => error.is_race(),
            Self::Kube(error) => is_conflict(error),
            Self::Broker(_)
            | Self::TimedOut(_)
            | Self::Unreadable(_)
            | Self::Reported { .. }
            | Self::Internal(_) => false,
        }
    }

    /// The reason for a condition.
    pub(crate) fn reason(&self) -> Reason {
        match self {
            Self::Reported { error, .. } => error.reason(),
            Self::Apply(ApplyError::Taken { .. }) => Reason::NameTaken,
            Self::Apply(ApplyError::Terminating { .. }) => Reason::WaitingForDeletion,
            Self::Apply(
                ApplyError::Api { .. } | ApplyError::Malformed { .. } | ApplyError::Conflict { .. },
            )
            | Self::Kube(_) => Reason::ApiRefused,
            Self::Broker(_)
            | Self::OwnerGone(_)
            | Self::TimedOut(_)
            | Self::Unreadable(_)
            | Self::Internal(_) => Reason::Failed,
        }
    }
}

/// The back-off of each object whose last reconcile has failed.
#[derive(Debug)]
pub(crate) struct Retries<K>(Mutex<HashMap<K, ExponentialBackoff>>);

impl<K> Default for Retries<K> {
    fn default() -> Self {
        Self(Mutex::new(HashMap::new()))
    }
}

impl<K: Eq + Hash> Retries<K> {
    /// Forgets the failures of an object.
    pub(crate) fn succeeded(&self, key: &K) {
        self.0.lock().remove(key);
    }

    /// Counts a failure and returns when to retry.
    pub(crate) fn failed(&self, key: K, error: &ReconcileError) -> Action {
        if matches!(error, ReconcileError::Unreadable(_)) {
            return Action::await_change();
        }
        let wait = self.next_wait(key);
        if let ReconcileError::Reported { requeue, .. } = error {
            return Action::requeue(wait.min(*requeue));
        }
        Action::requeue(wait)
    }

    fn next_wait(&self, key: K) -> Duration {
        let mut all = self.0.lock();
        let waits = all.entry(key).or_insert_with(|| BACKOFF.build());
        waits.next().unwrap_or(MAX_BACKOFF)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_doubles_up_to_a_minute_and_starts_over_after_a_success() {
        let retries = Retries::default();
        let expect = |key, least: f64| {
            let wait = retries.next_wait(key).as_secs_f64();
            assert!((least..=2.0 * least).contains(&wait), "{key}: {wait} for {least}");
        };
        for least in [0.25, 0.5, 1.0, 2.0, 4.0, 8.0, 16.0, 30.0, 30.0] {
            expect("a", least);
        }
        expect("b", 0.25);
        retries.succeeded(&"a");
        expect("a", 0.25);
    }

    #[test]
    fn a_step_that_keeps_failing_does_not_slow_down_the_others() {
        let retries = Retries::default();
        let requeue = Duration::from_secs(3);
        let error = Box::new(ReconcileError::Internal("x".to_owned()));
        let error = ReconcileError::Reported { error, requeue };
        let waits: Vec<Action> = (0..9).map(|_| retries.failed("a", &error)).collect();
        assert_ne!(waits[0], Action::requeue(requeue));
        assert_eq!(waits[8], Action::requeue(requeue));
    }

    #[test]
    fn an_unreadable_object_waits_for_a_change() {
        let error = ReconcileError::Unreadable("x".to_owned());
        assert_eq!(Retries::default().failed("a", &error), Action::await_change());
    }
}
