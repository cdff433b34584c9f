//! Tests of who may give a group its settings, and of their limits.

use super::*;
use crate::{PutStream, Release, StreamSpec};

const OWNER: &str = "felixstream/shop/orders";

fn put_orders(catalogue: &mut Catalogue, shards: u16) {
    let put = PutStream {
        name: "orders",
        owner: OWNER,
        expected_version: None,
        spec: StreamSpec {
            shards,
            ..StreamSpec::default()
        },
        incarnation: "1",
        now_ms: 0,
    };
    catalogue.put_stream(put).unwrap();
}

fn with_orders(release: Release) -> Catalogue {
    let mut catalogue = Catalogue::with_formats("c", release);
    put_orders(&mut catalogue, 1);
    catalogue
}

fn letters(stream: &str) -> GroupSpec {
    GroupSpec {
        dead_letters: Some(stream.to_owned()),
        ..GroupSpec::default()
    }
}

fn letters_of_payers(catalogue: &Catalogue) -> Option<String> {
    catalogue.group_settings("orders", "payers").dead_letters
}

#[test]
fn a_declaration_of_a_group_precedes_members_and_those_precede_kafkas_settings() {
    let mut catalogue = with_orders(Release::CURRENT);
    let kafka = [("errors.deadletterqueue.topic.name".to_owned(), "kafka".to_owned())];
    catalogue.put_share_settings("payers", kafka.into()).unwrap();
    assert_eq!(letters_of_payers(&catalogue).unwrap(), "kafka");
    for stream in ["first", "second"] {
        catalogue
            .store_member_settings("orders", "payers", letters(stream), 1)
            .unwrap();
        assert_eq!(letters_of_payers(&catalogue).unwrap(), stream);
    }
    let version = catalogue.version();
    catalogue
        .store_member_settings("orders", "payers", letters("second"), 2)
        .unwrap();
    assert_eq!(catalogue.version(), version);

    catalogue
        .declare_group("orders", "payers", letters("declared"), 3)
        .unwrap();
    catalogue
        .store_member_settings("orders", "payers", letters("third"), 4)
        .unwrap();
    put_orders(&mut catalogue, 2);
    assert_eq!(letters_of_payers(&catalogue).unwrap(), "declared");
    assert_eq!(catalogue.group("orders", "payers").unwrap().since_ns, 3);
}

#[test]
fn only_the_owner_changes_its_groups_until_it_releases_the_stream() {
    let mut catalogue = with_orders(Release::CURRENT);
    catalogue
        .declare_group("orders", "auditors", GroupSpec::default(), 1)
        .unwrap();
    let specs = BTreeMap::from([("payers".to_owned(), letters("dead"))]);
    catalogue
        .declare_groups_of_owner("orders", "other", &specs, 1)
        .unwrap_err();
    catalogue
        .declare_groups_of_owner("orders", OWNER, &specs, 1)
        .unwrap();
    let refused = catalogue.declare_group("orders", "payers", letters("other"), 2);
    assert!(refused.unwrap_err().to_string().contains(OWNER));
    catalogue.remove_group_settings("orders", "payers").unwrap_err();

    let mut without = catalogue.clone();
    without
        .declare_groups_of_owner("orders", OWNER, &BTreeMap::new(), 2)
        .unwrap();
    assert_eq!(
        Vec::from_iter(without.streams["orders"].groups.keys()),
        ["auditors"]
    );

    catalogue.release_owner("orders", OWNER, None).unwrap();
    put_orders(&mut catalogue, 1);
    assert_eq!(catalogue.remove_group_settings("orders", "payers"), Ok(true));
}

#[test]
fn the_order_of_a_declared_group_cannot_change() {
    let mut catalogue = with_orders(Release::CURRENT);
    catalogue
        .declare_group("orders", "payers", GroupSpec::default(), 1)
        .unwrap();
    let ordered = GroupSpec {
        ordered: true,
        ..GroupSpec::default()
    };
    let refused = catalogue
        .declare_group("orders", "payers", ordered, 2)
        .unwrap_err();
    assert!(refused.to_string().contains("payers is not ordered"), "{refused}");
}

#[test]
fn the_settings_of_groups_wait_for_the_upgrade() {
    let mut catalogue = with_orders(Release::PREVIOUS);
    let refused = catalogue.store_member_settings("orders", "payers", letters("dead"), 1);
    assert!(matches!(refused, Err(ChangeError::NotFinalized { .. })));
    catalogue
        .declare_groups_of_owner("orders", OWNER, &BTreeMap::new(), 1)
        .unwrap();
    assert!(!serde_json::to_string(&catalogue).unwrap().contains("\"groups\""));
}

#[test]
fn ended_groups_make_room_for_the_settings_of_others() {
    let mut catalogue = with_orders(Release::CURRENT);
    catalogue
        .declare_group("orders", "0", GroupSpec::default(), 0)
        .unwrap();
    for number in 1..MAX_GROUPS_OF_STREAM as u64 {
        catalogue
            .store_member_settings("orders", &number.to_string(), letters("dead"), number)
            .unwrap();
    }
    catalogue
        .store_member_settings("orders", "more", letters("dead"), 100)
        .unwrap_err();
    catalogue
        .store_member_settings("orders", "1", letters("other"), 100)
        .unwrap();
    catalogue.forget_ended_groups("orders", &["7".to_owned()].into(), 99);
    assert_eq!(
        Vec::from_iter(catalogue.streams["orders"].groups.keys()),
        ["0", "7", "99"]
    );
}

fn attempts(limit: u32) -> GroupChanges {
    GroupChanges {
        max_attempts: Some(Some(limit)),
        ..GroupChanges::default()
    }
}

#[test]
fn a_command_keeps_what_holds_for_a_group_and_a_creation_changes_no_declaration() {
    let mut catalogue = with_orders(Release::CURRENT);
    catalogue
        .store_member_settings("orders", "payers", letters("dead"), 1)
        .unwrap();
    catalogue
        .change_group("orders", "payers", &attempts(3), false, 2)
        .unwrap();
    assert_eq!(letters_of_payers(&catalogue).unwrap(), "dead");
    catalogue
        .change_group("orders", "payers", &attempts(3), false, 3)
        .unwrap();
    let refused = catalogue.change_group("orders", "payers", &attempts(4), false, 4);
    assert!(refused.unwrap_err().to_string().contains("maxAttempts 3"));
    let without = GroupChanges {
        dead_letters: Some(None),
        ..GroupChanges::default()
    };
    let spec = catalogue.change_group("orders", "payers", &without, true, 5);
    assert_eq!(spec, Ok(GroupSpec::default()));
}

#[test]
fn kafkas_settings_neither_drop_the_jobs_of_a_declared_group_nor_overrule_its_owner() {
    let mut catalogue = with_orders(Release::CURRENT);
    let specs = BTreeMap::from([("payers".to_owned(), letters("dead"))]);
    catalogue
        .declare_groups_of_owner("orders", OWNER, &specs, 1)
        .unwrap();
    catalogue
        .change_stored_group("orders", "payers", &attempts(5))
        .unwrap();
    catalogue
        .change_stored_group("orders", "payers", &attempts(3))
        .unwrap_err();

    catalogue
        .declare_group("orders", "auditors", GroupSpec::default(), 1)
        .unwrap();
    catalogue
        .change_stored_group("orders", "auditors", &attempts(KAFKA_NO_LIMIT))
        .unwrap();
    catalogue
        .change_stored_group("orders", "auditors", &attempts(3))
        .unwrap_err();

    catalogue
        .store_member_settings("orders", "packers", letters("dead"), 1)
        .unwrap();
    catalogue
        .change_stored_group("orders", "packers", &attempts(3))
        .unwrap();
    let held = catalogue.group_settings("orders", "packers");
    assert_eq!((held.max_attempts, held.is_declared), (Some(3), false));
}

#[test]
fn the_groups_of_a_team_name_only_its_own_streams() {
    let mut catalogue = with_orders(Release::CURRENT);
    let of_cluster = catalogue.streams["orders"].clone();
    catalogue.streams.insert("shop.audit".to_owned(), of_cluster);
    catalogue.streams.get_mut("orders").unwrap().spec.team = Some("shop".to_owned());
    for (stream, is_allowed) in [
        ("shop.dead", true),
        ("bank.dead", false),
        ("shop", false),
        ("shop.audit", false),
    ] {
        let specs = BTreeMap::from([("payers".to_owned(), letters(stream))]);
        let declared = catalogue.declare_groups_of_owner("orders", OWNER, &specs, 1);
        assert_eq!(declared.is_ok(), is_allowed, "{stream}");
    }
}
