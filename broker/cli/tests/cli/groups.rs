//! `groups`, with its `reset` and `delete`, and members and requesters in `clients`.

use std::time::Duration;

use felix_client::Start;

use crate::support::{BOTH, Broker, in_time};

/// Long enough that no session expires on a busy machine.
const SESSION_TIMEOUT: Duration = Duration::from_secs(180);

#[tokio::test]
async fn a_group_is_listed_reset_and_deleted() {
    let broker = Broker::start().await;
    let client = in_time(broker.client().connect()).await.unwrap();
    broker.felix("publish orders a b c").ends(0).await;
    for run in BOTH {
        let member = in_time(
            client
                .subscribe("orders")
                .group("billing")
                .start(Start::Latest)
                .session_timeout(SESSION_TIMEOUT)
                .open(),
        )
        .await
        .unwrap();
        let rows = async || run(&broker, "groups orders").ends(0).await.rows(5);
        assert_eq!(
            rows().await,
            ["NAME KIND MEMBERS LAG UNACKNOWLEDGED", "billing shared 1 0 0"]
        );
        run(&broker, "groups reset orders billing -y --to latest")
            .ends(1)
            .await
            .noted("has members; stop them");
        in_time(member.close()).await.unwrap();
        for (to, lag) in [("Earliest", 3), ("latest", 0), ("1h", 3)] {
            run(&broker, &format!("groups reset orders billing -y --to {to}"))
                .ends(0)
                .await;
            let json = run(&broker, "groups orders --json").ends(0).await.json();
            assert_eq!(json[0]["lag"], lag, "{to}");
        }
        run(&broker, "groups delete orders billing")
            .ends(2)
            .await
            .noted("add --yes");
        run(&broker, "groups delete orders billing --yes").ends(0).await;
        assert_eq!(rows().await.len(), 1);
    }
}

#[tokio::test]
async fn mistakes_name_the_remedy() {
    let broker = Broker::start().await;
    for (line, code, words) in [
        ("groups describe", 1, "if you meant a command"),
        ("groups delete describe billing -y", 1, "`streams` lists them"),
        ("streams show info", 1, "`streams` lists them"),
        ("groups nowhere", 1, "there is no stream nowhere"),
        ("groups reserve orders billing --for felix -y", 1, "has no teams"),
        ("groups reserve orders billing --for Felix -y", 1, "lower-case"),
        ("groups reserve orders billing --for felix", 2, "add --yes"),
        (
            "groups delete nowhere billing -y",
            1,
            "there is no stream nowhere",
        ),
        (
            "groups delete orders billing -y",
            1,
            "orders has no group billing",
        ),
        (
            "groups reset payments billing -y --to latest",
            1,
            "payments has no group billing",
        ),
        (
            "groups reset orders billing -y --to 17",
            2,
            "write latest, earliest",
        ),
        (
            "groups reset orders billing -y --to 2999-01-01T00:00Z",
            2,
            "in the future",
        ),
    ] {
        broker.felix(line).ends(code).await.noted(words);
    }
}

#[tokio::test]
async fn clients_shows_members_and_requesters() {
    let broker = Broker::start().await;
    let client = in_time(broker.client().connect()).await.unwrap();
    let _member = in_time(
        client
            .subscribe("payments")
            .group("billing")
            .session_timeout(SESSION_TIMEOUT)
            .open(),
    )
    .await
    .unwrap();
    let _requester = in_time(client.requester("orders").open()).await.unwrap();
    let rows = broker.felix("clients").ends(0).await.rows(usize::MAX);
    assert!(rows[0].ends_with("LAG TRANSPORT GROUPS REQUESTS"), "{rows:?}");
    assert!(rows[1].ends_with("payments/billing orders"), "{rows:?}");
}

#[tokio::test]
async fn the_lag_in_a_durable_stream_is_shown_as_an_upper_limit() {
    let broker = Broker::start().await;
    broker.felix("publish payments a b c").ends(0).await;
    broker
        .felix("tail payments --group billing -o earliest -c 1")
        .ends(0)
        .await;
    let rows = broker.felix("groups payments").ends(0).await.rows(4);
    assert!(rows[1].contains(" <="), "{rows:?}");
}

#[tokio::test]
async fn without_a_stream_the_groups_of_all_streams_are_listed() {
    let broker = Broker::start().await;
    for stream in ["orders", "payments"] {
        broker.felix(&format!("publish {stream} a")).ends(0).await;
        let join = format!("tail {stream} --group billing -o earliest -c 1");
        broker.felix(&join).ends(0).await;
    }
    for (run, line) in BOTH.into_iter().zip(["groups", "groups list"]) {
        let rows = run(&broker, line).ends(0).await.rows(2);
        assert_eq!(rows, ["STREAM NAME", "orders billing", "payments billing"]);
    }
    let json = broker.felix("groups --json").ends(0).await.json();
    assert_eq!([&json[1]["stream"], &json[1]["name"]], ["payments", "billing"]);
}

#[tokio::test]
async fn a_stream_that_is_named_list_does_not_change_that_command() {
    let broker = Broker::start().await;
    broker.felix("streams create list --class durable").ends(0).await;
    for (line, rows) in [
        ("streams list", &["NAME", "list", "orders", "payments"][..]),
        ("groups list", &["STREAM"]),
        ("groups ls", &["STREAM"]),
        ("groups list list", &["NAME"]),
        ("subscriptions list list", &["NAME"]),
    ] {
        assert_eq!(broker.felix(line).ends(0).await.rows(1), rows, "{line}");
    }
    let shown = broker.felix("streams show list --json").ends(0).await.json();
    assert_eq!(shown.len(), 1);
    assert_eq!(shown[0]["name"], "list");
}

#[tokio::test]
async fn a_stream_with_only_the_state_of_its_readers_counts_no_records() {
    let broker = Broker::start().await;
    let client = in_time(broker.client().connect()).await.unwrap();
    let joining = client.subscribe("payments").group("billing");
    let member = in_time(joining.session_timeout(SESSION_TIMEOUT).open())
        .await
        .unwrap();
    in_time(member.close()).await.unwrap();
    broker.felix("tail payments --name archive --exit").ends(0).await;
    let rows = async |line, columns| broker.felix(line).ends(0).await.rows(columns);
    assert_eq!(rows("streams list", 4).await[2], "payments durable 1 0");
    assert!(rows("groups payments", 4).await[1].ends_with(" 0"));
    assert_eq!(rows("subscriptions list payments", 2).await[1], "archive 0");
    broker.felix("publish payments a").ends(0).await;
    assert_eq!(rows("streams list", 4).await[2], "payments durable 1 1");
    // The broker does not count a large log.
    let large = ("x".repeat(100_000) + "\n").repeat(4);
    broker.felix("publish payments").fed(large).await.ends(0).await;
    assert!(rows("streams list", 4).await[2].contains(" <="));
}
