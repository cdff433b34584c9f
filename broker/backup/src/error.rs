//! The one error of this crate.

/// Why a backup or a restore has failed.
#[derive(Debug)]
pub enum Error {
    /// The admin API has failed. The caller adds the remedy, because it knows its own settings.
    Admin(felix_admin::Error),
    /// It may succeed later. The text names the remedy.
    Transient(String),
    /// It would fail again. The text names the remedy.
    Permanent(String),
    /// An object is damaged or missing. The text names it, and the caller adds the remedy.
    Damaged(String),
}

impl Error {
    /// Whether the same step may succeed later.
    pub(crate) fn may_pass(&self) -> bool {
        match self {
            Self::Admin(error) => error.is_retryable(),
            Self::Transient(_) => true,
            Self::Permanent(_) | Self::Damaged(_) => false,
        }
    }

    /// Whether no broker has responded to a request of the admin API.
    pub(crate) const fn is_unanswered(&self) -> bool {
        use felix_admin::Error::{Timeout, Unreachable};
        matches!(self, Self::Admin(Unreachable { .. } | Timeout { .. }))
    }
}

impl From<felix_admin::Error> for Error {
    fn from(error: felix_admin::Error) -> Self {
        Self::Admin(error)
    }
}

impl From<felix_client::SubscribeError> for Error {
    fn from(error: felix_client::SubscribeError) -> Self {
        match error.kind() {
            felix_client::ErrorKind::DoNotRetry => Self::Permanent(error.to_string()),
            felix_client::ErrorKind::Retry | felix_client::ErrorKind::Unknown => {
                Self::Transient(error.to_string())
            }
        }
    }
}
