//! Writes results to standard output, whose reader may stall or leave, and messages to standard error.

use std::{
    io::{self, Write},
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use tokio::{
    io::{Interest, unix::AsyncFd},
    task::spawn_blocking,
};

use crate::{escape, exit::Failure};

static WRITTEN_BYTES: AtomicU64 = AtomicU64::new(0);

/// How much this process has written with [`write`].
pub(crate) fn written_bytes() -> u64 {
    WRITTEN_BYTES.load(Relaxed)
}

/// Writes one line to standard error.
pub(crate) fn note(message: &str) {
    felix_logging::eprintln!("felix: {}", escape::text(message));
}

/// Writes to standard output, and returns whether that still has a reader. A reader that has left, as `head` does, is no failure.
pub(crate) async fn write(bytes: impl AsRef<[u8]>) -> Result<bool, Failure> {
    let bytes = bytes.as_ref().to_vec();
    let length = bytes.len() as u64;
    // tokio's stdout would wake a thread twice, for the write and for the flush. An ordered group writes each job by itself.
    let written = spawn_blocking(move || {
        let mut stdout = io::stdout().lock();
        stdout.write_all(&bytes)?;
        stdout.flush()
    });
    match written.await.unwrap_or_else(|error| Err(error.into())) {
        Ok(()) => {
            WRITTEN_BYTES.fetch_add(length, Relaxed);
            Ok(true)
        }
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(Failure::permanent(format!(
            "standard output cannot be written: {error}"
        ))),
    }
}

/// Writes the outcome of a command as one line, for people or as JSON.
pub(crate) async fn result(text: &str, json: &serde_json::Value, as_json: bool) -> Result<(), Failure> {
    let line = if as_json {
        escape::json_line(json)
    } else {
        escape::text(text) + "\n"
    };
    write(line).await.map(drop)
}

/// Ends when standard output is a pipe whose reader has left. On a quiet stream there may never be a write that would find that out.
#[allow(
    deprecated,
    reason = "the constructor is unsound only for a descriptor that gets closed"
)]
pub(crate) async fn reader_left() {
    if let Ok(stdout) = AsyncFd::with_interest(io::stdout(), Interest::ERROR)
        && stdout.ready(Interest::ERROR).await.is_ok()
    {
        return;
    }
    std::future::pending().await
}
