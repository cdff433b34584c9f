//! Tests of how the format of a segment is found when its beginning is damaged: with its marker, without one as release 0.3.0
//! leaves it, and with a stale one after a rollback.

use std::{ops::Range, sync::Arc};

use felix_log::{Finding, OFFSET_JUMP, Retention, Sizes, check};
use felix_wire::Offset;

use crate::{
    broker::{Broker, ProcessExit, ROOT},
    corruption::Corruption,
    file_system::{BLOCK, Loss},
    machine::{Fault, FaultKind, Resource},
    old_volume::{
        OldSegment::{Direct, Plain},
        header_copy,
    },
    scenarios::{
        HOUR, LARGE, POWER_LOSS, SETTLING, SMALL, broker, fail, is_kept_after, publish, publish_large,
        read_all,
    },
    stored::{files, write},
};

const LONG_SEGMENTS: Sizes = Sizes {
    smallest_segment: 20_000,
    largest_segment: 20_000,
    ..SETTLING
};
/// The first offset of the direct segment of [`with_direct_segment`].
const BASE: u64 = 2;

/// A killed broker whose last segment is a direct one with a large record and these, which no hard state covers. Each large one takes a
/// block.
fn with_direct_segment(lengths: &[usize]) -> Broker {
    let mut broker = broker(1, LONG_SEGMENTS);
    publish_large(&broker, BASE as usize + 1);
    assert!(lengths.iter().all(|length| publish(&broker, 0..1, *length)));
    broker.end_as_old_release(&[Plain(0), Direct(BASE)], ProcessExit::Kill);
    broker
}

/// A stopped broker with three segments, of which the last two are direct ones.
fn with_three_segments() -> Broker {
    let mut broker = broker(1, LONG_SEGMENTS);
    publish_large(&broker, 4);
    broker.end_as_old_release(&[Plain(0), Direct(1), Direct(2)], ProcessExit::Stop);
    broker
}

fn last_segment(broker: &Broker) -> (String, Vec<u8>) {
    files(broker, ".log").pop().unwrap()
}

fn damage(broker: &Broker, path: &str, corruption: &Corruption) {
    corruption.apply(&mut broker.machine.state().files, path);
}

fn remove_markers(broker: &Broker) {
    for (path, _) in files(broker, "/format") {
        damage(broker, &path, &Corruption::Missing);
    }
}

fn findings(broker: &Broker) -> Vec<Finding> {
    let logs = check(
        Arc::new(broker.machine.clone()),
        ROOT.as_ref(),
        broker.catalogue.keys().copied(),
    )
    .unwrap();
    let findings = logs.flat_map(|log| log.unwrap().findings);
    findings
        .filter(|finding| !matches!(finding, Finding::IncompleteWrite(_)))
        .collect()
}

/// Starts the broker, and returns the damaged offsets. The model allows gaps from `first` on, but no silent loss.
fn damaged_after_start(broker: &mut Broker, first: u64) -> Vec<Range<u64>> {
    for clients in broker.catalogue.values() {
        let model = &mut clients.lock().unwrap().model;
        model.may_jump = true;
        let entries = model.entries.iter_mut().skip(first as usize);
        entries.for_each(|entry| entry.is_flipped = true);
    }
    assert!(broker.start());
    broker.settle();
    read_all(broker);
    let damaged = broker.shards[0].log.status().damaged;
    damaged.iter().map(|range| range.start.0..range.end.0).collect()
}

#[test]
fn a_lost_header_costs_no_record_and_is_written_again() {
    let mut broker = with_direct_segment(&[LARGE, SMALL, LARGE]);
    let (path, before) = last_segment(&broker);
    damage(&broker, &path, &Corruption::Zeros(0..2 * BLOCK));
    assert_eq!(findings(&broker), [Finding::DamagedHeader(Offset(BASE))]);
    assert_eq!(damaged_after_start(&mut broker, BASE), []);
    assert_eq!(last_segment(&broker).1[..2 * BLOCK], before[..2 * BLOCK]);
    publish_large(&broker, 1);
    broker.restart(POWER_LOSS);
    read_all(&broker);
}

#[test]
fn damage_that_runs_from_the_header_into_the_batches_is_no_torn_write() {
    let jumped = BASE + 1 + OFFSET_JUMP;
    for (corruption, end) in [
        (Corruption::Zeros(0..3 * BLOCK), BASE + 1),
        (Corruption::Zeros(BLOCK..4 * BLOCK), BASE + 2),
        (Corruption::Zeros(0..5 * BLOCK), jumped),
        (Corruption::Zeros(BLOCK..5 * BLOCK), jumped),
        (Corruption::TruncatedAt(10), jumped),
        (Corruption::TruncatedAt(BLOCK + 100), jumped),
    ] {
        let mut broker = with_direct_segment(&[LARGE; 2]);
        damage(&broker, &last_segment(&broker).0, &corruption);
        assert_eq!(findings(&broker).contains(&Finding::UnknownEnd), end == jumped);
        let damaged = damaged_after_start(&mut broker, BASE);
        assert_eq!(damaged, [Range { start: BASE, end }], "{corruption:?}");
        broker.restart(POWER_LOSS);
        assert_eq!(broker.shards[0].log.status().offsets.end.0, end.max(BASE + 3));
    }
}

#[test]
fn an_intact_batch_after_a_lost_header_stays_although_nothing_proves_the_hole_before_it() {
    let mut broker = broker(1, LONG_SEGMENTS);
    publish_large(&broker, BASE as usize + 1);
    // Both are stamped before either is synced.
    (0..2).for_each(|_| broker.shards[0].produce(0, vec![LARGE]));
    assert!(broker.flush());
    broker.end_as_old_release(&[Plain(0), Direct(BASE)], ProcessExit::Kill);
    damage(
        &broker,
        &last_segment(&broker).0,
        &Corruption::Zeros(0..3 * BLOCK + 512),
    );
    let damaged = damaged_after_start(&mut broker, BASE);
    assert_eq!(damaged, [BASE..BASE + 2, BASE + 3..BASE + 4 + OFFSET_JUMP]);
}

#[test]
fn a_lost_header_without_a_marker_leaves_a_gap_and_no_offset_is_used_again() {
    for lengths in [[LARGE, LARGE], [SMALL, LARGE], [LARGE, SMALL]] {
        let mut broker = with_direct_segment(&lengths);
        remove_markers(&broker);
        damage(
            &broker,
            &last_segment(&broker).0,
            &Corruption::Zeros(0..2 * BLOCK),
        );
        assert!(findings(&broker).contains(&Finding::UnknownEnd));
        let damaged = damaged_after_start(&mut broker, BASE);
        assert!(damaged[0].start == BASE && damaged.last().unwrap().end > OFFSET_JUMP);
    }
}

#[test]
fn a_start_gives_each_segment_its_marker() {
    let mut broker = with_three_segments();
    let markers = files(&broker, "/format");
    assert_eq!(markers.len(), 3);
    remove_markers(&broker);
    // The second copy of the header is enough for that.
    damage(&broker, &last_segment(&broker).0, &Corruption::Zeros(0..BLOCK));
    assert_eq!(damaged_after_start(&mut broker, BASE), []);
    broker.end(POWER_LOSS);
    assert_eq!(files(&broker, "/format"), markers);
}

#[test]
fn a_record_that_looks_like_a_header_hides_no_other_record() {
    for has_marker in [true, false] {
        let mut broker = broker(1, LONG_SEGMENTS);
        publish_large(&broker, 8);
        broker.end_as_old_release(&[Plain(0)], ProcessExit::Kill);
        if !has_marker {
            remove_markers(&broker);
        }
        let path = last_segment(&broker).0;
        write(&broker, &path, BLOCK, &header_copy(0, BLOCK));
        damage(&broker, &path, &Corruption::Zeros(0..1));
        let damaged = damaged_after_start(&mut broker, 0);
        assert_eq!(damaged[0], 0..2);
        assert!(damaged[1..].iter().all(|range| range.start == 8 && !has_marker));
    }
}

#[test]
fn a_marker_that_a_rollback_has_left_stale_is_replaced() {
    for records in [0, 2] {
        let mut broker = broker(1, LONG_SEGMENTS);
        publish_large(&broker, 1);
        assert!(is_kept_after(&broker, 1));
        publish_large(&broker, records);
        broker.end(ProcessExit::Stop);
        let markers = files(&broker, "/format");
        remove_markers(&broker);
        let folder = markers[0].0.rsplit_once('/').unwrap().0;
        for name in ["format1-0", "format2-1-0000000000000007", "format1-50"] {
            broker.machine.state().files.create(&format!("{folder}/{name}"));
        }
        assert_eq!(findings(&broker), []);
        assert_eq!(damaged_after_start(&mut broker, 0), []);
        assert_eq!(files(&broker, "/format"), markers);
    }
}

#[test]
fn a_log_opens_without_space_for_its_marker_and_is_settled_once_it_has_one() {
    let mut broker = broker(1, SETTLING);
    publish_large(&broker, 1);
    broker.end(ProcessExit::Stop);
    remove_markers(&broker);
    fail(
        &broker,
        "open",
        "/format",
        FaultKind::Exhausted(Resource::Space, 1000),
    );
    assert!(broker.start());
    broker.settle();
    read_all(&broker);
    publish_large(&broker, 7);
    assert_eq!(broker.volume().journal_status().settled_bytes, 0);
    broker.end_exhaustion();
    assert!(broker.volume().journal_status().settled_bytes > 0);
    broker.end(POWER_LOSS);
    assert_eq!(files(&broker, "/format1-0").len(), 1);
}

#[test]
fn retention_removes_the_markers_of_several_segments_with_one_listing() {
    let mut broker = with_three_segments();
    broker.resume();
    assert_eq!(files(&broker, "/format").len(), 3);
    broker.machine.state().fault = Some(Fault {
        operation: "list",
        path: "",
        after: 1,
        kind: FaultKind::Permanent,
        loss: Loss::All,
    });
    broker.shards[0].set_retention(Retention {
        age: 8 * HOUR,
        bytes: Some(1),
        keeps_unfinished: false,
    });
    assert!(!is_kept_after(&broker, 0));
    assert_eq!([".log", "/format"].map(|part| files(&broker, part).len()), [1, 1]);
}
