//! `publish` stores what it is given, and says what was acknowledged however it ends.

use serde_json::json;

use crate::support::{BOTH, Broker};

#[tokio::test]
async fn arguments_and_lines_become_records() {
    for run in BOTH {
        let broker = Broker::start().await;
        let ended = run(&broker, "publish payments -k a one").ends(0).await;
        assert_eq!(
            ended.text,
            "1 record acknowledged (on disk) at offset 0 of shard 0\n"
        );
        run(&broker, "pub payments -K :")
            .fed("b:two:2\n\nlast")
            .await
            .ends(0)
            .await;
        assert_eq!(
            run(&broker, "tail payments -e -K =").ends(0).await.text,
            "a=one\nb=two:2\n=\n=last\n"
        );
    }
}

#[tokio::test]
async fn records_with_an_id_are_stored_once() {
    for run in BOTH {
        let broker = Broker::start().await;
        run(&broker, "publish orders --id a one")
            .ends(1)
            .await
            .noted("deduplicationWindow");
        broker
            .felix("streams create once --class memory --deduplication-window 10")
            .ends(0)
            .await;
        let updated = broker
            .felix("streams update once --deduplication-window 100")
            .ends(0)
            .await;
        assert!(
            updated.text.contains("deduplication window 100"),
            "{}",
            updated.text
        );
        run(&broker, "publish once --id-prefix row-")
            .fed("a\nb\n")
            .await
            .ends(0)
            .await;
        let again = run(&broker, "publish once --id-prefix row-")
            .fed("a\nb\nc\n")
            .await;
        assert!(
            again
                .ends(0)
                .await
                .text
                .ends_with("offset 2 of shard 0; 2 were duplicates\n")
        );
        assert_eq!(
            run(&broker, "publish once --id row-2 other").ends(0).await.text,
            "1 record acknowledged (in memory) at offset 1 of shard 0; 1 was a duplicate\n"
        );
        run(&broker, "publish once --id x one two").ends(2).await;
        assert_eq!(run(&broker, "tail once -e").ends(0).await.text, "a\nb\nc\n");
    }
}

#[tokio::test]
async fn binary_values_come_back_unchanged() {
    let value: Vec<u8> = (0..=255).cycle().take(300_000).collect();
    for run in BOTH {
        let broker = Broker::start().await;
        run(&broker, "publish orders --raw")
            .fed(&value)
            .await
            .ends(0)
            .await;
        assert!(run(&broker, "tail orders -e --raw").ends(0).await.bytes == value);
    }
}

#[tokio::test]
async fn json_carries_whole_records() {
    let broker = Broker::start().await;
    let time = "2026-05-04T12:00:00.000000001Z";
    let records = [
        json!({ "shard": 0, "offset": 0, "timestamp": time, "keyBase64": "/w==", "valueBase64": "AP8=",
                "headers": [{ "name": "a", "value": "1" }, { "name": "a", "valueBase64": "/g==" }] }),
        json!({ "shard": 0, "offset": 1, "timestamp": time, "key": "k", "deletes": true }),
    ];
    let input = format!(
        "{}\n{}\n{}\n{}\n",
        records[0],
        json!({ "gap": {} }),
        records[1],
        json!({ "valeu": "" })
    );
    let ended = broker
        .felix("publish orders --from-json")
        .fed(input)
        .await
        .ends(1)
        .await;
    ended
        .noted("gap at line 2")
        .noted("record 4 was not sent: unknown field `valeu`");
    assert_eq!(
        broker.felix("tail orders -e --json").ends(0).await.json(),
        records
    );
}

#[tokio::test]
async fn ctrl_c_says_what_was_acknowledged_and_sends_no_half_line() {
    for run in BOTH {
        let broker = Broker::start().await;
        let mut publish = run(&broker, "publish orders");
        publish.write("one\ntwo\nthr").await;
        broker.felix("tail orders -o earliest -c 2").ends(0).await;
        publish.ctrl_c();
        assert_eq!(
            publish.ends(130).await.text,
            "2 records acknowledged (in memory), the last at offset 1 of shard 0\n"
        );
        assert_eq!(broker.felix("tail orders -e").ends(0).await.text, "one\ntwo\n");
    }
}

#[tokio::test]
async fn after_ctrl_c_acks_are_awaited_until_a_second_one() {
    for (run, gives_up) in [
        (BOTH[0], false),
        (BOTH[0], true),
        (BOTH[1], false),
        (BOTH[1], true),
    ] {
        let broker = Broker::start().await;
        broker
            .stream("late", json!({ "slowSubscriber": { "allowBlock": true } }))
            .await;
        let blocker = broker.block_publishers("late").await;
        // The note about the gap shows that the record before it was sent.
        let mut publish = run(&broker, r#"publish late -J --from-json {"value":""} {"gap":{}}"#);
        publish.await_note("gap").await;
        publish.ctrl_c();
        publish.await_note("Ctrl-C again").await;
        if gives_up {
            publish.ctrl_c();
            publish.ends(4).await;
        } else {
            drop(blocker);
            assert_eq!(publish.ends(0).await.json()[0]["acknowledged"], 1);
        }
    }
}

#[tokio::test]
async fn a_closed_pipe_does_not_hide_the_result() {
    for run in BOTH {
        let broker = Broker::start().await;
        let mut publish = run(&broker, "publish orders");
        publish.0.stdout = None;
        publish
            .fed("one\n")
            .await
            .ends(0)
            .await
            .noted("1 record acknowledged");
    }
}

#[tokio::test]
async fn exit_codes_tell_final_from_retry() {
    let broker = Broker::start().await;
    for run in BOTH {
        run(&broker, "publish nowhere one")
            .ends(1)
            .await
            .noted("UnknownStream");
        run(&broker, "publish orders -H colour one")
            .ends(2)
            .await
            .noted("NAME=VALUE");
        let input = format!("small\n{}", "x".repeat(2 << 20));
        let ended = run(&broker, "publish orders -J").fed(input).await.ends(1).await;
        assert_eq!(ended.noted("record 2 was not sent").json()[0]["acknowledged"], 1);
    }
    broker
        .felix("publish orders one --ca /no/such")
        .ends(1)
        .await
        .noted("--ca");
    broker
        .felix("publish orders one --server-name other")
        .ends(1)
        .await
        .noted("TLS");
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let line = format!(
        "publish orders one --timeout 100ms -a {}",
        silent.local_addr().unwrap()
    );
    let ended = broker.felix(&line).ends(3).await.noted("nothing was stored\n");
    assert_eq!(ended.text, "0 records acknowledged\n");
}

#[tokio::test]
async fn files_saved_on_windows_are_taken() {
    let broker = Broker::start().await;
    let saved = |text: &[u8]| {
        format!(
            "\u{feff}{}\r\n",
            str::from_utf8(text).unwrap().replace('\n', "\r\n")
        )
    };
    let ca = tempfile::NamedTempFile::new().unwrap();
    let token = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&ca, saved(broker.0.ca_pem())).unwrap();
    std::fs::write(&token, saved(broker.0.admin_token().as_bytes())).unwrap();
    let files = format!(
        "--ca {} --admin-api-token-file {}",
        ca.path().display(),
        token.path().display()
    );
    broker.felix(&format!("streams {files}")).ends(0).await;
    broker.client().ca_file(ca.path()).connect().await.unwrap();
    for (flags, input) in [
        ("", "a\n\nb"),
        (
            " --from-json",
            "\n{\"value\":\"c\"}\n \n\u{feff}{\"value\":\"d\"}\n",
        ),
    ] {
        let publish = broker.felix(&format!("publish orders {files}{flags}"));
        publish.fed(saved(input.as_bytes())).await.ends(0).await;
    }
    assert_eq!(
        broker.felix("tail orders -e").ends(0).await.text,
        "a\n\nb\nc\nd\n"
    );
}

#[tokio::test]
async fn a_dash_is_standard_input_unless_it_is_marked_as_a_value() {
    for run in BOTH {
        let broker = Broker::start().await;
        run(&broker, "publish orders -").fed("a\n").await.ends(0).await;
        run(&broker, "publish orders --raw -")
            .fed("b")
            .await
            .ends(0)
            .await;
        run(&broker, "publish orders -- -").ends(0).await;
        run(&broker, "publish orders --raw c").ends(2).await;
        assert_eq!(broker.felix("tail orders -e").ends(0).await.text, "a\nb\n-\n");
    }
}

#[tokio::test]
async fn a_partial_failure_names_the_lines_to_send_again() {
    let broker = Broker::start().await;
    broker
        .stream("late", json!({ "slowSubscriber": { "allowBlock": true } }))
        .await;
    let mut publish = broker.felix("publish late -J --from-json");
    publish.write("{\"value\":\"a\"}\n\n").await;
    broker.felix("tail late -o earliest -c 1").ends(0).await;
    let blocker = broker.block_publishers("late").await;
    publish.write("{\"value\":\"b\"}\n{\"gap\":{}}\n").await;
    publish.await_note("gap at line 4").await;
    publish.ctrl_c();
    publish.await_note("Ctrl-C again").await;
    publish.ctrl_c();
    let result = &publish.ends(4).await.json()[0];
    drop(blocker);
    assert_eq!(result["linesUnknown"], json!([{ "from": 3, "to": 3 }]));
    assert_eq!(result["linesNotStored"], json!([{ "from": 5, "to": null }]));

    let publish = broker.felix("publish orders --from-json");
    let ended = publish
        .fed("{\"value\":\"a\"}\n\n{\"id\":1}\n")
        .await
        .ends(1)
        .await;
    ended.noted("(--lines 3-)\n").noted("leave the flag out");
}

#[tokio::test]
async fn lines_that_are_sent_again_keep_their_ids() {
    for run in BOTH {
        let broker = Broker::start().await;
        broker.stream("once", json!({ "deduplicationWindow": 10 })).await;
        let line = "publish once --from-json --id-prefix row-";
        let [a, b, c] = ["a", "b", "c"].map(|value| json!({ "value": value }));
        let failed = run(&broker, line).fed(format!("{a}\n\n{{\n{c}\n")).await;
        failed
            .ends(1)
            .await
            .noted("the whole input again and add --lines 3-. ");
        let rest = run(&broker, &format!("{line} --lines 3-"))
            .fed(format!("{a}\n\n{b}\n{c}\n"))
            .await;
        assert_eq!(
            rest.ends(0).await.text,
            "2 records acknowledged (in memory), the last at offset 2 of shard 0\n"
        );

        let own = json!({ "value": "other", "id": "row-2" });
        let again = run(&broker, line)
            .fed(format!("\n{a}\n{b}\n \n{c}\n{own}\n"))
            .await;
        assert!(
            again
                .ends(0)
                .await
                .without("warning")
                .text
                .ends_with("4 were duplicates\n")
        );
        assert_eq!(broker.felix("tail once -e").ends(0).await.text, "a\nb\nc\n");
    }
}

#[tokio::test]
async fn more_ids_than_the_stream_remembers_are_warned_of() {
    let broker = Broker::start().await;
    broker.stream("once", json!({ "deduplicationWindow": 16 })).await;
    let publish = broker.felix("publish once --id-prefix row-");
    let ended = publish.fed("x\n".repeat(17)).await.ends(0).await;
    ended
        .noted("17 ids and remembers only 16")
        .noted("--deduplication-window");
}

#[tokio::test]
async fn a_null_value_is_told_how_to_delete_a_key() {
    let broker = Broker::start().await;
    let publish = broker.felix(r#"publish orders --from-json {"key":"beer","value":null}"#);
    publish.ends(1).await.noted(r#""deletes":true"#);
}

#[tokio::test]
async fn the_error_comes_before_the_lines_that_were_not_stored() {
    let broker = Broker::start().await;
    let ended = broker.felix("publish nowhere a").ends(1).await;
    let notes = Vec::from_iter(ended.notes.lines());
    assert!(notes[0].contains("nowhere"), "{notes:?}");
    assert_eq!(notes[1..], ["felix: nothing was stored"]);
}

#[tokio::test]
async fn a_line_without_a_key_is_named_and_fails_no_earlier_line() {
    let broker = Broker::start().await;
    broker
        .stream("menu", json!({"class": "durable", "compaction": {}}))
        .await;
    let good = "a,1\n".repeat(999);
    broker
        .felix("publish menu -K ,")
        .fed(format!("{good}\r\n"))
        .await
        .ends(0)
        .await
        .without("warning");
    let mixed = format!("{good}b;2\n{good}");
    broker
        .felix("publish orders -K ,")
        .fed(&mixed)
        .await
        .ends(0)
        .await
        .noted("line 1000 lacks the delimiter ','");
    let json = mixed
        .replace("a,1", r#"{"key":"a","value":""}"#)
        .replace("b;2", r#"{"value":""}"#);
    for (line, input) in [("publish menu -K ,", mixed), ("publish menu --from-json", json)] {
        broker
            .felix(line)
            .fed(input)
            .await
            .ends(1)
            .await
            .noted("not stored: lines 1000 to the end");
    }
    let with_default_key = broker.felix("publish menu --from-json --key b");
    with_default_key.fed(r#"{"value":"2"}"#).await.ends(0).await;
}

#[tokio::test]
async fn keys_are_deleted_by_flag_argument_or_line() {
    for run in BOTH {
        let broker = Broker::start().await;
        broker
            .stream("menu", json!({"class": "durable", "shards": 2, "compaction": {}}))
            .await;
        run(&broker, "publish menu -K = a=1 b=2 c=3 d=4 e=5")
            .ends(0)
            .await;
        run(&broker, "publish menu --delete --key a").ends(0).await;
        run(&broker, "publish menu --delete b c").ends(0).await;
        run(&broker, "publish menu --delete")
            .fed("d\r\n\n")
            .await
            .ends(0)
            .await;
        run(&broker, "publish menu --delete --key e 5")
            .ends(2)
            .await
            .noted("no value");
        assert_eq!(run(&broker, "table menu").ends(0).await.text, "e\t5\n");
    }
}
