//! `tail` escapes what it prints, reports each gap, ends when it should, and never makes publishers wait.

use std::process::Stdio;

use felix_client::{Record, Start};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};

use crate::support::{BOTH, Broker, Running, in_time};

#[tokio::test]
async fn control_characters_are_never_printed() {
    let broker = Broker::start().await;
    let client = broker.client().connect().await.unwrap();
    let publisher = client.publisher("orders").open().await.unwrap();
    let text = "\u{1b}]0;title\u{7}\r\n\u{7f}\u{9b}2J";
    for bytes in [text.as_bytes(), b"\x9b\x1b\xff"] {
        publisher
            .send(Record::new(bytes).key(bytes).header(text, bytes))
            .await
            .unwrap()
            .await
            .unwrap();
    }
    for format in ["-q", "-v", "-K:", "--json"] {
        let ended = broker.felix(&format!("tail orders -e {format}")).ends(0).await;
        assert_eq!(ended.harmless().text.lines().count(), 2);
    }
}

#[tokio::test]
async fn it_begins_and_ends_where_it_is_told() {
    let broker = Broker::start().await;
    for stream in ["orders", "payments"] {
        assert_eq!(broker.felix(&format!("tail {stream} -e")).ends(0).await.text, "");
        broker.felix(&format!("publish {stream} a b c")).ends(0).await;
        for (flags, expected) in [
            ("-o earliest -c 2", "a\nb\n"),
            ("-o 1 -e", "b\nc\n"),
            ("-o 1h -e", "a\nb\nc\n"),
            ("-o latest -e", ""),
        ] {
            assert_eq!(
                broker.felix(&format!("tail {stream} {flags}")).ends(0).await.text,
                expected,
                "{stream} {flags}"
            );
        }
    }
    // The committed offset of a named subscription takes an offset after the last record.
    let client = broker.client().connect().await.unwrap();
    client
        .subscribe("payments")
        .name("books")
        .start(Start::Earliest)
        .open()
        .await
        .unwrap();
    assert_eq!(broker.felix("tail payments -e").ends(0).await.text, "a\nb\nc\n");

    broker.stream("wide", json!({ "shards": 4 })).await;
    broker
        .felix("publish wide")
        .fed("x\n".repeat(50_001))
        .await
        .ends(0)
        .await;
    assert_eq!(
        broker.felix("tail wide -e").ends(0).await.text.lines().count(),
        50_001
    );
}

#[tokio::test]
async fn a_closed_pipe_or_ctrl_c_ends_it_on_a_quiet_stream() {
    let broker = Broker::start().await;
    broker.felix("publish orders one").ends(0).await;
    for run in BOTH {
        let mut tail = run(&broker, "tail orders -o earliest");
        assert_eq!(tail.line().await, "one");
        tail.0.stdout = None;
        tail.ends(0).await;

        let mut tail = run(&broker, "tail orders");
        tail.await_note("reading orders").await;
        tail.ctrl_c();
        assert_eq!(tail.ends(130).await.text, "");
    }
}

#[tokio::test]
async fn a_stalled_output_loses_the_oldest_records_and_reports_the_gap() {
    const RECORDS: u64 = 2000;
    let broker = Broker::start().await;
    broker
        .stream(
            "strict",
            json!({ "slowSubscriber": { "policy": "block", "allowBlock": true, "windowBytes": 65536 } }),
        )
        .await;
    let mut tail = broker.felix("tail strict --json");
    let mut never_read = broker.felix("tail strict");
    tail.await_note("reading").await;
    never_read.await_note("reading").await;
    let input = ("x".repeat(5000) + "\n").repeat(RECORDS as usize);
    broker.felix("publish strict").fed(input).await.ends(0).await;

    let mut lines = BufReader::new(tail.0.stdout.as_mut().unwrap()).lines();
    let mut next = 0;
    let mut missed = 0;
    let mut line = Value::Null;
    while next < RECORDS {
        line = serde_json::from_str(&in_time(lines.next_line()).await.unwrap().unwrap()).unwrap();
        assert_eq!(line.get("offset").unwrap_or_else(|| &line["gap"]["from"]), next);
        missed += line["gap"]["records"].as_u64().unwrap_or(0);
        next = line["gap"]["to"].as_u64().unwrap_or(next + 1);
    }
    assert!(missed > 0);
    assert_eq!(line["offset"], RECORDS - 1);
    tail.await_note("the output was too slow").await;

    never_read.ctrl_c();
    assert_eq!(in_time(never_read.0.wait()).await.unwrap().code(), Some(130));
}

#[tokio::test]
async fn gaps_are_reported_in_every_format_even_when_quiet() {
    let broker = Broker::start().await;
    broker
        .stream(
            "short",
            json!({ "ringBytes": 65536, "slowSubscriber": { "windowBytes": 4096 } }),
        )
        .await;
    broker
        .felix("publish short")
        .fed(("x".repeat(1000) + "\n").repeat(1000))
        .await
        .ends(0)
        .await;
    for run in BOTH {
        for format in ["", " -v", " --raw", " --json"] {
            run(&broker, &format!("tail short -o 0 -e -q{format}"))
                .ends(0)
                .await
                .noted("no longer kept");
        }
    }
}

#[tokio::test]
async fn a_start_behind_the_end_names_the_shard_and_a_future_time_is_awaited() {
    let broker = Broker::start().await;
    broker.stream("wide", json!({ "shards": 2 })).await;
    broker.felix("publish wide a b c").ends(0).await;
    broker
        .felix("tail wide -o 2")
        .ends(3)
        .await
        .noted("shard 1 of wide");

    let mut tail = broker.felix("tail orders -o 9000-01-01T00:00Z");
    tail.await_note("waiting until 9000").await;
    broker.felix("publish orders early").ends(0).await;
    tail.ctrl_c();
    assert_eq!(tail.ends(130).await.text, "");
}

#[tokio::test]
async fn a_name_resumes_after_what_was_printed() {
    let broker = Broker::start().await;
    broker.felix("publish payments a b c").ends(0).await;
    for (run, name) in BOTH.into_iter().zip(["one", "two"]) {
        for (flags, expected) in [
            ("-o earliest -c 1", "a\n"),
            ("-o earliest -e", "b\nc\n"),
            ("-e", ""),
        ] {
            let line = format!("tail payments --name {name} {flags}");
            assert_eq!(run(&broker, &line).ends(0).await.text, expected, "{line}");
        }
    }
    broker
        .felix("tail orders --name one")
        .ends(1)
        .await
        .noted("durable");
    broker.felix("tail payments --name a/b").ends(2).await;
    broker.felix("tail payments --name one --shard 0").ends(2).await;
}

#[tokio::test]
async fn a_name_commits_nothing_that_could_not_be_written() {
    let broker = Broker::start().await;
    broker.felix("publish payments a b").ends(0).await;
    let line = "tail payments --name audit --exit";
    let (reader, closed_pipe) = std::io::pipe().unwrap();
    drop(reader);
    let full = std::fs::File::options().write(true).open("/dev/full").unwrap();
    for (output, code) in [(Stdio::from(closed_pipe), 0), (Stdio::from(full), 1)] {
        Running(broker.command("felix", line).stdout(output).spawn().unwrap())
            .ends(code)
            .await;
    }
    assert_eq!(broker.felix(line).ends(0).await.text, "a\nb\n");
}

#[tokio::test]
async fn one_shard_is_read_alone() {
    let broker = Broker::start().await;
    broker.stream("wide", json!({ "shards": 3 })).await;
    let keys = String::from_iter((0..30).map(|key| format!("{key}:x\n")));
    broker.felix("publish wide -K :").fed(keys).await.ends(0).await;
    let all = broker.felix("tail wide -e -J").ends(0).await.json();
    for (run, shard) in BOTH.into_iter().zip([0, 2]) {
        let expected = Vec::from_iter(all.iter().filter(|record| record["shard"] == shard).cloned());
        assert!(!expected.is_empty());
        let line = format!("tail wide -e -J --shard {shard}");
        assert_eq!(run(&broker, &line).ends(0).await.json(), expected);
    }
    broker
        .felix("tail wide --shard 3")
        .ends(1)
        .await
        .noted("from 0 to 2");
    broker.felix("tail wide --shard one").ends(2).await;
}

#[tokio::test]
async fn only_records_that_would_be_printed_count_among_the_last() {
    let broker = Broker::start().await;
    let printed = async |line: &str| broker.felix(line).ends(0).await.text.replace('\n', " ");
    for class in ["memory", "durable"] {
        printed(&format!(
            "streams create {class} --class {class} --compression zstd"
        ))
        .await;
        let lines = String::from_iter((0..500).map(|number| format!("key-{}={number}\n", number % 100)));
        broker
            .felix(&format!("publish {class} -K ="))
            .fed(lines)
            .await
            .ends(0)
            .await;
        for (flags, expected) in [
            ("-n 0", ""),
            ("-n 3", "497 498 499 "),
            ("-n 2 -k key-7", "307 407 "),
            ("-n 2 -k none", ""),
        ] {
            assert_eq!(printed(&format!("tail {class} -e {flags}")).await, expected);
        }
    }
    assert_eq!(printed("tail durable -e -n 2 --name audit").await, "498 499 ");
    printed("publish durable 500").await;
    assert_eq!(printed("tail durable -e -n 2 --name audit").await, "500 ");
    assert_eq!(printed("tail durable -e -n 2").await, "499 500 ");
    printed("streams delete-records durable --before 498 --yes").await;
    let rest = broker.plugin("tail durable -e --last 4").ends(0).await;
    assert_eq!((&*rest.text, &*rest.notes), ("498\n499\n500\n", ""));
    broker
        .plugin("tail durable -n 4 --context empty")
        .ends(1)
        .await
        .noted("write --last");
}
