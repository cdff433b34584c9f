//! Tests of damaged files: one block or a run of blocks is zeroed, or a file is cut short or missing. Acknowledged records may vanish without a gap
//! only if they came after the last tick before a crash, and were in a segment or in the last commit of the journal.

use std::{sync::Arc, time::Duration};

use felix_log::{
    Finding, Import, OFFSET_JUMP, PossibleLoss, Retention, ShardState, Worker, check, check_shared_files,
};
use felix_wire::{HEADER_LEN, Offset};
use memchr::memmem;

use crate::{
    broker::{Broker, ProcessExit, ROOT},
    corruption::{Corruption, is_journal},
    dice::Dice,
    direct::is_direct_segment,
    file_system::{BLOCK, FileSystem, Loss},
    machine::{FakeMachine, Fault, FaultKind},
    model::FRAME,
    scenarios::{HOUR, LARGE, POWER_LOSS, SIZES, SMALL, broker, publish, read_all},
};



/// Damages a file, starts the broker, and returns the damaged offsets of each shard.
fn damaged_after(broker: &mut Broker, path: &str, corruption: &Corruption) -> Vec<Vec<(u64, u64)>> {
    assert!(
        broker.corrupt(path, corruption),
        "check does not name {corruption:?} in {path}"
    );
    assert!(broker.start());
    broker.settle();
    read_all(broker);
    let damaged = broker.shards.iter().map(|shard| shard.log.status().damaged);
    damaged
        .map(|ranges| ranges.iter().map(|range| (range.start.0, range.end.0)).collect())
        .collect()
}

fn segment(broker: &Broker, base: u64) -> String {
    format!("{ROOT}/{}/{base:020}.log", broker.shards[0].key)
}

#[test]
fn a_full_disk_keeps_the_end_of_a_log_after_a_power_loss_took_the_reserved_space() {
    let mut broker = broker(1, SIZES);
    assert!(publish(&broker, 0..1, LARGE));
    broker.tick_and_checkpoint();
    broker.end(ProcessExit::Kill);
    assert!(broker.start());
    broker.settle();
    broker.end(ProcessExit::Kill);
    Corruption::Missing.apply(&mut broker.machine.state().files, "logs/notes.tmp");
    assert!(broker.start());
    broker.settle();

    // Only the journal knows this end.
    assert!(publish(&broker, 0..1, LARGE));
    broker.tick_and_checkpoint();
    broker.end(ProcessExit::Kill);
    let used = broker.machine.state().files.used();
    broker.machine.state().capacity = used;
    // Each of these processes empties the journal, and ends before it has opened the log.
    for _ in 0..2 {
        assert!(broker.start());
        assert!(broker.step(Worker::Volume, &mut Dice::new(0)));
        assert_eq!(broker.shards[0].log.hard_state().synced_to, Offset(2));
        broker.end(ProcessExit::Kill);
    }
}

#[test]
fn the_entries_after_a_zeroed_header_are_kept() {
    let mut broker = broker(1, SIZES);
    assert!((0..30).all(|_| publish(&broker, 0..1, SMALL)));
    broker.end(POWER_LOSS);
    let damaged = damaged_after(&mut broker, "logs/journal-0", &Corruption::Zeros(0..4096));
    assert!(
        matches!(damaged[0][..], [(0, 15), (30, end)] if end == 30 + OFFSET_JUMP),
        "{damaged:?}"
    );
}

#[test]
fn zeros_from_within_the_header_to_the_last_commit_are_not_taken_for_an_empty_journal() {
    for start in [8, 12, 128, 512] {
        let mut broker = broker(1, SIZES);
        assert!((0..3).all(|_| publish(&broker, 0..1, SMALL)));
        broker.end(POWER_LOSS);
        let damaged = damaged_after(&mut broker, "logs/journal-0", &Corruption::Zeros(start..4096));
        assert_eq!(damaged, [[(0, OFFSET_JUMP)]], "from {start}");
    }
}

#[test]
fn a_crash_while_a_zeroed_copy_of_the_header_is_written_again_causes_no_gap() {
    for (seed, syncs) in (0..20).flat_map(|seed| [(seed, 0), (seed, 1)]) {
        let mut broker = Broker::new(FakeMachine::new(seed), SIZES);
        broker.create(
            1,
            Retention {
                age: HOUR,
                bytes: None,
                keeps_unfinished: false,
            },
        );
        broker.settle();
        assert!(publish(&broker, 0..1, SMALL));
        broker.end(POWER_LOSS);
        assert!(!broker.corrupt("logs/journal-0", &Corruption::Zeros(512..1024)));
        broker.machine.state().fault = Some(Fault {
            operation: "sync file",
            path: "journal-0",
            after: syncs,
            kind: FaultKind::Crash,
            loss: Loss::Half,
        });
        assert!(broker.start());
        broker.settle();
        broker.machine.state().fault = None;
        broker.restart(ProcessExit::PowerLoss(Loss::Half));
        assert_eq!(broker.shards[0].log.status().damaged, [], "seed {seed}");
        read_all(&broker);
    }
}

#[test]
fn append_times_do_not_go_back_after_an_offset_jump() {
    let mut broker = broker(1, SIZES);
    assert!(publish(&broker, 0..1, LARGE));
    let path = segment(&broker, 0);
    broker.end(ProcessExit::Stop);
    damaged_after(&mut broker, &path, &Corruption::Missing);
    broker.machine.state().jump_clock(-20);
    broker.restart(ProcessExit::Kill);
    // The shard has forgotten the producer, and refuses its first batch.
    assert!((0..2).all(|_| publish(&broker, 0..1, SMALL)));
    let entries = &broker.shards[0].clients().model.entries;
    assert!(entries[0].batch.append_time() <= entries[1].batch.append_time());
}

#[test]
fn a_hole_in_the_journal_is_reported_to_a_shard_that_has_no_entry_after_it() {
    let mut broker = broker(2, SIZES);
    assert!(publish(&broker, 0..1, SMALL) && (0..10).all(|_| publish(&broker, 1..2, SMALL)));
    broker.end(POWER_LOSS);
    let damaged = damaged_after(&mut broker, "logs/journal-0", &Corruption::Zeros(1024..1536));
    assert_eq!(damaged[0], [(0, OFFSET_JUMP)]);
    assert!(publish(&broker, 0..2, SMALL));
    broker.restart(POWER_LOSS);
    assert!(
        broker.shards[0].log.status().offsets.end.0 < 2 * OFFSET_JUMP,
        "one loss causes one offset jump"
    );
}

#[test]
fn damage_to_files_without_records_causes_no_gap() {
    for corruption in [
        Corruption::Zeros(0..4096),
        Corruption::TruncatedAt(100),
        Corruption::Missing,
    ] {
        for name in [
            "journal-0",
            "journal-1",
            "notes",
            "00000000000000000000000000000001-0/state",
        ] {
            if matches!(corruption, Corruption::TruncatedAt(_)) && !name.starts_with("journal") {
                continue;
            }
            let mut broker = broker(1, SIZES);
            assert!(publish(&broker, 0..1, SMALL));
            broker.tick_and_checkpoint();
            broker.end(ProcessExit::Stop);
            assert_eq!(
                damaged_after(&mut broker, &format!("{ROOT}/{name}"), &corruption),
                [[]],
                "{name}"
            );
            broker.end(ProcessExit::Stop);
            assert!(
                !broker.check_names_damage(),
                "{name} is not made again after {corruption:?}"
            );
        }
    }
}

#[test]
fn a_missing_first_segment_is_not_taken_for_retention() {
    let mut broker = broker(1, SIZES);
    assert!((0..7).all(|_| publish(&broker, 0..1, LARGE)));
    let path = segment(&broker, 0);
    broker.end(ProcessExit::Stop);
    assert_eq!(
        damaged_after(&mut broker, &path, &Corruption::Missing),
        [[(0, 3)]]
    );
}

#[test]
fn a_missing_segment_gets_back_what_the_journal_has() {
    let mut broker = broker(1, SIZES);
    assert!((0..3).all(|_| publish(&broker, 0..1, SMALL)));
    let path = segment(&broker, 0);
    broker.end(POWER_LOSS);
    assert_eq!(damaged_after(&mut broker, &path, &Corruption::Missing), [[]]);
}

#[test]
fn a_busy_log_that_is_cut_short_skips_the_offsets_that_it_may_have_used() {
    let mut broker = broker(1, SIZES);
    assert!((0..2).all(|_| publish(&broker, 0..1, LARGE)));
    broker.tick_and_checkpoint();
    assert!(publish(&broker, 0..1, LARGE));
    let path = segment(&broker, 0);
    broker.end(POWER_LOSS);
    assert_eq!(
        damaged_after(&mut broker, &path, &Corruption::TruncatedAt(3000)),
        [[(1, 2 + OFFSET_JUMP)]]
    );
}

#[test]
fn a_missing_file_of_kept_entries_is_reported() {
    let mut broker = broker(1, SIZES);
    assert!(publish(&broker, 0..1, SMALL));
    fail_for_good(&broker, "write", ".log");
    broker.restart(POWER_LOSS);
    broker.end(POWER_LOSS);
    let names = broker.machine.state().files.list(ROOT);
    let kept = names
        .iter()
        .find(|name| name.starts_with("journal-kept-"))
        .unwrap();
    assert_eq!(
        damaged_after(&mut broker, &format!("{ROOT}/{kept}"), &Corruption::Missing),
        [[(0, OFFSET_JUMP)]]
    );
}

#[test]
fn damage_that_a_running_broker_finds_in_the_journal_is_left_for_the_next_start() {
    let mut broker = broker(1, SIZES);
    assert!(publish(&broker, 0..1, SMALL));
    Corruption::Zeros(1024..1536).apply(&mut broker.machine.state().files, "logs/journal-0");
    broker.end(ProcessExit::Stop);
    let damage = check_shared_files(&broker.machine, ROOT.as_ref()).unwrap();
    assert_eq!(damage[0].possible_loss, PossibleLoss::Records);
}

#[test]
fn a_volume_that_opens_no_log_imports_none() {
    let mut broker = broker(1, SIZES);
    fail_for_good(&broker, "read", "journal");
    broker.restart(ProcessExit::Stop);
    assert_eq!(broker.shards[0].log.state(), ShardState::Unreadable);
    let mut key = broker.shards[0].key;
    key.shard.0 += 1;
    let refusal = Import::begin(broker.volume(), key, 0).err().unwrap();
    assert!(refusal.to_string().contains("cannot open the log"), "{refusal}");
}

fn fail_for_good(broker: &Broker, operation: &'static str, path: &'static str) {
    broker.machine.state().fault = Some(Fault {
        operation,
        path,
        after: 0,
        kind: FaultKind::Permanent,
        loss: Loss::All,
    });
}
