//! The admin API of the cluster, with retries while a broker restarts or a shard gets another leader.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use jiff::{Timestamp, fmt::rfc2822::DateTimeParser};
use tokio::time::{Instant, sleep};

use crate::Error;

pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// The cluster that is backed up, or restored into.
pub struct Cluster {
    /// Any of its brokers.
    pub admin: felix_admin::Client,
    /// How long it may be unavailable.
    pub timeout: Duration,
    is_lost: AtomicBool,
}

impl Cluster {
    /// It may be unavailable for the `timeout`.
    #[must_use]
    pub const fn new(admin: felix_admin::Client, timeout: Duration) -> Self {
        Self {
            admin,
            timeout,
            is_lost: AtomicBool::new(false),
        }
    }

    /// Whether no broker has responded for a whole timeout, nor since.
    pub(crate) fn is_lost(&self) -> bool {
        self.is_lost.load(Relaxed)
    }

    /// The streams that the cluster has, and the names of those that are being restored.
    ///
    /// # Errors
    /// It stays unavailable, or refuses the token.
    pub async fn streams(&self) -> Result<felix_admin::StreamList, Error> {
        self.retry(async || self.admin.streams().await).await
    }

    /// The stream of this name, if the cluster has one.
    pub(crate) async fn stream(&self, name: &str) -> Result<Option<felix_admin::Stream>, Error> {
        let found = self.retry(async || self.admin.stream(name).await).await?;
        Ok(found.map(|found| found.stream))
    }

    /// Cancels the restore of this name. The brokers remove its logs.
    ///
    /// # Errors
    /// The cluster fails.
    pub async fn cancel_restore(&self, name: &str) -> Result<(), Error> {
        self.retry(async || self.admin.cancel_restore(name, None).await)
            .await
    }

    /// The time of a broker, in whole seconds. `None` if a proxy has removed the header `Date` from the response.
    pub(crate) async fn time(&self) -> Result<Option<Timestamp>, Error> {
        let date = self.retry(async || self.admin.date().await).await?;
        Ok(date.and_then(|date| DateTimeParser::new().parse_timestamp(date).ok()))
    }

    /// Repeats `attempt` after errors of the admin API that may pass, until the timeout has passed since the first. A lost cluster gets
    /// one attempt, or the timeouts of a run's requests would add up.
    pub(crate) async fn retry<T, E: Into<Error>>(
        &self,
        attempt: impl AsyncFn() -> Result<T, E>,
    ) -> Result<T, Error> {
        let mut first_failure = None;
        loop {
            let outcome = attempt().await.map_err(Into::into);
            let is_unanswered = outcome.as_ref().is_err_and(Error::is_unanswered);
            let may_pass = matches!(&outcome, Err(Error::Admin(error)) if error.is_retryable());
            if !may_pass
                || (is_unanswered && self.is_lost())
                || first_failure.get_or_insert_with(Instant::now).elapsed() >= self.timeout
            {
                self.is_lost.store(is_unanswered, Relaxed);
                return outcome;
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}
