//! The commands and flags that `felix` and `kubectl felix` share.
//!
//! The plugin sends these types to the `felix` of the broker's image, which may be of another version. So a new field needs a
//! default, and must be left out of the JSON while it has that.

use std::{env, ffi::OsString, time::Duration};

use clap::{Args, Subcommand};
use felix_wire::StreamName;
use jiff::{Span, SpanRelativeTo, Timestamp};
use serde::{Deserialize, Serialize};

use crate::exit::Failure;

/// What the user asks for.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Request {
    pub(crate) command: Command,
    pub(crate) options: Options,
}

#[derive(Args, Clone, Copy, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
#[command(next_display_order = 100)]
pub(crate) struct Options {
    /// Print one JSON object a line
    #[arg(long, short = 'J', global = true)]
    pub(crate) json: bool,
    /// How long to wait for the broker, for example 30s [default: 5s to connect, 60s for an answer]
    #[arg(long, global = true, value_name = "DURATION", value_parser = duration)]
    pub(crate) timeout: Option<Duration>,
}

#[derive(Debug, Deserialize, Serialize, Subcommand)]
pub(crate) enum Command {
    /// Publish the arguments, or the lines of standard input, and say what was acknowledged
    #[command(visible_alias = "pub")]
    Publish(Publish),
    /// Print the records of a stream as they come
    #[command(visible_alias = "sub")]
    Tail(Tail),
    /// List the streams and what they keep
    Streams,
    /// List the brokers, and how many shards each leads
    Brokers,
    /// List who is connected, from where, and how far behind: the slowest 100
    Clients,
    /// Measure latency and throughput for about a minute, at full load
    Bench(Bench),
}

#[derive(Args, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Publish {
    /// Name of the stream
    #[arg(value_parser = stream)]
    pub(crate) stream: String,
    /// One record each. Without any, or with - alone, each line of standard input is a record
    #[arg(value_name = "VALUE", allow_negative_numbers = true)]
    pub(crate) values: Vec<OsString>,
    /// Key of the records that have none of their own
    #[arg(long, short)]
    pub(crate) key: Option<OsString>,
    /// Split each record at the first DELIMITER into key and value; \t is a tab
    #[arg(long, short = 'K', value_name = "DELIMITER", value_parser = delimiter)]
    pub(crate) key_delimiter: Option<String>,
    /// Add a header to each record; may be repeated
    #[arg(long = "header", short = 'H', value_name = "NAME=VALUE", value_parser = header)]
    pub(crate) headers: Vec<(String, String)>,
    /// Publish all of standard input as one record, byte for byte
    #[arg(long)]
    pub(crate) raw: bool,
    /// Read records as tail --json prints them
    #[arg(long, conflicts_with_all = ["raw", "key_delimiter"])]
    pub(crate) from_json: bool,
}

#[derive(Args, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Tail {
    /// Name of the stream
    #[arg(value_parser = stream)]
    pub(crate) stream: String,
    /// Where to begin: latest, earliest, an offset, an age such as 10m, or a time such as 2026-05-04T12:00Z
    /// [default: latest; with --exit, earliest]
    #[arg(long, short = 'o', value_name = "START", value_parser = origin, allow_negative_numbers = true)]
    pub(crate) from: Option<Origin>,
    /// End after this many records
    #[arg(long, short, value_name = "RECORDS")]
    pub(crate) count: Option<u64>,
    /// End after the last record that is stored now
    #[arg(long, short)]
    pub(crate) exit: bool,
    /// Print time, shard, offset, key and headers before each value
    #[arg(long, short, group = "format")]
    pub(crate) verbose: bool,
    /// Print the key and DELIMITER before each value; \t is a tab
    #[arg(long, short = 'K', value_name = "DELIMITER", value_parser = delimiter, group = "format")]
    pub(crate) key_delimiter: Option<String>,
    /// Write the values byte for byte, with nothing between them, to a file or a pipe
    #[arg(long, group = "format")]
    pub(crate) raw: bool,
    /// Write only gaps and errors to standard error
    #[arg(long, short)]
    pub(crate) quiet: bool,
}

#[derive(Args, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Bench {
    /// A stream that may be filled with test records. Without it, a memory stream is created and deleted afterwards
    #[arg(value_parser = stream)]
    pub(crate) stream: Option<String>,
}

/// Where `tail` begins.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Serialize)]
pub(crate) enum Origin {
    Latest,
    Earliest,
    Offset(u64),
    Time(Timestamp),
}

impl Request {
    /// The request of this process's command line. The only value `-` stands for standard input, unless `--` makes it literal.
    pub(crate) fn new(mut command: Command, options: Options) -> Self {
        if let Command::Publish(publish) = &mut command
            && publish.values == ["-"]
            && !env::args_os().any(|argument| argument == "--")
        {
            publish.values.clear();
        }
        Self { command, options }
    }

    /// Refuses what the parser cannot know to be wrong.
    pub(crate) fn check(&self, to_terminal: bool) -> Result<(), Failure> {
        if matches!(&self.command, Command::Publish(publish) if publish.raw && !publish.values.is_empty()) {
            return Err(Failure::usage(
                "--raw publishes standard input; leave out the values",
            ));
        }
        let Command::Tail(tail) = &self.command else {
            return Ok(());
        };
        if self.options.json && (tail.raw || tail.verbose || tail.key_delimiter.is_some()) {
            return Err(Failure::usage(
                "--json prints the whole record; leave out --raw, --verbose and --key-delimiter",
            ));
        }
        if tail.raw && to_terminal {
            return Err(Failure::usage(
                "--raw does not write to a terminal; redirect the output to a file or a program",
            ));
        }
        Ok(())
    }
}

fn stream(text: &str) -> Result<String, String> {
    StreamName::new(text)
        .map(|_| text.to_owned())
        .map_err(|error| error.to_string())
}

fn duration(text: &str) -> Result<Duration, &'static str> {
    let signed = text
        .parse::<Span>()
        .and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()));
    let positive = signed.ok().filter(|signed| signed.is_positive());
    positive
        .map(|signed| signed.unsigned_abs())
        .ok_or("write a duration with its unit, such as 500ms, 30s or 1h30m")
}

fn origin(text: &str) -> Result<Origin, &'static str> {
    let ago = || Timestamp::now().checked_sub(duration(text).ok()?).ok();
    let time = || text.parse().ok().or_else(ago).map(Origin::Time);
    match text {
        "latest" | "end" => Ok(Origin::Latest),
        "earliest" | "beginning" => Ok(Origin::Earliest),
        _ => text.parse().ok().map(Origin::Offset).or_else(time).ok_or(
            "write latest, earliest, an offset, an age such as 10m, or a time such as 2026-05-04T12:00Z",
        ),
    }
}

fn delimiter(text: &str) -> Result<String, &'static str> {
    (!text.is_empty())
        .then(|| text.replace(r"\t", "\t"))
        .ok_or("write at least one character")
}

fn header(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text
        .split_once('=')
        .filter(|(name, _)| !name.is_empty())
        .ok_or("write NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_is_a_word_an_offset_an_age_or_a_time() {
        assert_eq!(origin("beginning"), Ok(Origin::Earliest));
        assert_eq!(origin("17"), Ok(Origin::Offset(17)));
        assert_eq!(
            origin("1970-01-01T00:01Z"),
            Ok(Origin::Time(Timestamp::constant(60, 0)))
        );
        let Ok(Origin::Time(time)) = origin("2d") else {
            panic!("not a time")
        };
        assert_eq!(Timestamp::now().duration_since(time).as_hours(), 48);
        for wrong in ["", "-5", "-5m", "first", "2026-05-04T12:00"] {
            assert!(origin(wrong).is_err(), "{wrong}");
        }
    }
}
