//! Prints the log of a Job. `kubectl logs --follow` also ends with 0 when the kubelet restarts, so the log is read again after the Job's end.

use std::process::Stdio;

use tokio::io::AsyncReadExt;

use super::kubectl::{Kubectl, cannot_run};
use crate::{exit::Failure, input::CHUNK_BYTES, output};

/// A log whose beginning was printed.
pub(super) struct JobLog {
    job: String,
    printed_bytes: usize,
}

impl JobLog {
    /// Prints the log until the Job ends, or the connection does.
    pub(super) async fn follow(kubectl: &Kubectl, job: &str) -> Result<Self, Failure> {
        let job = format!("job/{job}");
        let mut command = kubectl.command(&["logs", "--follow", &job]);
        let mut child = command.stderr(Stdio::inherit()).spawn().map_err(cannot_run)?;
        let mut printed_bytes = 0;
        let mut buffer = vec![0; CHUNK_BYTES];
        while let Some(stdout) = &mut child.stdout
            && let Ok(length @ 1..) = stdout.read(&mut buffer).await
        {
            output::write(&buffer[..length]).await?;
            printed_bytes += length;
        }
        Ok(Self { job, printed_bytes })
    }

    /// Prints what is missing. The Job must have ended.
    pub(super) async fn finish(self, kubectl: &Kubectl) -> Result<(), Failure> {
        let whole = kubectl.run(&["logs", &self.job], "").await.map_err(|failure| {
            Failure::retry(format!(
                "the Job has ended, but its output may be incomplete ({}); read it with `kubectl logs {}`",
                failure.message, self.job
            ))
        })?;
        let missing = whole.get(self.printed_bytes..).unwrap_or_default();
        output::write(missing).await.map(drop)
    }
}
