//! The commands that use the broker's admin API, and what its errors mean on the command line.
//!
//! Listings fetch plain JSON, so that `--json` also shows the fields of newer brokers.

pub(crate) mod access;
pub(crate) mod brokers;
pub(crate) mod clients;
pub(crate) mod delete_records;
pub(crate) mod group_settings;
mod group_stops;
mod group_waits;
pub(crate) mod groups;
pub(crate) mod jobs;
pub(crate) mod limits;
pub(crate) mod redrive;
pub(crate) mod repair;
pub(crate) mod reset;
pub(crate) mod stream_changes;
mod stream_settings;
pub(crate) mod streams;
pub(crate) mod subscriptions;
pub(crate) mod teams;
pub(crate) mod transactions;
pub(crate) mod update;

use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBackoff, ExponentialBuilder};
use felix_admin::{Client, Error, Setting, Shard, ShardList, paths};
use serde::Deserialize;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use crate::{
    command::Options,
    connection::{CONNECT_TIMEOUT, RESPONSE_TIMEOUT},
    exit::{Exit, Failure},
};

/// Pause between requests to a broker that is not ready yet.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The pauses after conflicts. Each is lengthened at random, up to twice its time.
const CONFLICT_PAUSES: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(10))
    .with_max_delay(Duration::from_millis(500))
    .with_jitter()
    .without_max_times();

/// Repeats a change that another change of the catalogue has got in the way of, until the timeout.
struct Conflicts {
    deadline: Instant,
    pauses: ExponentialBackoff,
}

impl Conflicts {
    fn new(options: Options) -> Self {
        Self {
            deadline: Instant::now() + options.timeout.unwrap_or(RESPONSE_TIMEOUT),
            pauses: CONFLICT_PAUSES.build(),
        }
    }

    /// Returns whether to read and try again, after a random pause that lets concurrent commands take turns.
    async fn pause_after(&mut self, error: &Error) -> bool {
        if !matches!(error.code(), Some("VersionConflict" | "Growing")) || Instant::now() >= self.deadline {
            return false;
        }
        sleep(self.pauses.next().unwrap_or_default()).await;
        true
    }
}

/// `None` if the broker has nothing at this path.
async fn get(api: &Client, path: &str) -> Result<Option<Value>, Failure> {
    match api.get(path).await {
        Err(error) if error.is_not_found() => Ok(None),
        response => Ok(Some(response?)),
    }
}

/// Retries until the timeout while the broker cannot respond yet.
async fn get_when_served(api: &Client, path: &str, options: Options) -> Result<Value, Error> {
    let deadline = Instant::now() + options.timeout.unwrap_or(CONNECT_TIMEOUT);
    loop {
        match api.get(path).await {
            Err(Error::Rejected { status: 503, .. }) if Instant::now() < deadline => sleep(RETRY_PAUSE).await,
            response => return response,
        }
    }
}

/// Fetches the list that a stream has at `path`. Retries while the broker is opening the stream's logs, as it is right
/// after `streams create`.
async fn get_of_stream(api: &Client, stream: &str, path: &str, options: Options) -> Result<Value, Failure> {
    match get_when_served(api, path, options).await {
        // `subscriptions` has the same tips as `groups`.
        Err(error) if error.is_missing() => Err(no_such_stream_after("groups", stream)),
        response => Ok(response?),
    }
}

/// Whether the shards are known to have no record. Their offsets may still have risen, by control batches.
fn has_no_records(shards: &[Shard]) -> bool {
    let is_empty = |shard: &Shard| shard.state == "open" && shard.max_records() == 0;
    !shards.is_empty() && shards.iter().all(is_empty)
}

/// Whether the stream is known to have no record.
async fn is_empty(api: &Client, stream: &str) -> bool {
    let list = api.get::<ShardList>(&paths::shards(stream)).await;
    list.is_ok_and(|list| has_no_records(&list.shards))
}

/// Reads a part of a response as one of the API's types.
fn typed<'a, T: Deserialize<'a>>(json: &'a Value) -> Result<T, Failure> {
    T::deserialize(json).map_err(|error| {
        Failure::permanent(format!(
            "the response of the admin API cannot be read: {error}; use the felix of the broker's version"
        ))
    })
}

/// Joins a flag or field to the broker's message about it. Many of these messages begin with their verb.
fn about(subject: &str, message: &str) -> String {
    match message.split_once(' ') {
        Some(("is" | "has" | "must" | "cannot" | "refuses" | "would", _)) => format!("{subject} {message}"),
        Some(_) | None => format!("{subject}: {message}"),
    }
}

fn not_a_broker() -> Failure {
    Failure::permanent("this is not the admin API of a broker; check --admin-api")
}

pub(crate) fn no_such_stream(name: &str) -> Failure {
    Failure::permanent(format!(
        "there is no stream {name}; the command `streams` lists them"
    ))
}

/// For a name that stands where `command` also takes a subcommand. It may be a word of another tool.
fn no_such_stream_after(command: &str, name: &str) -> Failure {
    match crate::usage::foreign::tip(command, name) {
        Some(tip) => Failure::permanent(format!(
            "there is no stream {name}; the command `streams` lists them; if you meant a command: {tip}"
        )),
        None => no_such_stream(name),
    }
}

/// Adds to the message which flag can mend the error.
impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let exit = if error.is_retryable() {
            Exit::Retry
        } else {
            Exit::Final
        };
        let message = match &error {
            Error::Config { setting, .. } => match setting {
                Setting::Address => return Self::usage("--admin-api must be HOST:PORT"),
                Setting::ServerName => {
                    return Self::usage("--server-name must be a DNS name or an IP address");
                }
                Setting::CaPem => "the file of --admin-api-ca or --ca holds no certificate in PEM".to_owned(),
                Setting::Token => "the file of --admin-api-token-file must hold the token alone".to_owned(),
            },
            Error::Tls { host, message } => {
                format!(
                    "the TLS handshake with {host} failed: {message}; check --server-name, and --admin-api-ca or --ca"
                )
            }
            Error::Rejected { status: 401, .. } => {
                "the admin API refused the token; check --admin-api-token-file, or that your own token may read the stream".to_owned()
            }
            Error::Unreachable { .. } | Error::Timeout { .. } | Error::BadResponse { .. } => {
                format!("{error}, and --admin-api")
            }
            Error::Rejected { .. } | Error::BadRequest { .. } => error.to_string(),
        };
        Self::new(exit, message)
    }
}
