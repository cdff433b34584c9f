//! Which namespace has the name of a group or a named subscription that no team's prefix protects.

use felix_broker::EmbeddedBroker;
use felix_wire::{Commit, ErrorCode, Frame, Generation, Incarnation, StreamName, SubscriptionName};
use hyper::Method;
use serde_json::{Value, json};

use super::teams::{broker_with_teams, is_allowed, put_spec, set_teams};
use crate::{
    authentication::setup::{
        BOTH, api, client_as, code, document, get, hello, rule, set_document, start, token, until, with,
    },
    stored_logs_open::copy,
    support::{until_metric, within},
};

/// Lets these namespaces use the stream `events`, which belongs to no team.
async fn share(broker: &EmbeddedBroker, namespaces: &[&str]) {
    let rules = namespaces.iter().map(|name| rule(&format!("{name}/*"), BOTH));
    let spec = json!({"class": "durable", "shards": 2, "access": Vec::from_iter(rules)});
    let response = put_spec(broker, "events", spec).await;
    assert_eq!(response["stream"]["name"], "events", "{response}");
}

async fn may_join(broker: &EmbeddedBroker, namespace: &str, stream: &str, name: &str) -> bool {
    let client = client_as(broker, &format!("{namespace}/app")).await;
    is_allowed(within(client.subscribe(stream).group(name).open()).await)
}

/// Whether a namespace may join the group `name` and open the subscription `name-archive`. The two have to agree.
async fn may_use(broker: &EmbeddedBroker, namespace: &str, stream: &str, name: &str) -> bool {
    let client = client_as(broker, &format!("{namespace}/app")).await;
    let may_join = is_allowed(within(client.subscribe(stream).group(name).open()).await);
    let archive = format!("{name}-archive");
    let may_open = is_allowed(within(client.subscribe(stream).name(&archive).open()).await);
    assert_eq!(may_join, may_open, "{namespace} {name}");
    may_join
}

async fn may_commit(broker: &EmbeddedBroker, namespace: &str, name: &str) -> bool {
    let mut peer = hello(broker, token(&format!("{namespace}/app"))).await.unwrap();
    let commit = Frame::Commit(Commit {
        stream: StreamName::new("events").unwrap(),
        incarnation: Incarnation(0),
        name: SubscriptionName::new(name).unwrap(),
        generation: Generation(1),
        positions: Vec::new(),
    });
    code(peer.ask(commit).await) != Some(ErrorCode::Forbidden)
}

pub(crate) async fn reserve(broker: &EmbeddedBroker, name: &str, namespace: &str) -> (u16, Value) {
    let path = format!("/api/v1/streams/events/groups/{name}/reserve");
    let body = json!({"namespace": namespace});
    api(broker).call(Method::POST, &path, Some(body)).await
}

async fn shared_names(broker: &EmbeddedBroker) -> Value {
    get(broker, "teams").await["sharedNames"].clone()
}

#[tokio::test]
async fn a_new_name_belongs_to_the_namespace_that_uses_it_first() {
    let broker = broker_with_teams().await;
    share(&broker, &["platform", "other", "shop", "reports"]).await;
    for (namespace, name, expected) in [
        ("platform", "billing", true),
        ("shop", "billing", false),
        ("other", "billing", true),
        ("shop", "workers", true),
        ("reports", "workers", false),
        ("platform", "workers", false),
        ("shop", "workers", true),
        ("shop", "platform.unused", false),
        ("platform", "platform.unused", true),
        ("shop", "platform.unused", false),
    ] {
        let may = may_use(&broker, namespace, "events", name).await;
        assert_eq!(may, expected, "{namespace} {name}");
    }
    assert!(may_commit(&broker, "platform", "billing-archive").await);
    assert!(!may_commit(&broker, "shop", "billing-archive").await);
    assert_eq!(shared_names(&broker).await, json!([]));
    let shop = client_as(&broker, "shop/app").await;
    let refused = within(shop.subscribe("events").group("billing").open()).await;
    let message = refused.unwrap_err().to_string();
    assert!(
        message.contains("has that name; use a name that begins with `shop.`"),
        "{message}"
    );
}

#[tokio::test]
async fn of_two_teams_that_race_for_a_name_one_gets_it() {
    let broker = broker_with_teams().await;
    share(&broker, &["shop", "reports"]).await;
    let shop = client_as(&broker, "shop/app").await;
    let reports = client_as(&broker, "reports/app").await;
    for round in 0..5 {
        let name = format!("race-{round}");
        let (one, other) = tokio::join!(
            within(shop.subscribe("events").group(&name).open()),
            within(reports.subscribe("events").group(&name).open()),
        );
        assert_ne!(is_allowed(one), is_allowed(other));
    }
}

#[tokio::test]
async fn a_team_does_not_get_the_prefix_of_a_reader_of_its_own_stream() {
    let broker = broker_with_teams().await;
    let access = [rule("shop/*", BOTH), rule("platform/*", &["subscribe"])];
    let spec = json!({"class": "durable", "team": "shop", "access": access});
    put_spec(&broker, "shop.orders", spec).await;
    assert!(may_use(&broker, "platform", "shop.orders", "platform.audit").await);
    assert!(!may_use(&broker, "shop", "shop.orders", "platform.audit").await);
    assert!(may_use(&broker, "shop", "shop.orders", "audit").await);
}

#[tokio::test]
async fn a_team_does_not_get_a_name_that_a_tool_has_used_first_on_its_stream() {
    let broker = broker_with_teams().await;
    let tools = client_as(&broker, "felix/tools").await;
    let on_orders = || tools.subscribe("shop.orders");
    within(on_orders().group("audit").open()).await.unwrap();
    within(on_orders().name("audit-archive").open()).await.unwrap();
    assert!(!may_use(&broker, "shop", "shop.orders", "audit").await);

    // A reset leaves the team its subscription.
    assert!(may_use(&broker, "shop", "shop.orders", "work").await);
    let path = "/api/v1/streams/shop.orders/subscriptions/work-archive";
    assert_eq!(api(&broker).call(Method::DELETE, path, None).await.0, 204);
    within(on_orders().name("work-archive").open()).await.unwrap();
    assert!(may_use(&broker, "shop", "shop.orders", "work").await);
    // It may also create one for the team.
    let path = "/api/v1/streams/shop.orders/subscriptions/new-archive";
    assert_eq!(api(&broker).call(Method::DELETE, path, None).await.0, 404);
    within(on_orders().name("new-archive").open()).await.unwrap();
    assert!(may_use(&broker, "shop", "shop.orders", "new").await);
    assert_eq!(shared_names(&broker).await, json!([]));

    // A tool may join the team's group, and that is reported.
    within(on_orders().group("work").open()).await.unwrap();
    assert!(may_use(&broker, "shop", "shop.orders", "work").await);
    let shared = json!({"stream": "shop.orders", "name": "work", "namespaces": ["felix", "shop"]});
    assert_eq!(shared_names(&broker).await, json!([shared]));
}

#[tokio::test]
async fn an_old_name_is_closed_to_other_teams_from_its_first_use_on() {
    for first in ["platform", "shop"] {
        let broker = broker_with_teams().await;
        set_teams(&broker, &[]).await;
        share(&broker, &["platform", "shop", "reports"]).await;
        assert!(may_use(&broker, first, "events", "billing").await);
        set_teams(&broker, &["shop", "reports"]).await;
        assert!(may_use(&broker, first, "events", "billing").await);
        assert!(!may_use(&broker, "reports", "events", "billing").await);
        assert!(!may_commit(&broker, "reports", "billing-archive").await);
        assert_eq!(shared_names(&broker).await, json!([]));

        assert_eq!(reserve(&broker, "billing", "reports").await.0, 204);
        assert!(may_join(&broker, "reports", "events", "billing").await);
    }
}

#[tokio::test]
async fn only_an_earlier_reader_gets_an_old_name_and_that_locks_out_no_namespace_without_a_team() {
    let broker = broker_with_teams().await;
    set_teams(&broker, &[]).await;
    share(&broker, &["platform", "shop"]).await;
    assert!(may_use(&broker, "platform", "events", "billing").await);
    set_teams(&broker, &["shop", "reports"]).await;
    share(&broker, &["platform", "shop", "reports"]).await;
    assert!(!may_use(&broker, "reports", "events", "billing").await);
    assert!(!may_commit(&broker, "reports", "billing-archive").await);
    assert!(may_use(&broker, "shop", "events", "billing").await);
    assert!(may_use(&broker, "platform", "events", "billing").await);
    assert!(!may_use(&broker, "reports", "events", "billing").await);
    let shared = |name| json!({"stream": "events", "name": name, "namespaces": ["platform", "shop"]});
    assert_eq!(
        shared_names(&broker).await,
        json!([shared("billing"), shared("billing-archive")])
    );

    until_metric(&broker, "felix_subscriptions", |count| count == 0).await;
    let shop = client_as(&broker, "shop/app").await;
    let _running = within(shop.subscribe("events").name("billing-archive").open())
        .await
        .unwrap();
    until_metric(&broker, "felix_subscriptions", |count| count > 0).await;
    for name in ["billing", "billing-archive"] {
        assert_eq!(reserve(&broker, name, "platform").await.0, 204);
    }
    until_metric(&broker, "felix_subscriptions", |count| count == 0).await;
    assert!(!may_use(&broker, "shop", "events", "billing").await);
    assert!(may_use(&broker, "platform", "events", "billing").await);
    assert_eq!(shared_names(&broker).await, json!([]));
    assert_eq!(
        reserve(&broker, "shop.workers", "platform").await.1["field"],
        "group"
    );
}

#[tokio::test]
async fn a_namespace_keeps_its_names_when_it_becomes_a_team() {
    let broker = broker_with_teams().await;
    share(&broker, &["platform", "late"]).await;
    assert!(may_use(&broker, "platform", "events", "billing").await);
    assert!(may_use(&broker, "platform", "events", "audit").await);
    assert!(may_use(&broker, "late", "events", "billing").await);
    set_teams(&broker, &["shop", "late"]).await;
    assert!(may_use(&broker, "late", "events", "billing").await);
    assert!(!may_use(&broker, "late", "events", "audit").await);
    assert_eq!(
        shared_names(&broker).await[0]["namespaces"],
        json!(["late", "platform"])
    );
}

#[tokio::test]
async fn a_deleted_group_frees_its_name_and_a_reset_of_a_subscription_does_not() {
    let broker = broker_with_teams().await;
    share(&broker, &["platform", "shop", "reports"]).await;
    assert!(may_use(&broker, "shop", "events", "work").await);
    for path in ["groups/work", "subscriptions/work-archive"] {
        let path = format!("/api/v1/streams/events/{path}");
        assert_eq!(api(&broker).call(Method::DELETE, &path, None).await.0, 204);
    }
    // The team's program is faster than the reset, which comes from the platform.
    for (namespace, expected) in [
        ("reports", false),
        ("shop", true),
        ("platform", true),
        ("shop", true),
    ] {
        let client = client_as(&broker, &format!("{namespace}/app")).await;
        let opened = within(client.subscribe("events").name("work-archive").open()).await;
        assert_eq!(is_allowed(opened), expected, "{namespace}");
    }
    let reports = client_as(&broker, "reports/app").await;
    assert!(is_allowed(
        within(reports.subscribe("events").group("work").open()).await
    ));
}

#[tokio::test]
async fn a_reset_of_an_old_subscription_locks_no_team_out() {
    let broker = broker_with_teams().await;
    set_teams(&broker, &[]).await;
    share(&broker, &["platform", "shop"]).await;
    assert!(may_use(&broker, "shop", "events", "nightly").await);
    set_teams(&broker, &["shop"]).await;
    let path = "/api/v1/streams/events/subscriptions/nightly-archive";
    assert_eq!(api(&broker).call(Method::DELETE, path, None).await.0, 204);
    let platform = client_as(&broker, "platform/app").await;
    within(platform.subscribe("events").name("nightly-archive").open())
        .await
        .unwrap();
    assert!(may_use(&broker, "shop", "events", "nightly").await);
    assert_eq!(shared_names(&broker).await, json!([]));
}

#[tokio::test]
async fn deleted_subscriptions_on_a_teams_own_stream_leave_few_records() {
    let broker = broker_with_teams().await;
    let shop = client_as(&broker, "shop/app").await;
    for number in 0..=50 {
        let name = format!("pod-{number}");
        within(shop.subscribe("shop.orders").name(&name).open())
            .await
            .unwrap();
        let path = format!("/api/v1/streams/shop.orders/subscriptions/{name}");
        assert_eq!(api(&broker).call(Method::DELETE, &path, None).await.0, 204);
    }
    assert_eq!(
        get(&broker, "streams/shop.orders/groups").await["groupNames"]["names"],
        json!({"pod-50": {"namespaces": [], "isOld": true, "wasDeleted": true}})
    );
}

#[tokio::test]
async fn the_consumers_that_run_since_before_the_teams_keep_their_name_and_no_other_team_gets_it() {
    let broker = broker_with_teams().await;
    set_teams(&broker, &[]).await;
    share(&broker, &["platform", "shop", "reports"]).await;
    let mut running = Vec::new();
    for account in ["platform/app", "shop/app"] {
        let client = client_as(&broker, account).await;
        let member = within(client.subscribe("events").group("billing").open()).await;
        running.push((member.unwrap(), client));
    }
    assert!(may_use(&broker, "platform", "events", "platform.billing").await);
    set_teams(&broker, &["shop", "reports"]).await;
    assert!(!may_use(&broker, "shop", "events", "platform.billing").await);
    until(async || shared_names(&broker).await[0]["namespaces"] == json!(["platform", "shop"])).await;
    assert!(may_join(&broker, "shop", "events", "billing").await);
    assert!(!may_join(&broker, "reports", "events", "billing").await);
    drop(running);
}

#[tokio::test]
async fn a_team_that_a_rule_of_the_cluster_admits_gets_no_old_name() {
    let broker = broker_with_teams().await;
    set_teams(&broker, &[]).await;
    share(&broker, &["platform"]).await;
    assert!(may_use(&broker, "platform", "events", "billing").await);
    set_teams(&broker, &["shop"]).await;
    set_document(&broker, with(document("token"), "access", [rule("shop/*", BOTH)])).await;
    assert!(!may_use(&broker, "shop", "events", "billing").await);
    assert!(may_use(&broker, "shop", "events", "workers").await);
}

#[tokio::test]
async fn the_names_of_subscriptions_that_come_and_go_do_not_pile_up() {
    let broker = broker_with_teams().await;
    share(&broker, &["shop", "reports"]).await;
    assert!(may_use(&broker, "shop", "events", "kept").await);
    let shop = client_as(&broker, "shop/app").await;
    for number in 0..=50 {
        let name = format!("pod-{number}");
        drop(within(shop.subscribe("events").name(&name).open()).await.unwrap());
        let path = format!("/api/v1/streams/events/subscriptions/{name}");
        assert_eq!(api(&broker).call(Method::DELETE, &path, None).await.0, 204);
    }
    assert!(may_use(&broker, "reports", "events", "pod-0").await);
    assert!(!may_use(&broker, "reports", "events", "kept").await);
}

#[tokio::test]
async fn the_upgrade_stops_no_consumer_that_has_shared_a_group_on_a_memory_stream() {
    let directory = tempfile::tempdir().unwrap();
    let start_again = async || start(|config| config.data_dir = Some(directory.path().to_owned())).await;
    let spec = json!({"class": "memory", "access": [rule("platform/*", BOTH), rule("shop/*", BOTH)]});
    let broker = start_again().await;
    set_document(&broker, document("token")).await;
    set_teams(&broker, &["shop"]).await;
    put_spec(&broker, "ticks", spec.clone()).await;
    broker.shutdown().await;
    // At level 6, the catalogue had no records of names.
    let file = directory.path().join("catalogue.json");
    let mut stored: Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
    stored["format"] = json!(12);
    stored["finalizedLevel"] = json!(6);
    std::fs::write(file, stored.to_string()).unwrap();

    let broker = start_again().await;
    until(async || shared_names(&broker).await == json!([])).await;
    put_spec(&broker, "later", spec).await;
    for (stream, is_shared) in [("ticks", true), ("later", false)] {
        assert!(may_join(&broker, "shop", stream, "billing").await);
        assert_eq!(may_join(&broker, "platform", stream, "billing").await, is_shared);
    }
    assert_eq!(shared_names(&broker).await[0]["stream"], "ticks");
    broker.shutdown().await;

    let broker = start_again().await;
    assert!(may_join(&broker, "platform", "ticks", "audit").await);
    assert!(!may_join(&broker, "shop", "ticks", "audit").await);
}

#[tokio::test]
async fn stored_names_apply_after_a_start() {
    let directory = copy("catalogue-group-names");
    let broker = start(|config| config.data_dir = Some(directory.path().to_owned())).await;
    assert!(!may_use(&broker, "shop", "events", "audit").await);
    assert!(!may_use(&broker, "reports", "events", "billing").await);
    assert!(may_use(&broker, "shop", "events", "billing").await);
    assert_eq!(
        shared_names(&broker).await[0]["namespaces"],
        json!(["platform", "shop"])
    );
}
