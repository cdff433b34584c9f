//! Fetches the client's token from a file or from a function of the user's. No error or log line from here contains a token.

use std::fmt;
use std::future::Future;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use bytes::Bytes;
use felix_wire::MAX_TOKEN_BYTES;
use tokio::io::AsyncReadExt;
use tokio_util::task::AbortOnDropHandle;

use crate::error::ConnectError;
use crate::lock::lock;

/// How often a connected client checks for a new token. Kubernetes replaces a token at least two minutes before it expires.
pub(crate) const RENEWAL_INTERVAL: Duration = Duration::from_secs(60);

/// Timeout for fetching a token. It is shorter than the connect timeout, so that the user gets an error that names the source.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum bytes that are read from a file: the longest token, and some white space around it.
const FILE_BYTES: usize = MAX_TOKEN_BYTES + 1024;

type Fetching = Pin<Box<dyn Future<Output = Result<String, String>> + Send>>;

/// The source of tokens that the user has configured.
#[derive(Clone)]
pub(crate) enum Source {
    File(PathBuf),
    /// A user's name, a colon and the password. It is sent in place of a token, and never changes.
    Password(Bytes),
    Function(Arc<dyn Fn() -> Fetching + Send + Sync>),
}

// `Builder` must stay unwind-safe, as it was before it held a function. That is sound, because the function runs in a task, which
// catches its panics.
impl std::panic::UnwindSafe for Source {}
impl std::panic::RefUnwindSafe for Source {}

impl Source {
    async fn fetch(self) -> Result<Bytes, String> {
        match self {
            Self::File(path) => token_in(&read(&path).await.map_err(|error| error.to_string())?),
            Self::Password(login) => Ok(login),
            Self::Function(function) => token_in(function().await?.as_bytes()),
        }
    }

    async fn fetch_in_time(&self) -> Result<Bytes, ConnectError> {
        // Use a separate task, so that a function that panics does not end the connecting task.
        let fetching = AbortOnDropHandle::new(tokio::spawn(self.clone().fetch()));
        let reason = match tokio::time::timeout(SOURCE_TIMEOUT, fetching).await {
            Ok(Ok(Ok(token))) => return Ok(token),
            Ok(Ok(Err(reason))) => reason,
            Ok(Err(_)) => "the call panicked or was cancelled".into(),
            Err(_) => format!("it did not come within {SOURCE_TIMEOUT:?}"),
        };
        let from = format!("{self:?}");
        Err(ConnectError::Token { from, reason })
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => write!(f, "the file {}", path.display()),
            Self::Password(_) => f.write_str("a password"),
            Self::Function(_) => f.write_str("the function of token_from"),
        }
    }
}

/// A source, and the last token that it has supplied.
pub(crate) struct Tokens {
    source: Source,
    last: Mutex<Option<Bytes>>,
    /// The interval between two checks for a new token.
    pub(crate) interval: Duration,
    /// Whether the client waits for a first token that does not exist yet.
    pub(crate) is_awaited: bool,
}

impl Tokens {
    pub(crate) fn new(source: Source, interval: Duration, is_awaited: bool) -> Self {
        Self {
            source,
            last: Mutex::default(),
            interval,
            is_awaited,
        }
    }

    /// Fetches a token. While that fails, the last token is returned, because it may stay valid through an outage of the identity
    /// provider.
    pub(crate) async fn newest(&self) -> Result<Bytes, ConnectError> {
        let fetched = self.source.fetch_in_time().await;
        let mut last = lock(&self.last);
        match (fetched, &*last) {
            (Ok(token), _) => Ok(last.insert(token).clone()),
            (Err(error), Some(token)) => {
                tracing::warn!(%error, "there is no new token; going on with the last one");
                Ok(token.clone())
            }
            (Err(error), None) => Err(error),
        }
    }

    /// Whether the last token has expired, according to its own claim.
    pub(crate) fn has_expired(&self, now: SystemTime) -> bool {
        let last = lock(&self.last);
        last.as_deref()
            .and_then(expiry)
            .is_some_and(|expiry| expiry <= now)
    }
}

/// The claim `exp` of a JSON Web Token. Only the broker checks the signature.
fn expiry(token: &[u8]) -> Option<SystemTime> {
    let claims = URL_SAFE_NO_PAD
        .decode(token.split(|byte| *byte == b'.').nth(1)?)
        .ok()?;
    let seconds = serde_json::from_slice::<serde_json::Value>(&claims).ok()?["exp"].as_f64()?;
    SystemTime::UNIX_EPOCH.checked_add(Duration::try_from_secs_f64(seconds).ok()?)
}

async fn read(path: &Path) -> std::io::Result<Vec<u8>> {
    let mut text = Vec::new();
    let file = tokio::fs::File::open(path).await?;
    file.take(FILE_BYTES as u64).read_to_end(&mut text).await?;
    Ok(text)
}

/// Extracts the token, without the white space and byte order mark that editors and shells add. Other text is refused, so that a
/// wrong file is not sent to the broker.
fn token_in(text: &[u8]) -> Result<Bytes, String> {
    let (decoded, ..) = encoding_rs::UTF_8.decode(text);
    let token = decoded.as_bytes().trim_ascii();
    if token.len() > MAX_TOKEN_BYTES || text.len() >= FILE_BYTES {
        Err(format!(
            "it is longer than {MAX_TOKEN_BYTES} bytes; ask for a token with fewer claims"
        ))
    } else if token.is_empty() {
        Err("it is empty".into())
    } else if !token.iter().all(u8::is_ascii_graphic) {
        Err("it is not one word of ASCII; give the token alone, on one line and without \"Bearer\"".into())
    } else {
        Ok(Bytes::copy_from_slice(token))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_stands_around_a_token_is_left_out() {
        assert_eq!(token_in(b"\xff\xfea\0\r\0\n\0").unwrap(), "a");
        for token in ["a.b.c", &"x".repeat(MAX_TOKEN_BYTES)] {
            for (before, behind) in [("", ""), ("", "\n"), ("\u{feff}", "\r\n"), (" \t", "\n\n")] {
                assert_eq!(
                    token_in(format!("{before}{token}{behind}").as_bytes()).unwrap(),
                    token
                );
            }
        }
    }

    #[test]
    fn what_is_no_token_is_refused_without_being_shown() {
        let cut_off = " ".repeat(FILE_BYTES - 6) + "secret";
        for (text, expected) in [
            (&b""[..], "empty"),
            (b"\xef\xbb\xbf\r\n", "empty"),
            (&[b'x'; MAX_TOKEN_BYTES + 1], "longer"),
            (cut_off.as_bytes(), "longer"),
            (b"Bearer secret", "one word"),
            (b"secret\nsecret", "one word"),
            (b"secret\xff", "one word"),
        ] {
            let reason = token_in(text).unwrap_err();
            assert!(
                reason.contains(expected) && !reason.contains("secret"),
                "{reason}"
            );
        }
    }

    #[test]
    fn only_a_token_that_says_so_has_expired() {
        let has_expired = |claims: &str| {
            let tokens = Tokens::new(Source::File(PathBuf::new()), RENEWAL_INTERVAL, false);
            *tokens.last.lock().unwrap() =
                Some(format!("e30.{}.c2ln", URL_SAFE_NO_PAD.encode(claims)).into());
            tokens.has_expired(SystemTime::UNIX_EPOCH + Duration::from_secs(1000))
        };
        assert!(has_expired(r#"{"sub":"ann","exp":999.5}"#));
        for claims in [
            r#"{"exp":1001}"#,
            r#"{"exp":1e300}"#,
            r#"{"exp":"1"}"#,
            "{}",
            "[]",
            "text",
        ] {
            assert!(!has_expired(claims), "{claims}");
        }
    }
}
