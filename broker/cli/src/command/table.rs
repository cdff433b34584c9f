//! The flags of `table`.

use std::ffi::OsString;

use clap::Args;
use serde::{Deserialize, Serialize};

use super::values;

#[derive(Args, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ShowTable {
    /// Name of a compacted stream
    #[arg(value_parser = values::stream)]
    pub(crate) stream: String,
    /// Print only the value of this key. If the key has no value, the command fails
    #[arg(allow_negative_numbers = true)]
    pub(crate) key: Option<OsString>,
    /// Print only the keys that begin with this; may be repeated
    #[arg(long = "prefix", value_name = "PREFIX", conflicts_with = "key")]
    pub(crate) prefixes: Vec<OsString>,
    /// After the present values, print each change until Ctrl-C
    #[arg(long, short)]
    pub(crate) follow: bool,
    /// Print DELIMITER between key and value [default: a tab]
    #[arg(long, short = 'K', value_name = "DELIMITER", value_parser = values::delimiter)]
    pub(crate) key_delimiter: Option<String>,
    /// Write the value of KEY byte for byte, to a file or a pipe
    #[arg(long, requires = "key", conflicts_with_all = ["follow", "key_delimiter", "prefixes"])]
    pub(crate) raw: bool,
    /// How much memory the table may take [default: 256Mi; with kubectl felix, 32Mi]
    #[arg(long, value_name = "SIZE", value_parser = values::bytes)]
    pub(crate) max_bytes: Option<u64>,
}
