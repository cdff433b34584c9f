//! [`Document`]: the body of a request that changes the authentication, which is also the file of `access set`.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Read},
    path::Path,
};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::unique_keys::UniqueKeys;
use crate::exit::Failure;

/// The broker takes 8 MiB. A file may be larger, by its indentation or its encoding.
const MAX_FILE_BYTES: u64 = 32 << 20;

/// Its parts stay plain JSON, so that the broker sees mistyped fields, and those that only a newer release knows.
#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, expecting = "an object")]
pub(super) struct Document {
    pub(super) catalogue_version: Option<u64>,
    pub(super) spec: Option<Value>,
    #[serde(default)]
    pub(super) streams: BTreeMap<String, Value>,
}

impl Document {
    /// `-` stands for standard input.
    pub(super) async fn read(path: &Path) -> Result<Self, Failure> {
        let owned = path.to_owned();
        let read = tokio::task::spawn_blocking(move || read_text(&owned)).await;
        let name = if path == "-" {
            "standard input".into()
        } else {
            path.to_string_lossy()
        };
        let text = read
            .unwrap_or_else(|error| Err(error.into()))
            .map_err(|error| Failure::permanent(format!("{name} cannot be read: {error}")))?;
        let parsed = serde_json::from_str(&text).and_then(|UniqueKeys| serde_json::from_str::<Self>(&text));
        let mistake = match parsed {
            Ok(document) if document.spec.is_some() || !document.streams.is_empty() => return Ok(document),
            Ok(_) => "it sets nothing".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(Failure::permanent(format!(
            "{name}: {mistake}; write JSON with spec, streams or both, as `access --json` prints it"
        )))
    }

    /// Whether it has the type `none`.
    pub(super) fn lets_everybody_in(&self) -> bool {
        self.spec.as_ref().is_some_and(|spec| spec["type"] == "none")
    }
}

fn read_text(path: &Path) -> io::Result<String> {
    let input: Box<dyn Read> = if path == "-" {
        Box::new(io::stdin())
    } else {
        Box::new(File::open(path)?)
    };
    let mut bytes = Vec::new();
    if input.take(MAX_FILE_BYTES).read_to_end(&mut bytes)? as u64 == MAX_FILE_BYTES {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    match encoding_rs::UTF_8.decode(&bytes) {
        (text, _, false) => Ok(text.into_owned()),
        (_, _, true) => Err(io::Error::other("it is not text in UTF-8")),
    }
}
