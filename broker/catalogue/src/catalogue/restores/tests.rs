use super::*;
use crate::{Contact, StreamClass, StreamSpec};

fn with_brokers(count: u64) -> Catalogue {
    let contact = |broker: u64| Contact {
        id: broker.to_string(),
        name: format!("b{broker}"),
        ..Contact::default()
    };
    let mut catalogue = Catalogue::new("c");
    if count > 1 {
        catalogue.bootstrap(7, 1, contact(1));
        for broker in 1..=count {
            catalogue.admit(broker, &contact(broker)).unwrap();
            catalogue.record_running(broker, 9, &contact(broker));
        }
    }
    catalogue
}

fn put(class: StreamClass, incarnation: &str) -> PutStream<'_> {
    PutStream {
        name: "orders",
        owner: "test",
        expected_version: None,
        spec: StreamSpec {
            class,
            shards: 2,
            ..StreamSpec::memory()
        },
        incarnation,
        now_ms: 7,
    }
}

fn begin(catalogue: &mut Catalogue, class: StreamClass, incarnation: &str) -> Result<(), ChangeError> {
    let begin = BeginRestore {
        put: put(class, incarnation),
        default_retention_bytes: None,
        epochs: &[0, 2],
        growths: &[],
    };
    catalogue.begin_restore(begin, &[])
}

fn upload(catalogue: &mut Catalogue, shard: u32, is_complete: bool) -> Result<(), ChangeError> {
    let at = ShardRef {
        stream: "orders".into(),
        incarnation: "a".into(),
        shard,
    };
    catalogue.record_upload(&at, is_complete)
}

#[test]
fn a_stream_appears_only_when_all_its_logs_are_uploaded() {
    let mut catalogue = with_brokers(1);
    begin(&mut catalogue, StreamClass::Durable, "a").unwrap();
    let refused = catalogue.put_stream(put(StreamClass::Durable, "b"));
    assert_eq!(refused, Err(RestoreRefusal::InProgress.into()));
    for (shard, is_complete, lacking) in [(0, true, 1), (0, false, 0), (1, true, 0)] {
        upload(&mut catalogue, shard, is_complete).unwrap();
        let refused = catalogue.finish_restore("orders", "a");
        assert_eq!(refused, Err(RestoreRefusal::Incomplete(lacking).into()));
        assert!(catalogue.streams().is_empty());
    }
    upload(&mut catalogue, 0, true).unwrap();
    catalogue.finish_restore("orders", "a").unwrap();
    let finished = catalogue.clone();
    let entry = &finished.streams()["orders"];
    assert_eq!(
        (&entry.owner, entry.shards[0].losses, entry.shards[1].losses),
        (&None, 1, 3)
    );

    assert_eq!(catalogue.finish_restore("orders", "a"), Ok(()));
    assert_eq!(
        upload(&mut catalogue, 0, false),
        Err(RestoreRefusal::Ended.into())
    );
    let refused = begin(&mut catalogue, StreamClass::Durable, "b");
    assert_eq!(refused, Err(RestoreRefusal::Exists.into()));
    assert_eq!(catalogue, finished);
}

#[test]
fn a_second_restore_takes_over_and_the_first_logs_are_removed() {
    let mut catalogue = with_brokers(1);
    begin(&mut catalogue, StreamClass::Durable, "a").unwrap();
    let before = catalogue.clone();
    assert!(begin(&mut catalogue, StreamClass::Quorum, "b").is_err());
    assert_eq!(catalogue, before);
    begin(&mut catalogue, StreamClass::Durable, "b").unwrap();
    assert_eq!(upload(&mut catalogue, 0, true), Err(RestoreRefusal::Ended.into()));
    assert_eq!(catalogue.deleted(0), &["a".to_owned()].into());
}

#[test]
fn a_quorum_shard_is_seeded_by_the_broker_that_got_its_log_also_on_other_members() {
    let mut follower = with_brokers(3);
    let mut next = follower.clone();
    begin(&mut next, StreamClass::Quorum, "a").unwrap();
    follower.apply(follower.change_to(next, 1));
    let placed = follower.restores()["orders"].stream.shards.clone();
    (0..2).for_each(|shard| upload(&mut follower, shard, true).unwrap());
    follower.finish_restore("orders", "a").unwrap();
    for (shard, placed) in follower.streams()["orders"].shards.iter().zip(placed) {
        let replicas = shard.replicas.as_ref().unwrap();
        assert_eq!(replicas.broker_of(replicas.seed), Some(placed.broker));
    }
}

#[test]
fn no_upload_goes_to_a_broker_that_is_down() {
    for down in 1..=3 {
        let mut catalogue = with_brokers(3);
        let put = put(StreamClass::Quorum, "a");
        let default_retention_bytes = None;
        catalogue
            .begin_restore(
                BeginRestore {
                    put,
                    default_retention_bytes,
                    epochs: &[0, 0],
                    growths: &[],
                },
                &[down],
            )
            .unwrap();
        assert!(
            catalogue.restores()["orders"]
                .stream
                .shards
                .iter()
                .all(|shard| shard.broker != down)
        );
    }
}

/// A cluster of four brokers with a restore in progress, and the broker that gets the log of shard 0.
fn restoring(class: StreamClass) -> (Catalogue, ShardRef, u64) {
    let mut catalogue = with_brokers(4);
    begin(&mut catalogue, class, "a").unwrap();
    let at = ShardRef::new("orders", &catalogue.restores()["orders"].stream, 0);
    let broker = catalogue.upload_target(&at).unwrap().unwrap();
    (catalogue, at, broker)
}

#[test]
fn a_draining_broker_stays_until_the_restores_on_it_have_ended() {
    for class in [StreamClass::Durable, StreamClass::Quorum] {
        let (mut catalogue, _, _) = restoring(class);
        let holder = catalogue.restores()["orders"].stream.shards[0]
            .holders()
            .last()
            .unwrap();
        catalogue.set_draining(holder, true).unwrap();
        assert!(!catalogue.is_emptied(holder));
        let refused = catalogue.remove_broker(holder, false).unwrap_err();
        assert!(
            refused.to_string().contains("orders is being restored"),
            "{refused}"
        );

        catalogue.cancel_restore("orders");
        catalogue.forget_deleted(holder, &["a".to_owned()].into());
        assert_eq!(catalogue.remove_broker(holder, false), Ok(()));
    }
}

#[test]
fn a_restore_ends_when_one_of_its_volumes_is_given_up() {
    for class in [StreamClass::Durable, StreamClass::Quorum] {
        let (mut catalogue, at, broker) = restoring(class);
        catalogue.member_mut(broker).unwrap().silent = true;
        catalogue.recover_shards(&[broker], &BTreeMap::new()).unwrap();
        assert_eq!(catalogue.upload_target(&at), Err(RestoreRefusal::Ended.into()));
        assert_eq!(begin(&mut catalogue, class, "b"), Ok(()));
    }
}

#[test]
fn no_shard_is_uploaded_after_an_older_release_has_removed_a_broker_of_the_restore() {
    let (mut catalogue, at, broker) = restoring(StreamClass::Durable);
    catalogue.forget_member(broker);
    assert_eq!(
        catalogue.upload_target(&at),
        Err(RestoreRefusal::Incomplete(0).into())
    );
}

#[test]
fn a_restore_is_no_loss() {
    let (mut catalogue, at, _) = restoring(StreamClass::Quorum);
    let restored = RestoredShard {
        losses: 1,
        ..RestoredShard::default()
    };
    catalogue.complete_upload(&at, restored).unwrap();
    upload(&mut catalogue, 1, true).unwrap();
    catalogue.finish_restore("orders", "a").unwrap();
    assert_eq!(catalogue.shard(&at).unwrap().losses_since_restore(), 0);
}

#[test]
fn a_grown_stream_gets_cuts_within_its_logs() {
    for (cut, expected) in [(Some(5), 5), (Some(50), 9), (None, 9)] {
        let mut catalogue = with_brokers(1);
        let begin = BeginRestore {
            put: put(StreamClass::Durable, "a"),
            default_retention_bytes: None,
            epochs: &[0, 0],
            growths: &[Growth {
                from: 1,
                to: 2,
                version: 0,
                at_ms: 3,
                keeps_ids: false,
                cuts: vec![cut],
            }],
        };
        catalogue.begin_restore(begin, &[]).unwrap();
        for shard in 0..2 {
            let at = ShardRef::new("orders", &catalogue.restores()["orders"].stream, shard);
            let restored = RestoredShard {
                jump_from: 9,
                ..RestoredShard::default()
            };
            catalogue.complete_upload(&at, restored).unwrap();
        }
        catalogue.finish_restore("orders", "a").unwrap();
        assert_eq!(catalogue.streams()["orders"].growths[0].cuts, [Some(expected)]);
    }
}
