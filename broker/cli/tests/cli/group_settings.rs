//! `groups create` and `update`, a reset to offsets, and the settings of groups in a backup.

use std::{collections::BTreeMap, path::Path};

use felix_admin::{GroupSource, GroupSpec};
use serde_json::json;

use crate::{
    backup::Backups,
    support::{BOTH, Broker},
};

async fn with_dead_letter_stream() -> Broker {
    let broker = Broker::start().await;
    broker.stream("dead", json!({ "class": "durable" })).await;
    broker
}

#[tokio::test]
async fn a_declared_group_has_its_lag_and_settings_without_a_worker() {
    let broker = with_dead_letter_stream().await;
    broker.felix("publish orders a b c").ends(0).await;
    for run in BOTH {
        let listed = async || {
            run(&broker, "groups orders --json")
                .ends(0)
                .await
                .json()
                .remove(0)
        };
        for _ in 0..2 {
            run(
                &broker,
                "groups create orders payers --offsets 0=1 --dead-letters dead",
            )
            .ends(0)
            .await;
        }
        run(
            &broker,
            "groups update orders payers --max-attempts 3 --backoff-first 500ms",
        )
        .ends(0)
        .await;
        let group = listed().await;
        assert_eq!(group["lag"], 2);
        assert_eq!(
            group["settings"],
            json!({
                "declared": true, "start": "earliest", "ordered": false, "maxAttempts": 3,
                "backoffFirstMs": 500, "backoffMaxMs": 60_000, "deadLetters": "dead",
            })
        );
        let table = run(&broker, "groups orders").ends(0).await.rows(usize::MAX);
        assert!(
            table[1].ends_with("declared, 3 attempts, dead letters in dead, backoff 500ms to 1m"),
            "{table:?}"
        );

        run(&broker, "groups reset orders payers -y --offsets 0=2")
            .ends(0)
            .await;
        run(&broker, "groups update orders payers --undeclare")
            .ends(0)
            .await;
        let group = listed().await;
        assert_eq!(
            (&group["lag"], &group["settings"]["declared"]),
            (&json!(1), &json!(false))
        );
        run(&broker, "groups create orders payers --start latest")
            .ends(0)
            .await
            .noted("kept its position");
        assert_eq!(listed().await["lag"], 1);

        run(&broker, "groups delete orders payers -y").ends(0).await;
        let stream = broker.admin_api().stream("orders").await.unwrap().unwrap().stream;
        assert_eq!(stream.groups, BTreeMap::new());
    }
}

#[tokio::test]
async fn a_refused_declaration_names_the_remedy_and_leaves_no_group() {
    let broker = with_dead_letter_stream().await;
    broker.felix("groups create orders payers").ends(0).await;
    for (line, code, words) in [
        (
            "create orders new --max-attempts 3",
            1,
            "name a stream in --dead-letters",
        ),
        ("create orders new --dead-letters nowhere", 1, "does not exist"),
        ("create orders new --dead-letters orders", 1, "own stream"),
        ("create dead new --dead-letters orders", 1, "memory stream"),
        ("create orders new --offsets 0=9", 1, "ends at offset 0"),
        ("create orders new --offsets 7=0", 1, "no shard 7"),
        (
            "create orders new --backoff-first 2m --backoff-max 1m",
            1,
            "at least the first",
        ),
        ("create orders new --backoff-first 1ms", 2, "100ms to 24h"),
        ("create orders kafka:new", 1, "has no settings"),
        ("create orders payers --ordered", 1, "ordered cannot change"),
        ("create orders payers --dead-letters dead", 1, "update it instead"),
        ("update orders new --dead-letters dead", 1, "has no group new"),
        ("update orders payers", 2, "--dead-letters"),
        ("reset orders new -y --offsets 0=0", 1, "has no group new"),
    ] {
        broker
            .felix(&format!("groups {line}"))
            .ends(code)
            .await
            .noted(words);
    }
    assert_eq!(broker.felix("groups --json").ends(0).await.json().len(), 1);
}

#[tokio::test]
async fn the_groups_of_a_streams_owner_are_not_changed_by_commands() {
    let broker = with_dead_letter_stream().await;
    let api = broker.admin_api();
    let owner = api.stream("orders").await.unwrap().unwrap().stream.owner.unwrap();
    let payers = GroupSpec {
        dead_letters: Some("later".to_owned()),
        ..GroupSpec::default()
    };
    let groups = BTreeMap::from([("payers".to_owned(), payers)]);
    let stream = api
        .put_groups_of_owner("orders", &owner, &groups)
        .await
        .unwrap()
        .stream;
    assert!(
        stream.groups["payers"]
            .warning
            .as_ref()
            .unwrap()
            .contains("does not exist")
    );
    for line in [
        "update orders payers --max-attempts 3",
        "update orders payers --undeclare",
        "delete orders payers -y",
    ] {
        broker
            .felix(&format!("groups {line}"))
            .ends(1)
            .await
            .noted("spec.groups");
    }
    api.put_groups_of_owner("orders", &owner, &BTreeMap::new())
        .await
        .unwrap();
    assert_eq!(api.groups("orders").await.unwrap().groups.len(), 1);
}

/// The sample has three records. The stream's owner has declared `payers` before them, and a command `auditors` after them.
#[tokio::test]
async fn the_stored_sample_and_its_backup_have_the_settings_of_groups() {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/backup-group-settings");
    let sample = sample.canonicalize().unwrap();
    let (first, second) = (Broker::start().await, Broker::start().await);
    for broker in [&first, &second] {
        broker.felix("streams delete payments --yes").ends(0).await;
    }
    first
        .felix(&format!("restore file://{} payments", sample.display()))
        .ends(0)
        .await;
    let backups = Backups::new();
    backups.run(&first, "backup URL", 0).await;
    backups.run(&second, "restore URL payments", 0).await;
    backups.run(&second, "restore URL payments --as drill", 0).await;

    let api = second.admin_api();
    let copied = api.stream("drill").await.unwrap().unwrap().stream.groups;
    assert_eq!(copied["payers"].spec.dead_letters, None);
    let stored = api.stream("payments").await.unwrap().unwrap().stream.groups;
    assert_eq!(stored["payers"].source, GroupSource::Command);
    assert_eq!(
        json!([stored["auditors"].spec, stored["payers"].spec]),
        json!([
            { "start": "latest", "ordered": true },
            { "maxAttempts": 3, "backoffFirstMs": 500, "backoffMaxMs": 5000, "deadLetters": "payments-dead" },
        ])
    );
    let groups = api.groups("payments").await.unwrap().groups;
    assert!(
        groups[0].shards[0].position >= 4 && groups[1].shards[0].position == 1,
        "{groups:?}"
    );
}
