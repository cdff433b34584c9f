//! Sets a broker's wall clock to a day on which no sample of `tests/released` has expired. Many samples have the default retention of
//! seven days, and their files must never change.

use std::{path::Path, time::UNIX_EPOCH};

use super::{
    process::{self, Process},
    syncs::build_preloaded,
};

/// 30 December 2026, in days since 1970. The oldest records are five days old then, and those of later samples count as new.
const DAY: i64 = 20_817;

/// The broker's environment variables. The library that they name is built in `folder`.
pub(crate) fn variables(folder: &Path) -> [(&'static str, &'static str); 2] {
    let library = folder.join("clock.so");
    build_preloaded(&library, include_str!("clock.c"));
    let today = i64::try_from(UNIX_EPOCH.elapsed().unwrap().as_secs() / 86_400).unwrap();
    [
        ("LD_PRELOAD", library.display().to_string().leak()),
        ("DAYS_AHEAD", (DAY - today).to_string().leak()),
    ]
}

/// Starts a single broker with that clock.
pub(crate) async fn start(data_dir: &Path) -> Process {
    let folder = tempfile::tempdir().unwrap();
    let mut command = process::command(&[]);
    command.envs(variables(folder.path()));
    process::start_by(command, data_dir, process::own_addresses(), &[]).await
}
