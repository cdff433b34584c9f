//! A server as a child process, and where its program is found.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context, anyhow, bail};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

use crate::host::child::{RESPONSE_TIMEOUT, this_program};

/// A server process that announces on standard error when it serves. It is killed when this is dropped.
pub(crate) struct Server {
    child: Child,
}

impl Server {
    /// Starts a program with only these `variables`, and returns what `serving` finds in its lines.
    pub(crate) async fn start<T>(
        program: &Path,
        arguments: Vec<String>,
        variables: &[(&str, &str)],
        mut serving: impl FnMut(&str) -> Option<T>,
    ) -> anyhow::Result<(Self, T)> {
        let mut child = Command::new(program)
            .args(arguments)
            .env_clear()
            .envs(variables.iter().copied())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("starting {}", program.display()))?;
        let mut lines = BufReader::new(child.stderr.take().context("no pipe")?).lines();
        let mut last = String::new();
        let found = tokio::time::timeout(RESPONSE_TIMEOUT, async {
            while let Some(line) = lines.next_line().await? {
                if let Some(found) = serving(&line) {
                    return Ok(Some(found));
                }
                last = line;
            }
            anyhow::Ok(None)
        });
        let found = found
            .await
            .with_context(|| format!("{} did not say that it serves", program.display()))??
            .with_context(|| format!("{} ended; its last line: {last}", program.display()))?;
        // Keeps reading, because a full pipe would block the server.
        tokio::spawn(async move { while let Ok(Some(_)) = lines.next_line().await {} });
        Ok((Self { child }, found))
    }

    /// Kills several and waits until they are gone, so that their folders can be removed.
    pub(crate) async fn kill_all(servers: Vec<Self>) -> anyhow::Result<()> {
        for server in servers {
            server.kill().await?;
        }
        Ok(())
    }

    /// Sends it SIGKILL and waits until it is gone.
    pub(crate) async fn kill(mut self) -> anyhow::Result<()> {
        self.child.kill().await.context("killing a server")
    }

    pub(crate) fn pid(&self) -> Option<u32> {
        self.child.id()
    }
}

/// The broker's program: the one that the user has named, or else the one beside this program.
pub(crate) fn broker_program(named: Option<&Path>) -> anyhow::Result<PathBuf> {
    match named {
        Some(program) => Ok(program.into()),
        None => beside("felix-broker").map_err(|error| anyhow!("{error}, or name it with --broker")),
    }
}

/// The program of this name beside this one.
pub(crate) fn beside(name: &str) -> anyhow::Result<PathBuf> {
    let own = this_program()?;
    let path = own.with_file_name(name);
    if path.is_file() {
        Ok(path)
    } else {
        bail!("{} does not exist: build it", path.display())
    }
}
