//! Tests that a replica truncates batches that are in shared files, and that none of them comes back.

use std::time::Duration;

use felix_log::{End, Sizes, Truncation};
use felix_wire::{Batch, Offset};

use crate::{
    broker::ProcessExit,
    corruption::Corruption,
    each_call::at_each_call,
    plain_log::{PlainLog, records},
    scenarios::{FOR_EVER, POWER_LOSS, SHARING},
    stored::{files, holders},
};

/// A replica with three segments, whose six batches are in a closed file and in the open one.
fn replica(can_punch: bool) -> (PlainLog, Vec<Batch>) {
    let sizes = Sizes {
        smallest_segment: 600,
        largest_segment: 600,
        shared_file: 8000,
        entries: 3,
        ..SHARING
    };
    let mut plain = PlainLog::replica(sizes, FOR_EVER);
    plain.broker.machine.state().can_punch = can_punch;
    let batches = Vec::from_iter((0..6).map(|_| {
        let batch = plain.append(records(1, 100));
        plain.broker.settle();
        batch
    }));
    assert_eq!(holders(&plain.broker, &batches).len(), 2);
    (plain, batches)
}

fn truncate(plain: &mut PlainLog, truncation: &Truncation) {
    plain.log.truncate(truncation.clone());
    plain.broker.settle();
    plain.end = plain.log.status().offsets.end;
}

/// Appends a shorter batch where the truncated ones were, and checks the log after a power loss that also takes all footers.
fn assert_continues(mut plain: PlainLog, kept: &[Batch], truncated: &[Batch]) {
    let mut expected = kept.to_vec();
    expected.push(plain.append(records(1, 10)));
    plain.broker.settle();
    assert_eq!(plain.read_all(), expected);
    let plain = plain.restart(POWER_LOSS);
    assert_eq!(holders(&plain.broker, truncated), [""; 0]);
    plain.broker.volume().stop(Duration::MAX);
    for (path, bytes) in files(&plain.broker, "/shared-") {
        let trailer = Corruption::Zeros(bytes.len() - 4..bytes.len());
        trailer.apply(&mut plain.broker.machine.state().files, &path);
    }
    assert_eq!(plain.restart(ProcessExit::Kill).read_all(), expected);
}

#[test]
fn a_log_is_truncated_at_any_batch() {
    for can_punch in [true, false] {
        for from in 0..6 {
            let (mut plain, batches) = replica(can_punch);
            truncate(&mut plain, &Truncation::From(Offset(from as u64)));
            assert_continues(plain, &batches[..from], &batches[from..]);
        }
    }
}

#[test]
fn a_crash_or_exhaustion_at_any_call_of_a_truncation_leaves_a_log_without_holes() {
    let end = End {
        offset: Offset(3),
        index: 3,
        ..End::default()
    };
    for (truncation, kept, can_punch) in [
        (Truncation::From(Offset(1)), 1, true),
        (Truncation::From(Offset(4)), 4, false),
        (Truncation::All(end, Vec::new()), 0, true),
    ] {
        at_each_call(
            || replica(can_punch),
            |plain| truncate(plain, &truncation),
            |mut plain, batches| {
                let left = plain.read_all();
                assert!(left.len() >= kept && batches.starts_with(&left));
                plain.end = plain.log.status().offsets.end;
                if left.len() > kept {
                    truncate(&mut plain, &truncation);
                }
                assert_continues(plain, &batches[..kept], &batches[kept..]);
            },
        );
    }
}
