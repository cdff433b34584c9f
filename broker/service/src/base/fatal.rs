//! Ends the process when an invariant of the broker is broken. Half-changed state must not vote or acknowledge, and a broker without
//! one of its tasks must not look alive. An abort is a crash like any other, so nothing that was acknowledged is lost.
//!
//! There is no panic hook: a panic that touches no shared state ends one client's stream or connection, and the panics of a program
//! that embeds a broker are its own.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    process,
    sync::PoisonError,
};

use futures::FutureExt;
use tracing::Level;

/// Logs the reason and aborts.
pub(crate) fn abort(reason: &str) -> ! {
    let line = format!("the broker aborts, because {reason}; this is a bug in Felix, and a restart is safe");
    if tracing::enabled!(Level::ERROR) {
        tracing::error!("{line}");
    } else {
        // A program that embeds a broker may have no subscriber.
        felix_logging::eprintln!("{line}");
    }
    felix_logging::flush();
    process::abort()
}

/// For the locks of shards, replicas, streams and peers. After a panic under such a lock, nobody gets its state.
pub fn poisoned<T>(_: PoisonError<T>) -> T {
    abort("a panic has left shared state half changed")
}

/// Runs a task that the broker cannot do without. It may return or be dropped, as when its runtime ends, but not panic.
pub async fn essential<T>(name: &'static str, task: impl Future<Output = T>) -> T {
    let outcome = AssertUnwindSafe(task).catch_unwind().await;
    outcome.unwrap_or_else(|_| panicked(name))
}

/// The same for work that blocks.
pub(crate) fn essential_blocking<T>(name: &str, work: impl FnOnce() -> T) -> T {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| panicked(name))
}

fn panicked(name: &str) -> ! {
    abort(&format!("its task \"{name}\" has panicked"))
}

#[cfg(test)]
pub(crate) mod tests {
    use std::{env, os::unix::process::ExitStatusExt, process::Command, thread};

    use tokio::runtime::Runtime;

    use super::*;
    use crate::base::{
        logging,
        settings::{LogFormat, Settings},
    };

    const IS_CHILD: &str = "FELIX_TEST_CHILD";
    const SIGABRT: i32 = 6;

    /// Runs the current test again in a child process, where it does `work`. Expects that the child aborts with these words.
    pub(crate) fn assert_aborts(words: &str, work: impl FnOnce()) {
        if env::var_os(IS_CHILD).is_some() {
            return work();
        }
        // A core dump goes away with this directory.
        let directory = tempfile::tempdir().unwrap();
        let child = Command::new(env::current_exe().unwrap())
            .args(["--exact", thread::current().name().unwrap()])
            .env(IS_CHILD, "1")
            .current_dir(&directory)
            .output()
            .unwrap();
        let stderr = String::from_utf8_lossy(&child.stderr);
        assert_eq!(child.status.signal(), Some(SIGABRT), "{stderr}");
        assert!(
            stderr.contains("the broker aborts") && stderr.contains(words),
            "{stderr}"
        );
    }

    #[test]
    fn a_panic_of_an_essential_task_is_logged_and_aborts() {
        assert_aborts("\"ticks\" has panicked", || {
            logging::start(LogFormat::Text, Settings::defaults().log_level);
            felix_logging::in_background(|| {
                let runtime = Runtime::new().unwrap();
                let task = runtime.spawn(essential("ticks", async { panic!("on purpose") }));
                runtime.block_on(task).unwrap_or(process::ExitCode::SUCCESS)
            });
        });
    }
}
