//! Why settings were refused; each message names the setting as the user wrote it.

use std::path::PathBuf;

use super::{Entry, Settings};

/// Why settings were refused.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    /// A variable begins with `FELIX_`, but names no setting.
    #[error(
        "unknown environment variable {name}{}; `felix-broker --help` lists those that exist",
        suggestion(name, Entry::variable)
    )]
    UnknownVariable {
        /// The variable.
        name: String,
    },
    /// A key of the configuration file names no setting.
    #[error("unknown key `{key}` in {path}{}; `felix-broker --help` lists those that exist", suggestion(key, |entry| entry.name.to_owned()))]
    UnknownKey {
        /// The key.
        key: String,
        /// The configuration file.
        path: PathBuf,
    },
    /// A value has the wrong type or is out of bounds.
    #[error("{place} {} {expected}", finding(value))]
    Invalid {
        /// Flag, variable or key of a file.
        place: String,
        /// What was given.
        value: String,
        /// What is allowed.
        expected: String,
    },
    /// The configuration file cannot be read.
    #[error("configuration file {path}: {source}")]
    Unreadable {
        /// The configuration file.
        path: PathBuf,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// The configuration file is not a YAML mapping.
    #[error("configuration file {path}: {reason}")]
    Syntax {
        /// The configuration file.
        path: PathBuf,
        /// Where and why.
        reason: String,
    },
}

/// The name that was probably meant, as the end of a sentence; nothing if none is similar.
fn suggestion(given: &str, name: impl Fn(&Entry) -> String) -> String {
    /// Similarity from 0 to 1 above which a name is suggested.
    const SIMILAR: f64 = 0.85;
    let names = Settings::TABLE.iter().map(name);
    let compared = names.map(|name| (strsim::jaro_winkler(&name, given), name));
    match compared.max_by(|one, other| one.0.total_cmp(&other.0)) {
        Some((similarity, name)) if similarity > SIMILAR => format!(", is {name} meant?"),
        _ => String::new(),
    }
}

/// The words between a wrong setting and what is expected of it.
fn finding(value: &str) -> String {
    if value.is_empty() {
        return "has no value; set it to".to_owned();
    }
    format!("is {value:?}, expected")
}
