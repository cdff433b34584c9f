//! The snapshot knows where the records of a time begin, also when the full history is gone.

use felix_wire::{Nanos, Offset};
use proptest::prelude::*;

use super::{Reader, World};

proptest! {
    #[test]
    fn a_reader_gets_the_keys_of_its_time_and_no_older_ones(
        batches in prop::collection::vec((0..12_u8, prop::bool::weighted(0.1)), 1..60),
        table_bytes in prop_oneof![Just(60), Just(1000)],
    ) {
        let mut world = World::new(table_bytes, 300, false);
        world.settings.max_marks = 1000;
        // The time and the offset of each record.
        let mut published = Vec::new();
        for (key, is_round_due) in batches {
            let offset = world.shard.end();
            world.publish(&[(key, false)]);
            published.push((world.settings.now, offset));
            if is_round_due {
                world.run_round();
            }
        }
        world.run_round();
        let table = world.catch_up(Reader::late_joiner()).table;
        published.push((Nanos(u64::MAX), Offset(u64::MAX)));
        for (time, first) in published {
            let start = world.snapshot().find_time(time);
            prop_assert!(table.values().all(|(offset, _)| (*offset >= start) == (*offset >= first)));
        }
    }
}

#[test]
fn a_deletion_that_expired_before_the_time_is_no_gap() {
    let mut world = World::new(1000, 300, true);
    world.publish(&[(0, false), (1, false)]);
    world.publish(&[(0, true)]);
    let time = Nanos(world.settings.now.0 + 1);
    for _ in 0..3 {
        world.run_round();
        world.settings.now.0 += 100;
        world.publish(&[(2, false)]);
    }
    let snapshot = world.snapshot();
    assert_eq!(snapshot.expired_below(), Offset(3));
    assert_eq!(snapshot.find_time(time), Offset(3));
}
