//! A broker that checks tokens: the flags that give one, and what `clients` shows.

use felix_access::testing::TestKey;
use felix_client::{Delivery, Record, SlowPolicy, Start};
use serde_json::json;

use crate::support::{BOTH, Broker, in_time};

const ISSUER: &str = "https://issuer.invalid";
const KEY: TestKey = TestKey("known");

async fn start(kind: &str) -> Broker {
    let broker = Broker::start().await;
    authenticate(&broker, kind).await;
    broker
}

/// `shop/checkout` may publish, and nobody may subscribe.
pub(crate) async fn authenticate(broker: &Broker, kind: &str) {
    let spec = json!({
        "type": kind,
        "kubernetes": { "issuer": ISSUER, "audience": "felix", "keys": [KEY.jwk()] },
        "access": [{ "serviceAccount": "shop/checkout", "may": ["publish"] }],
    });
    broker
        .0
        .set_authentication(serde_json::from_value(spec).unwrap())
        .await
        .unwrap();
}

pub(crate) fn token(account: &str, audience: &str) -> String {
    token_for(account, audience, 3600)
}

pub(crate) fn token_for(account: &str, audience: &str, seconds: i64) -> String {
    let claims = json!({
        "iss": ISSUER, "aud": audience, "sub": format!("system:serviceaccount:shop:{account}"),
        "exp": jiff::Timestamp::now().as_second() + seconds,
    });
    KEY.sign(&claims)
}

#[tokio::test]
async fn a_token_comes_from_a_flag_or_a_file_and_refusals_are_final() {
    let broker = start("token").await;
    let good = token("checkout", "felix");
    let wrong = token("checkout", "\u{1b}c");
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, format!("{good}\n")).unwrap();
    let path = file.path().display();
    for (line, code, words) in [
        (format!("publish orders one --token {good}"), 0, ""),
        (format!("publish orders one --token-file {path}"), 0, ""),
        (
            format!("publish orders one --token-file {path} --token {good}"),
            2,
            "only one",
        ),
        ("publish orders one".to_owned(), 1, "--token-file"),
        (format!("publish orders one --token {wrong}"), 1, "audience"),
        ("publish orders one --token=".to_owned(), 2, "FELIX_TOKEN"),
        (
            "publish orders one --token=Bearer\ta.b.c".to_owned(),
            2,
            "FELIX_TOKEN",
        ),
        ("tail orders --token-file /dev/null".to_owned(), 1, "--token-file"),
        (format!("tail orders --token {good}"), 1, "Forbidden"),
    ] {
        broker.felix(&line).ends(code).await.noted(words).harmless();
    }
}

#[tokio::test]
async fn clients_are_listed_harmlessly_with_who_would_be_refused() {
    let broker = start("audit").await;
    let connect = async |account: &'static str, agent: &str| {
        let builder = broker
            .client()
            .agent(agent)
            .token_from(move || async move { Ok::<_, String>(token(account, "felix")) });
        builder
            .connect()
            .await
            .unwrap()
            .publisher("orders")
            .open()
            .await
            .unwrap()
    };
    let text = "odd\u{1b}[2J\n\u{7f}\u{9b}";
    let _open = (connect("checkout", "till/1").await, connect(text, text).await);

    let table = broker
        .felix("clients")
        .ends(0)
        .await
        .noted("1 of 2 clients would be refused")
        .harmless()
        .text;
    let lines: Vec<_> = table.lines().collect();
    assert_eq!(lines.len(), 3, "{table}");
    assert!(
        lines[0].ends_with("WOULD BE REFUSED") && lines[1].contains("odd"),
        "{table}"
    );
    for words in ["shop/checkout", "127.0.0.1:", "till/1", "orders"] {
        assert!(lines[2].contains(words), "{table}");
    }
    assert_eq!(
        broker
            .felix("clients --json")
            .ends(0)
            .await
            .harmless()
            .json()
            .len(),
        2
    );
}

#[tokio::test]
async fn a_reset_without_the_right_to_subscribe_deletes_nothing() {
    let broker = start("audit").await;
    broker.felix("tail payments --name billing --exit").ends(0).await;
    authenticate(&broker, "token").await;
    let line = format!(
        "subscriptions reset payments billing --to latest -y --token {}",
        token("checkout", "felix")
    );
    broker.felix(&line).ends(1).await.noted("Forbidden");
    assert_eq!(
        broker.felix("subscriptions payments").ends(0).await.rows(1),
        ["NAME", "billing"]
    );
}

/// Publishes batches that are larger than what the subscribers of these tests buffer.
async fn publish_large(broker: &Broker, stream: &str, records: usize) {
    let client = in_time(broker.client().connect()).await.unwrap();
    let publisher = in_time(client.publisher(stream).open()).await.unwrap();
    for _ in 0..records {
        let sent = in_time(publisher.send(Record::new(vec![0; 128 << 10]))).await;
        in_time(sent.unwrap()).await.unwrap();
    }
}

#[tokio::test]
async fn the_pods_that_lose_records_are_named_also_when_they_have_gone_and_add_up_to_the_counter() {
    let broker = start("audit").await;
    let subscribe = async |pod: &str| {
        let claims = json!({
            "iss": ISSUER, "aud": "felix", "sub": "system:serviceaccount:shop:checkout",
            "exp": jiff::Timestamp::now().as_second() + 3600, "kubernetes.io": { "pod": { "name": pod } },
        });
        let token = move || std::future::ready(Ok::<_, String>(KEY.sign(&claims)));
        let client = broker.client().token_from(token).agent("till (pod false)");
        let client = in_time(client.unread_bytes(64 << 10).connect()).await.unwrap();
        let subscription = client
            .subscribe("orders")
            .policy(SlowPolicy::DropNew)
            .window_bytes(1);
        (in_time(subscription.open()).await.unwrap(), client)
    };
    let (_unread, _stopped) = subscribe("stopped").await;
    publish_large(&broker, "orders", 3).await;
    let (mut late, _reading) = subscribe("reading").await;
    publish_large(&broker, "orders", 3).await;
    let (unread, leaving) = subscribe("gone").await;
    publish_large(&broker, "orders", 8).await;
    drop(unread);
    in_time(leaving.close()).await;
    let gap = loop {
        if let Some(Delivery::Gap(gap)) = in_time(late.next()).await.unwrap() {
            break gap;
        }
    };
    let losses = in_time(async {
        loop {
            let losses = broker.felix("clients --lost --json").ends(0).await.json();
            if losses.iter().any(|loss| loss["connected"] == false) {
                return losses;
            }
        }
    })
    .await;
    let of = |pod: &str| losses.iter().find(|loss| loss["pod"] == pod).unwrap();
    assert_eq!(of("reading")["lostRecords"].as_u64(), gap.records());
    assert_eq!(of("stopped")["connected"], true);
    assert_eq!(of("gone")["connected"], false);
    let sum: u64 = losses
        .iter()
        .map(|loss| loss["lostRecords"].as_u64().unwrap())
        .sum();
    let counter = format!("felix_subscribe_dropped_total{{stream=\"orders\",policy=\"drop_new\"}} {sum}\n");
    assert!(broker.0.metrics_text().contains(&counter), "{losses:?}");
    for run in BOTH {
        let rows = run(&broker, "clients --lost --stream orders")
            .ends(0)
            .await
            .rows(2);
        assert!(
            rows.len() == 4 && rows.contains(&"gone shop/checkout".to_owned()),
            "{rows:?}"
        );
    }
    let table = broker.felix("clients").ends(0).await.text;
    assert!(
        table.contains("LOST   POD") && table.contains("\ngone "),
        "{table}"
    );
}

#[tokio::test]
async fn without_tokens_a_client_names_its_pod_itself_and_evicted_records_count_as_lost() {
    let broker = Broker::start().await;
    broker
        .stream(
            "prices",
            json!({ "ringBytes": 1 << 20, "slowSubscriber": { "windowBytes": 1 << 20 } }),
        )
        .await;
    publish_large(&broker, "prices", 12).await;
    let client = in_time(broker.client().connect()).await.unwrap();
    let mut kept = in_time(client.subscribe("prices").start(Start::Earliest).open())
        .await
        .unwrap();
    let Some(Delivery::Record(first)) = in_time(kept.next()).await.unwrap() else {
        unreachable!("the earliest record is no gap")
    };
    let mut tail =
        broker.felix_with_variables("KUBERNETES_SERVICE_HOST=127.0.0.1 HOSTNAME=till-0 tail prices --from 0");
    tail.await_note("kept").await;
    let losses = broker.felix("clients --lost --json").ends(0).await.json();
    let shown = Vec::from_iter(
        losses
            .iter()
            .map(|loss| json!([loss["pod"], loss["reason"], loss["lostRecords"]])),
    );
    assert_eq!(shown, [json!(["till-0", "not_kept", first.offset])]);
    let counter = format!(
        "felix_subscribe_skipped_total{{reason=\"not_kept\"}} {}\n",
        first.offset
    );
    assert!(broker.0.metrics_text().contains(&counter));
}
