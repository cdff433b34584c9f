//! Tests of the consumer protocol: single scenarios here, and random ones in [`model`].

mod model;

use super::{member::SESSION_TIMEOUT, *};
use crate::{
    groups::{
        Answer,
        stored::Key,
        tests::{self as classic, GROUP},
    },
    messages::member::Membership,
};

const REBALANCE_MS: i32 = 20_000;
const SESSION_MS: i32 = SESSION_TIMEOUT.as_millis() as i32;

#[derive(Default)]
struct Catalogue {
    version: u64,
    topics: BTreeMap<String, (TopicId, i32)>,
}

impl Topics for Catalogue {
    fn version(&self) -> u64 {
        self.version
    }

    fn find(&self, name: &str) -> Option<(TopicId, i32)> {
        self.topics.get(name).copied()
    }
}

impl Catalogue {
    /// A topic that exists is replaced.
    fn create(&mut self, name: &str, partitions: i32) {
        self.version += 1;
        self.topics
            .insert(name.to_owned(), (TopicId(self.version.into()), partitions));
    }

    fn grow(&mut self, name: &str) {
        self.version += 1;
        self.topics.get_mut(name).unwrap().1 += 1;
    }
}

/// A client. Like a real one, it sends only what has changed since its last response.
#[derive(Clone)]
struct Consumer {
    /// Its whole state, as a full heartbeat.
    state: ConsumerGroupHeartbeatRequest,
    acknowledged: Option<ConsumerGroupHeartbeatRequest>,
    /// Its last assignment, which it may not have applied yet.
    assignment: BTreeSet<Partition>,
}

impl Consumer {
    fn new(member_id: &str, instance_id: Option<&str>) -> Self {
        let state = ConsumerGroupHeartbeatRequest {
            membership: classic::membership(JOINING, classic::ids(member_id, instance_id)),
            rebalance_timeout_ms: Some(REBALANCE_MS),
            topic_names: Some(["orders".to_owned()].into()),
            held: Some(BTreeSet::new()),
            ..ConsumerGroupHeartbeatRequest::default()
        };
        Self {
            state,
            acknowledged: None,
            assignment: BTreeSet::new(),
        }
    }

    fn request(&mut self) -> ConsumerGroupHeartbeatRequest {
        let mut request = self.state.clone();
        if let Some(last) = self.acknowledged.take() {
            request.rebalance_timeout_ms = None;
            request
                .topic_names
                .take_if(|names| last.topic_names.as_ref() == Some(names));
            request
                .pattern
                .take_if(|pattern| last.pattern.as_ref() == Some(pattern));
            request.held.take_if(|held| last.held.as_ref() == Some(held));
        }
        request
    }

    /// It reads new partitions at once, and gives up the others in [`Self::finish_revoking`].
    fn receive(&mut self, update: MemberUpdate) {
        self.acknowledged = Some(self.state.clone());
        self.state.membership.generation = update.epoch;
        if let Some(assignment) = update.assignment {
            // Clients report each new assignment, also one that brings them back to their last report.
            if assignment != self.assignment {
                self.acknowledged.as_mut().unwrap().held = None;
            }
            self.state.held.get_or_insert_default().extend(&assignment);
            self.assignment = assignment;
        }
    }

    fn finish_revoking(&mut self) {
        self.state.held = Some(self.assignment.clone());
    }

    fn indexes(&self) -> Vec<i32> {
        self.assignment.iter().map(|(_, index)| *index).collect()
    }
}

struct World {
    coordinator: classic::World,
    catalogue: Catalogue,
}

impl World {
    fn new() -> Self {
        let mut catalogue = Catalogue::default();
        catalogue.create("orders", 4);
        Self {
            coordinator: classic::World::new(),
            catalogue,
        }
    }

    /// The change is not stored yet.
    fn send(&mut self, request: &ConsumerGroupHeartbeatRequest) -> Result<MemberUpdate, ErrorCode> {
        let classic::World {
            groups, now, room, ..
        } = &mut self.coordinator;
        let matched = groups
            .pattern_to_match(request, self.catalogue.version)
            .map(|pattern| {
                let pattern = Pattern::new(&pattern).unwrap();
                let names = self.catalogue.topics.keys().filter(|name| pattern.matches(name));
                (self.catalogue.version, names.cloned().collect())
            });
        let heartbeat = Heartbeat {
            request,
            client: Client::default(),
            topics: &self.catalogue,
            matched,
        };
        groups
            .consumer_heartbeat(&heartbeat, *now, *room)
            .map_err(|refusal| refusal.code)
    }

    fn heartbeat(&mut self, consumer: &mut Consumer) -> Result<(), ErrorCode> {
        let update = self.send(&consumer.request())?;
        self.coordinator.answers();
        consumer.receive(update);
        Ok(())
    }

    fn leave(&mut self, consumer: &Consumer, epoch: i32) -> Result<(), ErrorCode> {
        let mut leaving = consumer.clone();
        leaving.state.membership.generation = epoch;
        self.heartbeat(&mut leaving)
    }

    fn settle<const N: usize>(&mut self, mut consumers: [Consumer; N]) -> [Consumer; N] {
        for _ in 0..4 {
            for consumer in &mut consumers {
                self.heartbeat(consumer).unwrap();
                consumer.finish_revoking();
            }
        }
        assert_eq!(self.group().state(), "Stable");
        consumers
    }

    fn commit(&mut self, membership: &Membership, index: i32) -> Result<(), ErrorCode> {
        self.coordinator
            .groups
            .admit_commit(membership, self.coordinator.now, 0)?;
        self.group()
            .check_committed(membership, [("orders", index)], &self.catalogue)
    }

    fn group(&self) -> &ConsumerGroup {
        self.coordinator.groups.get(GROUP).unwrap().consumer().unwrap()
    }
}

#[test]
fn a_partition_moves_when_its_holder_has_given_it_up_and_a_late_commit_cannot_follow_it() {
    let mut world = World::new();
    let [mut first] = world.settle([Consumer::new("a", None)]);
    let mut second = Consumer::new("b", None);
    for _ in 0..2 {
        world.heartbeat(&mut second).unwrap();
        world.heartbeat(&mut first).unwrap();
        world.coordinator.fail_over();
    }
    assert_eq!((first.indexes(), second.indexes()), (vec![0, 1], vec![]));
    let before = first.state.membership.clone();
    assert_eq!(world.commit(&before, 3), Ok(()));

    let [first, second] = world.settle([first, second]);
    assert_eq!(second.indexes(), [2, 3]);
    assert_eq!(world.commit(&before, 0), Ok(()));
    assert_eq!(world.commit(&before, 3), Err(ErrorCode::StaleMemberEpoch));
    world.leave(&second, LEAVING).unwrap();
    world.settle([first]);
    assert_eq!(world.commit(&before, 3), Err(ErrorCode::StaleMemberEpoch));
    assert_eq!(
        world.commit(&second.state.membership, 3),
        Err(ErrorCode::UnknownMemberId)
    );
}

#[test]
fn a_member_that_keeps_revoked_partitions_is_removed_at_its_rebalance_timeout() {
    let mut world = World::new();
    let [mut stuck] = world.settle([Consumer::new("a", None)]);
    let mut second = Consumer::new("b", None);
    for _ in 0..2 {
        world.heartbeat(&mut second).unwrap();
        world.heartbeat(&mut stuck).unwrap();
        world.coordinator.pass(REBALANCE_MS / 2);
    }
    assert_eq!(world.heartbeat(&mut stuck), Err(ErrorCode::UnknownMemberId));
    assert_eq!(world.settle([second])[0].indexes(), [0, 1, 2, 3]);
}

#[test]
fn a_static_member_keeps_its_partitions_for_one_session() {
    let mut world = World::new();
    let [mut first, mut other] = world.settle([Consumer::new("a", Some("pod-0")), Consumer::new("b", None)]);
    let mut restarted = Consumer::new("c", Some("pod-0"));
    assert_eq!(
        world.heartbeat(&mut restarted),
        Err(ErrorCode::UnreleasedInstanceId)
    );
    let epoch = world.group().epoch;
    world.leave(&first, RESTARTING).unwrap();
    world.coordinator.fail_over();
    world.heartbeat(&mut other).unwrap();
    world.heartbeat(&mut restarted).unwrap();
    assert_eq!(
        (restarted.indexes(), world.group().epoch),
        (first.indexes(), epoch)
    );
    assert_eq!(world.heartbeat(&mut first), Err(ErrorCode::FencedInstanceId));

    world.leave(&restarted, RESTARTING).unwrap();
    for expected in [2, 4] {
        world.coordinator.pass(SESSION_MS / 2);
        world.heartbeat(&mut other).unwrap();
        assert_eq!(other.assignment.len(), expected);
    }
}

#[test]
fn a_position_in_a_deleted_topic_is_not_committed_to_its_successor() {
    let mut world = World::new();
    let [mut member] = world.settle([Consumer::new("a", None)]);
    world.catalogue.create("orders", 4);
    for _ in 0..2 {
        assert_eq!(
            world.commit(&member.state.membership, 0),
            Err(ErrorCode::UnknownTopicOrPartition)
        );
        world.heartbeat(&mut member).unwrap();
        assert!(member.assignment.is_empty());
    }
    let [member] = world.settle([member]);
    assert_eq!(world.commit(&member.state.membership, 0), Ok(()));
}

#[test]
fn a_group_changes_its_protocol_when_its_last_member_has_left() {
    let mut world = World::new();
    let [old] = world.coordinator.stable([None]);
    let mut new = Consumer::new("a", None);
    let retry = ErrorCode::CoordinatorLoadInProgress;
    assert_eq!(world.heartbeat(&mut new), Err(retry));
    world
        .coordinator
        .groups
        .leave(GROUP, &old.member, world.coordinator.now)
        .unwrap();
    let [new] = world.settle([new]);
    assert_eq!(world.commit(&old, 0), Err(ErrorCode::UnknownMemberId));

    let answers = world.coordinator.join(0, classic::request(MemberRef::default()));
    assert_eq!(answers[&0], Answer::Refused(retry));
    world.leave(&new, LEAVING).unwrap();
    world.coordinator.stable([None]);
    assert_eq!(world.coordinator.table.len(), 1);
}

#[test]
fn without_room_members_go_on_and_a_join_leaves_nothing() {
    let mut world = World::new();
    let mut member = Consumer::new("a", None);
    world.catalogue.create("orders", 100);
    world.coordinator.room = 100 * PARTITION_BYTES;
    assert_eq!(world.heartbeat(&mut member), Err(ErrorCode::GroupMaxSizeReached));
    assert_eq!(world.coordinator.groups.bytes(), 0);
    world.coordinator.room *= 2;
    world.heartbeat(&mut member).unwrap();
    world.coordinator.room = 0;
    world.coordinator.fail_over();
    assert_eq!(
        world.heartbeat(&mut Consumer::new("b", None)),
        Err(ErrorCode::GroupMaxSizeReached)
    );
    assert_eq!(world.settle([member])[0].assignment.len(), 100);
}

#[test]
fn added_partitions_wait_for_room_while_the_others_are_read() {
    let mut world = World::new();
    let mut first = Consumer::new("a", None);
    first.state.pattern = Some("orders.*".to_owned());
    let members = world.settle([first, Consumer::new("b", None)]);
    let room = std::mem::take(&mut world.coordinator.room);
    world.catalogue.grow("orders");
    world.catalogue.create("orders-eu", 2);
    let [first, second] = world.settle(members);
    world.leave(&second, LEAVING).unwrap();
    let [first] = world.settle([first]);
    assert_eq!(first.indexes(), [0, 1, 2, 3]);
    world.coordinator.room = room;
    assert_eq!(world.settle([first])[0].assignment.len(), 7);
}

/// Each line of the sample has a key and a value in hex. The group `billing` of the team `shop` has the assignor `range`. Its static
/// member `a` has a pattern, and has yet to give up two partitions for `b`.
#[test]
fn the_first_format_opens() {
    let bytes = |hex: &str| data_encoding::HEXLOWER.decode(hex.as_bytes()).unwrap();
    let mut world = World::new();
    for line in include_str!("../../../../../tests/released/kafka-groups-2/entries.hex").lines() {
        let (key, value) = line.split_once(' ').unwrap();
        world.coordinator.table.insert(bytes(key), bytes(value));
    }
    world.coordinator.fail_over();
    assert_eq!(world.coordinator.groups.teams()["shop"].groups, 1);
    let group = world.group().describe(&world.catalogue);
    assert_eq!(
        (group.state, group.epoch, group.assignor),
        ("Reconciling", 2, "range")
    );
    let [first, second] = &group.members[..] else {
        panic!("{group:?}")
    };
    assert_eq!(
        (
            first.member.instance_id.as_deref(),
            first.pattern.as_str(),
            first.epoch
        ),
        (Some("pod-0"), "ord.*", 1)
    );
    assert_eq!(first.assignment[0].1.partitions, [2, 3, 0, 1]);
    assert_eq!(second.topic_names, ["orders"]);
    assert_eq!(world.group().held.len(), 4);
    for (id, member) in &world.group().members {
        assert_eq!(
            member.encode(),
            world.coordinator.table[&Key::of_member(GROUP, id)]
        );
    }
}
