//! A backup keeps which namespace has the name of each group and named subscription.

use std::path::Path;

use felix_admin::{GroupNames, PutTeams};
use serde_json::json;

use crate::{
    backup::Backups,
    support::Broker,
    tokens::{authenticate, token},
};

/// The mode `audit` records names, and lets the backup read without a token.
async fn broker_with_a_team() -> Broker {
    let broker = Broker::start().await;
    authenticate(&broker, "audit").await;
    let budget = json!({"diskBytes": 1 << 30, "memoryBytes": 1 << 20, "shards": 1});
    let teams = json!({"teams": {"reports": {"budget": budget, "defaultMaxBytes": 1 << 20}}});
    let request = PutTeams {
        catalogue_version: None,
        spec: serde_json::from_value(teams).unwrap(),
    };
    broker.admin_api().put_teams(&request).await.unwrap();
    broker
}

async fn names(broker: &Broker) -> GroupNames {
    broker.admin_api().groups("events").await.unwrap().group_names
}

fn names_of_shop() -> GroupNames {
    let of_shop = json!({"namespaces": ["shop"]});
    serde_json::from_value(json!({"names": {"audit": of_shop, "billing": of_shop}})).unwrap()
}

fn restore_of_sample() -> String {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/backup-group-names");
    format!(
        "restore file://{} events",
        sample.canonicalize().unwrap().display()
    )
}

#[tokio::test]
async fn a_restored_name_belongs_to_the_same_namespace() {
    let first = broker_with_a_team().await;
    let access = json!([{"serviceAccount": "shop/*", "may": ["publish", "subscribe"]}]);
    first
        .stream("events", json!({"class": "durable", "access": access}))
        .await;
    let token = token("app", "felix");
    for command in [
        "publish events one two",
        "tail events --group billing --from earliest --count 1",
        "tail events --name audit --from earliest --count 1",
    ] {
        first.felix(&format!("{command} --token {token}")).ends(0).await;
    }
    let backups = Backups::new();
    backups.run(&first, "backup URL", 0).await;

    let second = broker_with_a_team().await;
    backups.run(&second, "restore URL events", 0).await;
    assert_eq!(names(&second).await, names_of_shop());
}

#[tokio::test]
async fn the_stored_sample_has_its_names() {
    let broker = broker_with_a_team().await;
    broker.felix(&restore_of_sample()).ends(0).await;
    assert_eq!(names(&broker).await, names_of_shop());
}

#[tokio::test]
async fn a_restore_says_when_it_leaves_the_names_open() {
    let broker = Broker::start().await;
    let ended = broker.felix(&restore_of_sample()).ends(0).await;
    ended.noted("felix groups reserve");
}
