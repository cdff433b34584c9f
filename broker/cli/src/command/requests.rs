//! The flags of `request` and `reply`.

use std::ffi::OsString;

use clap::Args;
use serde::{Deserialize, Serialize};

use super::values;

#[derive(Args, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SendRequest {
    /// Name of a memory stream
    #[arg(value_parser = values::stream)]
    pub(crate) stream: String,
    /// The value of the request. Without a VALUE, or with -, all of standard input is sent
    #[arg(allow_negative_numbers = true)]
    pub(crate) value: Option<OsString>,
    /// Key of the request
    #[arg(long, short)]
    pub(crate) key: Option<OsString>,
    /// Add a header; may be repeated
    #[arg(long = "header", short = 'H', value_name = "NAME=VALUE", value_parser = values::header)]
    pub(crate) headers: Vec<(String, String)>,
    /// Write the reply byte for byte, to a file or a pipe
    #[arg(long)]
    pub(crate) raw: bool,
    /// If the stream has no responder yet, wait for one until the timeout
    #[arg(long, short)]
    #[serde(default)]
    pub(crate) wait: bool,
}

#[derive(Args, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Reply {
    /// Name of a memory stream
    #[arg(value_parser = values::stream)]
    pub(crate) stream: String,
    /// The reply to each request
    #[arg(required_unless_present = "echo", allow_negative_numbers = true)]
    pub(crate) value: Option<OsString>,
    /// Reply with the value of the request
    #[arg(long, conflicts_with = "value")]
    pub(crate) echo: bool,
    /// End after this many records
    #[arg(long, short, value_name = "RECORDS")]
    pub(crate) count: Option<u64>,
    /// Print time, shard, offset, key and headers before each request
    #[arg(long, short)]
    pub(crate) verbose: bool,
}
