//! `tail --group`, `tail --key`, `request` and `reply`.

use std::collections::BTreeSet;

use felix_client::{GroupEvent, Start};
use serde_json::json;

use crate::support::{BOTH, Broker, Running, in_time};

#[tokio::test]
async fn a_group_goes_on_after_what_its_last_member_printed() {
    let broker = Broker::start().await;
    broker.felix("publish payments a b c d e").ends(0).await;
    for (run, group) in BOTH.into_iter().zip(["one", "two --ordered"]) {
        let line = format!("tail payments --from earliest --group {group}");
        assert_eq!(
            run(&broker, &format!("{line} --count 2")).ends(0).await.text,
            "a\nb\n"
        );
        assert_eq!(
            run(&broker, &format!("{line} --count 3")).ends(0).await.text,
            "c\nd\ne\n"
        );
    }
    broker
        .felix("tail payments --group two")
        .ends(1)
        .await
        .noted("ordered");
}

#[tokio::test]
async fn a_new_group_or_name_begins_with_the_oldest_record() {
    let broker = Broker::start().await;
    broker.felix("publish payments a b").ends(0).await;
    for (run, name) in BOTH.into_iter().zip(["one", "two"]) {
        for flag in ["--group", "--name"] {
            let line = format!("tail payments {flag} {name} --count 2");
            assert_eq!(run(&broker, &line).ends(0).await.text, "a\nb\n", "{line}");
        }
    }
}

#[tokio::test]
async fn members_share_the_records_and_repeat_none_after_a_signal() {
    let broker = Broker::start().await;
    let line = "tail payments --group billing --session-timeout 2m";
    let mut members = [broker.felix(line), broker.felix(line)];
    for member in &mut members {
        member.await_note("as a member of billing").await;
    }
    let numbers = String::from_iter((0..1000).map(|number| format!("{number}\n")));
    broker.felix("publish payments").fed(numbers).await.ends(0).await;
    let mut printed = Vec::new();
    for member in members {
        member.ctrl_c();
        printed.extend(member.ends(130).await.rows(1));
    }
    broker.felix("publish payments last").ends(0).await;
    let rest = format!("{line} --count {}", 1001 - printed.len());
    printed.extend(broker.felix(&rest).ends(0).await.rows(1));
    assert_eq!(BTreeSet::from_iter(printed).len(), 1001);
}

#[tokio::test]
async fn a_record_that_cannot_be_written_is_neither_acknowledged_nor_a_failure() {
    let broker = Broker::start().await;
    broker.felix("publish payments a").ends(0).await;
    broker.stream("dead", json!({ "class": "durable" })).await;
    let line = "tail payments --group billing --count 1 --dead-letters dead --max-attempts 1";
    for mut tail in [broker.command("felix", line), broker.plugin_command(line)] {
        let full = std::fs::File::options().write(true).open("/dev/full").unwrap();
        Running(tail.stdout(full).spawn().unwrap())
            .ends(1)
            .await
            .noted("cannot be written");
    }
    assert_eq!(broker.felix(line).ends(0).await.text, "a\n");
}

#[tokio::test]
async fn a_record_that_has_failed_too_often_becomes_a_dead_letter() {
    let broker = Broker::start().await;
    broker.felix("publish payments bad").ends(0).await;
    let client = broker.client().connect().await.unwrap();
    let group = client
        .subscribe("payments")
        .start(Start::Earliest)
        .group("billing");
    let member = in_time(group.open()).await.unwrap();
    let Some(GroupEvent::Job(job)) = in_time(member.next()).await.unwrap() else {
        panic!("no job")
    };
    job.nack();
    in_time(member.close()).await.unwrap();

    broker.stream("dead", json!({ "class": "durable" })).await;
    let tail = broker.felix("tail payments --group billing --dead-letters dead --max-attempts 1");
    let dead = broker
        .felix("tail dead --from earliest --count 1 -v")
        .ends(0)
        .await
        .text;
    assert!(
        dead.contains("[felix.dead-letter=") && dead.ends_with("bad\n"),
        "{dead}"
    );
    tail.ctrl_c();
    assert_eq!(tail.ends(130).await.text, "");
}

#[tokio::test]
async fn only_the_keys_and_prefixes_are_printed() {
    let broker = Broker::start().await;
    for class in ["memory", "durable"] {
        broker.stream(class, json!({ "class": class, "shards": 4 })).await;
        let publish = format!("publish {class} -K: room.7.a:1 room.70:2 lobby:3 4 lobby2:5 hall:6");
        broker.felix(&publish).ends(0).await;
        for (flags, values) in [
            ("-k lobby -k hall", ["3", "6"]),
            ("--key lobby --prefix room.7.", ["1", "3"]),
        ] {
            for run in BOTH {
                let mut printed = run(&broker, &format!("tail {class} --exit {flags}"))
                    .ends(0)
                    .await
                    .rows(1);
                printed.sort();
                assert_eq!(printed, values, "{class} {flags}");
            }
        }
    }
}

#[tokio::test]
async fn a_request_gets_its_reply() {
    let broker = Broker::start().await;
    for run in BOTH {
        run(&broker, "request orders beer")
            .ends(3)
            .await
            .noted("responder");
        let mut reply = run(&broker, "reply orders 4.20 --count 2 -v");
        reply.await_note("replying").await;
        let request = run(&broker, "request orders beer -k table-4 -H waiter=7");
        assert_eq!(request.ends(0).await.text, "4.20\n");
        assert!(reply.line().await.ends_with("key table-4  [waiter=7]  beer"));
        let request = run(&broker, "request orders beer --json");
        assert_eq!(request.ends(0).await.json(), [json!({ "value": "4.20" })]);
        reply.ends(0).await;

        let mut echo = run(&broker, "reply orders --echo --count 2");
        echo.await_note("replying").await;
        let bytes = b"\x1b\xff\n";
        let raw = run(&broker, "request orders --raw").fed(bytes).await;
        assert_eq!(raw.ends(0).await.bytes, bytes);
        run(&broker, "request orders -")
            .fed(bytes)
            .await
            .ends(0)
            .await
            .harmless();
        echo.ends(0).await.harmless();
    }
}

#[tokio::test]
async fn a_request_without_a_reply_is_unknown() {
    let broker = Broker::start().await;
    let client = broker.client().connect().await.unwrap();
    let _silent = in_time(client.responder("orders").open()).await.unwrap();
    broker
        .felix("request orders beer --timeout 6s")
        .ends(4)
        .await
        .noted("no reply");
}

#[tokio::test]
async fn mistakes_are_explained() {
    let broker = Broker::start().await;
    let many_keys = format!(
        "tail orders{}",
        String::from_iter((0..65).map(|key| format!(" -k {key}")))
    );
    for (line, code, words) in [
        ("tail orders --ordered", 2, "--group"),
        ("tail orders --group a --key b", 2, "cannot be used with"),
        ("tail orders --group a --exit", 2, "cannot be used with"),
        ("tail payments --name a --prefix b", 2, "cannot be used with"),
        ("tail orders --group a/b", 2, "--group"),
        ("tail orders --group a --max-attempts 3", 2, "--dead-letters"),
        (
            "tail orders --group a --session-timeout 0s",
            2,
            "write a duration",
        ),
        ("tail orders --group a --dead-letters missing", 1, "missing"),
        (&many_keys, 1, "64"),
        ("reply orders", 2, "VALUE"),
        ("request payments beer", 1, "memory"),
    ] {
        broker.felix(line).ends(code).await.noted(words);
    }
}

#[tokio::test]
async fn dead_letters_in_a_weaker_class_are_refused() {
    let broker = Broker::start().await;
    let flags = "--group billing --count 0 --dead-letters";
    let weaker = broker.felix(&format!("tail payments {flags} orders"));
    weaker
        .ends(1)
        .await
        .noted("use a dead-letter stream of the class durable");
    let stronger = broker.felix(&format!("tail orders {flags} payments"));
    stronger.ends(0).await.without("dead-letter");
}

#[tokio::test]
async fn a_request_may_wait_for_its_responder() {
    let broker = Broker::start().await;
    broker
        .felix("request orders beer")
        .ends(3)
        .await
        .noted("stream orders: ");
    let request = broker.felix("request orders beer --wait");
    // The request is sent as soon as its requester is open.
    let is_open = async || {
        let clients = broker.felix("clients --json").ends(0).await.json();
        clients.iter().any(|client| client["requests"][0] == "orders")
    };
    in_time(async { while !is_open().await {} }).await;
    let _responder = broker.felix("reply orders 4.20");
    assert_eq!(request.ends(0).await.text, "4.20\n");
}
