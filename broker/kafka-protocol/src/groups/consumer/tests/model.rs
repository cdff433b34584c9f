//! Members come, go and stall, responses get lost, topics change, and coordinators fail. No partition may have two readers, and no member
//! may be fenced. Once the faults end, each subscribed partition has a reader.

use proptest::prelude::*;

use super::*;

const TOPICS: [&str; 3] = ["orders", "orders-eu", "prices"];

struct Model {
    world: World,
    consumers: BTreeMap<usize, Consumer>,
    assignor: Assignor,
    starts: usize,
}

impl Model {
    fn act(&mut self, action: u8, number: usize) {
        let world = &mut self.world;
        let topic = TOPICS[number % TOPICS.len()];
        let Some(consumer) = self.consumers.get_mut(&number) else {
            return self.start(number);
        };
        match action {
            0 => world.catalogue.create(topic, 3),
            1 => world.catalogue.grow(topic),
            2 => consumer.state.topic_names = Some([topic.to_owned()].into()),
            3 => consumer.state.pattern = Some("orders.*".to_owned()),
            4 => consumer.state.pattern = Some(String::new()),
            5 => drop(self.consumers.remove(&number)),
            6 | 7 => {
                let epoch = if action == 6 { LEAVING } else { RESTARTING };
                world.leave(consumer, epoch).ok();
                self.consumers.remove(&number);
            }
            // The coordinator fails before its sync.
            8 => {
                world.send(&consumer.request()).ok();
                world.coordinator.fail_over();
            }
            // The response is lost.
            9..=12 => {
                world.send(&consumer.request()).ok();
                world.coordinator.answers();
            }
            13..=18 => consumer.finish_revoking(),
            _ => heartbeat(world, consumer),
        }
    }

    fn start(&mut self, number: usize) {
        self.starts += 1;
        let instance = (number < 2).then(|| number.to_string());
        let mut consumer = Consumer::new(&format!("{:04}", self.starts), instance.as_deref());
        consumer.state.assignor = Some(self.assignor.name().to_owned());
        self.consumers.insert(number, consumer);
    }

    fn read_partitions(&self) -> BTreeSet<Partition> {
        let mut read = BTreeSet::new();
        for partition in self
            .consumers
            .values()
            .flat_map(|consumer| consumer.state.held.iter().flatten())
        {
            assert!(read.insert(*partition), "{partition:?} has two readers");
        }
        read
    }

    fn subscribed_partitions(&self) -> BTreeSet<Partition> {
        let mut subscribed = BTreeSet::new();
        for (name, (id, count)) in &self.world.catalogue.topics {
            let subscribes = |Consumer { state, .. }: &Consumer| {
                let has_pattern = state.pattern.as_ref().is_some_and(|pattern| !pattern.is_empty());
                state.topic_names.as_ref().unwrap().contains(name)
                    || (has_pattern && name.starts_with("orders"))
            };
            if self.consumers.values().any(subscribes) {
                subscribed.extend((0..*count).map(|index| (*id, index)));
            }
        }
        subscribed
    }

    /// It lasts until the sessions of crashed members are over.
    fn run_without_faults(&mut self) {
        for _ in 0..16 {
            for consumer in self.consumers.values_mut() {
                consumer.finish_revoking();
                heartbeat(&mut self.world, consumer);
            }
            self.read_partitions();
            self.world.coordinator.pass(5000);
        }
    }
}

fn heartbeat(world: &mut World, consumer: &mut Consumer) {
    let outcome = world.heartbeat(consumer);
    assert!(
        matches!(outcome, Ok(()) | Err(ErrorCode::UnreleasedInstanceId)),
        "{outcome:?}"
    );
}

proptest! {
    #[test]
    fn no_partition_has_two_readers_and_each_gets_one(
        actions in proptest::collection::vec((0..32_u8, 0..5_usize), 0..200),
        assignor in prop_oneof![Just(Assignor::Uniform), Just(Assignor::Range)],
    ) {
        let mut model = Model { world: World::new(), consumers: BTreeMap::new(), assignor, starts: 0 };
        for topic in TOPICS {
            model.world.catalogue.create(topic, 5);
        }
        for (action, number) in actions {
            model.act(action, number);
            model.read_partitions();
        }
        model.run_without_faults();
        assert_eq!(model.read_partitions(), model.subscribed_partitions());

        model.world.coordinator.fail_over();
        for consumer in model.consumers.values_mut() {
            model.world.send(&consumer.request()).unwrap();
            assert_eq!(model.world.coordinator.groups.next_unstored(), None, "a failover changes a stable group");
        }
        model.world.coordinator.pass(SESSION_MS);
        assert!(model.world.coordinator.table.len() <= 1, "the entry of a member is left");
    }
}
