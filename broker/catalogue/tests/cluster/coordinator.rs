//! The shard of Kafka's coordinator moves only when it must.

use felix_catalogue::{
    PutStream, ShardEntry,
    StreamClass::{self, Durable, Quorum},
    StreamSpec,
};
use proptest::{collection::vec, prelude::*, sample::select};

use crate::{planning::spread, world::World};

const HOMES: [(&str, StreamClass); 2] = [("__kafka_groups", Quorum), ("__kafka_groups_durable", Durable)];

fn put(world: &mut World, name: &str, class: StreamClass, shards: u16) {
    let stream = PutStream {
        name,
        owner: "o",
        expected_version: None,
        spec: StreamSpec {
            class,
            shards,
            ..StreamSpec::memory()
        },
        incarnation: &world.0.version().to_string(),
        now_ms: 0,
    };
    world.0.put_stream_avoiding(stream, &[]).unwrap();
}

fn shard_of(world: &World, name: &str) -> ShardEntry {
    world.0.streams()[name].shards[0].clone()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(50))]

    #[test]
    fn the_coordinator_stays_while_topics_and_brokers_come_and_leaves_a_drained_broker(
        (home, class) in select(&HOMES[..]),
        steps in vec(("[a-h]", 1..4_u16, 1..6_u64), 0..40),
    ) {
        let mut world = World::new(3);
        put(&mut world, home, class, 1);
        let first = shard_of(&world, home);
        for (topic, shards, broker) in steps {
            if world.0.delete_stream(&topic, "o", None).is_err() {
                put(&mut world, &topic, class, shards);
            }
            world.start(broker);
            world.run_until_stable();
            assert_eq!(shard_of(&world, home), first);
            assert!(spread(&world.held(class)) <= 1);
        }
        world.start(4);
        world.0.set_draining(first.broker, true).unwrap();
        world.run_until_stable();
        assert!(!shard_of(&world, home).is_held_by(first.broker));
    }
}

#[test]
fn other_shards_than_that_of_the_coordinator_even_out_the_leaders() {
    let (home, class) = HOMES[0];
    let mut world = World::new(3);
    for name in [home, "a", "b", "c"] {
        put(&mut world, name, class, 1);
    }
    let first = shard_of(&world, home);
    world.0.delete_stream("a", "o", None).unwrap();
    assert_eq!(spread(&world.preferred()), 2);
    world.run_until_stable();
    assert_eq!((shard_of(&world, home), world.preferred()), (first, vec![1; 3]));
}
