//! Tests of what is counted for streams and incarnations that have ended.

use felix_catalogue::{Contact, PutStream, StreamSpec};
use felix_core::PublisherId;
use felix_wire::{Incarnation, SlowPolicy};

use super::*;
use crate::shards::shard::tests::{of, publish};

#[test]
fn what_deleted_streams_dropped_takes_bounded_memory() {
    let streams = LiveStreams::new(0, MemoryAccount::new(1 << 20), Storage::unused());
    let mut catalogue = Catalogue::new("cluster");
    for number in 0..2 * MAX_SERIES {
        let name = format!("orders-{number}");
        let put = PutStream {
            name: &name,
            owner: "owner",
            expected_version: None,
            spec: StreamSpec::memory(),
            incarnation: &Incarnation(number as u128).to_string(),
            now_ms: 0,
        };
        catalogue.put_stream(put).unwrap();
        streams.follow(&catalogue);
        let stream = streams.get(&name).unwrap();
        stream.record_policy(SlowPolicy::DropOld);
        catalogue.delete_stream(&name, "owner", None).unwrap();
        streams.follow(&catalogue);
    }
    assert_eq!(streams.former.lock().unwrap().0.len(), MAX_SERIES + 1);
}

#[test]
fn streams_without_a_series_of_their_own_are_counted_together() {
    let mut series = DropSeries::default();
    let policy = SlowSubscriberPolicy::DropOld;
    let name = |number| StreamName::new(&format!("orders-{number}")).unwrap();
    for round in 1..=2 {
        for number in 0..MAX_SERIES + 10 {
            series.add(&name(number), policy, 1);
        }
        assert_eq!(series.0[&("orders-0".to_owned(), policy)], round);
        assert_eq!(series.0[&(OTHERS.to_owned(), policy)], 10 * round);
    }
    assert!(StreamName::new(OTHERS).is_err(), "a stream may have this name");
}

#[test]
fn a_broker_that_was_cut_off_counts_what_it_took_meanwhile() {
    let streams = LiveStreams::new(1, MemoryAccount::new(1 << 20), Storage::unused());
    let mut catalogue = Catalogue::new("cluster");
    let contact = Contact::default();
    catalogue.bootstrap(7, 1, contact.clone());
    let spec = StreamSpec {
        shards: 2,
        ..StreamSpec::memory()
    };
    let put = PutStream {
        name: "prices",
        owner: "owner",
        expected_version: None,
        spec,
        incarnation: &Incarnation(1).to_string(),
        now_ms: 0,
    };
    catalogue.put_stream(put).unwrap();
    streams.follow(&catalogue);
    let shards = streams.get("prices").unwrap().shards();
    for (_, shard) in &shards {
        shard.open_publisher(PublisherId(1), &of(1));
    }
    publish(&shards[0].1);
    streams.record_isolation();
    publish(&shards[1].1);
    catalogue.admit(2, &contact).unwrap();
    catalogue.record_silent(&[(1, 0)]);
    assert_eq!(streams.follow_prepared(&catalogue, 0), 1);
    assert!(shards.iter().all(|(_, shard)| shard.has_ended()));
    assert!(streams.get("prices").unwrap().shards().is_empty());
}
