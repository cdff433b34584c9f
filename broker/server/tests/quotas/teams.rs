//! What Felix's clients of two teams and of a stranger may do, and teams in the admin API.

use felix_broker::EmbeddedBroker;
use felix_client::Client;
use felix_wire::{Commit, ErrorCode, Frame, Generation, Incarnation, StreamName, SubscriptionName};
use serde_json::{Map, Value, json};

use crate::{
    authentication::setup::{
        BOTH, client_as, code, document, get, hello, put, rule, set_document, start, token, with,
    },
    stored_logs_open::copy,
    support::{metric, until_metric, within},
};

pub(crate) async fn set_teams(broker: &EmbeddedBroker, names: &[&str]) {
    let budget = json!({"diskBytes": 100 << 20, "memoryBytes": 64 << 20, "shards": 8});
    let team = json!({"budget": budget, "defaultMaxBytes": 1 << 20});
    let teams = Map::from_iter(names.iter().map(|name| ((*name).to_owned(), team.clone())));
    let (status, response) = put(broker, "teams", json!({"spec": {"teams": teams}})).await;
    assert_eq!(status, 200, "{response}");
}

pub(crate) async fn put_spec(broker: &EmbeddedBroker, name: &str, spec: Value) -> Value {
    put(
        broker,
        &format!("streams/{name}"),
        json!({"owner": "test", "spec": crate::support::memory_unless_named(spec)}),
    )
    .await
    .1
}

/// The team `shop` has `shop.private`, and lets the team `reports` read `shop.orders`. `shop.old` belongs to no team.
pub(crate) async fn broker_with_teams() -> EmbeddedBroker {
    let broker = start(|config| config.settings.kafka_bind = Some(([127, 0, 0, 1], 0).into())).await;
    set_document(
        &broker,
        with(document("token"), "access", [rule("felix/tools", BOTH)]),
    )
    .await;
    set_teams(&broker, &["shop", "reports"]).await;
    let own = rule("shop/*", BOTH);
    for (name, spec) in [
        ("shop.private", json!({"team": "shop", "access": [own]})),
        (
            "shop.orders",
            json!({"team": "shop", "access": [own, rule("reports/*", &["subscribe"])]}),
        ),
        ("shop.old", json!({})),
    ] {
        let response = put_spec(&broker, name, with(spec, "class", "durable")).await;
        assert_eq!(response["stream"]["name"], name, "{response}");
    }
    broker
}

pub(crate) fn is_allowed<T>(outcome: Result<T, impl ToString>) -> bool {
    let error = outcome.err().map(|error| error.to_string());
    assert!(error.iter().all(|error| error.contains("Forbidden")), "{error:?}");
    error.is_none()
}

/// Whether the client may publish, and whether it may subscribe.
async fn rights(client: &Client, stream: &str) -> (bool, bool) {
    (
        is_allowed(within(client.publisher(stream).open()).await),
        is_allowed(within(client.subscribe(stream).open()).await),
    )
}

#[tokio::test]
async fn a_team_reaches_only_its_own_streams_and_those_that_are_shared() {
    let broker = broker_with_teams().await;
    let nothing = (false, false);
    for (account, expected) in [
        ("shop/app", [(true, true), (true, true), nothing]),
        ("reports/app", [nothing, (false, true), nothing]),
        ("stranger/app", [nothing; 3]),
    ] {
        let client = client_as(&broker, account).await;
        for (stream, expected) in ["shop.private", "shop.orders", "shop.old"]
            .into_iter()
            .zip(expected)
        {
            assert_eq!(rights(&client, stream).await, expected, "{account} {stream}");
        }
    }
}

#[tokio::test]
async fn no_reader_takes_the_groups_or_named_subscriptions_of_another_team() {
    let broker = broker_with_teams().await;
    let names = ["workers", "shop.workers", "reports.daily"];
    for (account, expected) in [
        ("shop/app", [true, true, false]),
        ("reports/app", [false, false, true]),
        ("felix/tools", [true; 3]),
    ] {
        let client = client_as(&broker, account).await;
        let mut peer = hello(&broker, token(account)).await.unwrap();
        for (name, expected) in names.into_iter().zip(expected) {
            let member = within(client.subscribe("shop.orders").group(name).open()).await;
            let name = format!("{name}-archive");
            let named = within(client.subscribe("shop.orders").name(&name).open()).await;
            let commit = Frame::Commit(Commit {
                stream: StreamName::new("shop.orders").unwrap(),
                incarnation: Incarnation(0),
                name: SubscriptionName::new(&name).unwrap(),
                generation: Generation(1),
                positions: Vec::new(),
            });
            let may_commit = code(peer.ask(commit).await) != Some(ErrorCode::Forbidden);
            assert_eq!(
                [is_allowed(member), is_allowed(named), may_commit],
                [expected; 3],
                "{account} {name}"
            );
        }
    }
    let reports = client_as(&broker, "reports/app").await;
    let error = within(reports.subscribe("shop.orders").group("workers").open())
        .await
        .unwrap_err();
    assert!(
        error
            .to_string()
            .contains("use a name that begins with `reports.`"),
        "{error}"
    );
    let client = client_as(&broker, "shop/app").await;
    let _early = within(client.subscribe("shop.orders").name("late.x").open())
        .await
        .unwrap();
    set_teams(&broker, &["shop", "late"]).await;
    until_metric(&broker, "felix_subscriptions", |count| count == 0).await;
}

#[tokio::test]
async fn the_streams_of_a_removed_team_are_locked_until_it_returns() {
    let broker = broker_with_teams().await;
    let shop = client_as(&broker, "shop/app").await;
    let reports = client_as(&broker, "reports/app").await;
    let _open = within(reports.subscribe("shop.orders").open()).await.unwrap();
    set_teams(&broker, &["reports"]).await;
    until_metric(&broker, "felix_subscriptions", |count| count == 0).await;
    assert_eq!(rights(&shop, "shop.orders").await, (false, false));
    let tools = client_as(&broker, "felix/tools").await;
    assert_eq!(rights(&tools, "shop.orders").await, (true, true));
    assert_eq!(
        put_spec(&broker, "shop.new", json!({"team": "shop"})).await["code"],
        "UnknownTeam"
    );
    let series = r#"felix_team_charged_bytes{team="shop",resource="disk"}"#;
    assert_eq!(metric(&broker.metrics_text(), series), Some(38 << 20));
    set_teams(&broker, &["shop"]).await;
    assert_eq!(rights(&shop, "shop.orders").await, (true, true));
}

#[tokio::test]
async fn a_team_stays_charged_for_what_its_shards_hold() {
    let broker = broker_with_teams().await;
    let limit = async |mib: u64| {
        put_spec(
            &broker,
            "shop.a",
            json!({"class": "durable", "team": "shop", "maxBytes": mib << 20}),
        )
        .await
    };
    assert_eq!(limit(80).await["code"], "OverBudget");
    limit(8).await;
    let client = client_as(&broker, "shop/app").await;
    let publisher = within(client.publisher("shop.a").open()).await.unwrap();
    crate::support::publish_with(&publisher, 0..15, 100_000).await;
    until_metric(&broker, r#"felix_team_log_bytes{team="shop"}"#, |bytes| {
        bytes > 1 << 20
    })
    .await;
    assert_eq!(limit(1).await["field"], "spec.maxBytes");
    assert_eq!(limit(2).await["stream"]["charge"]["diskBytes"], 20 << 20);
}

#[tokio::test]
async fn stored_teams_apply_after_a_start() {
    let directory = copy("catalogue-teams");
    let broker = start(|config| config.data_dir = Some(directory.path().to_owned())).await;
    let teams = get(&broker, "teams").await;
    assert_eq!(teams["spec"]["volumeBytes"], 256 << 20);
    assert_eq!(teams["charged"]["shop"]["diskBytes"], 26 << 20);
    assert_eq!(
        get(&broker, "streams/shop.orders").await["stream"]["defaultMaxBytes"],
        8 << 20
    );
    let large = json!({"class": "durable", "team": "shop", "maxBytes": 500 << 20});
    assert_eq!(put_spec(&broker, "shop.large", large).await["code"], "NoRoom");
}
