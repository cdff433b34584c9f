//! Volumes are given up.

use felix_store::{
    Census, CopyReport, Statement,
    StreamClass::{Durable, Quorum},
};

use crate::world::{World, assert_refused};

#[test]
fn a_new_broker_takes_the_place_of_a_lost_one_and_nothing_else_moves() {
    let mut world = World::new(3);
    world.put(Quorum, 9).unwrap();
    world.put(Durable, 9).unwrap();
    assert_refused(world.0.remove_lost_broker(2), "not known to be down");
    world.silence(2);
    assert_refused(world.0.remove_lost_broker(2), "start a new broker");
    world.start(4);
    assert!(world.come_to_rest().is_empty());
    assert_refused(world.0.remove_broker(2, false), "volumeLost=true");
    world.0.remove_lost_broker(2).unwrap();
    world.0.remove_lost_broker(2).unwrap();
    assert_eq!(world.come_to_rest(), [9]);
    assert!(
        world
            .0
            .shards_of(Durable)
            .all(|shard| shard.losses == u32::from(shard.broker == 4))
    );
}

#[test]
fn a_copy_stays_if_the_target_of_its_move_is_lost() {
    let (mut world, at) = World::with_one_shard();
    let before = world.copies(&at).wanted;
    world.start(4);
    world.0.set_draining(3, true).unwrap();
    world.plan();
    world.silence(4);
    world.0.remove_lost_broker(4).unwrap();
    assert_eq!(world.copies(&at).wanted, before);
}

#[test]
fn a_shard_without_a_majority_goes_on_from_its_newest_log_once() {
    let (mut world, at) = World::with_one_shard();
    let census = |copies: &[(u64, u64, u64)]| {
        Census::new(copies.iter().map(|&(broker, id, last_term)| {
            let copies = vec![(
                at.clone(),
                CopyReport {
                    id,
                    last_term,
                    // A deposed leader may have the longest log.
                    next_offset: 100 - last_term,
                    ..CopyReport::default()
                },
            )];
            (
                broker,
                Statement {
                    copies,
                    ..Statement::default()
                },
            )
        }))
    };
    world.silence(1);
    world.start(4);
    assert!(
        census(&[(2, 2, 90), (3, 3, 10)])
            .seeds(&world.0, &[1])
            .unwrap()
            .is_empty()
    );
    world.0.note_report(
        &at,
        &CopyReport {
            id: 2,
            is_lost: true,
            ..CopyReport::default()
        },
    );
    assert_refused(world.0.remove_lost_broker(1), "without a majority");
    assert_refused(census(&[(3, 3, 10)]).seeds(&world.0, &[1]), "b2 (2) says nothing");
    let newest = world.0.version();
    let seeds = census(&[(2, newest, 90), (3, 3, 10)])
        .seeds(&world.0, &[1])
        .unwrap();
    world.0.recover_shards(&[1], &seeds).unwrap();
    let copies = world.copies(&at);
    assert_eq!(copies.broker_of(copies.seed), Some(2));
    assert!(copies.all().all(|copy| copy.id > newest));
    assert!(
        census(&[(2, copies.seed, 90)])
            .seeds(&world.0, &[1])
            .unwrap()
            .is_empty()
    );
}
