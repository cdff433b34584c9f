//! The leader knows why a job has last failed, until the job is finished.

use std::time::Duration;

use felix_wire::{GroupKind, Offset, Outcome};

use super::leader::{Leader, SESSION_TIMEOUT, join_frame, name, settlement};

#[test]
fn an_error_takes_memory_until_its_job_is_finished() {
    let mut leader = Leader::with_group(None, GroupKind::Shared);
    let mut task = leader.open(&join_frame(1, GroupKind::Shared), 10);
    let offset = Offset(leader.store_records(1).start);
    leader.run(&mut task);
    leader
        .settle(&task, &[settlement(Outcome::Nack, offset.0, 1)])
        .unwrap();
    let before = leader.shard.control_bytes();
    leader.groups(|groups| groups.note_failure(&task.consumer, offset, "declined"));
    assert_eq!(leader.view().last_error(offset), Some("declined"));
    assert!(leader.shard.control_bytes() > before);

    leader.pass(Duration::from_secs(1));
    leader.run(&mut task);
    leader
        .settle(&task, &[settlement(Outcome::Ack, offset.0, 1)])
        .unwrap();
    leader.groups(|groups| groups.note_error(&name(0), offset, "too late"));
    assert_eq!(leader.view().last_error(offset), None);
    assert!(leader.shard.control_bytes() < before);
}

#[test]
fn the_loss_of_its_holder_is_the_error_of_a_job() {
    let mut leader = Leader::with_group(None, GroupKind::Shared);
    let mut task = leader.open(&join_frame(1, GroupKind::Shared), 10);
    let offset = Offset(leader.store_records(1).start);
    leader.run(&mut task);
    assert_eq!(leader.view().last_error(offset), None);
    leader.pass(2 * SESSION_TIMEOUT);
    let error = leader.view().last_error(offset);
    assert!(error.unwrap().contains("lost"));
}
