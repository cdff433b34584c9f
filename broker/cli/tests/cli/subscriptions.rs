//! `subscriptions`, with its `reset` and `delete`.

use jiff::Timestamp;

use crate::support::{BOTH, Broker};

/// Reads all that is left for the name `billing`, in the order of the values.
async fn unread(broker: &Broker, stream: &str) -> String {
    let mut values = broker
        .felix(&format!("tail {stream} --name billing --exit"))
        .ends(0)
        .await
        .rows(1);
    values.sort();
    values.concat()
}

#[tokio::test]
async fn subscriptions_are_listed_with_their_lag() {
    let broker = Broker::start().await;
    broker.felix("publish payments a b c").ends(0).await;
    broker
        .felix("tail payments --name billing -o earliest -c 1")
        .ends(0)
        .await;
    for run in BOTH {
        let table = run(&broker, "subscriptions payments").ends(0).await;
        assert_eq!(
            table.rows(5),
            ["NAME LAG COMMITTED OFFSETS", "billing <=2 shard 0: 1"]
        );
        let shards = run(&broker, "streams payments").ends(0).await.rows(usize::MAX);
        assert!(shards[0].ends_with("STATE COMMITTED"), "{shards:?}");
        assert!(shards[1].ends_with("open billing=1"), "{shards:?}");
        let json = run(&broker, "subscriptions payments --json").ends(0).await.json();
        assert_eq!(json[0]["shards"][0]["position"], 1);
        run(&broker, "subscriptions nowhere")
            .ends(1)
            .await
            .noted("there is no stream nowhere");
    }
    assert_eq!(broker.felix("subscriptions orders --json").ends(0).await.text, "");
    broker.felix("subscriptions").ends(2).await;
}

#[tokio::test]
async fn a_reset_moves_a_name_back_and_forth_in_all_shards() {
    let broker = Broker::start().await;
    broker
        .felix("streams create wide --class durable --shards 3")
        .ends(0)
        .await;
    broker.felix("publish wide -K : 1:a 2:b 3:c 4:d").ends(0).await;
    let between = Timestamp::now();
    broker.felix("publish wide -K : 1:e 2:f").ends(0).await;
    assert_eq!(unread(&broker, "wide").await, "abcdef");
    for run in BOTH {
        let reset = async |to: &str| {
            run(
                &broker,
                &format!("subscriptions reset wide billing -y -J --to {to}"),
            )
            .ends(0)
            .await
        };
        for (to, expected) in [
            ("Earliest", "abcdef"),
            (&between.to_string(), "ef"),
            ("1h", "abcdef"),
        ] {
            reset(to).await;
            assert_eq!(unread(&broker, "wide").await, expected, "{to}");
        }
        assert_eq!(reset("earliest").await.json()[0]["shards"][2]["shard"], 2);
        reset("latest").await;
        assert_eq!(unread(&broker, "wide").await, "");
    }
}

#[tokio::test]
async fn a_reset_ends_the_present_subscription() {
    let broker = Broker::start().await;
    let mut consumer = broker.felix("tail payments --name billing");
    consumer.await_note("reading payments").await;
    broker
        .felix("subscriptions reset payments billing --to earliest --yes")
        .ends(0)
        .await;
    consumer.ends(1).await;
}

#[tokio::test]
async fn a_reset_that_is_refused_changes_nothing() {
    let broker = Broker::start().await;
    broker.felix("publish payments a b").ends(0).await;
    broker
        .felix("tail payments --name billing -o earliest -c 1")
        .ends(0)
        .await;
    for (line, code, words) in [
        ("reset payments billing --to earliest", 2, "add --yes"),
        ("reset payments billing -y", 2, "--to"),
        (
            "reset payments billing -y --to yesterday",
            2,
            "write latest, earliest",
        ),
        (
            "reset payments billing -y --to 9000-01-01T00:00Z",
            2,
            "in the future",
        ),
        ("reset payments billing -y --to 1000", 3, "shard 0 of payments"),
        ("reset payments biling -y --to latest", 1, "add --create"),
        ("reset orders billing -y --to latest --create", 1, "memory stream"),
        ("reset nowhere billing -y --to latest", 1, "there is no stream"),
        (
            "payments reset payments billing -y --to latest",
            2,
            "reset STREAM NAME",
        ),
    ] {
        broker
            .felix(&format!("subscriptions {line}"))
            .ends(code)
            .await
            .noted(words);
    }
    assert_eq!(unread(&broker, "payments").await, "b");
}

#[tokio::test]
async fn a_name_is_created_and_deleted() {
    let broker = Broker::start().await;
    for run in BOTH {
        run(
            &broker,
            "subscriptions reset payments billing --to earliest --create -y",
        )
        .ends(0)
        .await;
        run(&broker, "subscriptions delete payments billing")
            .ends(2)
            .await
            .noted("add --yes");
        let delete = "subscriptions delete payments billing --yes --json";
        assert_eq!(run(&broker, delete).ends(0).await.json()[0]["deleted"], true);
        run(&broker, delete)
            .ends(1)
            .await
            .noted("payments has no subscription billing");
        run(&broker, "subscriptions delete nowhere billing -y")
            .ends(1)
            .await
            .noted("there is no stream");
    }
}
