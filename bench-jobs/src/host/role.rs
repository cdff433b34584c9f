//! This program as a child process in one of its roles, and the lines of JSON that parent and child exchange. The parent's first line
//! is the role's [`Name`]. Each line of the child is a `Result`.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context;
use felix_latency::engine::pace::STALL;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines, Stdin};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use super::child::{RESPONSE_TIMEOUT, this_program};

/// What a child process does.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(crate) enum Name {
    /// The publishers of a case.
    Publishers,
    /// All subscribers of a case.
    Subscribers,
}

/// The parent, as the child sees it.
pub(crate) struct Parent(Lines<BufReader<Stdin>>);

impl Parent {
    pub(crate) fn on_standard_input() -> Self {
        Self(BufReader::new(tokio::io::stdin()).lines())
    }

    /// Reads the next request.
    pub(crate) async fn request<T: DeserializeOwned>(&mut self) -> anyhow::Result<T> {
        let line = self.0.next_line().await?.context("the parent has ended")?;
        serde_json::from_str(&line).with_context(|| format!("reading {line:?}"))
    }

    pub(crate) fn respond(&self, response: Result<impl Serialize, String>) -> anyhow::Result<()> {
        println!("{}", serde_json::to_string(&response)?);
        Ok(())
    }

    /// Waits until the parent has no more requests.
    pub(crate) async fn until_closed(&mut self) -> anyhow::Result<()> {
        while self.0.next_line().await?.is_some() {}
        Ok(())
    }
}

/// This program in a role. It ends when this is dropped.
pub(crate) struct Role {
    child: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
}

impl Role {
    /// Starts a role with the given number of threads, in this network namespace or in another.
    pub(crate) async fn start(name: Name, workers: usize, network: Option<&Path>) -> anyhow::Result<Self> {
        let program = this_program()?;
        let mut command = Command::new(&program);
        if let Some(network) = network {
            command = Command::new("nsenter");
            command.arg(format!("--net={}", network.display())).arg(program);
        }
        let mut role = Self::of(command.args(["role", "--workers", &workers.to_string()]))?;
        role.send(&name).await?;
        Ok(role)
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

    /// Sends a request whose response is read later.
    pub(crate) async fn send(&mut self, request: &impl Serialize) -> anyhow::Result<()> {
        let line = serde_json::to_string(request)? + "\n";
        self.input
            .write_all(line.as_bytes())
            .await
            .context("asking a role")
    }

    /// Sends a request and reads the response of a role that first works for this long.
    pub(crate) async fn ask<T: DeserializeOwned>(
        &mut self,
        request: &(impl Serialize + Sync),
        work: Duration,
    ) -> anyhow::Result<T> {
        self.send(request).await?;
        self.response(work).await
    }

    /// Reads the response to the last request.
    pub(crate) async fn response<T: DeserializeOwned>(&mut self, work: Duration) -> anyhow::Result<T> {
        let line = tokio::time::timeout(work + RESPONSE_TIMEOUT + STALL, self.output.next_line())
            .await
            .context("a role did not answer")??
            .context("a role ended without an answer")?;
        let response: Result<T, String> =
            serde_json::from_str(&line).with_context(|| format!("reading {line:?}"))?;
        response.map_err(anyhow::Error::msg)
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
        let mut silent = Role::of(Command::new("sleep").arg("600")).unwrap();
        let began = Instant::now();
        let work = Duration::from_secs(600);
        assert!(silent.ask::<()>(&(), work).await.is_err());
        assert!(began.elapsed() > work);
    }
}
