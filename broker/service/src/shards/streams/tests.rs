//! Tests of what is counted for streams and incarnations that have ended.

use felix_catalogue::{Contact, PutStream, StreamSpec};
use felix_core::PublisherId;
use felix_wire::Incarnation;

use super::*;
use crate::shards::shard::tests::{of, publish};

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
