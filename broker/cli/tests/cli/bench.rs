//! `felix bench` writes only into a stream of its own, and leaves none behind.

use felix_admin::{PutStream, StreamClass, StreamSpec};
use felix_broker::EmbeddedConfig;
use felix_client::Record;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::support::{Broker, in_time};

#[tokio::test]
async fn a_benchmark_measures_on_a_stream_that_it_deletes_again() {
    let broker = Broker::start().await;
    broker
        .felix("bench nowhere")
        .ends(1)
        .await
        .noted("no stream nowhere");
    broker.felix("bench --class quorum").ends(1).await.noted("quorum");
    let mut bench = broker.felix("bench --json --token any");
    let row: Value = serde_json::from_str(&bench.line().await).unwrap();
    assert_eq!(row["result"]["passed"], true, "{row}");
    bench.ctrl_c();
    bench.ends(130).await;
    assert_eq!(broker.felix("streams --json").ends(0).await.json().len(), 2);
}

#[tokio::test]
async fn a_named_stream_only_lends_its_settings() {
    let broker = Broker::start().await;
    let api = broker.admin_api();
    let left = "felix-bench-00000000-0000-4000-8000-000000000000";
    let request = PutStream {
        owner: "felix-bench".to_owned(),
        catalogue_version: None,
        spec: StreamSpec::default(),
    };
    api.put_stream(left, &request).await.unwrap();

    let mut bench = broker.felix("bench payments");
    bench.await_note(&format!("felix streams delete {left}")).await;
    // The heading comes once the stream exists.
    bench.line().await;
    let streams = api.streams().await.unwrap().streams;
    let is_new = |name: &str| !["orders", "payments", left].contains(&name);
    let own = streams.iter().find(|stream| is_new(&stream.name)).unwrap();
    assert_eq!(own.spec.class, StreamClass::Durable);
    assert!(own.spec.retention.bytes.is_some());
    let client = in_time(broker.client().connect()).await.unwrap();
    let mut records = in_time(client.subscribe(&own.name).open()).await.unwrap();
    in_time(records.next()).await.unwrap();

    let process = Pid::from_raw(bench.0.id().unwrap().try_into().unwrap()).unwrap();
    kill_process(process, Signal::HUP).unwrap();
    bench.ends(130).await;
    assert_eq!(api.streams().await.unwrap().streams.len(), 3);
    assert_eq!(broker.felix("tail payments --exit").ends(0).await.text, "");
}

#[tokio::test]
async fn only_a_flag_lets_a_benchmark_write_into_the_named_stream() {
    let broker = Broker::start().await;
    let bench = broker.felix("bench payments --write-into-stream");
    let tail = broker.felix("tail payments --from earliest --count 1 --json");
    assert_eq!(tail.ends(0).await.json().len(), 1);
    bench.ctrl_c();
    bench.ends(130).await;
}

#[tokio::test]
async fn caches_are_room_for_a_benchmark_unless_a_memory_stream_has_records() {
    let broker = Broker::start().await;
    let api = broker.admin_api();
    let ring_bytes = async || api.room().await.unwrap().unwrap().ring_bytes;
    let client = in_time(broker.client().connect()).await.unwrap();
    let publisher = in_time(client.publisher("payments").open()).await.unwrap();
    for _ in 0..8 {
        let ack = in_time(publisher.send(Record::new(vec![0; 500_000])))
            .await
            .unwrap();
        in_time(ack).await.unwrap();
    }
    let with_caches = ring_bytes().await;
    broker.felix("publish orders one").ends(0).await;
    assert!(ring_bytes().await < with_caches - 3_000_000);
}

#[tokio::test]
async fn a_benchmark_leaves_applications_their_connections() {
    let mut config = EmbeddedConfig::default();
    config.settings.max_connections = 22;
    let broker = Broker::start_with(config).await;
    let _application = in_time(broker.client().connect()).await.unwrap();
    broker.felix("bench").ends(1).await.noted("needs 11 connections");
}
