//! The admin API of the cluster, with retries while a broker restarts or a shard gets another leader.

use std::time::Duration;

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
}

impl Cluster {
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

    /// Repeats `attempt` after errors of the admin API that may pass, until the timeout has passed since the first.
    pub(crate) async fn retry<T, E: Into<Error>>(
        &self,
        attempt: impl AsyncFn() -> Result<T, E>,
    ) -> Result<T, Error> {
        let mut first_failure = None;
        loop {
            match attempt().await.map_err(Into::into) {
                Err(Error::Admin(error))
                    if error.is_retryable()
                        && first_failure.get_or_insert_with(Instant::now).elapsed() < self.timeout =>
                {
                    sleep(RETRY_PAUSE).await;
                }
                outcome => return outcome,
            }
        }
    }
}
