//! How Felix's programs write log lines and messages. The work goes on where nobody can take them: on a full disk, into a pipe
//! whose reader has gone, or into one whose reader has stopped.
//!
//! [`println!`](crate::println), [`eprintln!`](crate::eprintln) and [`eprint!`](crate::eprint) here do not panic, as those of
//! the standard library do. Who writes results to standard output, and nowhere else, should use the latter.

mod lines;

use std::{
    fmt,
    io::{self, Write},
    process::ExitCode,
    thread,
    time::Duration,
};

use lines::Lines;

/// Longest wait for the last lines when a program ends.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

static LINES: Lines = Lines::new();

/// Runs a server. Meanwhile a thread of its own writes to standard error, so that no other ever waits for who reads it. Lines
/// that come faster than they are taken are dropped and counted, and the count is written.
pub fn in_background(server: impl FnOnce() -> ExitCode) -> ExitCode {
    let writer = thread::Builder::new().name("felix-logging".to_owned());
    if writer
        .spawn(|| LINES.write_to(&mut io::stderr(), report_dropped))
        .is_ok()
    {
        LINES.open();
    }
    let code = server();
    flush();
    code
}

/// Waits up to a second until the lines so far are written, as a program does before it ends.
pub fn flush() {
    LINES.wait_until_written(FLUSH_TIMEOUT);
}

fn report_dropped(lines: u64) {
    tracing::warn!(lines, "log lines were dropped: nobody took them in time");
}

/// Standard error, as the writer of `tracing_subscriber`.
pub fn stderr() -> Stderr {
    Stderr
}

/// See [`stderr`].
#[derive(Clone, Copy, Debug)]
pub struct Stderr;

impl Write for Stderr {
    /// Takes all bytes at once, and never fails.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !LINES.add(bytes) {
            io::stderr().write_all(bytes).ok();
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// For the macros of this crate.
#[doc(hidden)]
pub fn to_stdout(text: fmt::Arguments<'_>) {
    io::stdout().write_fmt(text).ok();
}

/// For the macros of this crate.
#[doc(hidden)]
pub fn to_stderr(text: fmt::Arguments<'_>) {
    // In one piece, so that lines of several threads do not mix.
    Stderr.write_all(text.to_string().as_bytes()).ok();
}

/// Writes a line to standard output if that is possible.
#[macro_export]
macro_rules! println {
    () => { $crate::to_stdout(format_args!("\n")) };
    ($($text:tt)*) => { $crate::to_stdout(format_args!("{}\n", format_args!($($text)*))) };
}

/// Writes a line to standard error if that is possible.
#[macro_export]
macro_rules! eprintln {
    () => { $crate::to_stderr(format_args!("\n")) };
    ($($text:tt)*) => { $crate::to_stderr(format_args!("{}\n", format_args!($($text)*))) };
}

/// Writes to standard error if that is possible.
#[macro_export]
macro_rules! eprint {
    ($($text:tt)*) => { $crate::to_stderr(format_args!($($text)*)) };
}
