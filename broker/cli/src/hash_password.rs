//! `felix hash-password`: prints the hash of the password on standard input, for a broker without the operator.

use std::io::IsTerminal;

use felix_password::Password;
use tokio::io::AsyncReadExt;

use crate::{
    exit::{Exit, Failure},
    output,
};

/// More than the longest password takes in any encoding.
const MAX_INPUT_BYTES: u64 = 4096;

pub(crate) async fn run() -> Result<Exit, Failure> {
    // A terminal would show what is typed.
    if std::io::stdin().is_terminal() {
        return Err(Failure::usage(
            "give the password in a file: felix hash-password < FILE",
        ));
    }
    let mut input = Vec::new();
    let read = tokio::io::stdin()
        .take(MAX_INPUT_BYTES)
        .read_to_end(&mut input)
        .await;
    read.map_err(|error| Failure::permanent(format!("standard input cannot be read: {error}")))?;
    let password = match encoding_rs::UTF_8.decode(&input) {
        (text, _, false) => Password::new(text.as_bytes()),
        (_, _, true) => Err(felix_password::InvalidPassword::NotText),
    };
    let password = password.map_err(|error| Failure::permanent(error.to_string()))?;
    let hash = password
        .hash()
        .map_err(|error| Failure::retry(error.to_string()))?;
    output::write(hash + "\n").await?;
    Ok(Exit::Done)
}
