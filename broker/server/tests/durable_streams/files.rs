//! Each file outside the logs is zeroed in its first block, cut short or missing. `check` names it, and a start either serves all
//! records or refuses with a remedy.

use std::{fs, os::unix::fs::symlink, path::Path, process::Command};

use felix_client::{Delivery, Start};
use felix_wire::{GapReason, Lost};
use tempfile::TempDir;

use super::{broker, check, expect, subscribe};
use crate::support::{logs, next, process, publish};

#[derive(Clone, Copy, Debug)]
enum Damage {
    Zeros,
    Cut,
    Missing,
}

const ANY: &[Damage] = &[Damage::Zeros, Damage::Cut, Damage::Missing];
const DAMAGED: &[Damage] = &[Damage::Zeros, Damage::Cut];
const MISSING: &[Damage] = &[Damage::Missing];

#[derive(Clone, Copy)]
enum Outcome {
    /// The file holds nothing that must survive a restart.
    Unnoticed,
    Repaired,
    /// The start fails, and the error contains this remedy.
    Refused(&'static str),
}

fn copy(original: &Path) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let mut cp = Command::new("cp");
    cp.arg("-R").arg(original.join(".")).arg(directory.path());
    assert!(cp.status().unwrap().success());
    directory
}

fn apply(damage: Damage, path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    match damage {
        Damage::Zeros => bytes.iter_mut().take(4096).for_each(|byte| *byte = 0),
        Damage::Cut => bytes.truncate(bytes.len() / 2),
        Damage::Missing => return fs::remove_file(path).unwrap(),
    }
    fs::write(path, bytes).unwrap();
}

async fn assert_named(directory: &Path, file: &str) {
    let (code, printed) = check(directory).await;
    assert!(code == 1 && printed.contains(file), "{file}: {code}, {printed}");
}

async fn assert_refused(directory: &Path, file: &str, remedy: &str) {
    let mut command = process::command(&["--data-dir".as_ref(), directory.as_ref()]);
    for port in ["--quic-bind", "--metrics-bind", "--admin-bind"] {
        command.args([port, "127.0.0.1:0"]);
    }
    let (status, printed) = process::run_to_end(command).await;
    assert!(
        !status.success() && printed.contains(file) && printed.contains(remedy),
        "{file}: {printed}"
    );
}

/// A stopped broker with three records.
async fn stopped_broker() -> TempDir {
    let (directory, broker) = broker().await;
    publish(&broker.client().await, 0..3, 8).await;
    assert!(broker.terminate().await.success());
    directory
}

#[tokio::test]
async fn a_single_broker_repairs_each_file_or_names_the_remedy() {
    use Outcome::{Refused, Repaired, Unnoticed};
    let original = stopped_broker().await;
    for (file, damages, outcome) in [
        ("catalogue.json", ANY, Refused("restore it from a copy")),
        ("identity.json", DAMAGED, Refused("a start without that file")),
        ("identity.json", MISSING, Repaired),
        ("keys/reset.key", ANY, Repaired),
        ("keys/token.key", &[Damage::Zeros], Repaired),
        ("admin/token", &[Damage::Zeros], Refused("remove it")),
        ("tls/ca.key", ANY, Refused("remove its folder")),
        ("tls/ca.crt", DAMAGED, Refused("remove its folder")),
        ("peers", ANY, Unnoticed),
        ("reserve", &[Damage::Cut, Damage::Missing], Unnoticed),
    ] {
        for damage in damages {
            println!("{damage:?} {file}");
            let copy = copy(original.path());
            let directory = copy.path();
            apply(*damage, &directory.join(file));
            match outcome {
                Unnoticed => assert_eq!(check(directory).await.0, 0),
                Repaired | Refused(_) => assert_named(directory, file).await,
            }
            if let Refused(remedy) = outcome {
                assert_refused(directory, file, remedy).await;
                continue;
            }
            let broker = process::start(directory, None).await;
            expect(
                &mut subscribe(&broker.client().await, Start::Earliest).await,
                0..3,
            )
            .await;
            broker.kill().await;
            assert_eq!(check(directory).await.0, 0);
        }
    }
}

#[tokio::test]
async fn a_link_to_missing_logs_is_named() {
    let directory = stopped_broker().await;
    let logs = directory.path().join("logs");
    fs::remove_dir_all(&logs).unwrap();
    symlink("unmounted", logs).unwrap();
    assert_named(directory.path(), "a link to unmounted").await;
    assert_refused(directory.path(), "a link to unmounted", "mount or restore").await;
}

#[tokio::test]
async fn the_check_names_each_file_of_a_member() {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/quorum-1/2");
    for file in [
        "catalogue.json",
        "identity.json",
        "cluster/group",
        "cluster/marks",
        "cluster/prepared",
    ] {
        for damage in ANY {
            // Half of that number is a number too, and a lower version does no harm.
            if file == "cluster/prepared" && matches!(damage, Damage::Cut) {
                continue;
            }
            let copy = copy(&sample);
            apply(*damage, &copy.path().join(file));
            assert_named(copy.path(), file).await;
            if file == "identity.json" {
                assert_refused(copy.path(), file, "brokerId").await;
            }
        }
    }
}

#[tokio::test]
async fn a_journal_that_is_lost_after_a_kill_leaves_a_gap_and_no_offset_is_used_again() {
    let (directory, broker) = broker().await;
    publish(&broker.client().await, 0..3, 8).await;
    broker.kill().await;
    let file = format!("logs/{}", logs::names(directory.path(), "shared-")[0]);
    apply(Damage::Missing, &directory.path().join(&file));
    assert_named(directory.path(), &format!("{file} is missing")).await;
    let broker = process::start(directory.path(), None).await;
    let client = broker.client().await;
    publish(&client, 3..4, 8).await;
    let mut subscription = subscribe(&client, Start::Offset(3)).await;
    let Delivery::Gap(gap) = next(&mut subscription).await else {
        panic!("a record has an offset that may have been used")
    };
    assert_eq!((gap.reason, gap.lost), (GapReason::Damaged, Lost::Unknown));
    expect(&mut subscription, 3..4).await;
}
