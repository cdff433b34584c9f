//! A member of an ordered group that works on several keys at once.

use super::*;

proptest! {
    /// The model checks at each start that the key has no other job, and that its earlier records are acknowledged.
    #[test]
    fn each_key_keeps_its_order_whatever_happens(
        keys_at_once in 2..9_usize,
        keys in prop::collection::vec(prop::option::of(0..4_u8), 1..30),
        shards in 1..4_u32,
        max_in_flight in prop_oneof![1..6_usize, Just(1000)],
        steps in prop::collection::vec((0..40_u8, 0..256_usize), 0..400),
    ) {
        let mut world = World::new(Settings { keys_at_once, max_in_flight, ..ORDERED }, shards);
        world.keys = keys;
        for (kind, number) in steps {
            step(&mut world, kind, number);
        }
        world.assign(u32::MAX);
        while !world.jobs.is_empty() {
            world.settle(0, Verdict::Ack);
        }
        world.work();
        prop_assert_eq!((world.count(Phase::Waiting), world.count(Phase::Held)), (0, 0));
        prop_assert!(world.state.shards.iter().all(|shard| shard.busy_keys.is_empty()));
    }
}

#[test]
fn one_loop_gets_all_free_keys_and_is_woken_when_a_key_becomes_free() {
    let mut world = World::new(
        Settings {
            keys_at_once: 4,
            ..ORDERED
        },
        1,
    );
    world.keys = vec![Some(1), Some(1), Some(2), None];
    world.publish(0, 100, false);
    world.next(0);
    world.exchange();
    while world.next(0) {}
    assert_eq!(Vec::from_iter(world.jobs.iter().map(|job| job.id.1)), [0, 2, 3]);
    world.settle(1, Verdict::Ack);
    assert!(!world.state.has_event_for_waiter());
    world.settle(0, Verdict::Ack);
    assert!(world.state.has_event_for_waiter());
}

#[test]
fn a_reconnect_is_a_loss_and_a_gain_only_if_the_shard_says_so() {
    let mut world = World::new(
        Settings {
            reports_shards: true,
            ..ORDERED
        },
        1,
    );
    let changes_before_job = |world: &mut World| {
        world.publish(0, 1, false);
        world.next(0);
        world.exchange();
        let mut changes = Vec::new();
        while let Some((shard, is_gained)) = world.state.take_shard_change() {
            assert!(!world.next(0));
            world.state.end_shard_change(shard);
            changes.push(is_gained);
        }
        assert_eq!((world.work(), world.count(Phase::Held)), (1, 0));
        changes
    };
    assert_eq!(changes_before_job(&mut world), [true]);
    assert!(changes_before_job(&mut world).is_empty());
    world.cut(0, false);
    world.join(0, 1);
    assert!(changes_before_job(&mut world).is_empty());
    world.state.become_holder(0);
    assert_eq!(changes_before_job(&mut world), [false, true]);
}
