//! Budgets of teams, and the room on volumes.

use felix_access::Mode;
use felix_catalogue::{
    BeginRestore, Catalogue, ChangeError, Limits, PutAuthentication, PutOutcome, PutStream, Teams,
    TopicExtras,
};
use proptest::prelude::*;
use serde_json::{Value, from_value, json};

use crate::world::{World, assert_refused};

const MIB: u64 = 1 << 20;

fn teams(disk_mib: u64) -> Teams {
    let budget = json!({"diskBytes": disk_mib * MIB, "memoryBytes": 128 * MIB, "shards": 12});
    let team = json!({"budget": budget, "defaultMaxBytes": 64 * MIB});
    from_value(json!({"teams": {"a": team, "b": team}})).unwrap()
}

fn set_mode(catalogue: &mut Catalogue, mode: Mode) {
    let mut put = PutAuthentication::default();
    put.spec.mode = mode;
    catalogue.put_authentication(put, 0).unwrap();
}

/// Each volume has 864 MiB for logs.
fn world(brokers: u64, disk_mib: u64) -> World {
    let mut world = World::new(brokers);
    set_mode(&mut world.0, Mode::Token);
    world.0.put_teams(teams(disk_mib), None).unwrap();
    world.0.record_volume(1, 1024 * MIB);
    world
}

fn request(name: &str, spec: Value) -> PutStream<'_> {
    PutStream {
        name,
        owner: "o",
        expected_version: None,
        spec: from_value(spec).unwrap(),
        incarnation: name,
        now_ms: 0,
    }
}

fn put(world: &mut World, name: &str, spec: Value) -> Result<PutOutcome, ChangeError> {
    world.0.put_stream(request(name, spec))
}

fn sized(class: &str, mib: u64) -> Value {
    json!({"team": "a", "class": class, "retention": {"bytes": mib * MIB}})
}

fn is_overcommitted(world: &World) -> bool {
    world
        .0
        .rooms()
        .values()
        .any(|room| room.charged_bytes > room.usable_bytes)
}

#[test]
fn teams_need_tokens_and_none_need_nothing() {
    let mut catalogue = Catalogue::new("c");
    let none = Teams {
        volume_bytes: Some(MIB),
        ..Teams::default()
    };
    catalogue.put_teams(none, None).unwrap();
    catalogue.record_volume(0, MIB);
    assert_eq!(catalogue, Catalogue::new("c"));
    assert_refused(catalogue.put_teams(teams(1), None), "lets everybody in");
    set_mode(&mut catalogue, Mode::Token);
    let mut dotted = teams(1);
    dotted.teams.insert("a.b".to_owned(), dotted.teams["a"]);
    assert_refused(catalogue.put_teams(dotted, None), "the name of a namespace");
}

#[test]
fn each_replica_counts_and_a_lowered_budget_blocks_only_growth() {
    let world = &mut world(3, 500);
    put(world, "a.x", sized("quorum", 64)).unwrap();
    assert_refused(
        put(world, "a.y", sized("quorum", 64)),
        "288 MiB for this stream + 288 MiB for its others = 576 MiB of 500 MiB",
    );
    assert_refused(
        put(world, "a.y", json!({"team": "a", "class": "memory", "shards": 3})),
        "budget of memory",
    );
    assert_refused(
        put(
            world,
            "a.y",
            json!({"team": "a", "class": "memory", "shards": 12}),
        ),
        "= 13 of 12",
    );
    assert_refused(
        put(
            world,
            "a.y",
            json!({"team": "a", "class": "quorum", "maxBytes": u64::MAX}),
        ),
        "budget of disk",
    );
    world.0.put_teams(teams(1), None).unwrap();
    put(world, "a.x", sized("quorum", 32)).unwrap();
    assert_refused(put(world, "a.x", sized("quorum", 33)), "of 1 MiB");
}

#[test]
fn a_released_stream_crosses_no_border() {
    let world = &mut world(1, 500);
    put(world, "a.old", json!({"class": "memory"})).unwrap();
    put(world, "a.x", json!({"team": "a", "class": "memory"})).unwrap();
    for (name, team) in [("a.old", json!("a")), ("a.x", json!("b")), ("a.x", Value::Null)] {
        world.0.release_owner(name, "o", None).unwrap();
        assert_refused(
            put(world, name, json!({"team": team, "class": "memory"})),
            "spec.team",
        );
    }
}

#[test]
fn a_team_gets_max_bytes_in_place_of_the_default_retention_and_keeps_it() {
    let world = &mut world(1, 500);
    let limits = Limits {
        default_retention_bytes: Some(9000 * MIB),
        ..Limits::default()
    };
    world.0.put_limits(limits, None).unwrap();
    put(world, "a.plain", json!({"team": "a", "class": "durable"})).unwrap();
    let plain = &world.0.streams()["a.plain"].spec;
    assert_eq!((plain.max_bytes, plain.retention), (Some(64 * MIB), None));
    let extras = TopicExtras {
        lifts_default_retention: true,
        ..TopicExtras::default()
    };
    let topic = request("a.x", json!({"team": "a", "class": "durable"}));
    for outcome in [PutOutcome::Created, PutOutcome::Same] {
        assert_eq!(world.0.put_topic(topic.clone(), &extras, &[]), Ok(outcome));
        let entry = &world.0.streams()["a.x"];
        assert_eq!(
            (entry.spec.max_bytes, &entry.requested_spec()),
            (Some(64 * MIB), &topic.spec)
        );
        world.0.put_teams(Teams::default(), None).unwrap();
    }
}

#[test]
fn more_brokers_and_larger_volumes_give_room_and_only_a_drain_overcommits() {
    let world = &mut world(1, 9000);
    put(world, "a.large", sized("durable", 650)).unwrap();
    assert_refused(
        put(world, "a.0", sized("durable", 64)),
        "96 MiB for this stream + 860 MiB for others = 956 MiB of 864 MiB",
    );
    world.start(2);
    for number in 0..9 {
        put(world, &format!("a.{number}"), sized("durable", 64)).unwrap();
    }
    assert_refused(put(world, "a.0", sized("durable", 65)), "the volume of b2");
    world.run_until_stable();
    assert!(!is_overcommitted(world));
    world.0.record_volume(2, 1200 * MIB);
    put(world, "a.0", sized("durable", 65)).unwrap();
    for broker in [3, 4] {
        world.start(broker);
        world.0.record_volume(broker, 256 * MIB);
    }
    world.0.set_draining(2, true).unwrap();
    world.run_until_stable();
    assert!(is_overcommitted(world));
    put(world, "a.0", sized("durable", 64)).unwrap();
}

#[test]
fn a_restore_ignores_budgets_and_keeps_the_team_only_under_its_prefix() {
    let world = &mut world(1, 1);
    for (name, team) in [("a.x", Some("a")), ("b.x", None)] {
        let begin = BeginRestore {
            put: request(name, sized("durable", 5000)),
            default_retention_bytes: None,
            epochs: &[0],
            growths: &[],
        };
        world.0.begin_restore(begin, &[]).unwrap();
        assert_eq!(world.0.restores()[name].stream.spec.team.as_deref(), team);
    }
    assert_eq!(world.0.charges()["a"].shards, 1);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn no_mix_of_changes_exceeds_a_budget_or_a_volume(steps in prop::collection::vec((0..8_u8, 0..12_usize, 1..5_u64, 1..300_u64), 1..40)) {
        let world = &mut world(3, 2500);
        for (step, number, count, mib) in steps {
            let team = ["a", "b"][number % 2];
            let class = ["durable", "quorum", "quorum"][number % 3];
            let name = &format!("{team}.{number}");
            let compaction = (number >= 8).then(|| json!({}));
            let mut spec = json!({"team": team, "class": class, "shards": count, "compaction": compaction});
            let mut follower = world.0.clone();
            match step {
                0 => world.start(2 + count),
                1 => drop(world.0.delete_stream(name, "o", None)),
                2 | 3 => spec["maxBytes"] = json!(mib * MIB),
                4 | 5 => spec["retention"] = json!({"bytes": mib * MIB}),
                _ => world.plan(),
            }
            let before = world.0.clone();
            if put(world, name, spec).is_err() {
                prop_assert_eq!(&world.0, &before);
            }
            prop_assert!(!is_overcommitted(world));
            prop_assert!(world.0.charges().values().all(|charge| charge.disk_bytes <= 2500 * MIB && charge.shards <= 12));
            prop_assert!(world.0.streams().values().all(|entry| entry.spec.replica_charge() > 0));
            follower.apply(follower.change_to(world.0.clone(), 0));
            prop_assert_eq!((follower.teams(), follower.rooms()), (world.0.teams(), world.0.rooms()));
            world.finish();
        }
    }
}
