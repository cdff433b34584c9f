//! This program as a child process in one of its roles.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, bail};
use felix_latency::engine::pace::STALL;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use super::roles::{RoleRequest, RoleResponse};
use crate::servers::process::RESPONSE_TIMEOUT;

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
