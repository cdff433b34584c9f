//! A log knows which offsets before its first one had only control batches, whatever has happened to it since it removed them.

use felix_log::{Retention, Sizes};
use felix_wire::{IncomingBatch, Nanos, Offset};

use crate::{
    broker::ProcessExit,
    dice::Dice,
    plain_log::{PlainLog, records},
    scenarios::{HOUR, POWER_LOSS, SIZES},
};

#[test]
fn the_last_removed_record_is_known_after_restarts_and_moves() {
    let sizes = Sizes {
        smallest_segment: 700,
        largest_segment: 700,
        ..SIZES
    };
    let mut removed_runs = 0;
    for seed in 0..30 {
        let mut dice = Dice::new(seed);
        let retention = Retention {
            age: 8 * HOUR,
            bytes: dice.pick(&[None, Some(2000)]),
            keeps_unfinished: false,
        };
        let mut plain = PlainLog::new(sizes, retention);
        // The ends of the batches that a reader must not pass without being told.
        let mut ends = vec![Offset::ZERO];
        for _ in 0..100 {
            match dice.below(16) {
                0..6 => drop(plain.append(IncomingBatch::control(Nanos(1), b"leader", b"").unwrap())),
                6..9 => {
                    plain.append(records(2, 10));
                    ends.push(plain.end);
                }
                9 => {
                    plain.append(IncomingBatch::loss_of(5, Nanos(1), b"").unwrap());
                    ends.push(plain.end);
                }
                10 => plain = plain.restart(dice.pick(&[ProcessExit::Stop, ProcessExit::Kill, POWER_LOSS])),
                11 => plain = plain.moved(),
                _ => plain.broker.tick_after(dice.pick(&[0, 1, 4]) * HOUR),
            }
            plain.broker.settle();
            let first = plain.log.first_offset();
            let expected = *ends.iter().rfind(|end| **end <= first).unwrap();
            assert_eq!(plain.log.start_of_control_before(first), expected, "seed {seed}");
            removed_runs += usize::from(expected < first);
        }
    }
    assert!(removed_runs > 500, "{removed_runs}");
}
