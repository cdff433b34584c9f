//! Tests of damaged files: one block or a run of blocks is zeroed, or a file is cut short or missing. Acknowledged records may vanish without a gap
//! only if they came after the last tick before a crash, and were in the last commit of the journal.

use felix_log::{Import, OFFSET_JUMP, PossibleLoss, ShardState, Worker, check_shared_files};
use felix_wire::Offset;
use memchr::memmem;

use crate::{
    broker::{Broker, ProcessExit, ROOT},
    corruption::Corruption,
    file_system::Loss,
    machine::FaultKind,
    scenarios::{LARGE, POWER_LOSS, SETTLING, SHARING, SIZES, SMALL, broker, fail, publish, read_all, tick},
    stored::{batches, damaged, files, fill_volume, holders, shared_files, write},
};

/// Damages a file, starts the broker, and returns the damaged offsets of each shard.
pub(crate) fn damaged_after(
    broker: &mut Broker,
    path: &str,
    corruption: &Corruption,
) -> Vec<Vec<(u64, u64)>> {
    assert!(
        broker.corrupt(path, corruption),
        "check does not name {corruption:?} in {path}"
    );
    broker.resume();
    read_all(broker);
    (0..broker.shards.len())
        .map(|shard| damaged(broker, shard))
        .collect()
}

/// Damages the only shared file, like [`damaged_after`].
fn damaged_in_journal(broker: &mut Broker, corruption: &Corruption) -> Vec<Vec<(u64, u64)>> {
    let [path] = &shared_files(broker).try_into().unwrap();
    damaged_after(broker, path, corruption)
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
    fill_volume(&broker);
    // Each of these processes reads the journal, and ends before it has opened the log.
    for _ in 0..2 {
        assert!(broker.start());
        assert!(broker.volume().step(Worker::Volume));
        assert_eq!(broker.shards[0].log.hard_state().synced_to, Offset(2));
        broker.end(ProcessExit::Kill);
    }
}

#[test]
fn the_entries_after_a_zeroed_header_are_kept() {
    let mut broker = broker(1, SIZES);
    assert!((0..30).all(|_| publish(&broker, 0..1, SMALL)));
    broker.end(POWER_LOSS);
    let damaged = damaged_in_journal(&mut broker, &Corruption::Zeros(0..4096));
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
        let damaged = damaged_in_journal(&mut broker, &Corruption::Zeros(start..4096));
        assert_eq!(damaged, [[(0, OFFSET_JUMP)]], "from {start}");
    }
}

#[test]
fn a_start_erases_the_entries_after_a_tear() {
    let mut broker = broker(1, SHARING);
    assert!(publish(&broker, 0..1, SMALL));
    fail(&broker, "sync file", "/shared-", FaultKind::Crash);
    broker.shards[0].produce(0, vec![SMALL]);
    assert!(!publish(&broker, 0..1, SMALL));

    // The first entry of the commit is torn, so the second is dropped although it is whole.
    let batches = batches(&broker, 0);
    let (path, bytes) = files(&broker, "/shared-").remove(0);
    let torn = memmem::find(&bytes, batches[1].bytes()).unwrap();
    write(&broker, &path, torn + batches[1].len() - SMALL, &[0xff; SMALL]);
    broker.end(ProcessExit::PowerLoss(Loss::Nothing));
    assert!(broker.start() && broker.volume().step(Worker::Volume));
    broker.end(POWER_LOSS);
    assert_eq!(holders(&broker, &batches[2..]), [""; 0]);
    broker.resume();
    assert_eq!(broker.shards[0].log.status().offsets.end, Offset(1));
}

#[test]
fn append_times_do_not_go_back_after_an_offset_jump() {
    let mut broker = broker(1, SETTLING);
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
    let damaged = damaged_in_journal(&mut broker, &Corruption::Zeros(1024..1536));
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
    for corruption in [Corruption::Zeros(0..4096), Corruption::Missing] {
        for name in ["notes", "00000000000000000000000000000001-0/state"] {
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
    let mut broker = broker(1, SETTLING);
    assert!((0..7).all(|_| publish(&broker, 0..1, LARGE)));
    let path = segment(&broker, 0);
    broker.end(ProcessExit::Stop);
    assert_eq!(
        damaged_after(&mut broker, &path, &Corruption::Missing),
        [[(0, 3)]]
    );
}

#[test]
fn a_missing_segment_loses_nothing_that_the_journal_has() {
    let mut broker = broker(1, SIZES);
    assert!((0..3).all(|_| publish(&broker, 0..1, SMALL)));
    let path = segment(&broker, 0);
    broker.end(POWER_LOSS);
    assert!(!broker.corrupt(&path, &Corruption::Missing));
    broker.resume();
    read_all(&broker);
}

#[test]
fn a_busy_log_that_is_cut_short_skips_the_offsets_that_it_may_have_used() {
    let mut broker = broker(1, SIZES);
    assert!((0..2).all(|_| publish(&broker, 0..1, LARGE)));
    broker.tick_and_checkpoint();
    assert!(publish(&broker, 0..1, LARGE));
    broker.end(POWER_LOSS);
    assert_eq!(
        damaged_in_journal(&mut broker, &Corruption::TruncatedAt(9000)),
        [[(1, 2 + OFFSET_JUMP)]]
    );
}

#[test]
fn a_missing_open_file_is_reported() {
    let mut broker = broker(1, SIZES);
    assert!(publish(&broker, 0..1, SMALL));
    broker.end(POWER_LOSS);
    assert_eq!(
        damaged_in_journal(&mut broker, &Corruption::Missing),
        [[(0, OFFSET_JUMP)]]
    );
}

#[test]
fn damage_to_the_open_file_of_a_running_broker_becomes_a_gap() {
    for sizes in [SETTLING, SHARING] {
        let mut broker = broker(1, sizes);
        assert!((0..3).all(|_| publish(&broker, 0..1, SMALL)));
        tick(&broker, 1);
        let path = shared_files(&broker).remove(0);
        Corruption::Zeros(1024..1100).apply(&mut broker.machine.state().files, &path);
        let damage = check_shared_files(&broker.machine, ROOT.as_ref()).unwrap();
        assert_eq!(damage[0].possible_loss, PossibleLoss::Records);
        broker.shards[0].clients().model.entries[0].is_flipped = true;
        broker.end(ProcessExit::Stop);
        assert!(broker.check_names_damage());
        broker.resume();
        read_all(&broker);
        assert_eq!(damaged(&broker, 0), [(0, 1)]);
    }
}

#[test]
fn a_volume_that_opens_no_log_imports_none() {
    let mut broker = broker(1, SIZES);
    assert!(publish(&broker, 0..1, SMALL));
    fail(&broker, "read", "/shared-", FaultKind::Permanent);
    broker.restart(ProcessExit::Kill);
    assert_eq!(broker.shards[0].log.state(), ShardState::Unreadable);
    let mut key = broker.shards[0].key;
    key.shard.0 += 1;
    let refusal = Import::begin(broker.volume(), key, 0).err().unwrap();
    assert!(refusal.to_string().contains("cannot open the log"), "{refusal}");
}
