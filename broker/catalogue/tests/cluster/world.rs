//! A test fixture: a catalogue, and the changes that its brokers would make to it.

use std::collections::BTreeSet;

use felix_catalogue::{
    BrokerStatuses, Catalogue, ChangeError, Contact, LeaderStatus, PutStream, ReplicaStatus, Replicas,
    ShardEntry, ShardRef, StreamClass, StreamSpec,
};

pub(crate) struct World(pub(crate) Catalogue);

fn contact(broker: u64) -> Contact {
    Contact {
        id: broker.to_string(),
        name: format!("b{broker}"),
        ..Contact::default()
    }
}

/// The status that the leader reports when its group consists of the wanted replicas.
pub(crate) fn applied_status(replicas: &Replicas) -> ReplicaStatus {
    let voters = replicas.wanted.map(|replica| replica.id).to_vec();
    ReplicaStatus {
        id: voters[0],
        changed: replicas.changed,
        leader_status: Some(LeaderStatus {
            caught_up: voters.clone(),
            voters,
            is_applied: true,
            ..LeaderStatus::default()
        }),
        ..ReplicaStatus::default()
    }
}

impl World {
    pub(crate) fn new(brokers: u64) -> Self {
        let mut world = Self(Catalogue::new("c"));
        world.0.bootstrap(7, 1, contact(1));
        (1..=brokers).for_each(|broker| world.start(broker));
        world
    }

    /// A cluster in which the brokers 1 to 3 have the replicas 1 to 3 of one shard.
    pub(crate) fn with_one_shard() -> (Self, ShardRef) {
        let mut world = Self::new(3);
        world.put(StreamClass::Quorum, 1).unwrap();
        let (at, _) = world.shards().remove(0);
        (world, at)
    }

    pub(crate) fn start(&mut self, broker: u64) {
        if self.0.admit(broker, &contact(broker)).is_ok() {
            self.0.record_running(broker, 1, &contact(broker));
        }
    }

    /// Starts a broker under the name of another, as a pod does on an empty volume.
    pub(crate) fn start_in_place_of(&mut self, broker: u64, former: u64) {
        let contact = Contact {
            name: contact(former).name,
            ..contact(broker)
        };
        self.0.admit(broker, &contact).unwrap();
        self.0.record_running(broker, 1, &contact);
    }

    pub(crate) fn silence(&mut self, broker: u64) {
        self.0.record_silent(&[(broker, 1)]);
    }

    /// Removes a broker as lost, without a status from any replica.
    pub(crate) fn give_up(&mut self, broker: u64) -> Result<(), ChangeError> {
        self.0.remove_lost_broker(broker, &BrokerStatuses::default())
    }

    pub(crate) fn put(&mut self, class: StreamClass, shards: u16) -> Result<(), ChangeError> {
        self.put_avoiding(class, shards, &[])
    }

    pub(crate) fn put_avoiding(
        &mut self,
        class: StreamClass,
        shards: u16,
        unreachable: &[u64],
    ) -> Result<(), ChangeError> {
        let name = &format!("s{}", self.0.streams().len());
        let spec = StreamSpec {
            class,
            shards,
            ..StreamSpec::memory()
        };
        self.0
            .put_stream_avoiding(
                PutStream {
                    name,
                    owner: "o",
                    expected_version: None,
                    spec,
                    incarnation: name,
                    now_ms: 0,
                },
                unreachable,
            )
            .map(drop)
    }

    pub(crate) fn shards(&self) -> Vec<(ShardRef, ShardEntry)> {
        self.0
            .stored_shards()
            .map(|(at, shard)| (at, shard.clone()))
            .collect()
    }

    pub(crate) fn replicas(&self, at: &ShardRef) -> Replicas {
        self.0.shard(at).unwrap().replicas.clone().unwrap()
    }

    pub(crate) fn up(&self) -> BTreeSet<u64> {
        self.0
            .members()
            .iter()
            .filter(|(_, member)| !member.silent)
            .map(|(node_id, _)| *node_id)
            .collect()
    }

    pub(crate) fn plan(&mut self) {
        let memory = |world: &Self| Vec::from_iter(world.0.shards_of(StreamClass::Memory).cloned());
        let before = memory(self);
        self.0.plan_moves(&self.up());
        assert_eq!(memory(self), before);
    }

    /// Finishes the moves whose brokers are up.
    pub(crate) fn finish(&mut self) {
        let up = self.up();
        for (at, shard) in self.shards() {
            if let Some(moving) = shard.moving {
                assert!(!self.0.finish_move(&at, moving.since, shard.term));
                self.0.seal_move(&at, moving.since);
                assert!(self.0.finish_move(&at, moving.since, shard.term));
            }
            if let Some(replicas) = shard
                .replicas
                .filter(|replicas| replicas.wanted.iter().all(|replica| up.contains(&replica.broker)))
            {
                self.0.record_replica_status(&at, &applied_status(&replicas));
            }
        }
    }

    pub(crate) fn remove_folders(&mut self) {
        for broker in self.up() {
            for folder in self.0.members()[&broker].dropped.clone() {
                self.0.forget_dropped(broker, &folder);
            }
        }
    }

    /// Plans and finishes moves until nothing changes. Returns the number of moves in each step.
    pub(crate) fn run_until_stable(&mut self) -> Vec<usize> {
        let mut steps = Vec::new();
        while steps.len() < 200 {
            let before = self.0.version();
            self.plan();
            let moving = self.0.moving_shards();
            self.finish();
            self.remove_folders();
            if self.0.version() == before {
                return steps;
            }
            steps.push(moving);
        }
        panic!("the moves do not end");
    }

    /// The number of shards of a class on each broker that is not draining.
    pub(crate) fn held(&self, class: StreamClass) -> Vec<usize> {
        self.count(class, ShardEntry::is_held_by)
    }

    pub(crate) fn preferred(&self) -> Vec<usize> {
        self.count(StreamClass::Quorum, |shard, node_id| shard.broker == node_id)
    }

    fn count(&self, class: StreamClass, counts: impl Fn(&ShardEntry, u64) -> bool) -> Vec<usize> {
        let staying = self.0.members().iter().filter(|(_, member)| !member.draining);
        staying
            .map(|(node_id, _)| {
                self.0
                    .shards_of(class)
                    .filter(|shard| counts(shard, *node_id))
                    .count()
            })
            .collect()
    }
}

#[track_caller]
pub(crate) fn assert_refused<T: std::fmt::Debug>(result: Result<T, ChangeError>, words: &str) {
    let message = result.unwrap_err().to_string();
    assert!(message.contains(words), "{message}");
}
