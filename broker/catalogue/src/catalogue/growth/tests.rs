//! Tests of the rules of growth.

use serde_json::{Value, json};

use super::*;
use crate::{Contact, PutOutcome};

fn put(catalogue: &mut Catalogue, spec: &Value, shards: u16) -> Result<PutOutcome, ChangeError> {
    let spec: StreamSpec = serde_json::from_value(spec.clone()).unwrap();
    let before = catalogue.clone();
    let outcome = catalogue.put_stream(PutStream {
        name: "orders",
        owner: "o",
        expected_version: None,
        spec: StreamSpec { shards, ..spec },
        incarnation: &format!("{:032x}", before.version()),
        now_ms: 7,
    });
    assert!(outcome.is_ok() || *catalogue == before);
    outcome
}

fn with_stream(spec: &Value, shards: u16) -> Catalogue {
    let mut catalogue = Catalogue::new("c");
    put(&mut catalogue, spec, shards).unwrap();
    catalogue
}

fn orders(catalogue: &Catalogue) -> StreamEntry {
    catalogue.streams()["orders"].clone()
}

#[test]
fn a_refusal_names_the_way_out() {
    let durable = json!({"class": "durable"});
    let with_ids = json!({"class": "durable", "deduplicationWindow": 1000, "partitioner": "kafka"});
    let small = json!({"class": "durable", "deduplicationWindow": 131_072, "maxBytes": 4 << 20});
    for (spec, present, wanted, advice) in [
        (&durable, 3, 2, "keep 3,"),
        (&durable, 3, 4, "keep 3, or use 6"),
        (&durable, 3, 10, "use 9 or 12"),
        (&durable, 100, 256, "; use 200"),
        (&durable, 200, 256, "no multiple is within the limit"),
        (&with_ids, 3, 4, "keep 3, or use 6"),
        (&small, 3, 6, "half of spec.maxBytes; raise that"),
    ] {
        let refused = put(&mut with_stream(spec, present), spec, wanted).unwrap_err();
        assert!(refused.to_string().contains(advice), "{refused}");
    }
}

#[test]
fn the_next_growth_and_a_window_wait_for_all_cuts_and_no_cut_changes() {
    let spec = json!({"class": "durable"});
    let mut catalogue = with_stream(&spec, 2);
    let before = catalogue.version();
    assert_eq!(put(&mut catalogue, &spec, 4), Ok(PutOutcome::Changed));
    assert_eq!(put(&mut catalogue, &spec, 4), Ok(PutOutcome::Same));
    let [first, second] = [0, 1].map(|shard| ShardRef::new("orders", &orders(&catalogue), shard));
    catalogue.record_cut(&first, 4, 10);
    catalogue.record_cut(&first, 4, 99);
    let waits = Err(GrowthRefusal::InProgress { to: 4, shard: 1 }.into());
    assert_eq!(put(&mut catalogue, &spec, 8), waits);
    let with_ids = json!({"class": "durable", "deduplicationWindow": 1000});
    assert_eq!(put(&mut catalogue, &with_ids, 4), waits);
    catalogue.record_cut(&second, 4, 20);
    put(&mut catalogue, &spec, 8).unwrap();
    // The late report of a former leader.
    catalogue.record_cut(&second, 4, 20);
    let entry = orders(&catalogue);
    assert_eq!(entry.growths[0].cuts, [Some(10), Some(20)]);
    assert_eq!(entry.growths[1].cuts, [None; 4]);
    let versions = [before, before + 1, catalogue.version()];
    assert_eq!(versions.map(|version| entry.shards_at(version)), [2, 4, 8]);
}

#[test]
fn memory_streams_and_topics_take_any_higher_count_without_cuts() {
    let topic = json!({"class": "durable", "partitioner": "kafka", "compaction": {}});
    for (spec, begins_anew) in [(json!({"class": "memory"}), true), (topic, false)] {
        let mut catalogue = with_stream(&spec, 3);
        let before = orders(&catalogue);
        put(&mut catalogue, &spec, 4).unwrap();
        let after = orders(&catalogue);
        assert_eq!((after.shards.len(), after.is_growing()), (4, false));
        assert_eq!(after.incarnation != before.incarnation, begins_anew);
    }
}

#[test]
fn streams_with_ids_and_compacted_streams_grow() {
    let with_ids = json!({"class": "durable", "deduplicationWindow": 1000});
    let compacted = json!({"class": "durable", "compaction": {}});
    for (spec, inherits) in [(with_ids, true), (compacted, false)] {
        let mut catalogue = with_stream(&spec, 1);
        put(&mut catalogue, &spec, 2).unwrap();
        let entry = orders(&catalogue);
        assert_eq!([0, 1].map(|shard| entry.inherits_ids(shard)), [false, inherits]);
    }
}

#[test]
fn deletions_expire_neither_at_a_growth_nor_after_it() {
    let keeping = json!({"class": "durable", "compaction": {}});
    let expiring = json!({"class": "durable", "compaction": {"deletionRetentionSeconds": 86_400}});
    let mut catalogue = with_stream(&expiring, 1);
    let refused = Err(GrowthRefusal::DeletionsExpire.into());
    assert_eq!(put(&mut catalogue, &expiring, 2), refused);
    put(&mut catalogue, &keeping, 2).unwrap();
    assert_eq!(put(&mut catalogue, &expiring, 2), refused);
}

#[test]
fn the_longest_deletion_retention_counts_as_for_ever() {
    let keeping =
        json!({"class": "durable", "compaction": {"deletionRetentionSeconds": crate::MAX_AGE_SECONDS}});
    let mut catalogue = with_stream(&keeping, 1);
    assert_eq!(put(&mut catalogue, &keeping, 2).err(), None);
}

#[test]
fn added_shards_even_out_the_leaders_and_former_shards_stay() {
    let contact = |broker: u64| Contact {
        id: broker.to_string(),
        name: format!("b{broker}"),
        ..Contact::default()
    };
    for class in ["durable", "quorum"] {
        let spec = json!({"class": class});
        let mut catalogue = Catalogue::new("c");
        catalogue.bootstrap(7, 1, contact(1));
        for broker in 1..=5 {
            catalogue.admit(broker, &contact(broker)).unwrap();
            catalogue.record_running(broker, 70, &contact(broker));
            if broker == 3 {
                put(&mut catalogue, &spec, 3).unwrap();
            }
        }
        let before = orders(&catalogue).shards;
        put(&mut catalogue, &spec, 12).unwrap();
        let after = orders(&catalogue).shards;
        assert_eq!(after[..3], before);
        for broker in 1..=5 {
            let led = after.iter().filter(|shard| shard.broker == broker).count();
            assert!((2..=3).contains(&led), "{class}: broker {broker} leads {led}");
        }
    }
}

#[test]
fn a_restore_takes_only_growths_that_lead_to_its_shards() {
    let growth = |from, to, cuts: &[Option<u64>]| Growth {
        from,
        to,
        version: 9,
        at_ms: 7,
        keeps_ids: false,
        cuts: cuts.to_vec(),
    };
    let mut entry = orders(&with_stream(&json!({"class": "durable"}), 4));
    let last = growth(2, 4, &[Some(5), None]);
    for wrong in [
        vec![growth(1, 2, &[Some(3)])],
        vec![growth(0, 4, &[])],
        vec![growth(2, 4, &[Some(5)])],
        vec![growth(1, 2, &[None]), last.clone()],
    ] {
        assert_eq!(entry.set_restored_growths(wrong).unwrap_err().field, "growths");
    }
    entry
        .set_restored_growths(vec![growth(1, 2, &[Some(3)]), last])
        .unwrap();
    assert_eq!(entry.shards_at(1), 4);
}
