//! Records with an id on one broker: duplicates, the stream's window, its memory and its feature level.

use std::path::Path;

use felix_broker::{EmbeddedBroker, EmbeddedConfig, FullStreamSpec, embedded, settings::Bytes};
use felix_client::{Delivery, ErrorCode, ID_HEADER, IdReceipt, PublishError, Publisher, Record, Start};
use hyper::Method;
use serde_json::json;

use crate::support::{STREAM, broker_with, client_of, metric, next, process, within};

const AGE: &str = r#"felix_stream_oldest_id_age_seconds{stream="orders"}"#;

async fn set_window(broker: &EmbeddedBroker, shards: u16, window: Option<u32>) {
    let spec = FullStreamSpec {
        shards,
        deduplication_window: window,
        ..FullStreamSpec::memory()
    };
    broker.put_stream(STREAM, spec).await.unwrap();
}

async fn open(broker: &EmbeddedBroker) -> Publisher {
    within(client_of(broker).await.publisher(STREAM).open())
        .await
        .unwrap()
}

pub(crate) async fn publish_id(publisher: &Publisher, id: &str) -> Result<IdReceipt, PublishError> {
    within(within(publisher.send_with_id(id, Record::new("x"))).await?).await
}

#[tokio::test]
async fn an_id_chooses_its_shard_and_is_stored_once_while_the_stream_has_a_window() {
    let broker = broker_with(|spec| spec.shards = 4).await;
    let one = open(&broker).await;
    let other = open(&broker).await;
    let error = publish_id(&one, "a").await.unwrap_err();
    assert!(
        error.to_string().contains("set its deduplicationWindow"),
        "{error}"
    );

    set_window(&broker, 4, Some(100)).await;
    assert_eq!(metric(&broker.metrics_text(), AGE), None);
    for id in ["a", "b", "c", "d", "e"] {
        let first = publish_id(&one, id).await.unwrap();
        let second = publish_id(&other, id).await.unwrap();
        assert_eq!((first.duplicate, second.duplicate), (false, true));
        assert_eq!((first.shard, first.offset), (second.shard, second.offset));
    }
    let metrics = broker.metrics_text();
    assert_eq!(metric(&metrics, "felix_publish_records_total"), Some(5));
    assert!(metric(&metrics, AGE).is_some_and(|seconds| seconds < 600));
    for id in [String::new(), "x".repeat(256)] {
        let error = publish_id(&one, &id).await.unwrap_err();
        assert!(error.to_string().contains("give 1 to 255"), "{error}");
    }

    set_window(&broker, 4, None).await;
    assert!(publish_id(&one, "a").await.is_err());
    assert_eq!(metric(&broker.metrics_text(), AGE), None);
}

#[tokio::test]
async fn records_with_and_without_an_id_keep_their_order_around_duplicates() {
    let broker = broker_with(|_| {}).await;
    set_window(&broker, 1, Some(1000)).await;
    let publisher = open(&broker).await;
    let mut expected = Vec::new();
    for number in 0..300_u32 {
        let id = (number / 2).to_string();
        let value = number.to_string();
        // The header of a record that was received is no id of the new one.
        let record = Record::new(&value).header(ID_HEADER, "0");
        drop(within(publisher.send_with_id(&id, record.clone())).await.unwrap());
        drop(within(publisher.send(record)).await.unwrap());
        expected.extend((number % 2 == 0).then(|| (id, value.clone())));
        expected.push(("0".to_owned(), value));
    }
    within(publisher.close()).await.unwrap();
    let all = client_of(&broker).await.subscribe(STREAM).start(Start::Earliest);
    let mut all = within(all.open()).await.unwrap();
    for (id, value) in expected {
        let Delivery::Record(record) = next(&mut all).await else {
            panic!("a gap")
        };
        let ids = Vec::from_iter(record.headers.iter().map(|header| header.value));
        assert_eq!((ids, &record.value[..]), (vec![id.as_bytes()], value.as_bytes()));
    }
}

async fn broker_in(directory: &Path, memory_budget: u64) -> EmbeddedBroker {
    let mut config = EmbeddedConfig {
        data_dir: Some(directory.to_owned()),
        ..EmbeddedConfig::default()
    };
    config.settings.memory_budget = Some(Bytes(memory_budget));
    embedded(config).await.unwrap()
}

#[tokio::test]
async fn ids_that_find_no_memory_are_refused_and_hold_up_nothing_else() {
    // Only a broker whose budget was lowered has a window that does not fit.
    let directory = tempfile::tempdir().unwrap();
    let large = broker_in(directory.path(), 512 << 20).await;
    set_window(&large, 1, Some(131_072)).await;
    large.shutdown().await;
    let broker = broker_in(directory.path(), 32 << 20).await;
    let publisher = open(&broker).await;
    let mut sent = 0;
    let error = loop {
        for id in sent..sent + 1000 {
            drop(
                within(publisher.send_with_id(id.to_string(), Record::new("")))
                    .await
                    .unwrap(),
            );
        }
        sent += 1000;
        assert!(sent < 90_000, "ids take more than their part of the memory");
        if let Err(error) = within(publisher.flush()).await {
            break error;
        }
    };
    assert!(
        error.to_string().contains(ErrorCode::TooManyIds.name()),
        "{error}"
    );
    assert!(publish_id(&publisher, "0").await.unwrap().duplicate);
    within(within(publisher.send(Record::new("plain"))).await.unwrap())
        .await
        .unwrap();
    set_window(&broker, 1, Some(100)).await;
    assert!(!publish_id(&publisher, "new").await.unwrap().duplicate);
}

#[tokio::test]
async fn a_growth_whose_ids_would_not_fit_is_told_the_number_of_shards_that_does() {
    let directory = tempfile::tempdir().unwrap();
    let any = ([127, 0, 0, 1], 0).into();
    let broker = process::start_with(directory.path(), [any; 3], &["--memory-budget=64MiB"]).await;
    for (shards, status, words) in [(2, 201, "shards"), (16, 422, "use at most 6"), (6, 200, "shards")] {
        let body = json!({"owner": "test", "spec": {"class": "durable", "shards": shards, "deduplicationWindow": 11_000}});
        let response = broker
            .api()
            .call(Method::PUT, "/api/v1/streams/a", Some(body))
            .await;
        assert!(
            response.0 == status && response.1.to_string().contains(words),
            "{response:?}"
        );
    }
}

#[tokio::test]
async fn a_window_has_to_fit_the_memory() {
    for (flag, window, status, words) in [
        (
            "--memory-budget=64MiB",
            40_961,
            422,
            "memory for 40960 ids in each shard",
        ),
        ("--memory-budget=64MiB", 40_960, 201, "deduplicationWindow"),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let any = ([127, 0, 0, 1], 0).into();
        let broker = process::start_with(directory.path(), [any; 3], &[flag]).await;
        let body =
            json!({"owner": "test", "spec": {"class": "memory", "shards": 2, "deduplicationWindow": window}});
        let response = broker
            .api()
            .call(Method::PUT, "/api/v1/streams/a", Some(body))
            .await;
        assert!(
            response.0 == status && response.1.to_string().contains(words),
            "{response:?}"
        );
    }
}

#[tokio::test]
async fn an_embedded_broker_refuses_a_window_that_does_not_fit() {
    let directory = tempfile::tempdir().unwrap();
    let broker = broker_in(directory.path(), 64 << 20).await;
    let spec = FullStreamSpec {
        shards: 2,
        deduplication_window: Some(40_961),
        ..FullStreamSpec::memory()
    };
    let error = broker.put_stream(STREAM, spec).await.unwrap_err();
    assert!(error.to_string().contains("memory for 40960 ids"), "{error}");
    set_window(&broker, 2, Some(40_960)).await;
}

#[tokio::test]
async fn the_window_of_a_restore_has_to_fit_and_counts_once_from_its_beginning() {
    let directory = tempfile::tempdir().unwrap();
    let any = ([127, 0, 0, 1], 0).into();
    let broker = process::start_with(directory.path(), [any; 3], &["--memory-budget=64MiB"]).await;
    for (path, window, status, words) in [
        ("restores/a", 40_961, 422, "memory for 40960 ids"),
        ("restores/a", 40_000, 200, "incarnation"),
        // A restore that is begun again replaces the former one.
        ("restores/a", 40_000, 200, "incarnation"),
        ("restores/b", 961, 422, "memory for 960 ids"),
        ("streams/b", 961, 422, "memory for 960 ids"),
        ("streams/b", 960, 201, "deduplicationWindow"),
        ("restores/b", 961, 409, "RestoreRefused"),
    ] {
        let spec = json!({"class": "durable", "shards": 2, "deduplicationWindow": window});
        let body = if path.starts_with("restores") {
            json!({"spec": spec, "ends": [0, 0]})
        } else {
            json!({"spec": spec, "owner": "test"})
        };
        let path = format!("/api/v1/{path}");
        let response = broker.api().call(Method::PUT, &path, Some(body)).await;
        assert!(
            response.0 == status && response.1.to_string().contains(words),
            "{path} with {window}: {response:?}"
        );
    }
}

#[tokio::test]
async fn a_table_refuses_the_receipt_of_another_stream() {
    let broker = broker_with(|_| {}).await;
    set_window(&broker, 1, Some(10)).await;
    let spec = json!({"class": "durable", "compaction": {}});
    broker
        .put_stream("menu", serde_json::from_value(spec).unwrap())
        .await
        .unwrap();
    let client = client_of(&broker).await;
    let menu = within(client.table("menu").open()).await.unwrap();
    let publisher = within(client.publisher("menu").open()).await.unwrap();
    let ack = within(publisher.send(Record::new("3").key("tea"))).await.unwrap();
    let own = within(felix_client::IdAck::from(ack)).await.unwrap();
    within(menu.wait_for(own)).await.unwrap();

    let other = publish_id(&open(&broker).await, "a").await.unwrap();
    let error = within(menu.wait_for(other)).await.unwrap_err();
    assert!(error.to_string().contains("another stream"), "{error}");
    let ack = within(open(&broker).await.send(Record::new("plain")))
        .await
        .unwrap();
    let error = within(menu.wait_for(within(ack).await.unwrap()))
        .await
        .unwrap_err();
    assert!(error.to_string().contains("another stream"), "{error}");
}
