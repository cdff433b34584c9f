//! The flags of `groups redrive`.

use std::{ffi::OsString, ops::RangeInclusive, os::unix::ffi::OsStrExt};

use clap::Args;
use felix_client::Nanos;
use felix_redrive::{Action, Choice};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Origin, values};

#[derive(Args, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Redrive {
    /// Name of the stream
    #[arg(value_parser = values::stream)]
    pub(crate) stream: String,
    /// Name of the group
    #[arg(value_parser = values::subscription)]
    pub(crate) name: String,
    /// The stream that has the group's dead letters
    #[arg(long, value_name = "STREAM", value_parser = values::stream)]
    pub(crate) dead_letters: String,
    /// Take only the letters in this shard of the dead-letter stream
    #[arg(long)]
    shard: Option<u32>,
    /// Take only the letters at these offsets of the dead-letter stream, such as 3 or 3,10-20
    #[arg(long = "offset", value_delimiter = ',', value_parser = offsets)]
    #[serde(default)]
    offsets: Vec<RangeInclusive<u64>>,
    /// Take only the letters with this key; may be repeated
    #[arg(long = "key", short, value_name = "KEY", allow_negative_numbers = true)]
    #[serde(default)]
    keys: Vec<OsString>,
    /// Take only the letters whose reason contains this text
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    /// Take only the jobs that failed since then: an age such as 2h, or a time
    #[arg(long, value_name = "TIME", value_parser = time)]
    since: Option<Timestamp>,
    /// Take only the jobs that failed before then
    #[arg(long, value_name = "TIME", value_parser = time)]
    until: Option<Timestamp>,
    /// Publish a job again if its original record cannot be handed back. All readers of the stream then get it
    #[arg(long)]
    #[serde(default)]
    republish: bool,
    /// Deliver nothing, and let later redrives skip these letters. They stay in their stream
    #[arg(long, conflicts_with = "republish")]
    #[serde(default)]
    discard: bool,
    /// List the letters and what would happen to each, and change nothing
    #[arg(long)]
    #[serde(default)]
    pub(crate) dry_run: bool,
}

impl Redrive {
    pub(crate) fn choice(&self) -> Choice {
        let nanos = |time: Timestamp| Nanos(time.as_nanosecond().max(0).try_into().unwrap_or(u64::MAX));
        Choice {
            shard: self.shard,
            offsets: self.offsets.clone(),
            keys: self.keys.iter().map(|key| key.as_bytes().to_vec()).collect(),
            reason: self.reason.clone(),
            since: self.since.map(nanos),
            until: self.until.map(nanos),
        }
    }

    pub(crate) fn action(&self) -> Action {
        if self.discard {
            Action::Discard
        } else if self.republish {
            Action::HandBackOrRepublish
        } else {
            Action::HandBack
        }
    }
}

fn offsets(text: &str) -> Result<RangeInclusive<u64>, &'static str> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.trim().parse(), last.trim().parse()) {
        (Ok(first), Ok(last)) if first <= last => Ok(first..=last),
        _ => Err("write an offset, or the first and the last of a range, such as 10-20"),
    }
}

fn time(text: &str) -> Result<Timestamp, &'static str> {
    match values::origin(text) {
        Ok(Origin::Time(time)) => Ok(time),
        Ok(Origin::Latest) => Ok(Timestamp::now()),
        _ => Err("write an age such as 10m, or a time with its zone such as 2026-05-04T12:00Z"),
    }
}
