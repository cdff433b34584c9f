//! `streams update`.

use serde_json::{Value, json};

use crate::support::Broker;

async fn stream(broker: &Broker, name: &str) -> Value {
    let shown = broker.felix(&format!("streams {name} --json")).ends(0).await;
    shown.json().remove(0)
}

#[tokio::test]
async fn only_the_given_settings_change_and_the_records_stay() {
    let broker = Broker::start().await;
    let spec = json!({ "class": "durable", "overload": "shed", "retention": { "bytes": 1 << 30 } });
    broker.stream("audit", spec).await;
    broker.felix("publish audit kept").ends(0).await;
    let mut expected = stream(&broker, "audit").await;
    let line = "streams update audit --class durable --retention-age 30d --ring-bytes 1Mi";
    assert_eq!(
        broker.felix(line).ends(0).await.text,
        "stream audit updated (retention 30d or 1Gi, ring 1Mi, overload shed)\n"
    );
    expected["spec"]["retention"]["ageSeconds"] = json!(30 * 86_400);
    expected["spec"]["ringBytes"] = json!(1 << 20);
    expected["spec"]["slowSubscriber"]["windowBytes"] = json!(1 << 20);
    let found = stream(&broker, "audit").await;
    assert_eq!(
        (&found["spec"], &found["owner"]),
        (&expected["spec"], &expected["owner"])
    );
    let again = broker.felix(&format!("{line} --json")).ends(0).await;
    assert_eq!(again.json()[0]["updated"], false);
    assert_eq!(broker.felix("tail audit --exit").ends(0).await.text, "kept\n");
}

#[tokio::test]
async fn a_stream_gets_more_shards_and_its_create_command_still_succeeds() {
    let broker = Broker::start().await;
    let create = "streams create audit --class durable --shards 3";
    broker.felix(create).ends(0).await;
    broker.felix("publish audit kept").ends(0).await;
    let update = |shards: u32| broker.felix(&format!("streams update audit --shards {shards} --yes"));
    update(10).ends(2).await.noted("9").noted("12");
    update(6).ends(0).await;
    for outcome in ["updated", "unchanged"] {
        let expected = format!("stream audit {outcome} (12 shards, retention 7d, ring 64Mi)\n");
        assert_eq!(update(12).ends(0).await.text, expected);
    }
    update(3).ends(2).await.noted("--shards");
    assert_eq!(
        broker.felix(create).ends(0).await.text,
        "stream audit exists already (durable, 12 shards)\n"
    );
    let more = broker.felix("streams create audit --class durable --shards 24");
    more.ends(1).await.noted("felix streams update audit --shards 24");
    assert_eq!(broker.felix("tail audit --exit").ends(0).await.text, "kept\n");

    broker
        .felix("streams update orders --shards 8 --discard-records --yes")
        .ends(0)
        .await;
    assert_eq!(stream(&broker, "orders").await["spec"]["shards"], 8);
}

#[tokio::test]
async fn keeping_less_needs_a_confirmation() {
    let broker = Broker::start().await;
    for flags in [
        "payments --retention-age 30m",
        "payments --retention-bytes 1Gi",
        "orders --ring-bytes 1Mi",
    ] {
        let line = format!("streams update {flags}");
        broker.felix(&line).ends(2).await.noted("add --yes");
        broker.felix(&format!("{line} --yes")).ends(0).await;
        broker.felix(&line).ends(0).await;
    }
}

#[tokio::test]
async fn none_lifts_the_default_retention_too() {
    let broker = Broker::start().await;
    broker.felix("limits --default-retention-bytes 2Mi").ends(0).await;
    broker.felix("streams create audit --class durable").ends(0).await;
    for (flags, retention) in [
        ("--retention-age 8d", "8d or 2Mi,"),
        ("--retention-bytes none", "8d,"),
    ] {
        let text = broker
            .felix(&format!("streams update audit {flags}"))
            .ends(0)
            .await
            .text;
        assert!(text.contains(retention), "{text}");
    }
}

#[tokio::test]
async fn forever_is_shown_and_is_shortened_only_after_a_question() {
    let broker = Broker::start().await;
    let line = "streams update payments --retention-age";
    let text = broker.felix(&format!("{line} forever")).ends(0).await.text;
    assert!(text.contains("(retention forever, "), "{text}");
    broker
        .felix(&format!("{line} 36500d"))
        .ends(2)
        .await
        .noted("--yes");
    let line =
        "streams create menu --class durable --compacted --retention-age -1 --deletion-retention Forever";
    for _ in 0..2 {
        broker.felix(line).ends(0).await;
    }
    let rows = broker.felix("streams menu").ends(0).await.rows(2);
    assert!(rows.contains(&"retention-age forever".to_owned()), "{rows:?}");
}

#[tokio::test]
async fn mistakes_name_the_remedy_and_change_nothing() {
    let broker = Broker::start().await;
    let before = stream(&broker, "payments").await;
    for (flags, code, words) in [
        ("payments", 2, "--retention-age"),
        ("payments --shards 2", 2, "2 shards for good"),
        ("payments --shards 512 --yes", 2, "256"),
        ("orders --shards 8 --yes", 2, "add --discard-records"),
        ("payments --class memory --ring-bytes 1Gi", 2, "cannot change"),
        ("payments --retention-age 5s --yes", 2, "--retention-age is 5"),
        ("payments --retention-age none", 2, "or forever"),
        ("payments --retention-age 99999d", 2, "36500d, or forever"),
        ("payments --deletion-retention 99999d", 2, "36500d, or forever"),
        ("payments --retention-bytes 0", 2, "or none"),
        ("payments --retention-bytes -1", 2, "or none"),
        ("payments --ring-bytes 1", 2, "--ring-bytes is 1"),
        ("orders --retention-age 1d", 2, "--ring-bytes"),
        ("nowhere --retention-age 1d", 1, "there is no stream nowhere"),
    ] {
        broker
            .felix(&format!("streams update {flags}"))
            .ends(code)
            .await
            .noted(words);
    }
    let in_kubernetes = broker.plugin("streams update payments --retention-age 8d");
    let refused = in_kubernetes.ends(2).await;
    refused.noted("spec.retention.age").noted("spec.compression");
    assert_eq!(stream(&broker, "payments").await["spec"], before["spec"]);
}

#[tokio::test]
async fn a_compacted_stream_is_shown_and_only_its_times_change() {
    let broker = Broker::start().await;
    let create = "streams create prices --class durable --compacted --deletion-retention 7d";
    assert_eq!(
        broker.felix(create).ends(0).await.text,
        "stream prices created (durable, compacted, 1 shard)\n"
    );
    broker.felix(create).ends(0).await;
    assert!(
        broker
            .felix("streams")
            .ends(0)
            .await
            .text
            .contains("durable,compacted")
    );
    assert!(
        broker
            .felix("streams prices")
            .ends(0)
            .await
            .rows(2)
            .contains(&"deletion-retention 7d".to_owned())
    );
    for (line, code, words) in [
        ("create prices --class durable", 1, "exists with --compacted"),
        (
            "create payments --class durable --compacted",
            1,
            "exists without --compacted",
        ),
        ("create other --class memory --compacted", 2, "leave out --class"),
        (
            "create other --class durable --deletion-retention 1d",
            2,
            "--compacted",
        ),
        ("update payments --deletion-retention 1d", 2, "is not compacted"),
        ("update prices --deletion-retention 1d", 2, "add --yes"),
    ] {
        broker
            .felix(&format!("streams {line}"))
            .ends(code)
            .await
            .noted(words);
    }
    assert_eq!(
        broker
            .felix("streams update prices --deletion-retention none")
            .ends(0)
            .await
            .text,
        "stream prices updated (retention 1h, tombstones stay for ever, ring 64Mi)\n"
    );
}

#[tokio::test]
async fn the_policies_for_slow_subscribers_and_overload_have_flags() {
    let broker = Broker::start().await;
    let refused = broker
        .felix("streams create ticks --class memory --policy block")
        .ends(2)
        .await;
    refused.noted("--policy is block, which needs --allow-block");
    let line =
        "streams create --class memory --allow-block ticks --policy block --window-bytes 1Mi --overload shed";
    for _ in 0..2 {
        broker.felix(line).ends(0).await;
    }
    drop(broker.block_publishers("ticks").await);
    let update = broker.felix("streams update ticks --allow-block=false --policy drop_old -J");
    let spec = &update.ends(0).await.json()[0]["spec"];
    let slow = json!({ "policy": "drop_old", "windowBytes": 1 << 20, "allowBlock": false });
    assert_eq!(
        (&spec["slowSubscriber"], &spec["overload"]),
        (&slow, &json!("shed"))
    );
    let refused = broker.felix(line).ends(1).await;
    refused.noted("`felix streams update ticks --allow-block=true --policy block`");
}
