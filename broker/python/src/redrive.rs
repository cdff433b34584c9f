//! A redrive, which needs both a client and the admin API.

use felix_client::{Client, Nanos};
use felix_redrive::{Action, Choice, Counts, Error, Note, Redrive};
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;

use crate::admin::{self, Access};
use crate::engine::duration;
use crate::errors::{FinalError, RetryError, StreamErrors};

/// How many notes a result has.
const MAX_NOTES: usize = 100;

/// The arguments of `Admin.redrive`.
#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct Options {
    brokers: Vec<admin::Options>,
    timeout: f64,
    stream: String,
    group: String,
    dead_letters: String,
    shard: Option<u32>,
    /// The first and the last offset of each range.
    offsets: Vec<(u64, u64)>,
    keys: Vec<Vec<u8>>,
    reason: Option<String>,
    since: Option<u64>,
    until: Option<u64>,
    republish: bool,
    discard: bool,
    dry_run: bool,
}

/// The fields of `felix.Redriven`.
#[derive(IntoPyObject)]
pub(crate) struct Outcome {
    redriven: u64,
    republished: u64,
    discarded: u64,
    not_chosen: u64,
    left: u64,
    gaps: u64,
    notes: Vec<String>,
}

impl Options {
    fn into_redrive(self, client: Client) -> PyResult<Redrive> {
        let action = match (self.republish, self.discard) {
            (false, false) => Action::HandBack,
            (true, false) => Action::HandBackOrRepublish,
            (false, true) => Action::Discard,
            (true, true) => return Err(PyValueError::new_err("give republish or discard, not both")),
        };
        let configs = Vec::from_iter(self.brokers.iter().map(admin::Options::config));
        let api = felix_admin::Client::any_of(&configs);
        Ok(Redrive {
            client,
            api: api.map_err(|error| admin::exception(&error, Access::Read))?,
            stream: self.stream,
            group: self.group,
            dead_letters: self.dead_letters,
            choice: Choice {
                shard: self.shard,
                offsets: self
                    .offsets
                    .into_iter()
                    .map(|(first, last)| first..=last)
                    .collect(),
                keys: self.keys.into_iter().collect(),
                reason: self.reason,
                since: self.since.map(Nanos),
                until: self.until.map(Nanos),
            },
            action,
            is_dry_run: self.dry_run,
            timeout: duration(self.timeout),
        })
    }
}

pub(crate) async fn run(client: Client, options: Options) -> PyResult<Outcome> {
    let redrive = options.into_redrive(client)?;
    let mut counts = Counts::default();
    let mut notes = Vec::new();
    let mut keep = |note| {
        if notes.len() < MAX_NOTES {
            notes.push(match note {
                Note::Gap(gap) => format!("{}: {gap}", redrive.dead_letters),
                Note::Text(text) => text,
            });
        }
    };
    let ended = redrive.run(&mut counts, &mut keep).await;
    ended.map_err(|error| exception(error, &redrive))?;
    Ok(Outcome {
        redriven: counts.redriven,
        republished: counts.republished,
        discarded: counts.discarded,
        not_chosen: counts.not_chosen,
        left: counts.left,
        gaps: counts.gaps,
        notes,
    })
}

fn exception(error: Error, redrive: &Redrive) -> PyErr {
    match error {
        Error::Arguments(message) => PyValueError::new_err(message),
        Error::NotFound(message) => FinalError::new_err((message, "NotFound")),
        Error::Unsuitable(message) => FinalError::new_err(message),
        Error::Busy(_) => RetryError::new_err(error.to_string()),
        Error::Admin(error) => admin::exception(&error, Access::Write),
        Error::Letters(error) => StreamErrors::new(&redrive.dead_letters).of_subscribe(error),
        Error::Republish(error) => StreamErrors::new(&redrive.stream).of_publish(error),
        Error::ReadProgress(stream, error) => StreamErrors::new(&stream).of_table(error),
        Error::StoreProgress(stream, error) => StreamErrors::new(&stream).of_publish(error),
    }
}
