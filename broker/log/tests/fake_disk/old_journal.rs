//! Tests of `journal-0` and `journal-1`, which releases up to 0.7.0 have written. A start replays them once, and removes them.

use felix_log::{OFFSET_JUMP, ShardState};

use crate::{
    broker::{Broker, ProcessExit, ROOT},
    corruption::Corruption,
    damage::damaged_after,
    each_call::at_each_call,
    file_system::BLOCK,
    machine::FaultKind,
    old_volume::{
        OldSegment::{self, Direct, Plain},
        header_copy,
    },
    scenarios::{POWER_LOSS, SIZES, SMALL, broker, fail, publish, read_all},
    stored::{damaged, files, write},
};

const JOURNAL: &str = "logs/journal-0";

/// A broker that has lost power, so that only the journal has its batches.
fn ended(shards: usize, batches: usize, segments: &[OldSegment]) -> Broker {
    let mut broker = broker(shards as u32, SIZES);
    assert!((0..batches).all(|_| publish(&broker, 0..shards, SMALL)));
    broker.end_as_old_release(segments, POWER_LOSS);
    broker
}

#[test]
fn the_replay_survives_a_crash_or_exhaustion_at_any_call() {
    at_each_call(
        || (ended(1, 3, &[Plain(0), Direct(2)]), ()),
        Broker::resume_with_fault,
        |mut broker, ()| {
            assert!(publish(&broker, 0..1, SMALL));
            broker.restart(POWER_LOSS);
            read_all(&broker);
            assert_eq!(files(&broker, "journal-"), []);
        },
    );
}

#[test]
fn the_replay_takes_no_record_for_a_header() {
    let mut broker = ended(1, 30, &[Plain(0)]);
    write(
        &broker,
        &files(&broker, ".log")[0].0,
        BLOCK,
        &header_copy(0, BLOCK),
    );
    broker.resume();
    read_all(&broker);
}

#[test]
fn the_entries_after_a_zeroed_header_are_kept() {
    let mut broker = ended(1, 30, &[Plain(0)]);
    let damaged = damaged_after(&mut broker, JOURNAL, &Corruption::Zeros(0..4096));
    assert_eq!(damaged, [[(0, 15), (30, 30 + OFFSET_JUMP)]]);
}

#[test]
fn zeros_from_within_the_header_to_the_last_commit_are_not_taken_for_an_empty_journal() {
    for start in [8, 12, 128, 512] {
        let mut broker = ended(1, 3, &[Plain(0)]);
        let damaged = damaged_after(&mut broker, JOURNAL, &Corruption::Zeros(start..4096));
        assert_eq!(damaged, [[(0, OFFSET_JUMP)]], "from {start}");
    }
}

#[test]
fn a_zeroed_copy_of_the_header_causes_no_gap() {
    for copy in [0..256, 512..1024] {
        let mut broker = ended(1, 3, &[Plain(0)]);
        assert!(!broker.corrupt(JOURNAL, &Corruption::Zeros(copy)));
        broker.resume();
        read_all(&broker);
    }
}

#[test]
fn a_hole_is_recorded_before_the_journal_is_removed() {
    let set_up = || {
        let broker = ended(2, 3, &[Plain(0)]);
        assert!(broker.corrupt(JOURNAL, &Corruption::Zeros(1024..1700)));
        (broker, ())
    };
    at_each_call(set_up, Broker::resume_with_fault, |broker, ()| {
        read_all(&broker);
        let [(0, end)] = damaged(&broker, 0)[..] else {
            panic!("{:?}", damaged(&broker, 0));
        };
        assert!(end >= OFFSET_JUMP);
    });
}

#[test]
fn damage_to_the_journal_of_a_stopped_broker_causes_no_gap() {
    for corruption in [
        Corruption::Zeros(0..4096),
        Corruption::TruncatedAt(100),
        Corruption::Missing,
    ] {
        for name in ["journal-0", "journal-1"] {
            let mut broker = broker(1, SIZES);
            assert!(publish(&broker, 0..1, SMALL));
            broker.end_as_old_release(&[Plain(0)], ProcessExit::Stop);
            let damaged = damaged_after(&mut broker, &format!("{ROOT}/{name}"), &corruption);
            assert_eq!(damaged, [[]], "{name}: {corruption:?}");
            assert_eq!(files(&broker, "journal-"), []);
        }
    }
}

#[test]
fn a_missing_segment_gets_back_what_the_journal_has() {
    let mut broker = ended(1, 3, &[Plain(0)]);
    let path = files(&broker, ".log").remove(0).0;
    assert_eq!(damaged_after(&mut broker, &path, &Corruption::Missing), [[]]);
}

#[test]
fn entries_that_cannot_be_written_are_kept_and_their_loss_is_reported() {
    for loses_them in [false, true] {
        let mut broker = ended(2, 1, &[Plain(0)]);
        fail(&broker, "write", "-0/", FaultKind::Permanent);
        broker.resume();
        assert_eq!(broker.shards[0].log.state(), ShardState::Unreadable);
        assert!(publish(&broker, 1..2, SMALL));
        broker.end(POWER_LOSS);
        let kept = files(&broker, "/journal-kept-").remove(0).0;
        if loses_them {
            let damaged = damaged_after(&mut broker, &kept, &Corruption::Missing);
            assert_eq!(damaged[0], [(0, OFFSET_JUMP)]);
        } else {
            broker.machine.state().fault = None;
            broker.resume();
            read_all(&broker);
        }
        assert_eq!(files(&broker, "journal-"), []);
    }
}
