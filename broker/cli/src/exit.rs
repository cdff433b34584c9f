//! How a command ends: the exit codes, and the failures that lead to them.

use felix_client::{ConnectError, ErrorKind, MetadataError, PublishError, SubscribeError};

/// The end of the help text.
pub(crate) const HELP: &str = "Exit codes:
    0  done
    1  failed, and would fail again
    2  wrong arguments
    3  failed, but may succeed later
    4  unknown whether records were stored
  130  interrupted";

/// An exit code. [`HELP`] has the meanings.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Exit {
    Done = 0,
    Final = 1,
    Usage = 2,
    Retry = 3,
    Unknown = 4,
    Interrupted = 130,
}

impl Exit {
    /// `None` for a code that `felix` does not end with by itself.
    pub(crate) fn from_code(code: i32) -> Option<Self> {
        let all = [
            Self::Done,
            Self::Final,
            Self::Usage,
            Self::Retry,
            Self::Unknown,
            Self::Interrupted,
        ];
        all.into_iter().find(|exit| *exit as i32 == code)
    }
}

impl From<ErrorKind> for Exit {
    fn from(kind: ErrorKind) -> Self {
        match kind {
            ErrorKind::Retry => Self::Retry,
            ErrorKind::DoNotRetry => Self::Final,
            ErrorKind::Unknown => Self::Unknown,
        }
    }
}

/// Why a command did not do all that was asked.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) exit: Exit,
    /// It may hold foreign text, and is escaped when it is printed.
    pub(crate) message: String,
}

impl Failure {
    pub(crate) fn new(exit: Exit, message: impl Into<String>) -> Self {
        Self {
            exit,
            message: message.into(),
        }
    }

    pub(crate) fn permanent(message: impl Into<String>) -> Self {
        Self::new(Exit::Final, message)
    }

    pub(crate) fn retry(message: impl Into<String>) -> Self {
        Self::new(Exit::Retry, message)
    }

    pub(crate) fn usage(message: impl Into<String>) -> Self {
        Self::new(Exit::Usage, message)
    }

    pub(crate) fn interrupted() -> Self {
        Self::new(Exit::Interrupted, "interrupted")
    }
}

macro_rules! from_client_errors {
    ($($error:ty),+) => {$(
        impl From<$error> for Failure {
            fn from(error: $error) -> Self {
                Self::new(error.kind().into(), error.to_string())
            }
        }
    )+};
}
from_client_errors!(ConnectError, MetadataError, PublishError, SubscribeError);
