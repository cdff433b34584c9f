//! Runs `kubectl felix` in a scenario's namespace, and prints what a user would see. The plugin must be on the PATH.

use std::process::{Output, Stdio};

use anyhow::{Result, ensure};
use tokio::process::{Child, Command};

use crate::Space;

/// Starts a command, whose words are separated by single spaces.
///
/// # Errors
/// If kubectl cannot be started.
pub fn start(space: &Space, line: &str) -> Result<Child> {
    eprintln!("$ kubectl felix {line}");
    Ok(Command::new("kubectl")
        .args(["felix", "--namespace", &space.name, "--timeout=1m"])
        .args(line.split(' '))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .process_group(0)
        .kill_on_drop(true)
        .spawn()?)
}

/// Waits for the end of a command.
///
/// # Errors
/// If it has another exit code, or has not printed these words.
pub async fn finish(child: Child, code: i32, words: &str) -> Result<Output> {
    let output = child.wait_with_output().await?;
    let printed = [&output.stderr, &output.stdout]
        .map(|bytes| str::from_utf8(bytes).unwrap_or("(binary)\n"))
        .concat();
    eprintln!("{printed}[{}]", output.status);
    ensure!(
        output.status.code() == Some(code) && printed.contains(words),
        "expected exit code {code} and {words:?}"
    );
    Ok(output)
}

/// Runs a command to its end.
///
/// # Errors
/// See [`finish`].
pub async fn expect(space: &Space, line: &str, code: i32, words: &str) -> Result<Output> {
    finish(start(space, line)?, code, words).await
}
