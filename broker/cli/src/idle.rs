//! `felix idle`: the first process of the pod in which `kubectl felix` runs its commands. The pod ends with it.

use std::{fs, future::pending, path::Path, time::Duration};

use tokio::time::sleep;

use crate::stop::Stop;

/// The variable of `--unused`, which the plugin sets.
pub(crate) const UNUSED_VARIABLE: &str = "FELIX_IDLE_UNUSED_SECONDS";

/// Ends after `seconds`, or once no command has run for `unused` seconds.
pub(crate) async fn run(seconds: u64, unused: Option<u64>, stop: &Stop) {
    let abandoned = async {
        match unused {
            Some(checks) => {
                let is_used = || has_command(Path::new("/proc"));
                until_unused(checks, Duration::from_secs(1), is_used).await;
            }
            None => pending().await,
        }
    };
    tokio::select! {
        () = sleep(Duration::from_secs(seconds)) => {}
        () = stop.requested() => {}
        () = abandoned => {}
    }
}

/// Ends after this many checks in a row have found no use.
async fn until_unused(checks: u64, pause: Duration, mut is_used: impl FnMut() -> bool) {
    let mut unused = 0;
    while unused < checks {
        sleep(pause).await;
        unused = if is_used() { 0 } else { unused + 1 };
    }
}

/// Whether a `felix relay` runs. The folder has only the processes of this container.
fn has_command(processes: &Path) -> bool {
    let entries = fs::read_dir(processes).into_iter().flatten().flatten();
    entries
        .filter_map(|entry| fs::read_to_string(entry.path().join("cmdline")).ok())
        .any(|line| line.split('\0').nth(1) == Some("relay"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_use_begins_the_wait_anew() {
        let mut uses = [false, true, false, true, false, false, true].into_iter();
        until_unused(2, Duration::ZERO, || uses.next().unwrap()).await;
        assert_eq!(uses.len(), 1);
    }

    #[test]
    fn only_a_relayed_command_is_a_use() {
        let processes = tempfile::tempdir().unwrap();
        for (id, word, is_used) in [
            ("1", "idle", false),
            ("7", "--version", false),
            ("8", "relay", true),
        ] {
            let folder = processes.path().join(id);
            fs::create_dir(&folder).unwrap();
            fs::write(folder.join("cmdline"), format!("felix\0{word}\0")).unwrap();
            assert_eq!(has_command(processes.path()), is_used, "{word}");
        }
    }
}
