//! Sets up the broker's log on standard error, as text or as JSON.

use tracing_subscriber::filter::LevelFilter;

use crate::base::settings::{LogFormat, LogLevel};

/// Begins to write log lines. Called once, by the binary; a program that embeds a broker has its own.
pub fn start(format: LogFormat, level: LogLevel) {
    let lines = tracing_subscriber::fmt()
        .with_max_level(LevelFilter::from_level(level.0))
        .with_writer(felix_logging::stderr)
        .log_internal_errors(false)
        .with_ansi(false);
    match format {
        LogFormat::Text => lines.init(),
        LogFormat::Json => lines.json().init(),
    }
}
