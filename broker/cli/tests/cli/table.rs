//! `table` prints the latest values of a compacted stream.

use serde_json::json;

use crate::support::{BOTH, Broker};

const DELETE_TEA: &str = r#"{"key":"tea","deletes":true}"#;

async fn broker_with_menu() -> Broker {
    let broker = Broker::start().await;
    let spec = json!({ "class": "durable", "shards": 3, "compaction": {} });
    broker.stream("menu", spec).await;
    let publish = broker.felix("publish menu -K = wine=7 beer=4 tea=2 beer=5 water=a\tb");
    publish.ends(0).await;
    broker
}

#[tokio::test]
async fn it_prints_the_latest_value_of_each_key() {
    let broker = broker_with_menu().await;
    let deleting = broker.felix("publish menu --from-json").fed(DELETE_TEA).await;
    deleting.ends(0).await;
    for run in BOTH {
        let printed = run(&broker, "table menu").ends(0).await.text;
        assert_eq!(printed, "beer\t5\nwater\ta\\tb\nwine\t7\n");
    }
    for (line, printed) in [
        ("table menu beer", "5\n"),
        ("table menu water --raw", "a\tb"),
        ("table menu --prefix wi -K =", "wine=7\n"),
        ("table menu beer --json", "{\"key\":\"beer\",\"value\":\"5\"}\n"),
    ] {
        assert_eq!(broker.felix(line).ends(0).await.text, printed, "{line}");
    }
    for (line, words) in [
        ("table menu tea", "the key tea has no value"),
        ("table menu --max-bytes 300", "raise --max-bytes"),
        ("table orders", "--compacted"),
    ] {
        assert_eq!(broker.felix(line).ends(1).await.noted(words).text, "");
    }
}

#[tokio::test]
async fn it_follows_the_changes() {
    let broker = broker_with_menu().await;
    let mut following = broker.felix("table menu --prefix t --follow");
    assert_eq!(following.line().await, "tea\t2");
    let deleting = broker.felix("publish menu --from-json").fed(DELETE_TEA).await;
    deleting.ends(0).await;
    assert_eq!(following.line().await, "tea\t(deleted)");
    broker.felix("streams delete menu --yes").ends(0).await;
    following.await_note("may be outdated").await;
    let spec = json!({ "class": "durable", "compaction": {} });
    broker.stream("menu", spec).await;
    following.await_note("follows the stream again").await;
    following.ctrl_c();
    following.ends(130).await;
}
