//! Tests of brokers that join, restart, fall silent and leave.

use super::*;
use crate::{PutStream, StreamSpec};

fn contact(broker: u64) -> Contact {
    Contact {
        id: broker.to_string(),
        ..Contact::default()
    }
}

fn cluster(brokers: u64) -> Catalogue {
    let mut catalogue = Catalogue::new("c");
    catalogue.bootstrap(7, 1, contact(1));
    for broker in 1..=brokers {
        catalogue.admit(broker, &contact(broker)).unwrap();
        catalogue.record_running(broker, 1, &contact(broker));
    }
    catalogue
}

fn put(catalogue: &mut Catalogue, name: &str, class: StreamClass, shards: u16) {
    let spec = StreamSpec {
        class,
        shards,
        ..StreamSpec::memory()
    };
    catalogue
        .put_stream(PutStream {
            name,
            owner: "o",
            expected_version: None,
            spec,
            incarnation: name,
            now_ms: 0,
        })
        .unwrap();
}

fn with_both_classes() -> Catalogue {
    let mut catalogue = cluster(3);
    put(&mut catalogue, "durable", StreamClass::Durable, 3);
    put(&mut catalogue, "memory", StreamClass::Memory, 3);
    catalogue
}

/// The broker, term and incarnation version of each shard.
fn shards(catalogue: &Catalogue, name: &str) -> Vec<(u64, u32, u64)> {
    catalogue.streams[name]
        .shards
        .iter()
        .map(|shard| (shard.broker, shard.term, shard.incarnation_version))
        .collect()
}

#[test]
fn shards_go_to_different_running_brokers_and_first_to_the_emptiest() {
    let mut catalogue = cluster(1);
    catalogue.admit(2, &contact(2)).unwrap();
    put(&mut catalogue, "old", StreamClass::Memory, 4);
    catalogue.record_running(2, 1, &contact(2));
    put(&mut catalogue, "new", StreamClass::Memory, 3);
    assert_eq!(shards(&catalogue, "old"), [(1, 1, 0); 4]);
    assert_eq!(shards(&catalogue, "new"), [(2, 1, 0), (1, 1, 0), (2, 1, 0)]);
}

#[test]
fn a_start_counts_once_and_only_for_the_shards_of_its_broker() {
    let mut catalogue = with_both_classes();
    let incarnation_version = catalogue.version + 1;
    catalogue.record_running(2, 2, &contact(2));
    catalogue.record_running(2, 2, &contact(2));
    catalogue.record_silent(&[(2, 1)]);
    assert_eq!(shards(&catalogue, "durable"), [(1, 1, 0), (2, 2, 0), (3, 1, 0)]);
    assert_eq!(
        shards(&catalogue, "memory"),
        [(1, 1, 0), (2, 1, incarnation_version), (3, 1, 0)]
    );
}

#[test]
fn silence_moves_only_memory_shards_and_they_stay_there() {
    let mut catalogue = with_both_classes();
    catalogue.record_silent(&[(2, 1)]);
    let incarnation_version = catalogue.version;
    catalogue.record_running(2, 1, &contact(2));
    assert_eq!(shards(&catalogue, "durable"), [(1, 1, 0), (2, 1, 0), (3, 1, 0)]);
    assert_eq!(
        shards(&catalogue, "memory"),
        [(1, 1, 0), (1, 1, incarnation_version), (3, 1, 0)]
    );
}

#[test]
fn each_broker_forgets_a_deleted_stream_for_itself() {
    let mut catalogue = with_both_classes();
    catalogue.delete_stream("durable", "o", None).unwrap();
    catalogue.forget_deleted(2, &["durable".to_owned()].into());
    assert_eq!([1, 2, 3].map(|broker| catalogue.deleted(broker).len()), [1, 0, 1]);
}

#[test]
fn a_tenth_broker_and_a_removed_one_are_refused() {
    let mut catalogue = cluster(9);
    assert!(catalogue.admit(10, &contact(10)).is_err());
    catalogue.record_silent(&[(9, 1)]);
    catalogue.remove_broker(9, false).unwrap();
    assert!(catalogue.admit(9, &contact(9)).is_err());
    catalogue.admit(10, &contact(10)).unwrap();
}

#[test]
fn of_two_changes_to_one_version_only_the_first_counts() {
    let before = with_both_classes();
    let mut copy = before.clone();
    let mut first = before.clone();
    let mut second = before.clone();
    first.delete_stream("durable", "o", None).unwrap();
    first.record_silent(&[(3, 1)]);
    put(&mut second, "other", StreamClass::Memory, 1);
    copy.apply(before.change_to(first.clone(), 11));
    copy.apply(before.change_to(second, 12));
    assert_eq!(copy.change_of(before.version), Some(11));
    copy.changes.clear();
    assert_eq!(copy, first);
}
