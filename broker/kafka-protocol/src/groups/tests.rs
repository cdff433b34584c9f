//! Tests of groups: single scenarios here, and random ones in [`model`].

mod model;

use super::*;
use crate::{Writer, messages::join_group::Protocol};

pub(super) const GROUP: &str = "billing";
const SESSION_MS: i32 = 10_000;
const REBALANCE_MS: i32 = 30_000;

/// A coordinator with its table. A waiter is the number of a client.
pub(super) struct World {
    pub(super) groups: Groups<usize>,
    pub(super) table: BTreeMap<Vec<u8>, Vec<u8>>,
    pub(super) now: Now,
    pub(super) room: u64,
    joins: u128,
}

fn protocol(name: &str, topic: &str) -> Protocol {
    let mut out = Writer::default();
    out.i16(0);
    out.array([topic], Writer::string);
    Protocol {
        name: name.to_owned(),
        metadata: out.into_chunks().concat().into(),
    }
}

pub(super) fn ids(member_id: &str, instance_id: Option<&str>) -> MemberRef {
    MemberRef {
        member_id: member_id.to_owned(),
        instance_id: instance_id.map(str::to_owned),
    }
}

pub(super) fn request(member: MemberRef) -> JoinGroupRequest {
    JoinGroupRequest {
        group_id: GROUP.to_owned(),
        session_timeout_ms: SESSION_MS,
        rebalance_timeout_ms: REBALANCE_MS,
        member,
        protocol_type: "consumer".to_owned(),
        protocols: vec![protocol("range", "orders")],
        takes_id_first: false,
        can_skip_assignment: false,
    }
}

pub(super) fn membership(generation: i32, member: MemberRef) -> Membership {
    Membership {
        group_id: GROUP.to_owned(),
        generation,
        member,
    }
}

fn joined(answer: &Answer) -> &JoinGroupResponse {
    let Answer::Joined(response) = answer else {
        panic!("{answer:?}");
    };
    response
}

impl World {
    pub(super) fn new() -> Self {
        Self {
            groups: Groups::load([], Now::default()),
            table: BTreeMap::new(),
            now: Now::default(),
            room: u64::MAX,
            joins: 0,
        }
    }

    pub(super) fn answers(&mut self) -> BTreeMap<usize, Answer> {
        while let Some((group_id, changes)) = self.groups.next_unstored() {
            self.table.extend(changes);
            self.groups.mark_stored(&group_id);
        }
        self.table.retain(|_, value| !value.is_empty());
        let sizes = self.groups.iter().map(|(_, group)| group.bytes());
        assert_eq!(self.groups.bytes(), sizes.sum::<u64>());
        let answers = self.groups.take_answers();
        let count = answers.len();
        let by_waiter = BTreeMap::from_iter(answers);
        assert_eq!(by_waiter.len(), count, "a waiter is answered twice");
        by_waiter
    }

    pub(super) fn join(&mut self, waiter: usize, request: JoinGroupRequest) -> BTreeMap<usize, Answer> {
        self.joins += 1;
        let client = Client {
            random: self.joins,
            ..Client::default()
        };
        self.groups.join(request, client, waiter, self.now, self.room);
        self.answers()
    }

    fn sync(
        &mut self,
        waiter: usize,
        membership: Membership,
        assignments: Vec<(String, Bytes)>,
    ) -> BTreeMap<usize, Answer> {
        let request = SyncGroupRequest {
            membership,
            protocol: Default::default(),
            assignments,
        };
        self.groups.sync(request, waiter, self.now, self.room);
        self.answers()
    }

    pub(super) fn pass(&mut self, millis: i32) -> BTreeMap<usize, Answer> {
        self.now.session += Duration::from_millis(millis.try_into().unwrap());
        self.now.wall_ms += i64::from(millis);
        self.groups.tick(self.now);
        self.answers()
    }

    pub(super) fn fail_over(&mut self) {
        let entries = self.table.iter().map(|(key, value)| (&key[..], &value[..]));
        self.groups = Groups::load(entries, self.now);
    }

    /// Makes a stable group. Each member is assigned its own id. The leader is first.
    pub(super) fn stable<const N: usize>(&mut self, instances: [Option<&str>; N]) -> [Membership; N] {
        for (waiter, instance) in instances.iter().enumerate() {
            assert!(self.join(waiter, request(ids("", *instance))).is_empty());
        }
        let answers = self.pass(500);
        let members: [_; N] = std::array::from_fn(|number| {
            membership(1, ids(&joined(&answers[&number]).member_id, instances[number]))
        });
        let own = |each: &Membership| {
            (
                each.member.member_id.clone(),
                each.member.member_id.clone().into(),
            )
        };
        assert_eq!(
            self.sync(0, members[0].clone(), members.iter().map(own).collect())
                .len(),
            1
        );
        members
    }

    fn heartbeat(&mut self, member: &Membership) -> Result<(), ErrorCode> {
        self.groups.heartbeat(member, self.now)
    }

    fn commit(&mut self, member: &Membership) -> Result<(), ErrorCode> {
        self.groups.admit_commit(member, self.now, self.room)
    }

    fn group(&self) -> &Group<usize> {
        self.groups.get(GROUP).unwrap()
    }
}

#[test]
fn members_commit_until_the_next_generation_begins() {
    let mut world = World::new();
    let [old] = world.stable([None]);
    assert!(world.join(1, request(MemberRef::default())).is_empty());
    assert_eq!(world.heartbeat(&old), Err(ErrorCode::RebalanceInProgress));
    assert_eq!(world.commit(&old), Ok(()));
    let answers = world.join(0, request(old.member.clone()));
    assert_eq!(
        [0, 1].map(|waiter| joined(&answers[&waiter]).members.len()),
        [2, 0]
    );
    let new = membership(2, old.member.clone());
    assert_eq!(world.commit(&old), Err(ErrorCode::IllegalGeneration));
    assert_eq!(world.commit(&new), Err(ErrorCode::RebalanceInProgress));
    world.sync(0, new.clone(), Vec::new());
    assert_eq!(world.commit(&new), Ok(()));
    let outsider = membership(-1, MemberRef::default());
    assert_eq!(world.commit(&outsider), Err(ErrorCode::UnknownMemberId));
}

#[test]
fn a_follower_causes_a_rebalance_only_with_other_metadata() {
    let mut world = World::new();
    let [leader, follower] = world.stable([None, None]);
    let mut again = request(follower.member);
    assert_eq!(joined(&world.join(1, again.clone())[&1]).generation, 1);
    assert_eq!(world.heartbeat(&leader), Ok(()));
    // So does a cooperative member after it has given up partitions.
    again.protocols = vec![protocol("range", "prices")];
    assert!(world.join(1, again).is_empty());
    assert_eq!(world.heartbeat(&leader), Err(ErrorCode::RebalanceInProgress));
    assert_eq!(Vec::from_iter(world.group().topics()), ["orders", "prices"]);
}

#[test]
fn a_static_member_restarts_without_a_rebalance_and_fences_its_former_self() {
    let mut world = World::new();
    let [former, other] = world.stable([Some("a"), Some("b")]);
    let response = joined(&world.join(2, request(ids("", Some("a"))))[&2]).clone();
    assert_eq!(
        (response.generation, &response.leader),
        (1, &former.member.member_id)
    );
    world.fail_over();
    let restarted = membership(1, ids(&response.member_id, Some("a")));
    let assignment = Answer::Assigned(former.member.member_id.clone().into());
    assert_eq!(world.sync(2, restarted, Vec::new())[&2], assignment);
    assert_eq!(world.heartbeat(&other), Ok(()));
    assert_eq!(world.commit(&former), Err(ErrorCode::FencedInstanceId));
    assert_eq!(world.groups.leave(GROUP, &ids("", Some("a")), world.now), Ok(()));
    assert_eq!(world.heartbeat(&other), Err(ErrorCode::RebalanceInProgress));
}

#[test]
fn a_restarted_leader_that_can_skip_the_assignment_learns_that_it_leads() {
    let mut world = World::new();
    world.stable([Some("a"), Some("b")]);
    let join = JoinGroupRequest {
        can_skip_assignment: true,
        ..request(ids("", Some("a")))
    };
    let response = joined(&world.join(2, join)[&2]).clone();
    assert_eq!(response.leader, response.member_id);
    assert_eq!(
        (
            response.generation,
            response.members.len(),
            response.skips_assignment
        ),
        (1, 2, true)
    );
}

#[test]
fn a_rebalance_drops_late_members_unless_they_are_static() {
    let mut world = World::new();
    let late = world.stable([None, Some("a")]);
    world.join(2, request(MemberRef::default()));
    for _ in 0..5 {
        assert!(world.pass(REBALANCE_MS / 6).is_empty());
        late.iter()
            .for_each(|member| assert!(world.heartbeat(member).is_err()));
    }
    let answers = world.pass(REBALANCE_MS / 6);
    let shown = joined(&answers[&2]).members.iter();
    assert_eq!(
        Vec::from_iter(shown.map(|(ids, _)| ids.instance_id.as_deref())),
        [None, Some("a")]
    );
    assert_eq!(world.heartbeat(&late[0]), Err(ErrorCode::UnknownMemberId));
}

#[test]
fn the_assignor_is_one_that_all_support_and_most_prefer() {
    let mut world = World::new();
    let offer = |names: &[&str]| JoinGroupRequest {
        protocols: names.iter().map(|name| protocol(name, "orders")).collect(),
        ..request(MemberRef::default())
    };
    world.join(0, offer(&["own", "range", "sticky"]));
    world.join(1, offer(&["sticky", "range"]));
    world.join(2, offer(&["own", "sticky", "range"]));
    let refused = Answer::Refused(ErrorCode::InconsistentGroupProtocol);
    assert_eq!(world.join(3, offer(&["own"]))[&3], refused);
    assert_eq!(joined(&world.pass(500)[&0]).protocol, "sticky");
}

#[test]
fn number_size_and_memory_are_limited() {
    let mut world = World::new();
    let full = Answer::Refused(ErrorCode::GroupMaxSizeReached);
    let mut first = request(MemberRef::default());
    first.protocols[0].metadata = vec![0; MAX_GROUP_BYTES as usize].into();
    assert_eq!(world.join(0, first)[&0], full);
    assert_eq!(world.groups.bytes(), 0);

    let [member] = world.stable([None]);
    world.room = 0;
    assert_eq!(world.join(1, request(MemberRef::default()))[&1], full);
    assert_eq!(
        joined(&world.join(0, request(member.member.clone()))[&0]).generation,
        2
    );
    let larger = vec![(member.member.member_id.clone(), vec![0; 100].into())];
    assert_eq!(world.sync(0, membership(2, member.member), larger)[&0], full);

    world.room = u64::MAX;
    let asks_for_id = JoinGroupRequest {
        takes_id_first: true,
        ..request(MemberRef::default())
    };
    for _ in 0..MAX_MEMBERS {
        assert_eq!(
            joined(&world.join(0, asks_for_id.clone())[&0]).error,
            ErrorCode::MemberIdRequired
        );
    }
    assert_eq!(world.join(0, asks_for_id)[&0], full);
    world.pass(SESSION_MS);
    assert!(world.group().is_unused());

    let commits = (0..MAX_GROUPS).filter(|number| {
        let group_id = number.to_string();
        world
            .commit(&Membership {
                group_id,
                ..membership(-1, MemberRef::default())
            })
            .is_ok()
    });
    assert_eq!(commits.count(), MAX_GROUPS - 1);
}

#[test]
fn the_idle_time_counts_from_the_last_member_or_commit_under_any_coordinator() {
    let mut world = World::new();
    let week = i32::try_from(MAX_IDLE.as_millis()).unwrap();
    world.stable([None]);
    world.now.wall_ms += i64::from(week);
    world.fail_over();
    assert!(!world.group().has_expired(world.now, true));
    world.pass(SESSION_MS);
    world.pass(week - 1);
    world.fail_over();
    assert_eq!(
        [true, false].map(|offsets| world.group().has_expired(world.now, offsets)),
        [false, true]
    );
    let commit = Commit {
        committed: crate::messages::offset_commit::CommittedOffset {
            offset: 7,
            metadata: "m".to_owned(),
        },
        time_ms: world.now.wall_ms,
        stream: stored::StreamStamp {
            created_at_ms: 1,
            catalogue_version: 2,
        },
    };
    assert_eq!(Commit::decode(&commit.encode()).as_ref(), Some(&commit));
    world
        .table
        .insert(Key::of_partition(GROUP, "orders", 0), commit.encode());
    world.pass(week - 1);
    world.fail_over();
    assert!(!world.group().has_expired(world.now, true));
    world.pass(1);
    assert!(world.group().has_expired(world.now, true));
}

#[test]
fn only_a_catalogue_that_is_new_enough_knows_of_a_deletion() {
    let stamp = stored::StreamStamp {
        created_at_ms: 1,
        catalogue_version: 5,
    };
    let views = [(4, None), (5, Some(1)), (6, None), (7, Some(2))];
    assert_eq!(
        views.map(|(version, created)| stamp.is_deleted(version, created)),
        [false, false, true, true]
    );
}

#[test]
fn no_former_member_commits_over_restored_offsets() {
    let mut world = World::new();
    let members = world.stable([None, Some("static")]);
    let restore = |world: &mut World, topic| {
        assert_eq!(
            world.groups.admit_restore(GROUP, topic, world.now, world.room),
            Ok(())
        );
        world.answers()
    };
    restore(&mut world, "other");
    assert_eq!(world.commit(&members[0]), Ok(()));

    world.join(2, request(MemberRef::default()));
    let unknown = ErrorCode::UnknownMemberId;
    assert_eq!(restore(&mut world, "orders")[&2], Answer::Refused(unknown));
    let without_id = membership(-1, MemberRef::default());
    for _ in 0..3 {
        world.pass(SESSION_MS / 2);
        assert_eq!(world.commit(&without_id), Err(unknown));
        world.groups.renew_restore_guards(world.now);
    }
    world.pass(SESSION_MS);
    world.groups.renew_restore_guards(world.now);
    assert_eq!(world.commit(&without_id), Ok(()));
    for _ in 0..2 {
        for former in &members {
            assert_eq!(world.heartbeat(former), Err(unknown));
            assert_eq!(world.commit(former), Err(unknown));
            assert_eq!(
                world.join(0, request(former.member.clone()))[&0],
                Answer::Refused(unknown)
            );
        }
        world.fail_over();
    }
}

#[test]
fn after_a_restore_each_member_first_gets_no_partitions() {
    let mut world = World::new();
    world.stable([None]);
    world
        .groups
        .admit_restore(GROUP, "orders", world.now, world.room)
        .unwrap();
    for waiter in 0..2 {
        world.join(waiter, request(MemberRef::default()));
    }
    let answers = world.pass(500);
    let members = [0, 1].map(|waiter| ids(&joined(&answers[&waiter]).member_id, None));
    let sync = |world: &mut World, generation, number: usize| {
        let assignments = members
            .iter()
            .map(|member| (member.member_id.clone(), "partitions".into()));
        let answers = world.sync(
            number,
            membership(generation, members[number].clone()),
            assignments.collect(),
        );
        world.pass(1);
        answers[&number].clone()
    };
    let stored = world.table.clone();
    let leader = membership(3, members[0].clone());
    for number in 0..2 {
        assert_eq!(world.heartbeat(&leader), Ok(()));
        assert_eq!(
            sync(&mut world, 3, number),
            Answer::Assigned(restore_guard::NO_PARTITIONS)
        );
        assert_eq!(world.commit(&leader), Err(ErrorCode::RebalanceInProgress));
    }
    assert_eq!(world.table, stored);
    assert_eq!(world.heartbeat(&leader), Err(ErrorCode::RebalanceInProgress));

    for (waiter, member) in members.iter().enumerate() {
        world.join(waiter, request(member.clone()));
    }
    for number in 0..2 {
        assert_eq!(sync(&mut world, 4, number), Answer::Assigned("partitions".into()));
    }
    assert_eq!(world.commit(&membership(4, members[0].clone())), Ok(()));
}
