//! Writes the log lines and messages of Felix's programs. A program keeps working when its output cannot be written: on a full
//! disk, or into a pipe whose reader has exited or stopped reading.
//!
//! Unlike those of the standard library, [`println!`](crate::println), [`eprintln!`](crate::eprintln) and
//! [`eprint!`](crate::eprint) here do not panic. A program whose results go only to standard output should use the standard ones,
//! so that a failed write is noticed.

mod escape;
mod lines;

use std::{
    fmt,
    io::{self, Write},
    process::ExitCode,
    thread,
    time::Duration,
};

pub use escape::one_line;
use lines::Lines;

/// Timeout for writing the last lines when a program ends.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

static LINES: Lines = Lines::new();

/// Runs `server` while a separate thread writes to standard error, so that no other thread ever blocks on the reader of the log.
/// Lines that come faster than they can be written are dropped and counted, and the count is logged.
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

/// Waits up to a second until all queued lines are written. A program calls this before it ends.
pub fn flush() {
    LINES.wait_until_written(FLUSH_TIMEOUT);
}

fn report_dropped(lines: u64) {
    tracing::warn!(lines, "log lines were dropped: nobody took them in time");
}

/// Standard error, as the writer of `tracing_subscriber`. Each event becomes [one line](one_line), so it cannot have colours.
pub fn stderr() -> Stderr {
    Stderr
}

/// See [`stderr`].
#[derive(Clone, Copy, Debug)]
pub struct Stderr;

impl Write for Stderr {
    /// Takes one whole event, and never fails.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let event = String::from_utf8_lossy(bytes);
        to_stderr(format_args!("{}\n", one_line(event.trim_end_matches('\n'))));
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
    // Write the text with one call, so that the lines of several threads do not mix.
    let text = text.to_string();
    if !LINES.add(text.as_bytes()) {
        io::stderr().write_all(text.as_bytes()).ok();
    }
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
