//! The child processes of layout 2: this program in one of its roles, or a server.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, bail};
use felix_latency::engine::pace::STALL;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use super::role::{RoleRequest, RoleResponse};

/// Timeout for a process to start, connect or respond, in addition to the time that is measured.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// This program in a role. It ends when this is dropped.
pub(crate) struct Role {
    child: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
}

impl Role {
    /// Starts a role with the given number of threads, in this network namespace or in another.
    pub(crate) fn start(workers: usize, network: Option<&Path>) -> anyhow::Result<Self> {
        let program = std::env::current_exe().context("finding this program")?;
        let mut command = Command::new(&program);
        if let Some(network) = network {
            command = Command::new("nsenter");
            command.arg(format!("--net={}", network.display())).arg(program);
        }
        Self::of(command.args(["role", "--workers", &workers.to_string()]))
    }

    fn of(command: &mut Command) -> anyhow::Result<Self> {
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .context("starting this program again")?;
        let (input, output) = child.stdin.take().zip(child.stdout.take()).context("no pipes")?;
        Ok(Self {
            child,
            input,
            output: BufReader::new(output).lines(),
        })
    }

    pub(crate) async fn ask(&mut self, ask: &RoleRequest) -> anyhow::Result<()> {
        let mut line = serde_json::to_string(ask)?;
        line.push('\n');
        self.input
            .write_all(line.as_bytes())
            .await
            .context("asking a role")
    }

    /// Reads the role's next response, which is expected at once.
    pub(crate) async fn answer(&mut self) -> anyhow::Result<RoleResponse> {
        self.answer_after(Duration::ZERO).await
    }

    /// Reads the next response of a role that first works for this long.
    pub(super) async fn answer_after(&mut self, work: Duration) -> anyhow::Result<RoleResponse> {
        let line = tokio::time::timeout(work + RESPONSE_TIMEOUT + STALL, self.output.next_line())
            .await
            .context("a role did not answer")??
            .context("a role ended without an answer")?;
        let answer = serde_json::from_str(&line).with_context(|| format!("reading {line:?}"))?;
        if let RoleResponse::Failed(why) = answer {
            bail!("{why}");
        }
        Ok(answer)
    }

    /// Sends it SIGKILL and waits until it is gone.
    pub(crate) async fn kill(mut self) -> anyhow::Result<()> {
        self.child.kill().await.context("killing a role")
    }

    pub(crate) fn pid(&self) -> Option<u32> {
        self.child.id()
    }
}

/// A server process that announces on standard error when it serves. It is killed when this is dropped.
pub(super) struct Server {
    child: Child,
}

impl Server {
    /// Starts a program without this one's environment and returns what `serving` finds in its lines.
    pub(super) async fn start<T>(
        program: &Path,
        arguments: Vec<String>,
        mut serving: impl FnMut(&str) -> Option<T>,
    ) -> anyhow::Result<(Self, T)> {
        let mut child = Command::new(program)
            .args(arguments)
            .env_clear()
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

    /// Sends it SIGKILL and waits until it is gone.
    pub(super) async fn kill(mut self) -> anyhow::Result<()> {
        self.child.kill().await.context("killing a server")
    }

    pub(super) fn pid(&self) -> Option<u32> {
        self.child.id()
    }
}

/// The broker's program: the one that the user has named, or else the one beside this program.
pub(crate) fn broker_program(named: Option<&Path>) -> anyhow::Result<PathBuf> {
    named.map_or_else(|| beside("felix-broker"), |program| Ok(program.into()))
}

/// The program of this name beside this one.
pub(crate) fn beside(name: &str) -> anyhow::Result<PathBuf> {
    let own = std::env::current_exe().context("finding this program")?;
    let path = own.with_file_name(name);
    if path.is_file() {
        Ok(path)
    } else {
        bail!(
            "{} does not exist: build it, or name it with --broker",
            path.display()
        )
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    /// The test's clock is paused, and advances by itself to the deadline.
    #[tokio::test(start_paused = true)]
    async fn a_role_is_given_up_only_after_the_time_that_it_works() {
        let mut silent = Role::of(&mut Command::new("cat")).unwrap();
        let (began, work) = (Instant::now(), Duration::from_secs(600));
        assert!(silent.answer_after(work).await.is_err());
        assert!(began.elapsed() > work);
    }
}
